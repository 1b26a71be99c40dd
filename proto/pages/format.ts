// Figures as people read them.

export function bytes(count: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), units.length - 1);
  const figure = count / 1024 ** power;
  return `${figure.toFixed(power > 0 && figure < 100 ? 1 : 0)} ${units[power]}`;
}

export const counted = (count: number, one: string) => `${count.toLocaleString()} ${one}${count === 1 ? "" : "s"}`;

const DATE_AND_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
/** The last moment that a `Date` holds; others choose some of the times that are shown. */
const MOMENT_MS_MAX = 8.64e15;
export const moment = (ms: number) => DATE_AND_TIME.format(Math.min(ms, MOMENT_MS_MAX));
