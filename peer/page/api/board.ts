// The pool's board. The meanings stand in peer/device/src/api/board.rs.

import type { DeviceView } from "./pool";

export type Ink = { colour: string; width: number; points: number[] };
export type StrokeView = { id: string; layer: string; ink: Ink };
export type StretchView = { by: DeviceView; mine: boolean; first: string; last: string; strokes: number };

/** By `what` is asked: its fields, and its answer. */
export interface BoardRequests {
  draw: [Ink, { stroke: string }];
  erase: [{ strokes: string[] }, void];
  clear: [{ everybody: boolean }, void];
  changes: [{ since?: number }, { version: number; whole: boolean; moderator: boolean; stretches: StretchView[] }];
  strokes: [{ first: string; last: string }, { strokes: StrokeView[]; next: string | null }];
  svg: [{ after: object | null }, { front: string; back: string; next: object | null }];
}

export interface BoardCalls {
  board: [{ what: keyof BoardRequests }, unknown];
}
