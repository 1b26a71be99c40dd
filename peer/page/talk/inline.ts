// Parses the markup within a paragraph. `scan` finds all that looks like markup. `build` accepts what stands around whole,
// ordinary words, and leaves the rest as it was typed: sums, paths and passwords use the same signs.

import EMOJI from "markdown-it-emoji/lib/data/full.mjs";
import { UNSPACED_SCRIPTS, fold } from "../text/fold";
import { safeUrl } from "./safeText";
import { CODE } from "./spoilers";

export type Branch = {
  /** `a`, `spoiler`, or the HTML element of a paragraph, list, quote or emphasis. */
  tag: string;
  children: Piece[];
  href?: string;
  /** A list item's indentation and its bullet or number, as typed. */
  marker?: string;
};
export type Leaf = { leaf: "code" | "fence" | "url" | "mention"; text: string; language?: string };
export type Piece = string | Leaf | Branch;

/** `names` are the folded names that the message mentions. Each `SPOILER` in the text takes the next of `spoilers`. */
export type Context = { names: string[]; spoilers: string[] };
/** The placeholder of a spoiler. `inOrder` has removed this character from the message. */
export const SPOILER = "\u202e";

/** Markup that takes no part in emphasis. It is `piece` as a whole word, and `typed` within one. */
type Atom = { length: number; piece: Piece; typed: Piece[] };
type Span = { start: number; end: number } & (Atom | { mark: string; inside: Span[] });

