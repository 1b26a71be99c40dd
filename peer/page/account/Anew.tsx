// A device's key belongs to one account for good, and a revoked one stays revoked: then it takes a new device.

import { Show } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { strandingWarning } from "../shell/leaving";
import { Copyable } from "../ui/Copyable";
import { Form } from "../ui/Form";

/** How to get one: a tab erases itself, the program is given another folder. */
export function Anew() {
  const { device, home, confirm } = useApp();
  async function erase() {
    const question = t(
      "This can't be undone. Without another device or its recovery key, an account's pools are lost.",
    );
    if (await confirm(`${await strandingWarning(device)} ${question}`.trim(), t("Erase"))) await device.erase!();
  }
  const program = () => (
    <>
      <p>{t("Run Rockpool with another folder, and it is a new device. What this one holds stays where it is.")}</p>
      <Copyable label={t("Command")} text="rockpool --home ~/.rockpool-new web" />
    </>
  );
  return (
    <Show when={home().tab} fallback={program()}>
      <p>{t("Erase this site's data (keys, messages and downloads), and this browser is a new device.")}</p>
      <Show when={device.erase}>
        <Form deed={t("Erase everything here")} onSubmit={erase} />
      </Show>
    </Show>
  );
}
