// While years of history arrive, following each event would keep the page and the device busy with redrawing.

import type { Event } from "../api";

const OF_HISTORY = new Set<Event["event"]>(["message", "offer", "edited", "reacted", "withdrawn", "skipped"]);
/** So many events without a pause are a backlog. */
const BURST_EVENTS = 1_000;
const PAUSE_MS = 2_000;
const SUMMARY_MS = 10_000;

/** Passes events on, but replaces those of a backlog with an occasional `skipped`, which has everything read again. */
export function summarizeBacklog(hear: (event: Event) => void, isBehind: () => boolean): (event: Event) => void {
  let [count, lastAt] = [0, 0];
  let summary: ReturnType<typeof setTimeout> | undefined;
  return (event): void => {
    if (!OF_HISTORY.has(event.event)) return hear(event);
    count = performance.now() - lastAt < PAUSE_MS ? count + 1 : 1;
    lastAt = performance.now();
    if (count <= BURST_EVENTS || !isBehind() || ("this_device" in event && event.this_device)) return hear(event);
    summary ??= setTimeout(() => ((summary = undefined), hear({ event: "skipped", count: 0 })), SUMMARY_MS);
  };
}
