// Lengths of time, in seconds, to choose from.

import { counted } from "../../../proto/pages/format";

export const HOUR = 3600;
export const DAY = 24 * HOUR;
const UNITS = Object.entries({ day: DAY, hour: HOUR, minute: 60 });

/** In the largest unit that says it exactly. */
export function span(seconds: number): string {
  const [name, size] = UNITS.find(([, size]) => seconds % size === 0) ?? ["second", 1];
  return counted(seconds / size, name);
}

export const spans = (...all: number[]) => Object.fromEntries(all.map((seconds) => [seconds, span(seconds)]));
