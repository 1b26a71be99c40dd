// The device behind the page: the program `rockpool` on this machine, or one that runs in this very tab.

import type { Calls, Event, HomeView, OfferView, Preview } from "../api";

export type Options = { onEvent?: (event: Event) => void; signal?: AbortSignal };

/** A file that somebody has picked or dropped, or without `file` a folder. Every folder on the way is listed. */
export type Picked = {
  path: string[];
  file?: File;
  /** In the desktop app, the path of a file or a whole folder, which is offered where it is. */
  place?: string;
};

/** A file that is here: of an own offer, or of a finished download. */
export type HeldFile = {
  path: string[];
  bytes: number;
  /** For `<img>` and `<a download>`. It is never served as a document. */
  url(): Promise<string>;
  /** Its bytes, where the browser holds them. */
  blob?(): Promise<Blob>;
};

/** A register of unsent input. Without a value it is a tombstone. */
export type UnsentEntry = { id: string; version: number; value: string | null };
/** The version of a tombstone that no write replaces. */
export const FINAL_VERSION = 2 ** 52;

/** Where a device keeps what has not been sent. */
export interface UnsentStorage {
  /** Atomically stores the changes whose version is higher than the stored one. Returns the entries that have a value. */
  merge(pool: string, changes: UnsentEntry[]): Promise<UnsentEntry[]>;
  /** Stores a part of an entry's bytes, for as long as the entry has a value. */
  write(pool: string, id: string, part: number, bytes: Blob): Promise<unknown>;
  read(pool: string, id: string, part: number): Promise<Blob | undefined>;
  /** Removes everything, after a logout. */
  clear(): Promise<unknown>;
}

export interface Device {
  unsent: UnsentStorage;
  /** Rejects with an `ApiError`. */
  ask<Kind extends keyof Calls>(kind: Kind, fields: Calls[Kind][0], options?: Options): Promise<Calls[Kind][1]>;
  /** Offers to the open pool, or whispers `to` somebody. Says `hashing` meanwhile; aborted, it leaves nothing behind. */
  offer(picked: Picked[], options?: Options & { to?: string; preview?: Preview }): Promise<OfferView>;
  files(offer: string): Promise<HeldFile[]>;
  /** Of a tab: erases all that it keeps, and loads the page again. */
  erase?(): Promise<void>;
  /** Of a tab: makes room when there is too little to keep the pool open. */
  deleteDownloads?(pool: string): Promise<void>;
  /** Of a tab: whether it has stored a copy of an own offer's files, which then outlives a reload. */
  hasCopy?(pool: string, offer: string): Promise<boolean>;
  /** Of a tab on its first visit: what to show while the device starts. Requests wait for the device. */
  homeWhileStarting?: HomeView;
  /** Why the device is gone, once it is. */
  lost: Promise<string>;
}
