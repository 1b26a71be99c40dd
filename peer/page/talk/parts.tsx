// Small things that several parts of the conversation show.

import { type JSX, Show, splitProps } from "solid-js";
import { moment, t } from "../i18n";
import { Icon, directional } from "../ui/Icon";
import { Waiting } from "../ui/Loaded";
import { sentence } from "../ui/sentence";
import type { Followed } from "./lists";
import "./talk.css";

export const ICONS = {
  announce: directional("M4 10v4h4l9 5V5l-9 5zM8 14l1 6M20 10v4"),
  attach: "M19 12l-7 7a5 5 0 01-7-7l8-8a3.4 3.4 0 015 5l-8 8a1.6 1.6 0 01-2.5-2.5L15 7",
  bell: "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM10 21h4",
  block: "M3 12a9 9 0 1018 0 9 9 0 10-18 0M6 6l12 12",
  close: "M6 6l12 12M18 6L6 18",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  down: "M12 5v14M6 13l6 6 6-6",
  edit: "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4",
  more: "M4 12a1 1 0 102 0 1 1 0 10-2 0M11 12a1 1 0 102 0 1 1 0 10-2 0M18 12a1 1 0 102 0 1 1 0 10-2 0",
  microphone: "M9 6a3 3 0 016 0v5a3 3 0 01-6 0zM5 11a7 7 0 0014 0M12 18v3",
  mute: "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM10 21h4M3 3l18 18",
  pin: "M8 3h8M9 3v6l-3 6h12l-3-6V3M12 15v6",
  react: "M3 12a9 9 0 1018 0 9 9 0 10-18 0M8 14q4 5 8 0M9 9v1M15 9v1",
  reply: directional("M9 6l-5 5 5 5M4 11h10a6 6 0 016 6v1"),
  report: "M5 21V4h14l-3 5 3 5H5",
  retract: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  save: "M6 3h12v18l-6-5-6 5z",
  search: "M4 11a7 7 0 1014 0 7 7 0 10-14 0M16 16l5 5",
  send: directional("M4 4l17 8-17 8 3-8zM7 12h6"),
  up: "M12 19V5M6 11l6-6 6 6",
  vote: "M4 4h16v16H4zM8 12l3 3 5-6",
  whisper: "M5 11h14v9H5zM8 11V8a4 4 0 018 0v3",
};

/** A button that is a drawing. */
export function Tool(props: { icon: string; label: string } & JSX.ButtonHTMLAttributes<HTMLButtonElement>) {
  const [own, rest] = splitProps(props, ["icon", "label"]);
  return (
    <button type="button" class="quiet talk-tool" aria-label={own.label} title={own.label} {...rest}>
      <Icon path={own.icon} />
    </button>
  );
}

/** Who said something that is shown outside of its place, and when. */
export const Byline = (props: { of: { author: string; device: string; at_ms: number } }) => (
  <span class="talk-byline">
    <Author of={props.of} /> <span>{moment(props.of.at_ms)}</span>
  </span>
);

export const Failure = (props: { why?: string; retry: () => void }) => (
  <Show when={props.why}>
    <div class="note bad row" role="alert">
      <span class="grow" dir="auto">
        {sentence(props.why)}
      </span>
      <button onClick={() => props.retry()}>{t("Try again")}</button>
    </div>
  </Show>
);

/** What stands for a list that has not come. */
export const Awaited = (props: { list: Followed<unknown> }) => (
  <>
    <Failure why={props.list.failure()} retry={props.list.refresh} />
    <Show when={!props.list.value() && !props.list.failure()}>
      <Waiting />
    </Show>
  </>
);

/** The author's name. The device that they wrote on is in its tooltip. */
export const Author = (props: { of: { author: string; device: string } }) => (
  <bdi class="talk-author" title={t("{author} on {device}", { author: props.of.author, device: props.of.device })}>
    {props.of.author}
  </bdi>
);
