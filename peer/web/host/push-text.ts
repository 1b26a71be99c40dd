// The text of a push notification. The service worker has no catalogue, so the page leaves the translation in a cache.

import { msg } from "../../page/i18n/msg";

const CACHE = "rockpool-push-text";
const PATH = "/push-text";

export const PUSH_TEXT = msg("You have new messages.");

export async function storePushText(translated: string): Promise<void> {
  if (translated === PUSH_TEXT) await caches.delete(CACHE);
  else await (await caches.open(CACHE)).put(PATH, new Response(translated));
}

export function readPushText(): Promise<string> {
  return caches
    .match(PATH, { cacheName: CACHE })
    .then((stored) => stored?.text() ?? PUSH_TEXT)
    .catch(() => PUSH_TEXT);
}
