// One's own account: name, devices, password, recovery key.

import { Show, createSignal } from "solid-js";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { leavingWarning } from "../shell/leaving";
import { DesktopPanel } from "../desktop/Settings";
import { PictureField } from "../people/PictureField";
import { go } from "../shell/route";
import { Dialog } from "../ui/Dialog";
import { type Entered, Field, Form, Tick } from "../ui/Form";
import { Opens, Panel, Sheet } from "../ui/Sheet";
import { Anew } from "./Anew";
import { Devices } from "./Devices";
import { KEYS_IN_BROWSER, NewPassword, Password } from "./fields";
import { Passkeys } from "./Passkeys";
import { Privacy } from "./Privacy";
import { RecoveryKey } from "./RecoveryKey";
import { SignUp } from "./SignUp";
import { YourData } from "./YourData";

export function Account() {
  const { device, home, refresh, notify, attempt, confirm } = useApp();
  const pool = usePool();
  const account = () => home().account!;
  const [key, setKey] = createSignal<string | null>();

  async function rename({ name }: Entered) {
    await device.ask("rename", { display_name: name.trim() });
    await refresh();
    notify(t("Your name is changed."));
  }
  async function changePassword({ password, new_password, end_others }: Entered) {
    await device.ask("change_password", { old: password, new: new_password, end_others: !!end_others });
    notify(t("Your password is changed."));
  }
  async function logOut() {
    const question = account().guest
      ? t("A guest can't log in again: you will need a new invite.")
      : t("The pool closes on this device until you log in again.");
    const unsent = t("Drafts and unsent files are removed.");
    if (!(await confirm(`${await leavingWarning(device)} ${question} ${unsent}`.trim(), t("Log out")))) return;
    await attempt(device.ask("log_out", {}).then(() => go("talk")));
    await refresh();
  }

  const password = (
    <Opens button={t("Change password")}>
      {(close) => (
        <Form deed={t("Change it")} onSubmit={(entered) => changePassword(entered).then(close)}>
          <Password label={t("Current password")} />
          <NewPassword label={t("New password")} />
          <Tick name="end_others">{t("Log my other devices out")}</Tick>
        </Form>
      )}
    </Opens>
  );
  const recovery = (
    <Opens button={t("Make a new key")} title={t("A new recovery key")}>
      {(close) => (
        <Form
          deed={t("Make it")}
          onSubmit={({ password }) =>
            device.ask("new_recovery_key", { password }).then((key) => (close(), setKey(key)))
          }
        >
          <p>{t("The one that you have now will stop working.")}</p>
          <Password label={t("Password")} />
        </Form>
      )}
    </Opens>
  );

  return (
    <Sheet>
      <Show when={account().guest}>
        <Panel
          title={t("Create an account")}
          about={t("A guest's visit ends after a day. With an account you keep this device and your pools.")}
        >
          <SignUp onDone={(made) => refresh().then(() => setKey(made.recovery_key))} />
        </Panel>
      </Show>
      <Panel title={t("Profile")} about={t("Others mention you as @{login}.", { login: account().login_name })}>
        <Show when={!account().guest}>
          <PictureField of="account" id={account().account_id} name={account().display_name} />
        </Show>
        <Form deed={t("Save name")} onSubmit={rename}>
          <Field label={t("Display name")} name="name" value={account().display_name} dir="auto" />
        </Form>
      </Panel>
      <Show when={pool}>
        <Privacy />
      </Show>
      <DesktopPanel />
      <Show when={!account().guest}>
        <Devices />
        <Panel title={t("Password")} about={t("It logs you in. By itself it opens no pool.")} action={password} />
        <Passkeys />
        <Panel
          title={t("Recovery key")}
          about={t("It brings your account back when all else is lost.")}
          action={recovery}
        />
      </Show>
      <Panel
        title={home().tab ? t("This browser") : t("This device")}
        about={`${home().tab ? KEYS_IN_BROWSER : t("Your keys and messages are kept on this computer.")} ${t("Logging out leaves them here.")}`}
        action={
          <button class="danger" onClick={logOut}>
            {t("Log out")}
          </button>
        }
      />
      <YourData />
      <Show when={device.erase}>
        <Panel
          title={t("Erasing")}
          about={t("For a computer that is not yours. Revoke this device from another one afterwards.")}
          action={
            <Opens button={t("Erase this browser's data")} class="danger">
              {() => <Anew />}
            </Opens>
          }
        />
      </Show>
      <Show when={key()} keyed>
        {(text) => (
          <Dialog title={t("Keep your recovery key")} onClose={() => setKey()}>
            <RecoveryKey text={text} login={account().login_name} onKept={() => setKey()} />
          </Dialog>
        )}
      </Show>
    </Sheet>
  );
}
