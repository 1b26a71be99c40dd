// The section for what this browser keeps for itself: notifications, installation and storage.

import { type JSX, Show, onMount } from "solid-js";
import { useApp } from "../context";
import { NotificationSettings } from "../notifications/NotificationSettings";
import { Push } from "../notifications/Push";
import { Panel, Sheet } from "../ui/Sheet";
import { STORAGE_WARNING, canInstall, install, isInstalled, isPersistent, requestPersistence } from "./install";

export const Preferences = (): JSX.Element => (
  <Sheet>
    <NotificationSettings />
    <Push />
    <Show when={useApp().home().tab}>
      <Installation />
      <Storage />
    </Show>
  </Sheet>
);

const Installation = () => (
  <Panel
    title="Install the app"
    about={isInstalled() ? "It is installed." : "It gets an icon and a window of its own."}
    action={
      <Show when={canInstall()}>
        <button class="primary" onClick={install}>
          Install
        </button>
      </Show>
    }
  >
    <Show when={!isInstalled() && !canInstall()}>
      <p>
        In the browser's menu, choose <strong>Install</strong> or <strong>Add to Home Screen</strong>. On an iPhone or
        iPad that is under <strong>Share</strong>, and the installed app is a new device, which you link to this one.
      </p>
    </Show>
  </Panel>
);

function Storage() {
  onMount(requestPersistence);
  return (
    <Panel
      title="Storage"
      about="Your keys and messages are in this browser, so the app also starts without a network."
    >
      <Show when={isPersistent()}>
        <p class="good">The browser keeps them until you clear this site's data.</p>
      </Show>
      <Show when={isPersistent() === false}>
        <p class="note warn">
          {STORAGE_WARNING} Installing the app usually prevents that. Keep your recovery key, or link a second device.
        </p>
      </Show>
    </Panel>
  );
}
