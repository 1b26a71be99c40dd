// Files and recordings that are not on offer yet. A browser forgets picked files with the page, so their bytes are copied.

import { onCleanup } from "solid-js";
import type { OfferView } from "../api";
import { useApp, usePool } from "../context";
import type { Picked } from "../device";
import type { Store, Stored } from "./store";

/** As in peer/src/web/unsent.rs. */
const PART_BYTES = 16 << 20;
const ITEMS_MAX = 1_000;
/** Larger files are on the user's disk, and can be picked again. */
const PICKED_BYTES_MAX = 64 << 20;
/** What comes from a camera, the clipboard or another app may exist nowhere else. */
const HANDED_BYTES_MAX = 256 << 20;

/** A recording has no `size`: it ends with its last part. */
type Item = Omit<Picked, "file"> & { file?: { size?: number; type: string; lastModified: number } };
/** What the offer will look like, and the counter of this device's last offer before it. */
type Attempt = { after: number; name?: string; files?: number; bytes?: number };
type Value = {
  name: string;
  to?: string;
  caption: string;
  /** Missing if there is no copy. */
  items?: Item[];
  isFolder?: boolean;
  /** The names that the user has taken out. */
  removed?: string[];
  failure?: string;
  attempt?: Attempt;
};
export type Attachment = Stored<Value>;
export type Recording = { id: string; append(chunk: Blob): void; file(): File };

export interface Attachments {
  all(): Attachment[];
  get(id: string): Attachment | undefined;
  /** Returns the id. */
  add(about: Pick<Value, "name" | "to" | "caption">, picked: Picked[], isHanded: boolean, origin?: string): string;
  record(name: string, type: string, to?: string): Recording;
  /** Waits for the copy, and returns whether it is whole. */
  copied(id: string): Promise<boolean>;
  /** Returns nothing if the files must be picked again. */
  files(id: string): Promise<Picked[] | undefined>;
  change(id: string, change: Partial<Value>): void;
  /** Returns whether this window may offer the files: no other has, nor has an earlier attempt. */
  claim(id: string, picked: Picked[]): Promise<boolean>;
  remove(id: string): void;
}

const counterOf = (offer: OfferView) => Number(/\d+$/.exec(offer.message));
const sizeOf = (items: Item[]) => items.reduce((sum, it) => sum + (it.file?.size ?? 0), 0);

function isOfferOf({ attempt, to, caption }: Attachment, offer: OfferView) {
  if (!attempt || (!attempt.name && !attempt.files) || counterOf(offer) <= attempt.after) return false;
  const fits = (["name", "files", "bytes"] as const).every((key) => (attempt[key] ?? offer[key]) === offer[key]);
  return fits && offer.caption === caption.trim() && offer.whispered_to?.split("/")[0] === to?.split("/")[0];
}

export function createAttachments(store: Store): Attachments {
  const [{ device }, pool] = [useApp(), usePool()];
  const table = store.table<Value>("files");
  /** What this page was given, which it can send even if the copy fails. */
  const held = new Map<string, { picked(): Picked[]; parts: number; copied: Promise<boolean> }>();
  const remove = (id: string) => (held.delete(id), table.remove(id));

  let copying = 0;
  const holdPage = (leaving: Event) => copying > 0 && leaving.preventDefault();
  addEventListener("beforeunload", holdPage);
  onCleanup(() => removeEventListener("beforeunload", holdPage));

  function append(id: string, bytes: Blob) {
    const state = held.get(id);
    if (!state) return;
    const part = state.parts++;
    copying++;
    state.copied = state.copied
      .then((isWhole) => isWhole && device.unsent.write(pool.id, id, part, bytes).then(() => true))
      .catch(() => (table.get(id) && store.warn(), false))
      .finally(() => copying--);
  }

  async function read({ id, items }: Attachment): Promise<Picked[] | undefined> {
    if (!items) return;
    const parts: Blob[] = [];
    for (let part; (part = await device.unsent.read(pool.id, id, parts.length));) parts.push(part);
    const bytes = new Blob(parts);
    if (bytes.size < sizeOf(items) || (items[0].file && items[0].file.size === undefined && !bytes.size)) return;
    let at = 0;
    return items.map(({ file, ...item }) => ({
      ...item,
      file: file && new File([bytes.slice(at, (at += file.size ?? bytes.size))], item.path.at(-1)!, file),
    }));
  }

  function dropOffered(offers: OfferView[]) {
    for (const it of table.all()) if (offers.some((offer) => isOfferOf(it, offer))) remove(it.id);
  }
  const ownOffers = async () => (await device.ask("offers", {})).filter((it) => it.this_device);
  // `claim` looks again, should this fail.
  store.loaded.then(async () => table.all().length && dropOffered(await ownOffers())).catch(() => {});
  pool.on("offer", (offer) => offer.this_device && void store.sync().then(() => dropOffered([offer])));

  return {
    all: () => table.all(),
    get: (id) => table.get(id),
    remove,
    copied: (id) => held.get(id)?.copied ?? Promise.resolve(true),

    add(about, picked, isHanded, origin) {
      const id = table.newId(origin);
      const fits = picked.length <= ITEMS_MAX && sizeOf(picked) <= (isHanded ? HANDED_BYTES_MAX : PICKED_BYTES_MAX);
      const describe = ({ size, type, lastModified }: File) => ({ size, type, lastModified });
      const items = fits ? picked.map((it) => ({ ...it, file: it.file && describe(it.file) })) : undefined;
      table.put(id, { ...table.get(id), ...about, items, isFolder: !picked[0].file });
      held.set(id, { picked: () => picked, parts: 0, copied: store.sync().then((isStored) => isStored && fits) });
      const bytes = new Blob(fits ? picked.flatMap((it) => it.file ?? []) : []);
      for (let at = 0; at < bytes.size; at += PART_BYTES) append(id, bytes.slice(at, at + PART_BYTES));
      return id;
    },

    record(name, type, to) {
      const [id, chunks, about] = [table.newId(), [] as Blob[], { type, lastModified: Date.now() }];
      const file = () => new File(chunks, name, about);
      table.put(id, { name, to, caption: "", items: [{ path: [name], file: about }] });
      held.set(id, { picked: () => [{ path: [name], file: file() }], parts: 0, copied: store.sync() });
      return { id, file, append: (chunk) => (chunks.push(chunk), append(id, chunk)) };
    },

    async files(id) {
      const stored = table.get(id);
      const picked = held.get(id)?.picked() ?? (stored && (await read(stored)));
      return picked?.filter((it) => !stored?.removed?.includes(it.path[0]));
    },

    change(id, change) {
      const stored = table.get(id);
      if (stored) table.put(id, { ...stored, ...change });
    },

    async claim(id, picked) {
      const [offers] = await Promise.all([ownOffers(), store.sync()]);
      dropOffered(offers);
      const [stored, tops] = [table.get(id), picked.filter((it) => it.path.length === 1)];
      const sizes = tops.some((it) => it.place)
        ? {}
        : { files: picked.filter((it) => it.file).length, bytes: sizeOf(picked) };
      const name = tops.length === 1 ? tops[0].path[0] : undefined;
      const attempt = { after: Math.max(0, ...offers.map(counterOf)), name, ...sizes };
      return !!stored && table.claim(stored, { attempt, failure: undefined }, true);
    },
  };
}
