import { For, type JSX, Match, Show, Switch } from "solid-js";
import { t } from "../i18n";
import { Panel } from "../ui/Sheet";
import * as settings from "./settings";

const Toggle = (props: { label: string; isOn: boolean; set(isOn: boolean): void }) => (
  <label class="ui-tick">
    <input type="checkbox" checked={props.isOn} onChange={(event) => props.set(event.target.checked)} />
    <span>{props.label}</span>
  </label>
);

const Permission = () => (
  <Switch>
    <Match when={settings.permission() === "default"}>
      <p class="note row">
        <span class="ui-wide">{t("The browser has not allowed notifications yet.")}</span>
        <button class="primary" onClick={settings.enableNotifications}>
          {t("Allow notifications")}
        </button>
      </p>
    </Match>
    <Match when={settings.permission() === "denied"}>
      <p class="note warn">{t("The browser blocks notifications from this site. Allow them in its site settings.")}</p>
    </Match>
    <Match when={settings.permission() === "unsupported"}>
      <p class="note warn">{t("This browser shows no notifications. On an iPhone or iPad, install the app first.")}</p>
    </Match>
  </Switch>
);

export const NotificationSettings = (): JSX.Element => (
  <Panel title={t("Notifications")} about={t("For the open pool, on this device.")}>
    <Show when={!settings.isDesktopApp()} fallback={<p>{t("The desktop app shows notifications by itself.")}</p>}>
      <Permission />
      <label class="field">
        {t("Notify me of")}
        <select onChange={(event) => settings.setLevel(event.target.value)}>
          <For each={Object.entries(settings.LEVELS)}>
            {([value, words]) => (
              <option value={value} selected={value === settings.level()}>
                {words}
              </option>
            )}
          </For>
        </select>
      </label>
      <Toggle label={t("Play a sound")} isOn={settings.playsSound()} set={settings.setPlaysSound} />
      <Toggle label={t("Show names and text")} isOn={settings.showsText()} set={settings.setShowsText} />
    </Show>
  </Panel>
);
