// The worker's disk: IndexedDB for records, the origin private file system for keys, downloads and old history.

/** Earlier releases open only version 1. They would take the rows in blocks for lost, and sign their counters again. */
const VERSION_WITH_BLOCKS = 2;
/** Records that are read at once. */
const PAGE_MAX = 4096;
/** A tab that was killed lets go of its files a moment after its lock, and nothing tells when. */
const OPEN_ATTEMPTS = 50;
const OPEN_PAUSE_MS = 100;

/** Buffers for reading that are kept. Left to the collector, a hundred MiB of them would pile up during a transfer. */
const SPARE_MAX = 8;
const SPARE_BYTES = { min: 256 << 10, max: 2 << 20 };
/** A read that takes longer is made again, the plain way. */
const STALLED_MS = 2_000;

type Bytes = Uint8Array<ArrayBuffer>;

const done = <T>(request: IDBRequest<T>) =>
  new Promise<T>((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/** Tries again while somebody has the file open. */
async function patiently<T>(attempt: () => Promise<T>) {
  for (let count = 1; ; count++) {
    try {
      return await attempt();
    } catch (error) {
      if ((error as Error).name !== "NoModificationAllowedError" || count === OPEN_ATTEMPTS) throw error;
      await new Promise((resolve) => setTimeout(resolve, OPEN_PAUSE_MS));
    }
  }
}

export async function fileNames(): Promise<string[]> {
  const names = [];
  for await (const name of (await navigator.storage.getDirectory()).keys()) names.push(name);
  return names;
}

/** Removes the downloads of a pool. Their records learn of it when the pool is opened. */
export async function forget(pool: string) {
  const folder = await navigator.storage.getDirectory();
  const names = (await fileNames()).filter((name) => name.startsWith(`${pool}-`));
  await Promise.allSettled(names.map((name) => patiently(() => folder.removeEntry(name))));
}

/** One that reads into a buffer of ours, in browsers that have it. */
function fillingReader(blob: Blob) {
  try {
    return blob.stream().getReader({ mode: "byob" });
  } catch {
    return undefined;
  }
}

/**
 * All that a reader has, or nothing if it stalls. The watchdog also keeps the reader alive: in Chromium, a read of a file's
 * stream that nothing refers to may never end once garbage is collected.
 */
async function fill(reader: ReadableStreamBYOBReader, buffer: ArrayBuffer): Promise<Bytes | undefined> {
  let watchdog: ReturnType<typeof setTimeout> | undefined;
  const stalled = new Promise<undefined>((giveUp) => {
    watchdog = setTimeout(() => (giveUp(undefined), reader.cancel().catch(() => {})), STALLED_MS);
  });
  try {
    for (let at = 0; ;) {
      const read = await Promise.race([stalled, reader.read(new Uint8Array(buffer, at))]);
      if (!read?.value) return undefined;
      [buffer, at] = [read.value.buffer, at + read.value.length];
      if (read.done) return new Uint8Array(buffer, 0, at);
    }
  } finally {
    clearTimeout(watchdog);
  }
}

export async function openStorage() {
  const folder = await navigator.storage.getDirectory();
  const opening = indexedDB.open("rockpool");
  opening.onupgradeneeded = () => opening.result.createObjectStore("records");
  let database = done(opening);
  if ((await database).version > VERSION_WITH_BLOCKS)
    throw new Error("a later version of Rockpool has stored this data");
  const spare: ArrayBuffer[] = [];
  return {
    async bytes(blob: Blob) {
      const reader = blob.size >= SPARE_BYTES.min && blob.size <= SPARE_BYTES.max && fillingReader(blob);
      const filled = reader && (await fill(reader, spare.pop() ?? new ArrayBuffer(SPARE_BYTES.max + 1)));
      return filled || new Uint8Array(await blob.arrayBuffer());
    },

    /** Takes back what `bytes` gave. */
    free: ({ buffer }: Bytes) =>
      buffer.byteLength === SPARE_BYTES.max + 1 && spare.length < SPARE_MAX && spare.push(buffer),

    async load(pool: string, after: Bytes) {
      // An array sorts behind all bytes.
      const range = IDBKeyRange.bound([pool, after.slice()], [pool, []], true);
      const records = (await database).transaction("records").objectStore("records");
      const [keys, values] = await Promise.all([
        done(records.getAllKeys(range, PAGE_MAX)),
        done(records.getAll(range, PAGE_MAX)),
      ]);
      return keys.map((key, at) => [(key as IDBValidKey[])[1], values[at]]);
    },

    async store(pool: string, rows: [Bytes, Bytes?][], hasBlocks: boolean): Promise<void> {
      if (hasBlocks && (await database).version < VERSION_WITH_BLOCKS) {
        (await database).close();
        database = done(indexedDB.open("rockpool", VERSION_WITH_BLOCKS));
      }
      const opened = await database;
      await new Promise((resolve, reject) => {
        // Others hear of an entry only once it is on disk: after a power cut its counter must not be used again.
        const transaction = opened.transaction("records", "readwrite", { durability: "strict" });
        const records = transaction.objectStore("records");
        for (const [key, value] of rows) value ? records.put(value, [pool, key]) : records.delete([pool, key]);
        transaction.oncomplete = resolve;
        transaction.onabort = () => reject(transaction.error);
        transaction.commit();
      });
    },

    async open(name: string) {
      const file = await folder.getFileHandle(name, { create: true });
      return handleOf(await patiently(() => file.createSyncAccessHandle()));
    },

    file: async (name: string) => (await folder.getFileHandle(name)).getFile(),

    names: fileNames,

    forget,

    remove: (name: string) =>
      folder.removeEntry(name).catch((error) => error.name === "NotFoundError" || Promise.reject(error)),
  };
}

const handleOf = (file: FileSystemSyncAccessHandle) => ({
  size: () => file.getSize(),
  resize: (bytes: number) => file.truncate(bytes),
  read() {
    const bytes = new Uint8Array(file.getSize());
    // Less would look like a torn write, and the keys like none.
    if (file.read(bytes, { at: 0 }) !== bytes.length) throw new Error("a file could not be read to its end");
    return bytes;
  },
  readInto: (at: number, bytes: Bytes): number => file.read(bytes, { at }),
  write(at: number, bytes: Bytes) {
    if (file.write(bytes, { at }) !== bytes.length) throw new DOMException("written in part", "QuotaExceededError");
  },
  sync: () => file.flush(),
  close: () => file.close(),
});
