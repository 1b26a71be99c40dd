// Somebody's text with its links, mentions, `code` and **stress**. It becomes text nodes, never markup.

import { type JSX, Show, createMemo, createSignal } from "solid-js";
import { EXCERPT_CHARS_MAX, UNFOLDED_LINES_MAX } from "./limits";

const PIECE =
  /```\n?([^]+?)\n?```\n?|`([^`\n]+)`|(?<!\S)\*\*(\S[^*\n]*)\*\*|\b(https?:\/\/[^\s<>"`\p{C}]+)|(?<![\p{L}\p{N}])@([\p{L}\p{N}._-]*[\p{L}\p{N}])/giu;

/** Overrides show letters in another order than they have. No script needs them; its marks and isolates stay. */
const inOrder = (text: string) => text.replace(/[\u202d\u202e]/g, "");

export const excerpt = (text: string) =>
  inOrder(text.length > EXCERPT_CHARS_MAX ? `${text.slice(0, EXCERPT_CHARS_MAX)}…` : text);

/** A link shows where it leads: a host in look-alike letters is spelled out, and `https://bank@thief` is none. */
function link(found: string): JSX.Element {
  const punctuation = found.includes("(") ? ".,;:!?'" : ".,;:!?')]";
  let end = found.length;
  while (punctuation.includes(found[end - 1])) end--;
  const typed = found.slice(0, end);
  const url = URL.canParse(typed) && new URL(typed);
  if (!url || url.username || url.password) return found;
  const anchor = (
    <a href={url.href} dir="ltr" target="_blank" rel="noopener noreferrer">
      {`${typed}/`.startsWith(`${url.origin}/`) ? typed : url.href}
    </a>
  );
  return [anchor, found.slice(end)];
}

function pieces(text: string, mentions: string[]): JSX.Element {
  const all: JSX.Element[] = [];
  let done = 0;
  for (const { 0: whole, 1: block, 2: code, 3: stressed, 4: address, 5: name, index } of text.matchAll(PIECE)) {
    all.push(text.slice(done, index));
    done = index + whole.length;
    if (block) all.push(<code class="talk-block">{block}</code>);
    else if (code) all.push(<code>{code}</code>);
    else if (stressed) all.push(<strong>{pieces(stressed, mentions)}</strong>);
    else if (address) all.push(link(address));
    else if (mentions.some((it) => it.toLowerCase() === name.toLowerCase()))
      all.push(<bdi class="talk-mention">{whole}</bdi>);
    else all.push(whole);
  }
  return [...all, text.slice(done)];
}

export function Words(props: { text: string; mentions?: string[] }) {
  const [unfolded, setUnfolded] = createSignal(false);
  const lines = createMemo(() => props.text.split("\n"));
  const text = createMemo(() => (unfolded() ? props.text : lines().slice(0, UNFOLDED_LINES_MAX).join("\n")));
  const mentions = createMemo(() => props.mentions ?? [], [], { equals: (a, b) => a.join() === b.join() });
  return (
    <>
      <p class="talk-words" dir="auto">
        {pieces(inOrder(text()), mentions())}
      </p>
      <Show when={lines().length > UNFOLDED_LINES_MAX}>
        <button class="talk-link" aria-expanded={unfolded()} onClick={() => setUnfolded(!unfolded())}>
          {unfolded() ? "Show less" : `Show all ${lines().length} lines`}
        </button>
      </Show>
    </>
  );
}
