// One's own devices, and the old device's half of linking a new one.

import { Index, Show, createResource, onCleanup } from "solid-js";
import { moment } from "../../../proto/pages/format";
import type { Event, OwnDevice } from "../api";
import { useApp, usePool } from "../context";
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
    if (this_device || pool?.status().present.some((it) => it.device_id === device_id)) return "online now";
    return last_seen_ms ? `last seen ${moment(last_seen_ms)}` : "never seen";
  }

  async function rename(own: OwnDevice, name: string) {
    await device.ask("rename_device", { device: own.device_id, name: name.trim() });
    await Promise.all([refetch(), refresh()]);
  }
  async function revoke(own: OwnDevice) {
    const question = `Revoke “${own.name}”? It is cut off at once and erases its keys. If it was lost or stolen, change your password too.`;
    if (!(await confirm(question, "Revoke"))) return;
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
          <span class="badge">this device</span>
        </Show>
        <p class="muted small">
          {own().kind} · {seen(own())} · <code>{own().device_id.slice(0, 12)}</code>
        </p>
      </div>
      <Show when={!own().revoked} fallback={<span class="badge bad">revoked</span>}>
        <Opens button="Rename" title="Rename the device">
          {(close) => (
            <Form deed="Save" onSubmit={({ name }) => rename(own(), name).then(close)}>
              <Field label="Device name" name="name" value={own().name} />
            </Form>
          )}
        </Opens>
        <Show when={!own().this_device}>
          <button class="danger" onClick={() => revoke(own())}>
            Revoke
          </button>
        </Show>
      </Show>
    </li>
  );

  return (
    <Panel
      title="Devices"
      about="Each of them speaks as you. Revoke any that you have lost or don't know."
      action={<Opens button="Link a device">{(close) => <ConfirmLink onDone={() => (close(), refetch())} />}</Opens>}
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
      const question = `“${event.device_name}” will read all your pools and speak as you. Go on only if it is yours and in front of you.`;
      yes = await confirm(question, "Link it");
      await attempt(device.ask("approve_link", { yes }));
    }
    await device.ask("confirm_link", { code: code.trim() }, { onEvent, signal: leaving.signal });
    props.onDone();
    if (yes) notify("The device is linked.");
  }
  return (
    <Form deed="Continue" onSubmit={link}>
      <p>
        Open Rockpool on the new device. Choose <strong>I have an account</strong>, then{" "}
        <strong>Link this device</strong>.
      </p>
      <Field label="Code" name="code" {...VERBATIM} hint="Never enter a code that somebody has sent you." />
      <ScanInto field="code" />
    </Form>
  );
}
