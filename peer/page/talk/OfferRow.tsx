// A file offer in the conversation, with its reactions and its tools.

import { type JSX, Show } from "solid-js";
import type { MessageView, OfferView } from "../api";
import { OfferCard } from "../files/OfferCard";
import { t } from "../i18n";
import { Mark } from "./Delivery";
import { Heading, Reactions } from "./Message";
import { ICONS, Tool } from "./parts";
import { type Opened, useTalk } from "./state";

export function OfferRow(props: { offer: OfferView; tabindex: number }): JSX.Element {
  const talk = useTalk();
  const view = (): MessageView => ({
    ...props.offer,
    id: props.offer.message,
    text: props.offer.caption,
    retracted: false,
    gap_before: false,
    reply_to: null,
  });
  const message = { kind: "offer", id: props.offer.message, view } as const;
  const open = (what: Opened["what"]) => (event: { currentTarget: HTMLElement }) =>
    talk.open({ what, message, anchor: event.currentTarget });

  function pressed(event: KeyboardEvent & { currentTarget: HTMLElement }) {
    if (event.target !== event.currentTarget || event.ctrlKey || event.metaKey || event.altKey || !message.id) return;
    if (event.key === "Enter") open("menu")(event);
    else if (event.key === "r") talk.draft.reply(view());
    else if (event.key === "e" && talk.people.isMine(view())) talk.draft.edit(view());
    else return;
    event.preventDefault();
  }

  return (
    <div
      class="talk-item"
      classList={{
        "talk-mentioned": props.offer.mentions_me,
        "talk-whispered": !!props.offer.whispered_to,
        "talk-opened": talk.opened()?.message === message,
      }}
      role="group"
      aria-label={t("Shared by {author}", { author: props.offer.author })}
      tabindex={props.tabindex}
      onKeyDown={pressed}
    >
      <Heading of={props.offer} />
      <div class="talk-card">
        <OfferCard offer={props.offer} />
        <Show when={props.offer.edited}>
          <span class="talk-aside">{t("(edited)")}</span>
        </Show>
        <Show when={props.offer.delivery}>{(it) => <Mark delivery={it()} onClick={open("delivery")} />}</Show>
      </div>
      <Show when={message.id}>
        <Reactions message={message} />
        <div class="talk-tools">
          <Tool icon={ICONS.react} label={t("React")} onClick={open("react")} />
          <Tool icon={ICONS.reply} label={t("Reply")} onClick={() => talk.draft.reply(view())} />
          <Tool icon={ICONS.more} label={t("Actions")} aria-haspopup="menu" onClick={open("menu")} />
        </div>
      </Show>
    </div>
  );
}
