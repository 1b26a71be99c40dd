// Lengths of time, in seconds, to choose from.

import { tn } from "../i18n";

export const HOUR = 3600;
export const DAY = 24 * HOUR;

/** In the largest unit that says it exactly. */
export function span(seconds: number): string {
  if (seconds % DAY === 0) return tn(seconds / DAY, "{count} day", "{count} days");
  if (seconds % HOUR === 0) return tn(seconds / HOUR, "{count} hour", "{count} hours");
  return seconds % 60 === 0
    ? tn(seconds / 60, "{count} minute", "{count} minutes")
    : tn(seconds, "{count} second", "{count} seconds");
}

export const spans = (...all: number[]) => Object.fromEntries(all.map((seconds) => [seconds, span(seconds)]));
