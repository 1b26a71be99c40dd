// Holds what another app has shared, from the service worker's request until the user sends or discards it.
//
// Any site can post to the share target, so the number and size of shares are bounded, and the page asks first.

import { msg } from "../../page/i18n/msg";
import type { IncomingShare } from "../../page/shell/host";

export const SHARE_PATH = "/share";
const CACHE = "rockpool-share";
/** A share is read into memory. */
const SHARE_BYTES_MAX = 256 << 20;
const SHARES_MAX = 8;
/** Failures share one key, and so never take a share's place. */
const FAILURE_KEY = `${SHARE_PATH}?failure`;
const FAILURES = {
  full: msg("too many earlier shares are waiting. Send or discard them first"),
  large: msg("it is larger than 256 MiB. Attach it in Rockpool instead"),
  unreadable: msg("the browser could not read or store it. Attach it in Rockpool instead"),
};

/** The lock keeps the page from deleting the empty cache meanwhile. */
export const storeShare = (request: Request): Promise<unknown> => navigator.locks.request(CACHE, () => store(request));

async function store(request: Request) {
  const cache = await caches.open(CACHE);
  const fail = (why: keyof typeof FAILURES) => cache.put(FAILURE_KEY, new Response(FAILURES[why], { status: 400 }));
  try {
    if ((await cache.keys()).length >= SHARES_MAX) return await fail("full");
    const body = await request.blob();
    if (body.size > SHARE_BYTES_MAX) return await fail("large");
    // A blob's own type is in lower case, which would spoil the multipart boundary.
    const headers = { "content-type": request.headers.get("content-type") ?? "" };
    await cache.put(`${SHARE_PATH}?${Date.now()}-${crypto.randomUUID()}`, new Response(body, { headers }));
  } catch {
    await fail("unreadable");
  }
}

/** Returns the keys of the waiting shares, the oldest first. */
export async function shareKeys(): Promise<string[]> {
  return (await caches.has(CACHE)) ? (await (await caches.open(CACHE)).keys()).map((it) => it.url) : [];
}

export async function readShare(key: string): Promise<Pick<IncomingShare, "text" | "files" | "failure"> | undefined> {
  const response = await caches.match(key, { cacheName: CACHE });
  if (!response) return undefined;
  const empty = { text: "", files: [] };
  if (!response.ok) return { ...empty, failure: await response.text() };
  const form = await response.formData().catch(() => undefined);
  if (!form) return { ...empty, failure: FAILURES.unreadable };
  const parts = ["title", "text", "url"]
    .map((name) => form.get(name))
    .map((it) => (typeof it === "string" ? it.trim() : ""));
  // Apps often repeat the title or the address in the text.
  const distinct = [...new Set(parts)].filter(
    (part, _, all) => part && !all.some((it) => it !== part && it.includes(part)),
  );
  const files = form.getAll("files").filter((it): it is File => it instanceof File && it.name !== "");
  return distinct.length || files.length ? { ...empty, text: distinct.join("\n"), files } : undefined;
}

export const discardShare = (key: string): Promise<unknown> =>
  navigator.locks.request(CACHE, async () => {
    const cache = await caches.open(CACHE);
    await cache.delete(key);
    if (!(await cache.keys()).length) await caches.delete(CACHE);
  });

export const discardShares = (): Promise<unknown> => caches.delete(CACHE);
