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
  /** The answer to `locked`. `cluster` is a `rockpool://` address. */
  | { type: "start"; program: WebAssembly.Module; cluster: string; deviceName: string }
  | { type: "line"; line: string }
  | { type: "picked"; name: string; picked: Picked[] }
  | { type: "held"; offer: string; answer: MessagePort }
  /** `event` is a `LinkEvent` of src/links.rs. */
  | { type: "link"; link: number; event: object }
  | { type: "woke" }
  | Frame;

export type FromWorker =
  /** Another tab holds the device's lock. */
  | { type: "waiting" }
  | { type: "locked" }
  | { type: "ready" }
  | { type: "lost"; why: string; detail?: string }
  | { type: "line"; line: string }
  | { type: "link"; link: number; command: LinkCommand }
  /** So much more of a link's frames was handled, by their `weight`. */
  | { type: "read"; link: number; weight: number }
  | Frame;

/** Pages and service workers of different builds meet, so these messages are only ever added to. */
export type ToServiceWorker = { type: "activate" } | { type: "has-file"; path: string };
export type FromServiceWorker = { type: "notification-clicked" };

/** What a frame costs while it waits: an empty one is not free. */
export const weight = (bytes: number) => bytes + 256;
