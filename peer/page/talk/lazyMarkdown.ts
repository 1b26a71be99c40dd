// The Markdown parser, loaded after the first screen. Until it is here, messages are shown as they were typed.
//
// Both functions are reactive, so what they return is replaced once the parser has arrived.

import { createSignal } from "solid-js";
import type * as Markdown from "./markdown";
import { withoutSpoilers } from "./safeText";

const [parser, setParser] = createSignal<typeof Markdown>();
let isRequested = false;

export function loadMarkdown(): void {
  if (isRequested) return;
  isRequested = true;
  import("./markdown").then(
    (loaded) => setParser(loaded),
    () => addEventListener("online", () => ((isRequested = false), loadMarkdown()), { once: true }),
  );
}

export const parse = (source: string, names: string[]): Markdown.Piece[] =>
  parser()?.parse(source, names) ?? [{ tag: "p", children: [withoutSpoilers(source)] }];

/** Returns a message without its markup and its spoilers, for quotes and notifications. */
export const plainText = (source: string): string => parser()?.plainText(source) ?? withoutSpoilers(source);
