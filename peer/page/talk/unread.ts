// What has come while the reader did not look, and what a screen reader says of new messages.

import { createEffect, createSignal, on } from "solid-js";
import type { MessageView, OfferView } from "../api";
import { useApp, usePool } from "../context";
import { useTransfers } from "../files/transfers";
import { setReadBeforeLinkingMs } from "../shell/unread";
import { t, tn } from "../i18n";
import { PAGE_MESSAGES_MAX, SPOKEN_LIFE_MS, SPOKEN_MESSAGES_MAX } from "./limits";
import type { People } from "./people";
import { createStored } from "./stored";
import { excerpt } from "./Words";

type Place = { id: string; at_ms: number };

function after<T extends Place>(read: Place, all: T[]): T[] {
  const index = all.findIndex((it) => it.id === read.id);
  return index >= 0 ? all.slice(index + 1) : all.filter((it) => it.at_ms > read.at_ms);
}

const sentence = (it: MessageView) =>
  it.whispered_to
    ? t("{author} whispers: {text}", { author: it.author, text: excerpt(it.text) })
    : `${it.author}: ${excerpt(it.text)}`;

export function createUnread(people: People, watching: () => boolean, partner?: string) {
  const [last, setLast] = createStored<Place | null>("localStorage", partner ? `read/${partner}` : "read", null);
  const [{ device }, pool] = [useApp(), usePool()];
  const [counted, setCounted] = createSignal<Place[]>([]);
  const count = (): number => counted().length;
  /** The message above which the line stands. It stays after reading, until the reader writes or more is missed. */
  const [first, setFirst] = createSignal<string>();
  const [spoken, setSpoken] = createSignal<{ text: string; ids: string[] }[]>([]);
  const ofOthers = (messages: MessageView[]) => messages.filter((it) => !people.isMine(it) && !it.retracted);

  pool.on("retracted", ({ message }) => setSpoken((all) => all.filter((it) => !it.ids.includes(message))));

  function add(news: Place[]) {
    if (!news.length) return;
    if (!count()) setFirst(news[0].id);
    const known = new Set(counted().map((it) => it.id));
    setCounted([...counted(), ...news.filter((it) => !known.has(it.id)).map(({ id, at_ms }) => ({ id, at_ms }))]);
  }

  const placesOf = (offers: OfferView[]): Place[] =>
    offers
      .filter((it) => !people.isMine(it) && (!partner || people.isBetween(it, partner)))
      .map((it) => ({ id: it.message, at_ms: it.at_ms }));
  // A tab's offers are reported again whenever it returns.
  const [transfers, reported] = [useTransfers(), new Set<string>()];
  createEffect(on(transfers.loaded, () => transfers.cards().forEach((it) => reported.add(it.message))));
  pool.on("offer", (offer) => {
    if (!watching() && !reported.has(offer.message)) add(placesOf([offer]).filter((it) => it.at_ms > readElsewhereMs));
    reported.add(offer.message);
  });

  /** A new device gets the position before some of the messages that it covers. */
  let readElsewhereMs = 0;
  const isNewDevice = !last() && !partner;
  /** Takes over how far the user has read on any device. The daemon of an earlier release does not know. */
  async function followPosition(): Promise<void> {
    const read = await device.ask("read_position", { with: partner }).catch(() => null);
    if (!read || read.at_ms <= (last()?.at_ms ?? 0)) return;
    setLast(read);
    if (isNewDevice) setReadBeforeLinkingMs((readElsewhereMs ||= read.at_ms));
    setFirst(setCounted(after(read, counted())).at(0)?.id);
  }

  return {
    count,
    first,
    spoken,
    dismiss: () => setFirst(),
    readUpTo: ({ id, at_ms }: Place) => (setLast({ id, at_ms }), setCounted([])),
    followPosition,

    async opened(newest: MessageView[]): Promise<void> {
      await followPosition();
      const read = last();
      if (!read) return;
      const start = read.id ? { after: read.id } : { since_ms: 0 };
      const later = await device
        .ask("timeline", { start, limit: PAGE_MESSAGES_MAX, only_offers: true })
        .catch(() => []);
      if (later.length) await transfers.refresh();
      // A repeated offer has one card.
      const ids = new Set(later.map((it) => "offer" in it && it.offer.message));
      const offers = placesOf(transfers.cards().filter((it) => ids.has(it.message))).sort((a, b) => a.at_ms - b.at_ms);
      const messages = ofOthers(after(read, newest));
      add(
        messages.length && offers[0]?.at_ms < messages[0].at_ms ? [...offers, ...messages] : [...messages, ...offers],
      );
    },

    arrived(messages: MessageView[]) {
      let news = ofOthers(messages);
      if (!watching()) add(news.filter((it) => it.at_ms > readElsewhereMs));
      news = news.filter((it) => !it.muted);
      if (!news.length || spoken().length > 2 * SPOKEN_MESSAGES_MAX) return;
      const text =
        news.length > SPOKEN_MESSAGES_MAX
          ? tn(news.length, "{count} new message", "{count} new messages")
          : news.map(sentence).join("\n");
      setSpoken((all) => [...all, { text, ids: news.map((it) => it.id) }]);
      setTimeout(() => setSpoken((all) => all.filter((it) => it.ids[0] !== news[0].id)), SPOKEN_LIFE_MS);
    },
  };
}
