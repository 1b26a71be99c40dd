// What the desktop app changes about the device: files are offered by path, and it is a second subscriber.

import type { Event } from "../api";
import type { Device, Options } from "../device";
import { isDesktop, onShellEvent } from "./shell";

const FORWARDED_MAX = 64;
const SEEN_MAX = 1000;

// The daemon gives notices and stored warnings to its first subscriber only. That may be the app, which forwards them.
let forwarded: { pool: string; event: Event }[] = [];
let deliverForwarded = () => {};
const seen = new Set<string>();
onShellEvent("pool_event", (event) => {
  if (forwarded.length < FORWARDED_MAX) forwarded.push(event);
  deliverForwarded();
});

/** Records an event, and returns whether it has not come before, from the daemon or from the app. */
function isNew(event: Event) {
  if (event.event !== "warning" && event.event !== "notice" && event.event !== "announcement") return true;
  const key = `${event.event} ${"id" in event ? event.id : event.text}`;
  if (seen.has(key)) return false;
  if (seen.size >= SEEN_MAX) seen.clear();
  seen.add(key);
  return true;
}

/** Merges the forwarded events into a subscription. */
function withForwarded({ onEvent, signal }: Options = {}): Options {
  function onOwnEvent(event: Event) {
    // The daemon may repeat a warning.
    if (isNew(event) || event.event === "warning") onEvent?.(event);
    if (event.event !== "opened") return;
    deliverForwarded = () => {
      if (signal?.aborted) return;
      const due = forwarded.filter(({ pool }) => pool === event.pool_id);
      forwarded = forwarded.filter((it) => !due.includes(it));
      for (const it of due) if (isNew(it.event)) onEvent?.(it.event);
    };
    deliverForwarded();
  }
  return { onEvent: onOwnEvent, signal };
}

export function withDesktop(device: Device): Device {
  if (!isDesktop) return device;
  return {
    ...device,
    ask: (kind, fields, options) => device.ask(kind, fields, kind === "subscribe" ? withForwarded(options) : options),
    offer(picked, { to, preview, ...options } = {}) {
      const paths = picked.flatMap(({ place }) => place ?? []);
      if (paths.length === 0) return device.offer(picked, { to, preview, ...options });
      if (preview) return device.ask("send_captioned", { paths, to, preview }, options);
      return to ? device.ask("whisper_files", { to, paths }, options) : device.ask("send", { paths }, options);
    },
  };
}
