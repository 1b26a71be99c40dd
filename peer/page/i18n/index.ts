// Text, numbers and dates in the page's language. The English text is the key; `{name}` is a placeholder.

import type { JSX } from "solid-js";
import { catalogue, isRightToLeft, locale } from "./language";
import { msg } from "./msg";

type Values = Record<string, string | number | null | undefined>;

const NUMBER = new Intl.NumberFormat(locale);
const PLURALS = new Intl.PluralRules(locale);
const LIST = new Intl.ListFormat(locale, { type: "unit", style: "short" });
const DATE_AND_TIME = new Intl.DateTimeFormat(locale, { dateStyle: "medium", timeStyle: "short" });
/** The last moment that a `Date` holds; others choose some of the times that are shown. */
const MOMENT_MS_MAX = 8.64e15;

/** Keeps a Latin name or path from reordering the right-to-left sentence around it. */
const isolate = (text: string) => (isRightToLeft ? `\u2068${text}\u2069` : text);

/** Values are inserted once and never parsed, so braces and markup in them stay text. */
function fill<T>(text: string, values: Record<string, T>) {
  return text.split(/\{(\w+)\}/).map((piece, index) => {
    if (index % 2 === 0) return piece;
    if (!Object.hasOwn(values, piece)) return `{${piece}}`;
    const value = values[piece];
    return typeof value === "number" ? NUMBER.format(value) : typeof value === "string" ? isolate(value) : value;
  });
}

const entryOf = (text: string) => (Object.hasOwn(catalogue, text) ? catalogue[text] : undefined);

function translate(text: string) {
  const entry = entryOf(text);
  return typeof entry === "string" ? entry : text;
}

/** Translates a whole sentence or label. */
export const t = (text: string, values: Values = {}): string => fill(translate(text), values).join("");

/** Like `t`, for a sentence with elements in it. */
export const tx = (text: string, values: Record<string, JSX.Element>): JSX.Element =>
  fill(translate(text), values).filter((piece) => piece !== "");

/** Like `t`, for a sentence that depends on `{count}`. The English plural is the key. */
export function tn(count: number, one: string, other: string, values: Values = {}): string {
  const entry = entryOf(other);
  const form = typeof entry === "object" ? entry[PLURALS.select(count)] : undefined;
  return fill(form ?? (count === 1 ? one : other), { ...values, count }).join("");
}

export const list = (items: string[]): string => LIST.format(items.map(isolate));

/** Lists some of `total` names, and counts the rest. */
export const someOf = (names: string[], total: number): string =>
  total > names.length
    ? t("{names} and {count} more", { names: list(names), count: total - names.length })
    : list(names);

export const moment = (ms: number): string => DATE_AND_TIME.format(Math.min(ms, MOMENT_MS_MAX));

const SIZES = [msg("{size} B"), msg("{size} KiB"), msg("{size} MiB"), msg("{size} GiB"), msg("{size} TiB")];
const FIGURES = [0, 1].map(
  (digits) =>
    new Intl.NumberFormat(locale, { minimumFractionDigits: digits, maximumFractionDigits: digits, useGrouping: false }),
);

export function bytes(count: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), SIZES.length - 1);
  const figure = count / 1024 ** power;
  return t(SIZES[power], { size: FIGURES[power > 0 && figure < 100 ? 1 : 0].format(figure) });
}

/** The step through a row of things that the right arrow key takes. */
export const RIGHTWARD = isRightToLeft ? -1 : 1;
