// Hours and days, by the reader's clock and language.

import { t } from "../i18n";
import { locale } from "../i18n/language";

const HOUR = new Intl.DateTimeFormat(locale, { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat(locale, { dateStyle: "full" });

const midnight = (ms: number) => new Date(ms).setHours(0, 0, 0, 0);
export const sameDay = (one: number, other: number) => midnight(one) === midnight(other);
export const hour = (ms: number) => HOUR.format(ms);

export function day(ms: number, now: number): string {
  if (ms >= midnight(now)) return t("Today");
  return sameDay(ms, midnight(now) - 1) ? t("Yesterday") : DAY.format(ms);
}
