// The account's passkeys, and logging in with one.

import { For, type JSX, Show, createResource } from "solid-js";
import type { PasskeyView } from "../api";
import { useApp } from "../context";
import { moment, t } from "../i18n";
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
    app.notify(t("The passkey is added."));
  }
  async function remove({ name, credential_id }: PasskeyView) {
    if (
      !(await app.confirm(
        t("Remove the passkey “{name}”? Devices that used it stay logged in.", { name }),
        t("Remove"),
      ))
    )
      return;
    await app.attempt(app.device.ask("remove_passkey", { credential_id }));
    await refetch();
  }

  const adding = () => (
    <Show when={isSupported()}>
      <Opens button={t("Add a passkey")}>
        {(close) => (
          <Form deed={t("Add it")} onSubmit={(entered) => add(entered).then(close)}>
            <Field label={t("Name of the passkey")} name="name" value={app.home().account?.device_name} dir="auto" />
            <Password label={t("Password")} />
          </Form>
        )}
      </Opens>
    </Show>
  );
  return (
    <Show when={isSupported() || all().length > 0}>
      <Panel
        title={t("Passkeys")}
        about={t(
          "A passkey logs you in instead of the password. A new device must still be linked, or use the recovery key.",
        )}
        action={adding()}
      >
        <ul class="ui-list">
          <For each={all()} fallback={<li class="muted">{t("None yet.")}</li>}>
            {(passkey) => (
              <li class="row">
                <div class="grow">
                  <strong>
                    <bdi>{passkey.name}</bdi>
                  </strong>
                  <p class="muted small">
                    {t("Added {time}", { time: moment(passkey.created_ms) })} ·{" "}
                    {passkey.used_ms ? t("last used {time}", { time: moment(passkey.used_ms) }) : t("never used")}
                  </p>
                </div>
                <button class="danger" onClick={() => void remove(passkey)}>
                  {t("Remove")}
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
      <button onClick={() => void app.attempt(logInWithPasskey(app.device).then(props.onDone))}>
        {t("Use a passkey")}
      </button>
    </Show>
  );
}
