// Input that has not been sent, as last-writer-wins registers that all windows of a device share.
//
// A change goes to a journal in localStorage at once, since the page may close before any promise settles, and from there
// to the device's storage. That keeps the highest version of each entry, and tombstones, so a journal can be replayed.

import { createSignal, onCleanup } from "solid-js";
import { useApp, usePool } from "../context";
import { FINAL_VERSION, type UnsentEntry } from "../device";
import { t } from "../i18n";
import { ifAllowed } from "../ui/remembered";

/** The prefix of all that a logout removes from localStorage. */
export const JOURNAL = "rockpool.unsent/";
/** A write skips a version, which is left for `release`. */
const STEP = 2;
const RETRY_MS = 3_000;

/** One version of an entry. */
export type Stored<T> = T & { id: string; version: number };

export interface Table<T> {
  /** The oldest first. */
  all(): Stored<T>[];
  get(id: string): Stored<T> | undefined;
  /** Returns an id that sorts after the earlier ones. The same `origin` gives the same id. */
  newId(origin?: string): string;
  put(id: string, value: T): void;
  /**
   * Writes the successor of a version, and returns whether it was stored: of several windows, one succeeds. If the storage
   * fails, only a claim that the user has just asked for holds, so that a full disk keeps nothing back.
   */
  claim(seen: Stored<T>, change: Partial<T>, isAsked?: boolean): Promise<boolean>;
  remove(id: string): void;
  /** Removes an entry, unless another window writes to it meanwhile or later. */
  release(id: string): void;
}

export interface Store {
  table<T extends object>(name: string): Table<T>;
  /** Stores the changes so far, and reads those of other windows. Returns whether that worked. */
  sync(): Promise<boolean>;
  loaded: Promise<unknown>;
  /** Tells the user, once, that input is held only by the page. */
  warn(): void;
}

let lastMs = 0;
export const sortableId = (): string =>
  `${(lastMs = Math.max(lastMs + 1, Date.now()))}-${crypto.randomUUID().slice(-12)}`;

const journalKeys = (prefix: string) =>
  ifAllowed(() => Object.keys(localStorage).filter((it) => it.startsWith(prefix))) ?? [];

export const clearJournal = (): void => journalKeys(JOURNAL).forEach((key) => localStorage.removeItem(key));

export function createStore(): Store {
  const [app, pool] = [useApp(), usePool()];
  const prefix = `${JOURNAL}${pool.status().me.device_id}/${pool.id}/`;
  const pending = new Map<string, UnsentEntry>();
  for (const key of journalKeys(prefix)) {
    const entry = ifAllowed(() => JSON.parse(localStorage.getItem(key)!) as UnsentEntry);
    if (entry) pending.set(entry.id, entry);
  }
  const entries = new Map<string, UnsentEntry>();
  const [track, changed] = createSignal(undefined, { equals: false });
  /** The last version that this window wrote. */
  const written = new Map<string, number>();
  const versionOf = (id: string) => Math.max(written.get(id) ?? 0, entries.get(id)?.version ?? 0);

  const gone = new AbortController();
  onCleanup(() => gone.abort());
  let [hasWarned, isFailing] = [false, false];
  function warn() {
    if (!hasWarned && !gone.signal.aborted)
      app.notify(t("What you have not sent could not be stored. Keep the app open until it is sent."));
    hasWarned = true;
  }

  async function exchange() {
    const changes = [...pending.values()];
    const stored = await app.device.unsent.merge(pool.id, changes).catch(() => undefined);
    isFailing = !stored;
    if (stored) entries.clear();
    else if (changes.length) warn();
    for (const entry of stored ? changes : []) {
      const key = prefix + entry.id;
      if (pending.get(entry.id) === entry) pending.delete(entry.id);
      ifAllowed(() => localStorage.getItem(key) === JSON.stringify(entry) && localStorage.removeItem(key));
    }
    for (const entry of [...(stored ?? []), ...pending.values()])
      if (entry.version > (entries.get(entry.id)?.version ?? 0)) entries.set(entry.id, entry);
    changed();
    return !!stored;
  }
  let last = Promise.resolve(true);
  let next: Promise<boolean> | undefined;
  const sync = () => (next ??= last = last.then(() => ((next = undefined), exchange())));

  function write(id: string, version: number, content?: object) {
    // A recording ends after the logout that stopped it.
    if (!app.home().account || version > FINAL_VERSION) return;
    const entry = { id, version, value: content ? JSON.stringify({ ...content, id, version }) : null };
    ifAllowed(() => localStorage.setItem(prefix + id, JSON.stringify(entry)));
    written.set(id, version);
    pending.set(id, entry);
    entries.set(id, entry);
    changed();
    void sync();
    return entry.value;
  }

  function table<T extends object>(name: string): Table<T> {
    // An unchanged entry stays the same object, so that its elements keep the focus.
    let parsed = new Map<string, Stored<T>>();
    function all() {
      track();
      const values = [...entries.keys()]
        .sort()
        .flatMap((id) => (id.startsWith(`${name}-`) && entries.get(id)!.value) || []);
      parsed = new Map(values.map((it) => [it, parsed.get(it) ?? (JSON.parse(it) as Stored<T>)]));
      return [...parsed.values()];
    }
    return {
      all,
      get: (id) => all().find((it) => it.id === id),
      newId: (origin = sortableId()) => `${name}-${origin}`,
      put: (id, value) => void write(id, versionOf(id) + STEP, value),
      async claim(seen, change, isAsked = false) {
        if (entries.get(seen.id)?.version !== seen.version) return false;
        const value = write(seen.id, seen.version + STEP, { ...seen, ...change, nonce: crypto.randomUUID() });
        return ((await sync()) || isAsked) && !!value && entries.get(seen.id)?.value === value;
      },
      remove: (id) => void write(id, FINAL_VERSION),
      release: (id) => void write(id, versionOf(id) + 1),
    };
  }

  const { signal } = gone;
  addEventListener("focus", () => void sync(), { signal });
  const retries = setInterval(() => isFailing && pending.size && void sync(), RETRY_MS);
  onCleanup(() => clearInterval(retries));
  const isAtRisk = () => isFailing && [...pending.values()].some((it) => it.value);
  addEventListener("beforeunload", (leaving) => isAtRisk() && leaving.preventDefault(), { signal });
  for (const event of ["message", "offer"] as const) pool.on(event, (it) => it.this_device && void sync());
  return { table, sync, warn, loaded: sync() };
}
