// Copies all that an origin has stored (IndexedDB, the origin private file system, localStorage) to plain JSON, and back.

import { type BrowserContext, type Page, expect } from "@playwright/test";

/** An IndexedDB key or value. Bytes are base64. */
type Stored = string | number | { bytes: string } | Stored[];

interface Database {
  name: string;
  version: number;
  stores: Record<string, [Stored, Stored][]>;
}

export interface OriginStorage {
  databases: Database[];
  /** Base64, by name. */
  files: Record<string, string>;
  local: Record<string, string>;
}

/** Runs `work` on an empty page of the origin, so that the app does not start and lock its files. */
async function onEmptyPage<T>(context: BrowserContext, origin: string, work: (page: Page) => Promise<T>): Promise<T> {
  const page = await context.newPage();
  await page.route("**/empty", (route) => route.fulfill({ contentType: "text/html", body: "" }));
  await page.goto(new URL("/empty", origin).href);
  // The app's worker outlives its page by a moment, and no event tells when it has let go.
  await expect(() => page.evaluate(openEveryFile)).toPass({ timeout: 60_000 });
  const result = await work(page);
  await page.close();
  return result;
}

/** Runs in the page. Changes nothing, and throws if a file is in use. */
async function openEveryFile(): Promise<void> {
  const root = await navigator.storage.getDirectory();
  for await (const name of root.keys()) await (await (await root.getFileHandle(name)).createWritable()).abort();
}

/** Runs in the page. Throws on anything that the format cannot hold. */
async function read(): Promise<OriginStorage> {
  const done = <T>(request: IDBRequest<T>): Promise<T> =>
    new Promise((resolve, reject) => {
      request.onsuccess = (): void => resolve(request.result);
      request.onerror = (): void => reject(new Error(request.error?.message));
    });
  const base64 = (bytes: Uint8Array): string => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const encode = (value: unknown): Stored => {
    if (typeof value === "string" || typeof value === "number") return value;
    if (Array.isArray(value)) return value.map(encode);
    if (value instanceof ArrayBuffer) return { bytes: base64(new Uint8Array(value)) };
    if (value instanceof Uint8Array) return { bytes: base64(value) };
    throw new Error(`cannot export ${Object.prototype.toString.call(value)}`);
  };

  const storage: OriginStorage = { databases: [], files: {}, local: {} };
  for (const { name = "" } of await indexedDB.databases()) {
    const database = await done(indexedDB.open(name));
    const stores: Database["stores"] = {};
    for (const storeName of Array.from(database.objectStoreNames)) {
      const store = database.transaction(storeName).objectStore(storeName);
      if (store.keyPath !== null || store.indexNames.length) throw new Error(`cannot export the keys of ${storeName}`);
      const [keys, values] = await Promise.all([done(store.getAllKeys()), done<unknown[]>(store.getAll())]);
      stores[storeName] = keys.map((key, at) => [encode(key), encode(values[at])]);
    }
    storage.databases.push({ name, version: database.version, stores });
    database.close();
  }
  const root = await navigator.storage.getDirectory();
  for await (const name of root.keys()) {
    const file = await (await root.getFileHandle(name)).getFile();
    storage.files[name] = base64(new Uint8Array(await file.arrayBuffer()));
  }
  for (const key of Object.keys(localStorage)) storage.local[key] = localStorage.getItem(key) ?? "";
  return storage;
}

/** Runs in the page. */
async function write(storage: OriginStorage): Promise<void> {
  const bytes = (base64: string): Uint8Array<ArrayBuffer> => Uint8Array.from(atob(base64), (it) => it.charCodeAt(0));
  const decode = (value: Stored): IDBValidKey =>
    Array.isArray(value) ? value.map(decode) : typeof value === "object" ? bytes(value.bytes) : value;

  for (const { name, version, stores } of storage.databases) {
    const opening = indexedDB.open(name, version);
    opening.onupgradeneeded = (): void => {
      for (const [storeName, rows] of Object.entries(stores)) {
        const store = opening.result.createObjectStore(storeName);
        for (const [key, value] of rows) store.put(decode(value), decode(key));
      }
    };
    await new Promise((resolve, reject) => {
      opening.onsuccess = resolve;
      opening.onerror = (): void => reject(new Error(opening.error?.message));
    });
    opening.result.close();
  }
  const root = await navigator.storage.getDirectory();
  for (const [name, content] of Object.entries(storage.files)) {
    const writable = await (await root.getFileHandle(name, { create: true })).createWritable();
    await writable.write(bytes(content));
    await writable.close();
  }
  for (const [key, value] of Object.entries(storage.local)) localStorage.setItem(key, value);
}

export const exportStorage = (context: BrowserContext, origin: string): Promise<OriginStorage> =>
  onEmptyPage(context, origin, (page) => page.evaluate(read));

export const importStorage = (context: BrowserContext, origin: string, storage: OriginStorage): Promise<void> =>
  onEmptyPage(context, origin, (page) => page.evaluate(write, storage));
