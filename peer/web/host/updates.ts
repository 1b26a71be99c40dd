// Registers the service worker, and switches to a new build when that interrupts nothing or the user asks.
//
// Only the tab that holds the device's lock switches, so no running device loses its build's files.

import { setUpdate } from "../../page/shell/host";
import { go } from "../../page/shell/route";
import type { FromServiceWorker, ToServiceWorker } from "./messages";

const CHECK_INTERVAL_MS = 3_600_000;
const CHECK_PAUSE_MS = 60_000;
const ANSWER_TIMEOUT_MS = 10_000;

/** Missing in some private windows. The app then needs the network to start. */
const container = navigator.serviceWorker as ServiceWorkerContainer | undefined;
/** This script's name has a hash of the whole build in it. */
const OWN_FILE = new URL(import.meta.url).pathname;

let hasWorkerChanged = false;
container?.addEventListener("controllerchange", () => (hasWorkerChanged = true));
container?.addEventListener("message", ({ data }: MessageEvent<FromServiceWorker>) => {
  if (data.type === "notification-clicked") go("talk");
});

function ask(worker: ServiceWorker, message: ToServiceWorker) {
  return new Promise<boolean>((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = ({ data }) => resolve(data === true);
    worker.postMessage(message, [port2]);
  });
}

const hasOwnBuild = (worker: ServiceWorker) => ask(worker, { type: "has-file", path: OWN_FILE });

/** Returns whether a reload now loads this worker's build. */
const activate = (worker: ServiceWorker) => ask(worker, { type: "activate" });

/** Switches to the waiting build, if there is one. Returns whether a reload would load another build than this page's. */
async function isOutdated() {
  const registration = await container?.getRegistration().catch(() => undefined);
  const waiting = registration?.waiting;
  if (waiting && (await activate(waiting))) return !(await hasOwnBuild(waiting));
  const active = registration?.active;
  const hasChanged = hasWorkerChanged || active?.state === "activating";
  return !!active && hasChanged && !(await hasOwnBuild(active));
}

/**
 * Call with the lock held, before the device opens its storage. Reloads the page if a newer build is installed, so that an
 * old build never opens what a newer one has written.
 */
export async function switchToNewestBuild(): Promise<void> {
  const switched = isOutdated().then((outdated) => outdated && new Promise(() => location.reload()));
  // A worker that answers later still reloads the page, since it has deleted this build's files.
  await Promise.race([switched, new Promise((resolve) => setTimeout(resolve, ANSWER_TIMEOUT_MS))]);
}

let isWatching = false;

/** Caches this build for offline starts, and offers newer ones. `holdsLock` is whether this tab runs the device. */
export async function watchForUpdates(holdsLock: () => boolean): Promise<void> {
  if (!container || isWatching) return;
  isWatching = true;
  const watched = new WeakSet<ServiceWorkerRegistration>();

  async function offerUpdate({ waiting, active }: ServiceWorkerRegistration) {
    if (!waiting || !active || !holdsLock()) return;
    // After a switch or a forced reload, the page is newer than the active worker.
    if (await hasOwnBuild(waiting)) return activate(waiting);
    // The reloaded page activates the worker, once it has the lock.
    setUpdate({ apply: () => location.reload() });
  }

  let checkedAt = -Infinity;
  async function check() {
    if (Date.now() - checkedAt < CHECK_PAUSE_MS) return;
    // Registering again also repairs a first installation that the network cut short.
    const registration = await container!.register("/service-worker.js");
    if (!watched.has(registration)) {
      watched.add(registration);
      const follow = () => registration.installing?.addEventListener("statechange", () => offerUpdate(registration));
      registration.addEventListener("updatefound", follow);
      follow();
    }
    await offerUpdate(registration);
    await registration.update();
    checkedAt = Date.now();
  }

  // A check fails while the node is out of reach, and the next one tries again.
  const checkQuietly = () => check().catch(() => {});
  setInterval(checkQuietly, CHECK_INTERVAL_MS);
  addEventListener("online", checkQuietly);
  document.addEventListener("visibilitychange", () => document.hidden || checkQuietly());
  await checkQuietly();
}
