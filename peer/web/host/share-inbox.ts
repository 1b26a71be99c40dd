// Holds what another app has shared, from the service worker's request until the user sends or discards it.
//
// Any site can post to the share target, so only the latest share is kept, its size is bounded, and the page asks first.

import { msg } from "../../page/i18n/msg";
import type { IncomingShare } from "../../page/shell/host";

export const SHARE_PATH = "/share";
const CACHE = "rockpool-share";
/** A share is read into memory. */
const SHARE_BYTES_MAX = 256 << 20;
const FAILURES = {
  large: msg("it is larger than 256 MiB. Attach it in Rockpool instead"),
  unreadable: msg("the browser could not read or store it. Attach it in Rockpool instead"),
};

export async function storeShare(request: Request): Promise<void> {
  const cache = await caches.open(CACHE);
  const fail = (why: keyof typeof FAILURES) => cache.put(SHARE_PATH, new Response(FAILURES[why], { status: 400 }));
  try {
    const body = await request.blob();
    if (body.size > SHARE_BYTES_MAX) return await fail("large");
    // A blob's own type is in lower case, which would spoil the multipart boundary.
    const headers = { "content-type": request.headers.get("content-type") ?? "" };
    await cache.put(SHARE_PATH, new Response(body, { headers }));
  } catch {
    await fail("unreadable");
  }
}

export async function readShare(): Promise<IncomingShare | undefined> {
  const response = await caches.match(SHARE_PATH, { cacheName: CACHE });
  if (!response) return undefined;
  const empty = { text: "", files: [], discard: discardShare };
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

export async function discardShare(): Promise<void> {
  await caches.delete(CACHE);
}
