// The desktop app's settings, on the account's page.

import { For, type JSX, Show, createSignal, createUniqueId, onCleanup, useContext } from "solid-js";
import { PoolContext, useApp } from "../context";
import { t } from "../i18n";
import { MirrorSwitch } from "../pools/Mirror";
import { Panel } from "../ui/Sheet";
import { type DesktopSettings, type NotifyLevel, askShell, isDesktop, onShellEvent } from "./shell";

const LEVELS: [NotifyLevel, string][] = [
  ["mentions", t("Mentions, whispers and pinned messages")],
  ["everything", t("Every message and file")],
  ["nothing", t("Nothing")],
];

export function DesktopPanel(): JSX.Element {
  const { attempt } = useApp();
  const pool = useContext(PoolContext);
  const group = createUniqueId();
  const [settings, setSettings] = createSignal<DesktopSettings>();
  async function change(to: Partial<DesktopSettings>) {
    setSettings((old) => old && { ...old, ...to });
    // After a failure, reading the settings again resets the control.
    setSettings((await attempt(askShell("settings", to))) ?? (await askShell("settings", {})));
  }
  if (isDesktop) void change({});
  onCleanup(onShellEvent("settings_changed", () => void change({})));

  const Toggle = (props: { name: "previews" | "autostart"; label: string }) => (
    <label class="ui-tick">
      <input
        type="checkbox"
        checked={settings()?.[props.name]}
        onChange={(event) => void change({ [props.name]: event.target.checked })}
      />
      <span>{props.label}</span>
    </label>
  );

  return (
    <Show when={settings()}>
      <Panel
        title={t("Desktop app")}
        about={t("Closing the window keeps your pool online.")}
        action={<button onClick={() => void attempt(askShell("quit", {}))}>{t("Quit Rockpool")}</button>}
      >
        <Toggle name="autostart" label={t("Start at login, without a window")} />
        <Show when={pool}>
          <MirrorSwitch />
        </Show>
        <div class="stack" role="radiogroup" aria-labelledby={group}>
          <strong id={group}>{t("Notify me of")}</strong>
          <For each={LEVELS}>
            {([notify, label]) => (
              <label class="ui-tick">
                <input
                  type="radio"
                  name={group}
                  checked={settings()?.notify === notify}
                  onChange={() => void change({ notify })}
                />
                <span>{label}</span>
              </label>
            )}
          </For>
        </div>
        <Toggle name="previews" label={t("Show names and text in notifications")} />
      </Panel>
    </Show>
  );
}
