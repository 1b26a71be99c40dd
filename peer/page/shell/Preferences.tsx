// The section for what this browser keeps for itself: notifications, installation and storage.

import { type JSX, Show, createSignal, onMount } from "solid-js";
import { useApp } from "../context";
import { t, tx } from "../i18n";
import { NotificationSettings } from "../notifications/NotificationSettings";
import { Push } from "../notifications/Push";
import { Panel, Sheet } from "../ui/Sheet";
import { STORAGE_WARNING, canInstall, install, isInstalled, isPersistent, requestPersistence } from "./install";
import { LanguageChoice } from "../i18n/LanguageChoice";

export const Preferences = (): JSX.Element => (
  <Sheet>
    <Panel
      title={t("Language")}
      about={t("Translations are made by machine. Messages from the server stay in English.")}
      action={<LanguageChoice />}
    />
    <NotificationSettings />
    <Push />
    <Show when={useApp().home().tab}>
      <Installation />
      <Storage />
    </Show>
    <p class="small">
      <a href="licenses.txt" download="">
        {t("Licenses of included software")}
      </a>
    </p>
  </Sheet>
);

const Installation = () => (
  <Panel
    title={t("Install the app")}
    about={isInstalled() ? t("It is installed.") : t("It gets an icon and a window of its own.")}
    action={
      <Show when={canInstall()}>
        <button class="primary" onClick={install}>
          {t("Install")}
        </button>
      </Show>
    }
  >
    <Show when={!isInstalled() && !canInstall()}>
      <p>
        {tx(
          "In the browser's menu, choose {label} or {label2}. On an iPhone or iPad that is under {label3}, and the installed app is a new device, which you link to this one.",
          {
            label: <strong>{t("Install")}</strong>,
            label2: <strong>{t("Add to Home Screen")}</strong>,
            label3: <strong>{t("Share")}</strong>,
          },
        )}
      </p>
    </Show>
  </Panel>
);

function Storage() {
  onMount(requestPersistence);
  // A service worker becomes active only once it has cached the app.
  const [startsOffline, setStartsOffline] = createSignal(false);
  if ("serviceWorker" in navigator) void navigator.serviceWorker.ready.then(() => setStartsOffline(true));
  return (
    <Panel
      title={t("Storage")}
      about={
        startsOffline()
          ? t("Your keys and messages are in this browser, so the app also starts without a network.")
          : t(
              "Your keys and messages are in this browser, but the app needs the server to start. A private window or an untrusted certificate can cause that.",
            )
      }
    >
      <Show when={isPersistent()}>
        <p class="good">{t("The browser keeps them until you clear this site's data.")}</p>
      </Show>
      <Show when={isPersistent() === false}>
        <p class="note warn">
          {STORAGE_WARNING}{" "}
          {t("Installing the app usually prevents that. Keep your recovery key, or link a second device.")}
        </p>
      </Show>
    </Panel>
  );
}