const TAGS: Record<string, string[]> = {
  "*": ["em"],
  _: ["em"],
  "**": ["strong"],
  "***": ["em", "strong"],
  "~~": ["s"],
};
const MARK_AT = /\*+|_+|~+/y;
const WORD_AT = new RegExp(String.raw`(?:(?![${UNSPACED_SCRIPTS}])[\p{L}\p{N}])+`, "uy");
const CODE_AT = new RegExp(CODE.source, "y");
const LINK_AT = /\[([^[\]\n\u202e]+)\]\(((?:[^\s()\p{C}]|\([^\s()\p{C}]*\))+)\)/uy;
const SHORTCODES_AT = /(?::(?!\d+:)[\w+-]+:)+/y;
const URL_AT = /(?:https?:\/\/|www\.(?=[\p{L}\p{N}]))(?:[^\s<>"`|\p{C}]|\|(?!\|))+/iuy;
// The rules for mentions are those of peer/core/src/mentions.rs.
const SPACED_LETTER = String.raw`(?![${UNSPACED_SCRIPTS}])[\p{L}\p{N}]`;
const SIGN_AT = new RegExp(`(?<!${SPACED_LETTER})[@＠]`, "uy");
const NAME_GOES_ON = new RegExp(`^[._-]*${SPACED_LETTER}`, "u");
const ENDS_UNSPACED = new RegExp(`[${UNSPACED_SCRIPTS}]$`, "u");
const NAME_CHARS_MAX = 256;
/** Any other name, which is kept from emphasis too. */
const MENTION_AT = /(?<![\p{L}\p{N}])@[\p{L}\p{N}._-]*[\p{L}\p{N}]/uy;

const OPENING = String.raw`[\p{Ps}\p{Pi}"'¿¡]{0,3}`;
const CLOSING = String.raw`[\p{Pe}\p{Pi}\p{Pf}"'.,;:!?…،؛؟।]{0,4}`;
const GAP = String.raw`\s—，。、：；！？\p{Extended_Pictographic}\p{Emoji_Modifier}\p{Variation_Selector}`;
const boundaries = (gap: string) => [
  new RegExp(`(?:^|[${gap}])${OPENING}$`, "u"),
  new RegExp(`^${CLOSING}(?:$|[${gap}])`, "u"),
];
const [SPACED, UNSPACED] = [boundaries(GAP), boundaries(GAP + UNSPACED_SCRIPTS)];
/** More than a boundary's pattern can match. */
const BOUNDARY_CHARS = 8;
const GAPS = new RegExp(`[${GAP}]+`, "u");
const LETTERS = String.raw`[\p{L}\p{M}\p{Join_Control}]+`;
const WORD = new RegExp(`^${OPENING}(?:[@＠]?${LETTERS}(?:['’-]${LETTERS})*${CLOSING})?$|[${UNSPACED_SCRIPTS}]`, "u");
const NUMBER = new RegExp(
  String.raw`^${OPENING}[-+\p{Sc}]?\p{N}+(?:[-.,:]\p{N}+)*[%°\p{Sc}]?\p{L}{0,2}${CLOSING}$`,
  "u",
);

/** A number, a variable or a bracket. Stars between two of them multiply. */
const OPERAND_BEFORE = /(?:\p{N}|\)|(?<![\p{L}\p{M}'’])[a-z]) $/u;
const OPERAND_AFTER = /^ (?:[-+]?\p{N}|\(|[a-z](?![\p{L}\p{M}'’]))/u;

function withoutTrailingPunctuation(url: string) {
  const punctuation = url.includes("(") ? ".,;:!?'*_~" : ".,;:!?'*_~)]";
  let end = url.length;
  while (punctuation.includes(url[end - 1])) end--;
  return url.slice(0, end);
}

/** Returns the longest of the folded `names` that a text starts with, as the text spells it. */
function spelledName(text: string, names: string[]): string | undefined {
  const folded = fold(text);
  const fits = (name: string) =>
    !!name && folded.startsWith(name) && (ENDS_UNSPACED.test(name) || !NAME_GOES_ON.test(folded.slice(name.length)));
  const name = names.filter(fits).sort((a, b) => b.length - a.length)[0];
  let spelled: string | undefined;
  // The spelling includes the accents after the last letter.
  for (let end = 1; name && end <= text.length; end++) {
    if (fold(text.slice(0, end)) === name) spelled = text.slice(0, end);
    else if (spelled) break;
  }
  return spelled;
}

function matchAt(pattern: RegExp, text: string, at: number) {
  pattern.lastIndex = at;
  return pattern.exec(text) ?? undefined;
}

function spoiler(typed: string, names: string[]): Atom {
  const hide = (text: string) => ({ tag: "spoiler", children: parseInline(text, { names, spoilers: [] }) });
  const [inside, withMarks] = [typed.slice(2, -2), hide(typed)];
  return { length: 1, piece: /^[\s|]|[\s|]$|\|\|/.test(inside) ? withMarks : hide(inside), typed: [withMarks] };
}

function atomAt(text: string, at: number, context: Context): Atom | undefined {
  const match = (pattern: RegExp) => matchAt(pattern, text, at);
  const atom = (source: string, piece: Piece, typed: Piece[] = [source]) => ({ length: source.length, piece, typed });
  const leaf = (piece: Leaf) => atom(piece.text, piece, [piece]);
  if (text[at] === SPOILER) return spoiler(context.spoilers.shift()!, context.names);
  const code = match(CODE_AT);
  if (code?.groups?.code && !code[0].includes(SPOILER)) return atom(code[0], { leaf: "code", text: code.groups.code });
  const [link, label, href] = match(LINK_AT) ?? [];
  if (link && safeUrl(href)) {
    const piece = { tag: "a", href, children: parseInline(label, context) };
    return atom(link, piece, text[at - 1] === "!" ? [piece] : [`[${label}](`, { leaf: "url", text: href }, ")"]);
  }
  const url = match(URL_AT)?.[0];
  if (url) return leaf({ leaf: "url", text: withoutTrailingPunctuation(url) });
  const sign = context.names.length ? match(SIGN_AT)?.[0] : undefined;
  const name = sign && spelledName(text.slice(at + 1, at + NAME_CHARS_MAX).split(SPOILER)[0], context.names);
  const mention = sign && name ? sign + name : match(MENTION_AT)?.[0];
  if (mention) return leaf({ leaf: "mention", text: mention });
  const shortcodes = match(SHORTCODES_AT)?.[0];
  if (!shortcodes) return;
  const names = shortcodes.slice(1, -1).split("::");
  return atom(
    shortcodes,
    names.every((it) => Object.hasOwn(EMOJI, it)) ? names.map((it) => EMOJI[it]).join("") : shortcodes,
  );
}

/** Each mark is open at most once, which bounds the depth. */
function scan(text: string, context: Context): Span[] {
  const spans: Span[] = [];
  let open: { mark: string; start: number; first: number }[] = [];
  for (let at = 0; at < text.length;) {
    const run = matchAt(MARK_AT, text, at)?.[0];
    if (!run) {
      const atom = atomAt(text, at, context);
      if (atom) spans.push({ ...atom, start: at, end: at + atom.length });
      at += atom?.length ?? (matchAt(WORD_AT, text, at)?.[0] ?? String.fromCodePoint(text.codePointAt(at)!)).length;
      continue;
    }
    const mayClose = /\S/.test(text.charAt(at - 1)) && !matchAt(WORD_AT, text, at + run.length);
    const closed = open.findLastIndex(({ mark }) => mark === run || (run === "***" && mark[0] === "*"));
    if (mayClose && closed >= 0) {
      const [{ mark, start, first }] = open.splice(closed);
      at += mark.length;
      spans.push({ mark, start, end: at, inside: spans.splice(first) });
      continue;
    }
    if (run in TAGS && /\S/.test(text.charAt(at + run.length)) && !(at && matchAt(WORD_AT, text, at - 1)))
      open = [...open.filter(({ mark }) => mark !== run), { mark: run, start: at, first: spans.length }];
    at += run.length;
  }
  return spans;
}

/** Whether both marks touch a word or a number. A single mark before a number is arithmetic, or a code to dial. */
function isProse(mark: string, children: Piece[]) {
  const words = children
    .map((it) => (typeof it === "string" ? it : "leaf" in it && it.leaf === "mention" ? it.text : "x"))
    .join("")
    .split(GAPS);
  const [first, last] = [words[0], words.at(-1)!];
  return (WORD.test(first) || (mark.length > 1 && NUMBER.test(first))) && (WORD.test(last) || NUMBER.test(last));
}

function build(text: string, spans: Span[], from: number, to: number): Piece[] {
  function resolve(span: Span): Piece[] {
    const { start, end } = span;
    // In a script without spaces, a single `*` between two words multiplies them.
    const [before, after] = "mark" in span && span.mark.length === 1 ? SPACED : UNSPACED;
    const left = text.slice(Math.max(from, start - BOUNDARY_CHARS), start);
    const right = text.slice(end, Math.min(to, end + BOUNDARY_CHARS));
    const isProduct = text[start] === "*" && OPERAND_BEFORE.test(left) && OPERAND_AFTER.test(right);
    const isWhole = before.test(left) && after.test(right) && !isProduct;
    if (!("mark" in span)) return isWhole ? [span.piece] : span.typed;
    const inside = isWhole && build(text, span.inside, start + span.mark.length, end - span.mark.length);
    if (!inside || !isProse(span.mark, inside)) return build(text, span.inside, start, end);
    return TAGS[span.mark].reduce((children, tag) => [{ tag, children }], inside);
  }
  const pieces = spans.flatMap((span, index) => [
    text.slice(spans[index - 1]?.end ?? from, span.start),
    ...resolve(span),
  ]);
  return [...pieces, text.slice(spans.at(-1)?.end ?? from, to)].filter(Boolean);
}

export const parseInline = (text: string, context: Context): Piece[] =>
  build(text, scan(text, context), 0, text.length);
