// The switch that makes this device download the pool's offers and serve them for the others.

import { type JSX, Show, createSignal, onCleanup, onMount } from "solid-js";
import type { MirrorView } from "../api";
import { useApp, usePool } from "../context";
import { bytes, t, tx } from "../i18n";
import { type Entered, Field, Form } from "../ui/Form";
import { Panel } from "../ui/Sheet";

const GB = 1e9;
const DEFAULT_BYTES = 20 * GB;
const POLL_MS = 5_000;
const ABOUT = t(
  "While the pool is open here, this device can download every shared file and pass it on when its sender is away. The oldest files make room for new ones.",
);

export function Mirror(): JSX.Element {
  const { device, attempt, confirm } = useApp();
  const [mirror, setMirror] = createSignal<MirrorView>();
  async function setLimit(disk_bytes: number): Promise<void> {
    const question = disk_bytes
      ? t("Delete the kept files that no longer fit? They may be the last copies.")
      : t("Delete the files that this device keeps for the others?");
    if (disk_bytes > (mirror()?.used_bytes ?? 0) || (await confirm(question, t("Delete them"))))
      setMirror(await device.ask("mirror", { disk_bytes }));
  }
  const load = () => void device.ask("mirror", {}).then(setMirror, () => undefined);
  onMount(load);
  const timer = setInterval(load, POLL_MS);
  onCleanup(() => clearInterval(timer));

  return (
    <Show when={mirror()}>
      {(now) => {
        // Read once, so that a poll does not overwrite what is being typed.
        const initial = (now().disk_bytes ?? DEFAULT_BYTES) / GB;
        return (
          <Panel
            title={t("Keep files for the others")}
            about={ABOUT}
            action={
              <Show when={now().disk_bytes}>
                <button onClick={() => void attempt(setLimit(0))}>{t("Stop and delete them")}</button>
              </Show>
            }
          >
            <Show when={now().disk_bytes}>
              <p>
                {t("Files and folders kept: {offers}, using {size}.", {
                  offers: now().offers,
                  size: bytes(now().used_bytes),
                })}
              </p>
            </Show>
            <Form
              deed={now().disk_bytes ? t("Change the limit") : t("Keep files")}
              onSubmit={({ disk }: Entered) => setLimit(Math.round(Number(disk) * GB))}
            >
              <Field label={t("Disk limit, GB")} name="disk" type="number" min="0.001" step="any" value={initial} />
            </Form>
          </Panel>
        );
      }}
    </Show>
  );
}

/** The same setting as one switch. It needs an open pool. */
export function MirrorSwitch(): JSX.Element {
  const [{ device, attempt, confirm }, pool] = [useApp(), usePool()];
  const [mirror, setMirror] = createSignal<MirrorView>();
  onMount(() => void device.ask("mirror", {}).then(setMirror, () => undefined));

  async function change(box: HTMLInputElement) {
    const disk_bytes = box.checked ? DEFAULT_BYTES : 0;
    if (disk_bytes || (await confirm(t("Delete the files that this device keeps for the others?"), t("Delete them"))))
      await attempt(device.ask("mirror", { disk_bytes }).then(setMirror));
    box.checked = !!mirror()?.disk_bytes;
  }

  return (
    <Show when={mirror()}>
      {(now) => (
        <label class="ui-tick">
          <input type="checkbox" checked={!!now().disk_bytes} onChange={(event) => void change(event.target)} />
          <span>
            {tx("Keep the files of {pool} for the others, up to {size}", {
              pool: <bdi>{pool.status().pool}</bdi>,
              size: bytes(now().disk_bytes ?? DEFAULT_BYTES),
            })}
          </span>
        </label>
      )}
    </Show>
  );
}
