// Erasing all that a tab keeps.

import { fileNames } from "./storage";
import { unsent } from "./unsent";

/** Nothing tells when the browser has closed the files of a worker that was ended. */
const TRIES_MAX = 50;
const PAUSE_MS = 100;

/** The worker must have been ended. Its lock keeps other tabs from starting meanwhile. */
export async function eraseStorage() {
  await navigator.locks.request("rockpool", async () => {
    // Keys first: one that outlived its log would sign a second message for a place in its chain.
    const root = await navigator.storage.getDirectory();
    const names = (await fileNames()).sort((one, other) => +other.startsWith("home") - +one.startsWith("home"));
    for (const name of names) await remove(root, name);
    await new Promise((erased, failed) => {
      const request = indexedDB.deleteDatabase("rockpool");
      request.onsuccess = erased;
      request.onerror = () => failed(request.error);
    });
    // It holds the favourite emoji.
    indexedDB.deleteDatabase("emoji-picker-element-en");
    localStorage.clear();
    sessionStorage.clear();
    await unsent.clear();
    // The cached app stays, since it says nothing about its user.
    const registration = await navigator.serviceWorker?.getRegistration();
    for (const notification of (await registration?.getNotifications?.()) ?? []) notification.close();
    const subscription = await registration?.pushManager?.getSubscription().catch(() => null);
    await subscription?.unsubscribe().catch(() => false);
  });
}

async function remove(folder: FileSystemDirectoryHandle, name: string) {
  for (let tries = 1; ; tries++) {
    try {
      return await folder.removeEntry(name, { recursive: true });
    } catch (error) {
      if (tries === TRIES_MAX) throw error;
      await new Promise((rested) => setTimeout(rested, PAUSE_MS));
    }
  }
}
