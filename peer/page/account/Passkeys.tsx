// The account's passkeys, and logging in with one.

import { For, type JSX, Show, createResource } from "solid-js";
import { moment } from "../../../proto/pages/format";
import type { PasskeyView } from "../api";
import { useApp } from "../context";
import { type Entered, Field, Form } from "../ui/Form";
import { Opens, Panel } from "../ui/Sheet";
import { Password } from "./fields";
import { addPasskey, createPasskeySupport, logInWithPasskey } from "./webauthn";

export function Passkeys(): JSX.Element {
  const app = useApp();
  const isSupported = createPasskeySupport();
  // The list of devices above says when the cluster is out of reach.
  const [passkeys, { refetch }] = createResource(() => app.device.ask("passkeys", {}).catch(() => undefined));
  const all = () => passkeys.latest ?? [];

  async function add({ name, password }: Entered) {
    await addPasskey(app.device, app.home().account!, { name, password }, all());
    await refetch();
    app.notify("The passkey is added.");
  }
  async function remove({ name, credential_id }: PasskeyView) {
    if (!(await app.confirm(`Remove the passkey “${name}”? Devices that used it stay logged in.`, "Remove"))) return;
    await app.attempt(app.device.ask("remove_passkey", { credential_id }));
    await refetch();
  }

  const adding = () => (
    <Show when={isSupported()}>
      <Opens button="Add a passkey">
        {(close) => (
          <Form deed="Add it" onSubmit={(entered) => add(entered).then(close)}>
            <Field label="Name of the passkey" name="name" value={app.home().account?.device_name} dir="auto" />
            <Password label="Password" />
          </Form>
        )}
      </Opens>
    </Show>
  );
  return (
    <Show when={isSupported() || all().length > 0}>
      <Panel
        title="Passkeys"
        about="A passkey logs you in instead of the password. A new device must still be linked, or use the recovery key."
        action={adding()}
      >
        <ul class="ui-list">
          <For each={all()} fallback={<li class="muted">None yet.</li>}>
            {(passkey) => (
              <li class="row">
                <div class="grow">
                  <strong>
                    <bdi>{passkey.name}</bdi>
                  </strong>
                  <p class="muted small">
                    Added {moment(passkey.created_ms)} ·{" "}
                    {passkey.used_ms ? `last used ${moment(passkey.used_ms)}` : "never used"}
                  </p>
                </div>
                <button class="danger" onClick={() => void remove(passkey)}>
                  Remove
                </button>
              </li>
            )}
          </For>
        </ul>
      </Panel>
    </Show>
  );
}

export function PasskeyLogIn(props: { onDone: () => unknown }): JSX.Element {
  const app = useApp();
  const isSupported = createPasskeySupport();
  return (
    <Show when={isSupported()}>
      <button onClick={() => void app.attempt(logInWithPasskey(app.device).then(props.onDone))}>Use a passkey</button>
    </Show>
  );
}
