// Parses a message's chat markup into a tree. Unlike in Markdown, there are no escapes, and lists keep their markers.

import { type Context, type Piece, SPOILER, parseInline } from "./inline";
import { inOrder } from "./safeText";
import { spoilerRanges } from "./spoilers";

export type { Leaf, Piece } from "./inline";

const FENCE = /^ {0,3}(`{3,})([^`]*)$/;
/** Before a number, `>` means "more than". */
const QUOTE = /^(?:> ){1,4}(?![\s\p{S}\p{Pd}.]*\p{N})(?=\s*[^\s>=])/u;
const MARKERS = { ul: /^ *[-+*] +(?=\S)/, ol: /^ *\d+[.)] +(?=\S)/ };

function blockOf(line: string, index: number, lines: string[]): "blockquote" | "ul" | "ol" | "p" {
  if (QUOTE.test(line)) return "blockquote";
  const isList = (marker: RegExp) =>
    marker.test(line) && [-1, 1].some((step) => marker.test(lines[index + step] ?? ""));
  return isList(MARKERS.ul) ? "ul" : isList(MARKERS.ol) ? "ol" : "p";
}

function blocks(lines: string[], context: Context): Piece[] {
  const tags = lines.map(blockOf);
  const starts = [...tags.keys()].filter((index) => tags[index] !== tags[index - 1]);
  return starts.map((start, index) => {
    const [tag, run] = [tags[start], lines.slice(start, starts[index + 1])];
    if (tag === "p") return { tag, children: parseInline(run.join("\n"), context) };
    if (tag === "blockquote") {
      const quoted = run.map((line) => line.slice(2));
      return { tag, children: blocks(quoted, context) };
    }
    const items = run.map((line) => {
      const [marker] = MARKERS[tag].exec(line)!;
      return { tag: "li", marker, children: parseInline(line.slice(marker.length), context) };
    });
    return { tag, children: items };
  });
}

/** Spoilers are taken out first, so that no other markup can open one. */
function paragraph(text: string, names: string[]): Piece[] {
  const ranges = spoilerRanges(text);
  const shown = ranges.reduceRight((rest, [start, end]) => rest.slice(0, start) + SPOILER + rest.slice(end), text);
  return text ? blocks(shown.split("\n"), { names, spoilers: ranges.map((range) => text.slice(...range)) }) : [];
}

/** `names` are the folded names that the message mentions. */
export function parse(source: string, names: string[] = []): Piece[] {
  const lines = [...inOrder(source).split(/\r?\n/), ""];
  const fences = lines.map((line) => FENCE.exec(line));
  const pieces: Piece[] = [];
  for (let at = 0, start = 0; at < lines.length; at++) {
    const open = fences[at];
    const close = open
      ? fences.findIndex((it, index) => index > at && it?.[1].startsWith(open[1]) && !it[2].trim())
      : -1;
    if (close < 0 && /[^ \t]/.test(lines[at])) continue;
    pieces.push(...paragraph(lines.slice(start, at).join("\n"), names));
    if (open) pieces.push({ leaf: "fence", text: lines.slice(at + 1, close).join("\n"), language: open[2].trim() });
    at = Math.max(at, close);
    start = at + 1;
  }
  return pieces;
}

function flatten(piece: Piece): string {
  if (typeof piece === "string") return piece;
  if ("leaf" in piece) return piece.language ? `${piece.language}\n${piece.text}` : piece.text;
  const { tag, href, marker = "" } = piece;
  if (tag === "spoiler") return "(spoiler)";
  const text = piece.children.map(flatten).join(["ul", "ol", "blockquote"].includes(tag) ? "\n" : "");
  // Without their marks, quoted and struck words would read as the author's statement.
  if (tag === "blockquote") return text.replace(/^/gm, "> ");
  return tag === "s" ? `~~${text}~~` : href ? `${text} (${href})` : marker + text;
}

/** Returns a message without its emphasis and its spoilers, for quotes and notifications. */
export const plainText = (source: string): string => parse(source).map(flatten).join("\n");
