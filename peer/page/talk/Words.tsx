// Renders a message's Markdown. Users' text becomes text nodes, never markup.

import { type JSX, type ParentProps, Show, createMemo, createSignal } from "solid-js";
import { Dynamic } from "solid-js/web";
import { useApp } from "../context";
import { t } from "../i18n";
import { fold } from "../text/fold";
import { parse, plainText } from "./lazyMarkdown";
import { EXCERPT_CHARS_MAX, UNFOLDED_CHARS_MAX, UNFOLDED_LINES_MAX } from "./limits";
import type { Leaf, Piece } from "./markdown";
import { safeUrl } from "./safeText";
import "./words.css";

export const shortened = (text: string): string =>
  text.length > EXCERPT_CHARS_MAX ? `${text.slice(0, EXCERPT_CHARS_MAX)}…` : text;

export const excerpt = (source: string): string => shortened(plainText(source));

/** A link shows where it leads: if its host is in look-alike letters or another notation, the address follows it. */
function link(typed: string): JSX.Element {
  const url = safeUrl(typed);
  if (!url) return typed;
  const host = typed.replace(/^https?:\/\//i, "").replace(/(:\d+)?([/?#].*)?$/, "");
  const anchor = (text: string) => (
    <a href={url.href} dir="ltr" target="_blank" rel="noopener noreferrer">
      {text}
    </a>
  );
  return host.toLowerCase() === url.hostname ? anchor(typed) : [typed, " (", anchor(url.href), ")"];
}

function Spoiler(props: ParentProps) {
  const [shown, setShown] = createSignal(false);
  let revealed!: HTMLSpanElement;
  return (
    <>
      <Show when={!shown()}>
        <button class="talk-spoiler" onClick={() => (setShown(true), revealed.focus())}>
          {t("Show spoiler")}
        </button>
      </Show>
      <span ref={revealed} class="talk-revealed" tabindex="-1" hidden={!shown()}>
        {shown() && props.children}
      </span>
    </>
  );
}

function Fence(props: { of: Leaf }) {
  const { attempt, notify } = useApp();
  const copy = async () => {
    await navigator.clipboard.writeText(props.of.text);
    notify(t("Copied."));
  };
  return (
    <div class="talk-fence" dir="ltr">
      <div class="talk-fence-bar">
        <span>{props.of.language}</span>
        <button class="talk-link" onClick={() => attempt(copy())}>
          {t("Copy code")}
        </button>
      </div>
      <pre>
        <code>{props.of.text}</code>
      </pre>
    </div>
  );
}

function render(piece: Piece, mentions: string[]): JSX.Element {
  if (typeof piece === "string") return piece;
  if ("leaf" in piece) {
    if (piece.leaf === "fence") return <Fence of={piece} />;
    if (piece.leaf === "code") return <code>{piece.text}</code>;
    if (piece.leaf === "url") return link(piece.text);
    const isMember = mentions.includes(fold(piece.text.slice(1)));
    return isMember ? <bdi class="talk-mention">{piece.text}</bdi> : piece.text;
  }
  const children = () => piece.children.map((child) => render(child, mentions));
  if (piece.tag === "spoiler") return <Spoiler>{children()}</Spoiler>;
  // A label could name another site than the link's, so the address stands beside it.
  if (piece.href) return [children(), " (", link(piece.href), ")"];
  return (
    <Dynamic component={piece.tag} dir={["p", "li"].includes(piece.tag) ? "auto" : undefined}>
      {piece.marker}
      {children()}
    </Dynamic>
  );
}

/** `mentions` are the names that are highlighted after an `@`. */
export function Words(props: { text: string; mentions?: string[] }): JSX.Element {
  const [unfolded, setUnfolded] = createSignal(false);
  const text = createMemo(() => props.text);
  const mentions = createMemo(() => props.mentions?.map(fold) ?? [], [], { equals: (a, b) => a.join() === b.join() });
  const isLong = createMemo(() => text().length > UNFOLDED_CHARS_MAX || text().split("\n").length > UNFOLDED_LINES_MAX);
  // Folding clips the whole message. Cutting its source could open a spoiler.
  return (
    <>
      <div
        class="talk-words"
        classList={{ "talk-folded": isLong() && !unfolded() }}
        dir="auto"
        onFocusIn={(event) => event.target.matches(":focus-visible") && setUnfolded(true)}
      >
        {parse(text(), mentions()).map((piece) => render(piece, mentions()))}
      </div>
      <Show when={isLong()}>
        <button class="talk-link" aria-expanded={unfolded()} onClick={() => setUnfolded(!unfolded())}>
          {unfolded() ? t("Show less") : t("Show more")}
        </button>
      </Show>
    </>
  );
}
