// The switch for Web Push, which notifies while the app is closed. A push has no content.

import { type JSX, Show, createSignal, onMount } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { Panel } from "../ui/Sheet";
import { enableNotifications, permission } from "./settings";

const ABOUT = t(
  "While the app is closed, the server can tell this browser that something waits. Your browser's push service learns when, but not what or from whom.",
);

/** Returns the browser's push manager, if it has one. It waits for a service worker, which only a tab installs. */
async function findPushManager(): Promise<PushManager | undefined> {
  if (!("serviceWorker" in navigator && "PushManager" in window)) return undefined;
  return (await navigator.serviceWorker.ready).pushManager;
}

export function Push(): JSX.Element {
  const { device, attempt, notify } = useApp();
  const [manager, setManager] = createSignal<PushManager>();
  const [subscription, setSubscription] = createSignal<PushSubscription | null>(null);

  async function load() {
    const found = await findPushManager();
    const existing = (await found?.getSubscription()) ?? null;
    setSubscription(existing);
    setManager(found);
    // The browser may have renewed the subscription, or a restored cluster may have lost it.
    if (existing) await device.ask("subscribe_push", { endpoint: existing.endpoint });
  }
  // A failure here shows when the switch is used.
  onMount(() => void load().catch(() => undefined));

  async function turnOn(manager: PushManager) {
    // Safari asks only within the click, so this comes before any request.
    await enableNotifications();
    if (permission() !== "granted") {
      notify(t("Notifications are blocked. Allow them in this site's settings, and try again."));
      return;
    }
    const applicationServerKey = await device.ask("push_key", {});
    const made = await manager.subscribe({ userVisibleOnly: true, applicationServerKey });
    try {
      await device.ask("subscribe_push", { endpoint: made.endpoint });
    } catch (error) {
      await made.unsubscribe();
      throw error;
    }
    setSubscription(made);
  }

  async function turnOff(current: PushSubscription) {
    await current.unsubscribe();
    setSubscription(null);
    await device.ask("unsubscribe_push", { endpoint: current.endpoint });
  }

  function toggle(manager: PushManager) {
    const current = subscription();
    void attempt(current ? turnOff(current) : turnOn(manager));
  }

  return (
    <Show when={manager()}>
      {(found) => (
        <Panel
          title={t("Push notifications")}
          about={ABOUT}
          action={
            <button onClick={() => toggle(found())}>{subscription() ? t("Turn push off") : t("Turn push on")}</button>
          }
        />
      )}
    </Show>
  );
}
