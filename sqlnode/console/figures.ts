// Figures by the names that they have in /metrics, and as people read them.

import type { Cluster, Member } from "./api";

export const ofMember = (cluster: Cluster, member: Member, metric: string) =>
  cluster.figures[`${metric}{node="${member.id}"}`];

export type Format = (value: number) => string;

const SHORT = new Intl.NumberFormat(undefined, { maximumSignificantDigits: 3, notation: "compact" });
export const short: Format = (value) => SHORT.format(value);
export const whole: Format = (value) => value.toLocaleString();

const UNITS = [
  [86_400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
  [1e-3, "ms"],
] as const;

export function duration(seconds: number): string {
  if (seconds <= 0) return "0";
  const [size, unit] = UNITS.find(([size]) => seconds >= size) ?? [1e-6, "µs"];
  const figure = seconds / size;
  return `${Number(figure.toFixed(figure < 10 ? 1 : 0))} ${unit}`;
}

export const micros: Format = (us) => duration(us / 1e6);

/** A dash for what is not known. */
export const shown = (value: number | null | undefined, format = whole) => (value == null ? "–" : format(value));
