// A tab's unsent input, in an IndexedDB database of its own: each pool's entries under its id, and parts under
// `[pool, entry, number]`. peer/src/web/unsent.rs is the program's counterpart.

import type { UnsentEntry, UnsentStorage } from "../../page/device";
import { setIncomingShare } from "../../page/shell/host";
import { discardShares } from "./share-inbox";

const DATABASE = "rockpool-unsent";
const STORE = "input";
const TOMBSTONES_MAX = 1_000;

const done = <T>(request: IDBRequest<T>) =>
  new Promise<T>((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error!);
  });

async function transact<T>(work: (store: IDBObjectStore) => Promise<T>): Promise<T> {
  const opening = indexedDB.open(DATABASE, 1);
  opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
  const database = await done(opening);
  const transaction = database.transaction(STORE, "readwrite", { durability: "strict" });
  const committed = new Promise((resolve, reject) => {
    transaction.oncomplete = resolve;
    transaction.onabort = () => reject(transaction.error!);
  });
  return (await Promise.all([work(transaction.objectStore(STORE)), committed]).finally(() => database.close()))[0];
}

const entriesOf = async (store: IDBObjectStore, pool: string) =>
  JSON.parse((await done(store.get(pool) as IDBRequest<string | undefined>)) ?? "[]") as UnsentEntry[];

export const unsent: UnsentStorage = {
  merge: (pool, changes) =>
    transact(async (store) => {
      let entries = await entriesOf(store, pool);
      for (const change of changes) {
        if (entries.some((it) => it.id === change.id && it.version >= change.version)) continue;
        entries = [...entries.filter((it) => it.id !== change.id), change];
        if (!change.value) store.delete(IDBKeyRange.bound([pool, change.id, 0], [pool, change.id, Infinity]));
      }
      const [live, tombstones] = [entries.filter((it) => it.value), entries.filter((it) => !it.value)];
      if (changes.length) store.put(JSON.stringify([...tombstones.slice(-TOMBSTONES_MAX), ...live]), pool);
      return live;
    }),

  async write(pool, id, part, blob) {
    // A stored Blob may only refer to the user's file, and private windows refuse it.
    const bytes = await blob.arrayBuffer();
    await transact(async (store) => {
      if ((await entriesOf(store, pool)).some((it) => it.id === id && it.value)) store.put(bytes, [pool, id, part]);
    });
  },

  async read(pool, id, part) {
    const bytes = await transact((store) => done(store.get([pool, id, part]) as IDBRequest<ArrayBuffer | undefined>));
    return bytes && new Blob([bytes]);
  },

  clear() {
    setIncomingShare();
    return Promise.all([done(indexedDB.deleteDatabase(DATABASE)), discardShares()]);
  },
};
