// What the parts of the conversation share.

import { createContext, createEffect, createMemo, createSignal, useContext } from "solid-js";
import type { MessageView } from "../api";
import { useApp } from "../context";
import { createModeration } from "../people/moderation";
import { go } from "../shell/route";
import { caseless } from "../text/fold";
import { createActivity } from "./activity";
import type { Draft } from "./draft";
import { type Held, createHistory } from "./history";
import { createNotices } from "./lists";
import type { People } from "./people";
import { createRows } from "./rows";
import { createUnread } from "./unread";

/** The message that the list is to go to. */
export const [sought, setSought] = createSignal<string>();

/** The login name of the person whose whispers are shown instead of the whole conversation. */
export const [partner, setPartner] = createSignal<string>();

/** Shows the whispers with one person, or without `login` the whole conversation, from any section. */
export function showWhispers(login?: string) {
  go("talk");
  setPartner(login);
}

/** Shows a message in its place, from any section. */
export function jumpTo(id: string) {
  showWhispers();
  setSought(id);
}

/** What is open about one message. It lives outside of the list, whose rows come and go. */
export type Opened = { what: "menu" | "react" | "report" | "delivery"; message: Subject; anchor: HTMLElement };
/** A message, or a file offer in the shape of one. */
export type Subject = Pick<Held, "id" | "view"> & { kind: "message" | "offer" };

export function createTalk(people: People, draft: Draft, partner?: string) {
  const app = useApp();
  /** The list is at its end, and stays there as more comes. */
  const [following, setFollowing] = createSignal(true);
  const [visible, setVisible] = createSignal(false);
  const [opened, open] = createSignal<Opened>();
  const watching = () => following() && visible();
  const unread = createUnread(people, watching, partner);
  const history = createHistory({ following, opened: unread.opened, arrived: unread.arrived }, partner);
  const rows = createRows(history, people, partner);
  const newest = createMemo(() => rows().findLast((it) => it.kind !== "proposal"));
  createEffect(() => watching() && history.ready() && unread.readUpTo(newest() ?? { id: "", at_ms: 0 }));

  // The device names only the first few who have reacted.
  const [ownSigns, setOwnSigns] = createSignal<Record<string, boolean>>({});
  function hasReacted(message: MessageView, sign: string) {
    const { by, count } = message.reactions.find((it) => caseless(it.sign) === caseless(sign)) ?? {
      by: [] as string[],
      count: 0,
    };
    return by.includes(people.myLogin()) || (count > by.length && !!ownSigns()[`${message.id} ${sign}`]);
  }
  async function toggleReaction(message: MessageView, sign: string) {
    const remove = hasReacted(message, sign);
    const done = await app.attempt(app.device.ask("react", { message: message.id, sign, remove }));
    if (done) setOwnSigns({ ...ownSigns(), [`${message.id} ${sign}`]: !remove });
  }

  const pinned = createNotices("announcement");
  const isPinned = (id: string) => !!pinned.value()?.list.some((it) => it.id === id);
  return {
    partner,
    moderation: createModeration(),
    people,
    history,
    rows,
    unread,
    activity: createActivity(history, () => (watching() ? newest()?.id : undefined), unread.followPosition, partner),
    draft,
    pinned,
    isPinned,
    following,
    setFollowing,
    visible,
    setVisible,
    opened,
    open,
    hasReacted,
    toggleReaction,
  };
}

export const TalkContext = createContext<ReturnType<typeof createTalk>>();
export const useTalk = () => useContext(TalkContext)!;
