// One message, with what it answers, its reactions and its tools.

import { For, Show, createEffect, createMemo, createSignal, createUniqueId } from "solid-js";
import type { DeviceView } from "../api";
import { plain } from "../files/parts";
import { useTransfers } from "../files/transfers";
import { moment, someOf, t, tx } from "../i18n";
import { AuthorAvatar } from "../people/Avatars";
import { Icon } from "../ui/Icon";
import { Mark } from "./Delivery";
import type { Held } from "./history";
import { Author, ICONS, Tool } from "./parts";
import { type Opened, type Subject, setSought, useTalk } from "./state";
import { hour } from "./time";
import { Words, excerpt } from "./Words";

/** One line of another message, as that stands now. */
export function Quote(props: { id: string }) {
  const { history } = useTalk();
  const [peeked, setPeeked] = createSignal<Held>();
  const quoted = createMemo(() => (peeked(), history.get(props.id)));
  const { cards } = useTransfers();
  const offer = createMemo(() => {
    const found = cards().find((it) => it.message === props.id);
    return found && { author: found.author, text: found.caption || plain(found.name), retracted: false };
  });
  createEffect(() => quoted() || offer() || history.complete() || history.peek(props.id).then(setPeeked));
  return (
    <button type="button" class="talk-quote" onClick={() => setSought(props.id)}>
      <span class="spoken">{t("In reply to")} </span>
      <Show
        when={quoted()?.view() ?? offer()}
        fallback={<i>{history.complete() ? t("A message that is not on this device") : t("An earlier message")}</i>}
      >
        {(it) => (
          <>
            <bdi class="talk-author">{it().author}</bdi>{" "}
            {it().retracted ? <i>{t("Deleted")}</i> : <bdi>{excerpt(it().text)}</bdi>}
          </>
        )}
      </Show>
    </button>
  );
}

/** Who speaks, from which device, when, and to whom. A message that continues another says it to screen readers alone. */
export function Heading(props: {
  id?: string;
  of: DeviceView & { at_ms: number; whispered_to: string | null };
  continued?: boolean;
}) {
  const { people } = useTalk();

  return (
    <>
      {props.continued ? (
        <span class="talk-hour" aria-hidden="true" data-hour={hour(props.of.at_ms)} />
      ) : (
        <AuthorAvatar of={props.of} />
      )}
      <div id={props.id} class={props.continued ? "spoken" : "talk-byline"}>
        <Author of={props.of} />{" "}
        <time title={props.continued ? undefined : moment(props.of.at_ms)}>{hour(props.of.at_ms)}</time>{" "}
        <Show when={props.of.whispered_to}>
          <span class="talk-hush">
            <Icon path={ICONS.whisper} />{" "}
            {props.of.whispered_to === people.myLogin()
              ? t("Whisper to you")
              : tx("Whisper to {name}", { name: <bdi>{props.of.whispered_to}</bdi> })}
          </span>
        </Show>
      </div>
    </>
  );
}

function Reaction(props: { message: Subject; sign: string }) {
  const talk = useTalk();
  const reaction = () => props.message.view().reactions.find((it) => it.sign === props.sign) ?? { by: [], count: 0 };

  return (
    <button
      aria-pressed={talk.hasReacted(props.message.view(), props.sign)}
      title={someOf(reaction().by, reaction().count)}
      onClick={() => talk.toggleReaction(props.message.view(), props.sign)}
    >
      <bdi>{props.sign}</bdi> {reaction().count}
    </button>
  );
}

export const Reactions = (props: { message: Subject }) => (
  <Show when={props.message.view().reactions.length}>
    <div class="talk-reactions">
      <For each={props.message.view().reactions.map((it) => it.sign)}>
        {(sign) => <Reaction message={props.message} sign={sign} />}
      </For>
    </div>
  </Show>
);

export function Message(props: { message: Held; continued: boolean; tabindex: number; place?: number; among: number }) {
  const talk = useTalk();
  const { view, id } = props.message;
  const [heading, body] = [createUniqueId(), createUniqueId()];
  // Most messages are only scrolled past.
  const [approached, setApproached] = createSignal(false);
  const open = (what: Opened["what"]) => (event: { currentTarget: HTMLElement }) =>
    talk.open({ what, message: props.message, anchor: event.currentTarget });

  function pressed(event: KeyboardEvent & { currentTarget: HTMLElement }) {
    if (event.target !== event.currentTarget || event.ctrlKey || event.metaKey || event.altKey || view().retracted)
      return;
    if (event.key === "Enter") open("menu")(event);
    else if (event.key === "r") talk.draft.reply(view());
    else if (event.key === "e" && talk.people.isMine(view())) talk.draft.edit(view());
    else return;
    event.preventDefault();
  }

  return (
    <article
      class="talk-item"
      classList={{
        "talk-continued": props.continued,
        "talk-whispered": !!view().whispered_to,
        "talk-mentioned": view().mentions_me,
        "talk-opened": talk.opened()?.message === props.message,
      }}
      tabindex={props.tabindex}
      aria-posinset={props.place}
      aria-setsize={props.among}
      aria-labelledby={heading}
      aria-describedby={body}
      onKeyDown={pressed}
      onPointerEnter={() => setApproached(true)}
      onFocusIn={() => setApproached(true)}
    >
      <Heading id={heading} of={view()} continued={props.continued} />
      <Show
        when={!view().retracted}
        fallback={
          <i id={body} class="muted">
            {t("This message was deleted.")}
          </i>
        }
      >
        <Show when={view().reply_to?.id} keyed>
          {(id) => <Quote id={id} />}
        </Show>
        <div id={body} class="talk-body">
          <Words text={view().text} mentions={talk.people.mentionNames(view().mentions)} />
          <Show when={view().edited}>
            <span class="talk-aside">{t("(edited)")}</span>
          </Show>
          <Show when={talk.isPinned(id)}>
            <span class="badge">{view().edited ? t("Pinned as first written") : t("Pinned")}</span>
          </Show>
          <Show when={view().delivery}>{(it) => <Mark delivery={it()} onClick={open("delivery")} />}</Show>
        </div>
        <Reactions message={props.message} />
        <div class="talk-tools">
          <Show when={approached()}>
            <Tool icon={ICONS.react} label={t("React")} onClick={open("react")} />
            <Tool icon={ICONS.reply} label={t("Reply")} onClick={() => talk.draft.reply(view())} />
          </Show>
          <button class="quiet talk-tool" aria-label={t("Actions")} aria-haspopup="menu" onClick={open("menu")}>
            {approached() && <Icon path={ICONS.more} />}
          </button>
        </div>
      </Show>
    </article>
  );
}
