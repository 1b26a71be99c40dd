// The switches for read marks and typing indicators.

import { For, type JSX, createResource } from "solid-js";
import type { PrivacySettings } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { Loaded } from "../ui/Loaded";
import { Panel } from "../ui/Sheet";

const SWITCHES: [keyof PrivacySettings, string][] = [
  ["read_marks", t("Tell others when I have read their messages")],
  ["typing", t("Show others when I am typing")],
];

export function Privacy(): JSX.Element {
  const { device, attempt } = useApp();
  const [settings, { mutate, refetch }] = createResource(() => device.ask("privacy", {}));

  async function change(name: keyof PrivacySettings, box: HTMLInputElement) {
    const stored = await attempt(device.ask("privacy", { [name]: box.checked }));
    if (stored) mutate(stored);
    else box.checked = !box.checked;
  }

  return (
    <Panel title={t("Privacy")} about={t("For your devices, in every pool. Delivery is always confirmed.")}>
      <Loaded from={settings} retry={refetch}>
        {(current) => (
          <For each={SWITCHES}>
            {([name, label]) => (
              <label class="row">
                <input
                  type="checkbox"
                  checked={current()[name]}
                  onChange={(event) => void change(name, event.target)}
                />
                <span class="grow">{label}</span>
              </label>
            )}
          </For>
        )}
      </Loaded>
    </Panel>
  );
}
