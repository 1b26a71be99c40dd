// One's own account: name, devices, password, recovery key.

import { Show, createSignal } from "solid-js";
import { useApp, usePool } from "../context";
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
    notify("Your name is changed.");
  }
  async function changePassword({ password, new_password, end_others }: Entered) {
    await device.ask("change_password", { old: password, new: new_password, end_others: !!end_others });
    notify("Your password is changed.");
  }
  async function logOut() {
    const question = account().guest
      ? "A guest can't log in again: you will need a new invite."
      : "The pool closes on this device until you log in again.";
    if (!(await confirm(`${await leavingWarning(device)} ${question}`.trim(), "Log out"))) return;
    await attempt(device.ask("log_out", {}).then(() => go("talk")));
    await refresh();
  }

  const password = (
    <Opens button="Change password">
      {(close) => (
        <Form deed="Change it" onSubmit={(entered) => changePassword(entered).then(close)}>
          <Password label="Current password" />
          <NewPassword label="New password" />
          <Tick name="end_others">Log my other devices out</Tick>
        </Form>
      )}
    </Opens>
  );
  const recovery = (
    <Opens button="Make a new key" title="A new recovery key">
      {(close) => (
        <Form
          deed="Make it"
          onSubmit={({ password }) =>
            device.ask("new_recovery_key", { password }).then((key) => (close(), setKey(key)))
          }
        >
          <p>The one that you have now will stop working.</p>
          <Password label="Password" />
        </Form>
      )}
    </Opens>
  );

  return (
    <Sheet>
      <Show when={account().guest}>
        <Panel
          title="Stay for good"
          about="A guest's visit ends after a day. With an account you keep this device and your pools."
        >
          <SignUp onDone={(made) => refresh().then(() => setKey(made.recovery_key))} />
        </Panel>
      </Show>
      <Panel title="Profile" about={`Others mention you as @${account().login_name}.`}>
        <Form deed="Save name" onSubmit={rename}>
          <Field label="Display name" name="name" value={account().display_name} dir="auto" />
        </Form>
        <Show when={!account().guest}>
          <PictureField of="account" id={account().account_id} name={account().display_name} />
        </Show>
      </Panel>
      <Show when={pool}>
        <Privacy />
      </Show>
      <DesktopPanel />
      <Show when={!account().guest}>
        <Devices />
        <Panel title="Password" about="It logs you in. By itself it opens no pool." action={password} />
        <Passkeys />
        <Panel title="Recovery key" about="It brings your account back when all else is lost." action={recovery} />
      </Show>
      <Panel
        title={home().tab ? "This browser" : "This device"}
        about={`${home().tab ? KEYS_IN_BROWSER : "Your keys and messages are kept on this computer."} Logging out leaves them here.`}
        action={
          <button class="danger" onClick={logOut}>
            Log out
          </button>
        }
      />
      <YourData />
      <Show when={device.erase}>
        <Panel
          title="Erasing"
          about="For a computer that is not yours. Revoke this device from another one afterwards."
          action={
            <Opens button="Erase this browser's data" class="danger">
              {() => <Anew />}
            </Opens>
          }
        />
      </Show>
      <Show when={key()} keyed>
        {(text) => (
          <Dialog title="Keep your recovery key" onClose={() => setKey()}>
            <RecoveryKey text={text} login={account().login_name} onKept={() => setKey()} />
          </Dialog>
        )}
      </Show>
    </Sheet>
  );
}
