// Hours and days, by the reader's clock and language.

const HOUR = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: "full" });

const midnight = (ms: number) => new Date(ms).setHours(0, 0, 0, 0);
export const sameDay = (one: number, other: number) => midnight(one) === midnight(other);
export const hour = (ms: number) => HOUR.format(ms);

export function day(ms: number, now: number): string {
  if (ms >= midnight(now)) return "Today";
  return sameDay(ms, midnight(now) - 1) ? "Yesterday" : DAY.format(ms);
}
