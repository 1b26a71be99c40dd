// Installing the app, and the browser's promise to keep its storage, which installing often earns.

import { createSignal } from "solid-js";
import { t } from "../i18n";
import { remembered } from "../ui/remembered";

const [installPrompt, setInstallPrompt] = createSignal<Event & { prompt(): Promise<unknown> }>();
/** `undefined` until the browser has answered. */
const [isPersistent, setPersistent] = createSignal<boolean>();
export { isPersistent };

export const [hasSeenStorageWarning, markStorageWarningSeen] = remembered("storage-warning");
export const STORAGE_WARNING = t(
  "This browser may erase your keys and messages: when space runs out, or in Safari after seven days without a visit.",
);

export const canInstall = (): boolean => !!installPrompt();
export const isInstalled = (): boolean => matchMedia("(display-mode: standalone)").matches;

export async function install(): Promise<void> {
  const prompt = installPrompt();
  // A prompt works once.
  setInstallPrompt();
  await prompt?.prompt();
}

export async function requestPersistence(): Promise<void> {
  setPersistent((await navigator.storage.persist?.().catch(() => false)) ?? false);
}

addEventListener("beforeinstallprompt", (event) => setInstallPrompt(event as ReturnType<typeof installPrompt>));
addEventListener("appinstalled", () => (setInstallPrompt(), requestPersistence()));
