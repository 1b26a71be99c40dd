// Parses a message into a tree with markdown-it. Its HTML renderer is never used.

import MarkdownIt from "markdown-it";
import { full as shortcodes } from "markdown-it-emoji";
import type StateInline from "markdown-it/lib/rules_inline/state_inline.mjs";
import type Token from "markdown-it/lib/token.mjs";
import { UNSPACED_SCRIPTS, fold } from "../text/fold";
import { inOrder, safeUrl } from "./safeText";

export type Branch = {
  /** `a`, `spoiler`, or the HTML element of a paragraph, list, quote or emphasis. */
  tag: string;
  children: Piece[];
  href?: string;
  start?: number;
};
export type Leaf = { leaf: "code" | "fence" | "url" | "mention"; text: string; language?: string };
export type Piece = string | Leaf | Branch;

/** Bounds the parser's recursion and the depth of the elements. */
const NESTING_MAX = 12;
const URL_AT = /(?:https?:\/\/|www\.(?=[\p{L}\p{N}]))(?:[^\s<>"`|\p{C}]|\|(?!\|))+/iuy;
// The rules for mentions are those of peer/device/src/pool/mentions.rs.
const SPACED_LETTER = String.raw`(?![${UNSPACED_SCRIPTS}])[\p{L}\p{N}]`;
const SIGN_AT = new RegExp(`(?<!${SPACED_LETTER})[@＠]`, "uy");
const NAME_GOES_ON = new RegExp(`^[._-]*${SPACED_LETTER}`, "u");
const ENDS_UNSPACED = new RegExp(`[${UNSPACED_SCRIPTS}]$`, "u");
const NAME_CHARS_MAX = 256;
/** Any other name, which is kept from emphasis too. */
const MENTION_AT = /(?<![\p{L}\p{N}])@[\p{L}\p{N}._-]*[\p{L}\p{N}]/uy;
const WORD_AT = /[\p{L}\p{N}]+/uy;
const SPOILER_MARK = "||";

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

/** Replaces the library's rule for plain text, so that no `_` or `*` within a URL or a name counts as emphasis. */
function words(state: StateInline, silent: boolean): boolean {
  const match = (pattern: RegExp) => {
    pattern.lastIndex = state.pos;
    return pattern.exec(state.src)?.[0].slice(0, state.posMax - state.pos);
  };
  const take = (type: string, text?: string) => {
    if (!text) return false;
    if (!silent && type === "text") state.pending += text;
    else if (!silent) state.push(type, "", 0).content = text;
    state.pos += text.length;
    return true;
  };
  // The library scans a link's label silently, and a URL there would swallow the closing bracket.
  const url = silent ? undefined : match(URL_AT);
  const { names } = state.env as { names: string[] };
  const sign = silent || !names.length ? undefined : match(SIGN_AT);
  const name =
    sign && spelledName(state.src.slice(state.pos + 1, Math.min(state.posMax, state.pos + NAME_CHARS_MAX)), names);
  return (
    take("url", url && withoutTrailingPunctuation(url)) ||
    take("mention", sign && name ? sign + name : match(MENTION_AT)) ||
    take("spoiler_mark", state.src.startsWith(SPOILER_MARK, state.pos) ? SPOILER_MARK : undefined) ||
    take("text", match(WORD_AT))
  );
}

// No headings, tables, entities, images or HTML: in a chat, those characters are mostly meant as they are.
const parser = new MarkdownIt("zero")
  .enable(["blockquote", "fence", "list", "backticks", "emphasis", "escape", "link", "newline", "strikethrough"])
  .use(shortcodes, { shortcuts: {} });
Object.assign(parser.options, { maxNesting: NESTING_MAX });
parser.inline.ruler.at("text", words);
parser.validateLink = (href) => !!safeUrl(href);

/** Stands for `||` until its partner is found. */
const OPEN_SPOILER: Leaf = { leaf: "code", text: SPOILER_MARK };

function closeSpoiler(siblings: Piece[]) {
  const open = siblings.lastIndexOf(OPEN_SPOILER);
  if (open < 0) siblings.push(OPEN_SPOILER);
  else if (open === siblings.length - 1) siblings[open] = SPOILER_MARK + SPOILER_MARK;
  else siblings.push({ tag: "spoiler", children: siblings.splice(open).slice(1) });
}

function leaf({ type, content, info }: Token): Piece {
  if (type === "fence") return { leaf: "fence", text: content.replace(/\n$/, ""), language: info.trim() };
  if (type === "code_inline") return { leaf: "code", text: content };
  if (type === "url" || type === "mention") return { leaf: type, text: content };
  return type.endsWith("break") ? "\n" : content;
}

/** Consumes tokens up to the end of the element that they are in. */
function branches(tokens: Iterator<Token>, depth: number): Piece[] {
  const pieces: Piece[] = [];
  // Elements beyond the limit are left out, and their text stays.
  let flattened = 0;
  for (let next = tokens.next(); !next.done; next = tokens.next()) {
    const token = next.value;
    if (token.nesting < 0 && !flattened) break;
    if (token.nesting < 0 || (token.nesting > 0 && depth >= 2 * NESTING_MAX)) flattened += token.nesting;
    else if (token.nesting > 0) {
      const [href, start] = [token.attrGet("href") ?? undefined, token.attrGet("start")];
      pieces.push({
        tag: token.tag,
        children: branches(tokens, depth + 1),
        href,
        start: start === null ? undefined : +start,
      });
    } else if (token.children) pieces.push(...branches(token.children.values(), depth));
    else if (token.type === "spoiler_mark") closeSpoiler(pieces);
    else pieces.push(leaf(token));
  }
  return pieces.map((piece) => (piece === OPEN_SPOILER ? SPOILER_MARK : piece));
}

const BLOCK = /^(p|li|ul|ol|blockquote)$/;

function flatten(piece: Piece): string {
  if (typeof piece === "string") return piece;
  if ("leaf" in piece) return piece.leaf === "fence" ? `${piece.text}\n` : piece.text;
  if (piece.tag === "spoiler") return "(spoiler)";
  const text = piece.children.map(flatten).join("");
  return BLOCK.test(piece.tag) ? `${text.trimEnd()}\n` : text;
}

/** `names` are the folded names that the message mentions. */
export function parse(source: string, names: string[] = []): Piece[] {
  const text = inOrder(source);
  const tokens = parser.parse(text, { names });
  const pieces = branches(tokens.values(), 0);
  // A lone `+` would be an empty list, and the library drops the blocks beyond its nesting limit.
  const losesText = tokens.some((it) => it.level >= NESTING_MAX - 1) || !pieces.some((it) => flatten(it).trim());
  return losesText ? [{ tag: "p", children: [text] }] : pieces;
}

/** Returns a message without its markup and its spoilers, for quotes and notifications. */
export const plainText = (source: string): string => parse(source).map(flatten).join("").trimEnd();
