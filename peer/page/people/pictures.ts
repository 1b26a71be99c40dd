// The pictures of people and pools: which exist, and each one once it is shown.

import { type Accessor, createEffect, createResource, createSignal, on, onCleanup } from "solid-js";
import type { PictureView } from "../api";
import { type Pool, useApp } from "../context";
import type { Device } from "../device";
import { MEMBERS_POLL_MS } from "../shell/limits";
import { fromBase64 } from "../ui/base64";

/** `via` is the pool in which a member's picture was listed. */
type Listed = PictureView & { via: string | null };

const keyOf = (isPool: boolean, subject: string) => `${isPool ? "pool" : "account"} ${subject}`;
const versionOf = (picture: PictureView) => `${keyOf(picture.is_pool, picture.subject)} ${picture.hash}`;

const [listed, setListed] = createSignal(new Map<string, Listed>());
const [changes, setChanges] = createSignal(0);
/** Object URLs by version. */
const urls = new Map<string, Promise<string | undefined>>();
/** Pictures are fetched one by one, so that a long list of members delays no other request. */
let lastFetch: Promise<unknown> = Promise.resolve();

/** Lists the pictures again, after a change by this page. */
export const refreshPictures = (): void => void setChanges(changes() + 1);

function replaceList(pictures: Listed[]) {
  setListed(new Map(pictures.map((it) => [keyOf(it.is_pool, it.subject), it])));
  const current = new Set(pictures.map(versionOf));
  for (const [version, url] of urls) {
    if (current.has(version)) continue;
    urls.delete(version);
    void url.then((it) => it && URL.revokeObjectURL(it));
  }
}

/** Keeps the list fresh until the calling component goes. While the cluster is unreachable, the last one stays. */
export function followPictures(pool: Accessor<Pool | undefined>): void {
  const { device } = useApp();
  let newest = 0;
  async function list() {
    const [turn, via] = [++newest, pool()?.id ?? null];
    const pictures = await device.ask("pictures", { pool: via }).catch(() => undefined);
    if (pictures && turn === newest) replaceList(pictures.map((it) => ({ ...it, via })));
  }
  createEffect(on([() => pool()?.members(), changes], () => void list()));
  const poll = setInterval(() => void (document.hidden || list()), MEMBERS_POLL_MS);
  onCleanup(() => {
    clearInterval(poll);
    newest++;
    replaceList([]);
  });
}

function fetchUrl(device: Device, picture: Listed): Promise<string | undefined> {
  const version = versionOf(picture);
  const known = urls.get(version);
  if (known) return known;
  const { is_pool, subject, via } = picture;
  const url = lastFetch
    .then(() => device.ask("picture", is_pool ? { pool: subject, account: null } : { pool: via, account: subject }))
    .then((jpeg) => (jpeg ? URL.createObjectURL(new Blob([fromBase64(jpeg)], { type: "image/jpeg" })) : undefined))
    // The next listing tries again.
    .catch(() => void urls.delete(version));
  urls.set(version, url);
  lastFetch = url;
  return url;
}

/** Returns the URL of a picture, once it is here. */
export function createPicture(of: "account" | "pool", id: Accessor<string>): Accessor<string | undefined> {
  const { device } = useApp();
  const picture = () => listed().get(keyOf(of === "pool", id()));
  const [loaded] = createResource(picture, async (it) => ({ subject: it.subject, url: await fetchUrl(device, it) }));
  return () => (picture() && loaded.latest?.subject === id() ? loaded.latest?.url : undefined);
}
