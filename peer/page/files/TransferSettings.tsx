// This device's rate limits, what it leaves out of folders, and the devices whose offers it downloads without asking.

import { type JSX, For, Show, createSignal } from "solid-js";
import type { TransferSettingsView } from "../api";
import { useApp, usePool } from "../context";
import { bytes, t, tx } from "../i18n";
import { Choice, type Entered, Field, Form, Tick } from "../ui/Form";
import { ExclusionSettings } from "./ExclusionSettings";
import { plain } from "./parts";

const toBytes = (megabytes: string) => Math.round(Number(megabytes) * 1e6);
const toMegabytes = (count: number | null) => (count ? count / 1e6 : "");
const NUMBER = { type: "number", min: "0", step: "any" } as const;

export function TransferSettings(): JSX.Element {
  const { device, home, attempt, notify } = useApp();
  const pool = usePool();
  const [settings, setSettings] = createSignal<TransferSettingsView>();
  const otherDevices = () =>
    pool
      .members()
      .flatMap((member) =>
        member.devices.map((it) => [it.device_id, plain(`${member.login_name}/${it.name}`)] as const),
      )
      .filter(([id]) => id !== pool.status().me.device_id);
  const show = (request: Promise<TransferSettingsView>) => void attempt(request.then(setSettings));

  async function limit({ upload, download, relay }: Entered) {
    const limited = await device.ask("limit_rates", { upload: toBytes(upload), download: toBytes(download) });
    setSettings(home().tab ? limited : await device.ask("relay_files", { enabled: !!relay }));
    notify(t("The limits are saved."));
  }

  async function accept({ from, size }: Entered) {
    setSettings(await device.ask("accept_offers", { from, to: home().downloads_folder, max_bytes: toBytes(size) }));
  }

  return (
    <details onToggle={(event) => event.currentTarget.open && show(device.ask("transfer_settings", {}))}>
      <summary>{t("Transfer settings")}</summary>
      <Show when={settings()}>
        {(current) => (
          <div class="files-lists">
            <Form deed={t("Set limits")} onSubmit={limit}>
              <Field
                label={t("Upload limit, MB/s")}
                hint={t("Empty for no limit.")}
                name="upload"
                required={false}
                value={toMegabytes(current().upload_bytes_per_second)}
                {...NUMBER}
              />
              <Field
                label={t("Download limit, MB/s")}
                name="download"
                required={false}
                value={toMegabytes(current().download_bytes_per_second)}
                {...NUMBER}
              />
              <Show when={!home().tab}>
                <Tick name="relay" checked={current().relays_files}>
                  {t("Relay files for members who cannot reach the sender")}
                </Tick>
              </Show>
            </Form>
            <ExclusionSettings />
            <div class="stack">
              <For each={current().accepted}>
                {(it) => (
                  <p class="row small">
                    <span class="grow">
                      {home().tab
                        ? tx("{author} on {device}: up to {size}, into this browser's storage", {
                            author: <bdi>{it.author}</bdi>,
                            device: <bdi>{it.device}</bdi>,
                            size: bytes(it.max_bytes),
                          })
                        : tx("{author} on {device}: up to {size}, into {name}", {
                            author: <bdi>{it.author}</bdi>,
                            device: <bdi>{it.device}</bdi>,
                            size: bytes(it.max_bytes),
                            name: <code>{it.to}</code>,
                          })}
                    </span>
                    <button type="button" onClick={() => show(device.ask("stop_accepting", { from: it.device_id }))}>
                      {t("Stop accepting")}
                    </button>
                  </p>
                )}
              </For>
              <Show
                when={otherDevices().length > 0}
                fallback={<p class="muted small">{t("There is no other device to accept files from.")}</p>}
              >
                <Form deed={t("Accept its files")} onSubmit={accept}>
                  <Choice
                    label={t("Download without asking from")}
                    name="from"
                    among={Object.fromEntries(otherDevices())}
                  />
                  <Field label={t("Largest download, MB")} name="size" value="10000" {...NUMBER} />
                </Form>
              </Show>
            </div>
          </div>
        )}
      </Show>
    </details>
  );
}
