// The lines that a page and its device exchange: those of the local socket, and the desk's.

import type { BoardCalls } from "./board";
import type { DeskCalls, DeskEvents } from "./desk";
import type { FileCalls, FileEvents } from "./files";
import type { LiveCalls, LiveEvents } from "./live";
import type { MapCalls } from "./map";
import type { PoolCalls, PoolEvents } from "./pool";

export type * from "./board";
export type * from "./desk";
export type * from "./files";
export type * from "./live";
export type * from "./map";
export type * from "./pool";

/** By kind of request: its fields, and its answer. */
export type Calls = DeskCalls & PoolCalls & FileCalls & LiveCalls & MapCalls & BoardCalls;
export type Events = DeskEvents & PoolEvents & FileEvents & LiveEvents;
export type Event = { [Name in keyof Events]: { event: Name } & Events[Name] }[keyof Events];

export type ErrorCode =
  | "invalid"
  | "not_found"
  | "ambiguous"
  | "denied"
  | "unavailable"
  | "disk"
  | "damaged"
  | "cancelled"
  | "limit"
  | "internal";

export class ApiError extends Error {
  constructor(
    readonly code: ErrorCode,
    message: string,
  ) {
    super(message);
  }
}
