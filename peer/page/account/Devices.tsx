// One's own devices, and the old device's half of linking a new one.

import { Index, Show, createResource, onCleanup } from "solid-js";
import type { Event, OwnDevice } from "../api";
import { useApp, usePool } from "../context";
import { moment, t, tx } from "../i18n";
import { type Entered, Field, Form, VERBATIM } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { ScanInto } from "../ui/Scanner";
import { Opens, Panel } from "../ui/Sheet";
import { tellingWarnings } from "./warnings";

export function Devices() {
  const { device, refresh, notify, attempt, confirm } = useApp();
  const [devices, { refetch }] = createResource(() => device.ask("devices", {}));
  const pool = usePool();
  function seen({ device_id, this_device, last_seen_ms }: OwnDevice) {
    // This section is also shown while no pool is open.
    if (this_device || pool?.status().present.some((it) => it.device_id === device_id)) return t("online now");
    return last_seen_ms ? t("last seen {time}", { time: moment(last_seen_ms) }) : t("never seen");
  }

  async function rename(own: OwnDevice, name: string) {
    await device.ask("rename_device", { device: own.device_id, name: name.trim() });
    await Promise.all([refetch(), refresh()]);
  }
  async function revoke(own: OwnDevice) {
    const question = t(
      "Revoke “{name}”? It is cut off at once and erases its keys. Files that only it has can no longer be fetched. If it was lost or stolen, change your password too.",
      { name: own.name },
    );
    if (!(await confirm(question, t("Revoke")))) return;
    await attempt(device.ask("revoke_device", { device: own.device_id }, tellingWarnings(notify)));
    await refetch();
  }

  const row = (own: () => OwnDevice) => (
    <li class="row">
      <div class="grow">
        <strong>
          <bdi>{own().name}</bdi>
        </strong>{" "}
        <Show when={own().this_device}>
          <span class="badge">{t("this device")}</span>
        </Show>
        <p class="muted small">
          {own().kind} · {seen(own())} · <code>{own().device_id.slice(0, 12)}</code>
        </p>
      </div>
      <Show when={!own().revoked} fallback={<span class="badge bad">{t("revoked")}</span>}>
        <Opens button={t("Rename")} title={t("Rename the device")}>
          {(close) => (
            <Form deed={t("Save")} onSubmit={({ name }) => rename(own(), name).then(close)}>
              <Field label={t("Device name")} name="name" value={own().name} />
            </Form>
          )}
        </Opens>
        <Show when={!own().this_device}>
          <button class="danger" onClick={() => revoke(own())}>
            {t("Revoke")}
          </button>
        </Show>
      </Show>
    </li>
  );

  return (
    <Panel
      title={t("Devices")}
      about={t("Each of them can act as you. Revoke any that you have lost or don't know.")}
      action={
        <Opens button={t("Link a device")}>{(close) => <ConfirmLink onDone={() => (close(), refetch())} />}</Opens>
      }
    >
      <Loaded from={devices} retry={refetch}>
        {(all) => (
          <ul class="ui-list">
            <Index each={all()}>{row}</Index>
          </ul>
        )}
      </Loaded>
    </Panel>
  );
}

function ConfirmLink(props: { onDone(): void }) {
  const { device, notify, attempt, confirm } = useApp();
  const leaving = new AbortController();
  onCleanup(() => leaving.abort());

  async function link({ code }: Entered) {
    let yes = false;
    async function onEvent(event: Event) {
      if (event.event !== "link_asks") return;
      const question = t(
        "“{name}” will read all your pools and act as you. Go on only if it is yours and in front of you.",
        { name: event.device_name },
      );
      yes = await confirm(question, t("Link it"));
      await attempt(device.ask("approve_link", { yes }));
    }
    await device.ask("confirm_link", { code: code.trim() }, { onEvent, signal: leaving.signal });
    props.onDone();
    if (yes) notify(t("The device is linked."));
  }
  return (
    <Form deed={t("Continue")} onSubmit={link}>
      <p>
        {tx("Open Rockpool on the new device. Choose {label}, then {label2}.", {
          label: <strong>{t("I have an account")}</strong>,
          label2: <strong>{t("Link this device")}</strong>,
        })}
      </p>
      <Field label={t("Code")} name="code" {...VERBATIM} hint={t("Never enter a code that somebody has sent you.")} />
      <ScanInto field="code" />
    </Form>
  );
}
