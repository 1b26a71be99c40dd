// Exporting and deleting the account.

import { type JSX, Show, createSignal } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { departureWarning } from "../shell/leaving";
import { go } from "../shell/route";
import { type Entered, Form } from "../ui/Form";
import { Opens, Panel } from "../ui/Sheet";
import { Password } from "./fields";

/** How long the browser has to start reading the file. */
const DOWNLOAD_START_MS = 60_000;

function Stranded(): JSX.Element {
  const [warning, setWarning] = createSignal("");
  void departureWarning(useApp().device).then(setWarning);
  return (
    <p>
      {warning()}{" "}
      {t("Whatever of yours still waits in a pool's mailbox is deleted, including retractions and withdrawals.")}
    </p>
  );
}

export function YourData(): JSX.Element {
  const app = useApp();
  async function download() {
    const json = await app.device.ask("export_account", {});
    const href = URL.createObjectURL(new Blob([json], { type: "application/json" }));
    Object.assign(document.createElement("a"), { href, download: "rockpool-account.json" }).click();
    setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_START_MS);
  }
  async function deleteAccount({ password }: Entered) {
    await app.device.ask("delete_account", { password });
    go("talk");
    app.notify(t("Your account is deleted."));
    // A device's key cannot serve another account.
    await (app.device.erase ? app.device.erase() : app.refresh());
  }
  const deletion = () => (
    <Form deed={t("Delete my account for good")} onSubmit={deleteAccount}>
      <p>
        {t(
          "You leave every pool, and all your devices are cut off. This can't be undone, and nobody can have your login name again.",
        )}
      </p>
      <Stranded />
      <p class="muted small">
        {t("Others keep what you sent them, and your devices' names and public keys.")}{" "}
        {app.device.erase
          ? t("This browser's keys, messages and downloads are erased.")
          : t("This computer keeps its history.")}
      </p>
      <Password label={t("Password")} />
    </Form>
  );
  return (
    <Panel
      title={t("Your data")}
      about={t("The export has your profile, devices, pools, logins and contacts, but no messages.")}
    >
      <div class="row">
        <button onClick={() => void app.attempt(download())}>{t("Export my data")}</button>
        <Show when={!app.home().account?.guest}>
          <Opens button={t("Delete my account")} class="danger">
            {deletion}
          </Opens>
        </Show>
      </div>
    </Panel>
  );
}
