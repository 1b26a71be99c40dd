// What the page's thread and the worker say to each other.

import type { Picked } from "../../page/device";

export type LinkCommand =
  | { command: "offer"; restart: boolean; servers: RTCIceServer[] }
  | { command: "answer"; sdp: string; servers: RTCIceServer[] }
  | { command: "accept"; sdp: string }
  | { command: "candidate"; candidate: string; index: number }
  | { command: "close" };

type Frame = { type: "frame"; link: number; reliable: boolean; frame: ArrayBuffer };

export type ToWorker =
  | { type: "line"; line: string }
  | { type: "picked"; name: string; picked: Picked[] }
  | { type: "held"; offer: string; answer: MessagePort }
  /** `event` is a `LinkEvent` of src/links.rs. */
  | { type: "link"; link: number; event: object }
  | { type: "woke" }
  | Frame;

export type FromWorker =
  | { type: "ready" }
  | { type: "lost"; why: string }
  | { type: "line"; line: string }
  | { type: "link"; link: number; command: LinkCommand }
  /** So much more of a link's frames was handled, by their `weight`. */
  | { type: "read"; link: number; weight: number }
  | Frame;

/** What a frame costs while it waits: an empty one is not free. */
export const weight = (bytes: number) => bytes + 256;
