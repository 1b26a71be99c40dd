// What the list shows: the messages in their order, and offers and proposals between them by their times.

import { type Accessor, createEffect, createMemo, mapArray, untrack } from "solid-js";
import type { OfferView, ProposalView } from "../api";
import { useTransfers } from "../files/transfers";
import type { Held, History } from "./history";
import { GROUP_MESSAGES, GROUP_MS, PROPOSAL_LIFE_MS } from "./limits";
import { createProposals } from "./lists";
import type { People } from "./people";
import { sameDay } from "./time";

type Card<Kind, View> = { kind: Kind; id: string; at_ms: number; view: Accessor<View> };
export type Row = Held | Card<"offer", OfferView> | Card<"proposal", ProposalView>;

/** One lasting object for each id. */
function cards<const Kind, View>(
  kind: Kind,
  list: Accessor<View[] | undefined>,
  idOf: (view: View) => string,
  timeOf: (view: View) => number,
): Accessor<Card<Kind, View>[]> {
  const byId = createMemo(() => new Map(list()?.map((view) => [idOf(view), view])));
  const card = (id: string) => {
    const view = createMemo<View>((last) => byId().get(id) ?? last!);
    return { kind, id, at_ms: timeOf(untrack(view)), view };
  };
  return createMemo(mapArray(() => [...byId().keys()], card));
}

export const proposalCards = (list: Accessor<ProposalView[] | undefined>) =>
  cards(
    "proposal",
    list,
    (it) => `${it.number}`,
    (it) => it.closes_at_ms - PROPOSAL_LIFE_MS,
  );

/** With `partner`, it has only the offers that were whispered to or by that person, and no proposals. */
export function createRows(history: History, people: People, partner?: string): Accessor<Row[]> {
  const { cards: all, reachBack } = useTransfers();
  createEffect(() => history.ready() && reachBack(history.complete() ? 0 : (history.messages().at(0)?.at_ms ?? 0)));
  const offers = cards(
    "offer",
    () => all().filter((it) => !partner || people.isBetween(it, partner)),
    // A daemon of an earlier release gives no message id.
    (it) => it.message ?? it.id,
    (it) => it.at_ms,
  );
  const proposals = partner ? () => [] : proposalCards(createProposals().value);
  return createMemo(() => {
    const others = [...offers(), ...proposals()].sort((a, b) => a.at_ms - b.at_ms);
    const messages: Row[] = history.messages();
    const end: Row[] = [];
    let left = messages.length;
    while (others.length && (left || history.complete())) {
      end.push(left && messages[left - 1].at_ms > others.at(-1)!.at_ms ? messages[--left] : others.pop()!);
    }
    return end.length ? messages.slice(0, left).concat(end.reverse()) : messages;
  });
}

/** Whether a message goes without a heading of its own. */
export function continues(before: Row | undefined, message: Held): boolean {
  if (before?.kind !== "message") return false;
  const [last, now] = [before.view(), message.view()];
  const close = Math.abs(now.at_ms - last.at_ms) < GROUP_MS && sameDay(now.at_ms, last.at_ms);
  // The author's name carries the mark of a revoked device.
  const sameAuthor = last.device_id === now.device_id && last.author === now.author;
  const sameVoice = sameAuthor && last.whispered_to === now.whispered_to;
  // By its counter, which stays whatever is read before it.
  const isDue = Number(now.id.split(":")[1]) % GROUP_MESSAGES === 0;
  return !isDue && close && sameVoice && !now.reply_to && !now.gap_before;
}
