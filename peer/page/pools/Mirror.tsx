// The switch that makes this device download the pool's offers and serve them for the others.

import { type JSX, Show, createSignal, onCleanup, onMount } from "solid-js";
import { bytes } from "../../../proto/pages/format";
import type { MirrorView } from "../api";
import { useApp } from "../context";
import { type Entered, Field, Form } from "../ui/Form";
import { Panel } from "../ui/Sheet";

const GB = 1e9;
const POLL_MS = 5_000;
const ABOUT =
  "While the pool is open here, this device can download every shared file and pass it on when its sender is away. " +
  "The oldest files make room for new ones.";

export function Mirror(): JSX.Element {
  const { device, attempt } = useApp();
  const [mirror, setMirror] = createSignal<MirrorView>();
  const setLimit = (disk_bytes: number) => device.ask("mirror", { disk_bytes }).then(setMirror);
  const load = () => void device.ask("mirror", {}).then(setMirror, () => undefined);
  onMount(load);
  const timer = setInterval(load, POLL_MS);
  onCleanup(() => clearInterval(timer));

  return (
    <Show when={mirror()}>
      {(now) => {
        // Read once, so that a poll does not overwrite what is being typed.
        const initial = (now().disk_bytes ?? 20 * GB) / GB;
        return (
          <Panel
            title="Keep files for the others"
            about={ABOUT}
            action={
              <Show when={now().disk_bytes}>
                <button onClick={() => void attempt(setLimit(0))}>Stop and delete them</button>
              </Show>
            }
          >
            <Show when={now().disk_bytes}>
              {(limit) => (
                <p>
                  Offers kept: {now().offers}, using {bytes(now().used_bytes)} of {bytes(limit())}.
                </p>
              )}
            </Show>
            <Form
              deed={now().disk_bytes ? "Change the limit" : "Keep files"}
              onSubmit={({ disk }: Entered) => setLimit(Math.round(Number(disk) * GB))}
            >
              <Field label="Disk limit, GB" name="disk" type="number" min="0.001" step="any" value={initial} />
            </Form>
          </Panel>
        );
      }}
    </Show>
  );
}
