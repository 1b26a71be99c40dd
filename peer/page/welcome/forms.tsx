// The forms behind the doors. Each stays busy until its `onDone` has settled.

import { Show, createSignal, onCleanup } from "solid-js";
import { DeviceName, LoginName, NewPassword, Password } from "../account/fields";
import type { Event, KnownPool } from "../api";
import { useApp } from "../context";
import { askShell, isDesktop } from "../desktop/shell";
import { t, tx } from "../i18n";
import { hasInvite } from "../shell/inviteLinks";
import { holdInvite } from "../shell/route";
import { Copyable } from "../ui/Copyable";
import { type Entered, Field, Form, VERBATIM } from "../ui/Form";
import { Waiting } from "../ui/Loaded";
import { Qr } from "../ui/Qr";

type Step = { onDone(): unknown };

/** An invite contains its cluster's address, so it does as well. */
export function ClusterForm(props: Step) {
  const { device } = useApp();
  async function add(entered: Entered) {
    const pasted = entered.address;
    // A web invite of an earlier release has no query that names its cluster, so the desktop app asks its site.
    const needsLookup = isDesktop && /^\s*https?:\/\/[^?]*#\/invite\//.test(pasted);
    const address = needsLookup ? await askShell("find_cluster", { invite: pasted }) : pasted;
    await device.ask("add_server", { address });
    if (hasInvite(pasted)) holdInvite(pasted);
    await props.onDone();
  }
  return (
    <Form deed={t("Continue")} onSubmit={add}>
      <Field
        label={t("Server address or invite")}
        name="address"
        {...VERBATIM}
        placeholder="rockpool://…"
        hint={t("From whoever invited you, or runs the server. To run your own: rockpool-node start")}
      />
    </Form>
  );
}

export function GuestForm(props: { invite: string; onDone(pool: KnownPool): unknown }) {
  const { device, home } = useApp();
  async function visit({ name }: Entered) {
    const { device_name } = home();
    await props.onDone(await device.ask("visit", { invite: props.invite, display_name: name.trim(), device_name }));
  }
  return (
    <Form deed={t("Join")} onSubmit={visit}>
      <Field label={t("Your name")} name="name" autocomplete="nickname" dir="auto" />
    </Form>
  );
}

export function LogInForm(props: Step) {
  const { device, home } = useApp();
  async function logIn({ login_name, password, device_name }: Entered) {
    await device.ask("log_in", { login_name: login_name.trim(), password, device_name });
    await props.onDone();
  }
  return (
    <Form deed={t("Log in")} onSubmit={logIn}>
      <LoginName value={home().account?.login_name ?? ""} />
      <Password label={t("Password")} />
      <DeviceName />
    </Form>
  );
}

export function RecoverForm(props: Step) {
  const { device, notify } = useApp();
  async function recover({ recovery_key, new_password, device_name }: Entered) {
    await device.ask("recover", { recovery_key, password: new_password, device_name });
    await props.onDone();
    notify(t("Your account is back. Revoke the devices that you have lost, under Account."));
  }
  return (
    <Form deed={t("Recover account")} onSubmit={recover}>
      <Field label={t("Recovery key")} name="recovery_key" {...VERBATIM} hint={t("Eight groups of four characters.")} />
      <NewPassword label={t("New password")} />
      <DeviceName />
    </Form>
  );
}

export function LinkForm(props: Step) {
  const { device } = useApp();
  const [code, setCode] = createSignal<string>();
  const leaving = new AbortController();
  onCleanup(() => leaving.abort());
  async function link({ device_name }: Entered) {
    const onEvent = (event: Event) => event.event === "link_code" && setCode(event.code);
    try {
      await device.ask("link", { device_name }, { onEvent, signal: leaving.signal });
      await props.onDone();
    } finally {
      setCode();
    }
  }
  return (
    <>
      <div hidden={!!code()}>
        <Form deed={t("Show a code")} onSubmit={link}>
          <DeviceName />
        </Form>
      </div>
      <Show when={code()} keyed>
        {(code) => (
          <>
            <p role="alert">
              {tx("There, go to {label}, choose {label2} and enter this code. In a terminal: {code}", {
                label: <strong>{t("Account")}</strong>,
                label2: <strong>{t("Link a device")}</strong>,
                code: <code>rockpool device confirm</code>,
              })}
            </p>
            <Copyable label={t("Link code")} text={code} large />
            <Qr text={code} label={t("The same as a QR code")} />
            <Waiting>{t("Waiting for your other device…")}</Waiting>
          </>
        )}
      </Show>
    </>
  );
}
