// What has come while the reader did not look, and what a screen reader says of new messages.

import { createSignal } from "solid-js";
import type { MessageView } from "../api";
import { usePool } from "../context";
import { t, tn } from "../i18n";
import { SPOKEN_LIFE_MS, SPOKEN_MESSAGES_MAX } from "./limits";
import type { People } from "./people";
import { createStored } from "./stored";
import { excerpt } from "./Words";

type Place = { id: string; at_ms: number };

const sentence = (it: MessageView) =>
  it.whispered_to
    ? t("{author} whispers: {text}", { author: it.author, text: excerpt(it.text) })
    : `${it.author}: ${excerpt(it.text)}`;

export function createUnread(people: People, watching: () => boolean, partner?: string) {
  const [last, setLast] = createStored<Place | null>("localStorage", partner ? `read/${partner}` : "read", null);
  const [count, setCount] = createSignal(0);
  /** The message above which the line stands. It stays after reading, until the reader writes or more is missed. */
  const [first, setFirst] = createSignal<string>();
  const [spoken, setSpoken] = createSignal<{ text: string; ids: string[] }[]>([]);
  const ofOthers = (messages: MessageView[]) => messages.filter((it) => !people.isMine(it) && !it.retracted);

  usePool().on("retracted", ({ message }) => setSpoken((all) => all.filter((it) => !it.ids.includes(message))));

  function add(messages: MessageView[]) {
    if (messages.length && !count()) setFirst(messages[0].id);
    setCount(count() + messages.length);
  }

  return {
    count,
    first,
    spoken,
    dismiss: () => setFirst(),
    readUpTo: ({ id, at_ms }: Place) => (setLast({ id, at_ms }), setCount(0)),

    opened(newest: MessageView[]) {
      const read = last();
      if (!read) return;
      const index = newest.findIndex((it) => it.id === read.id);
      add(ofOthers(index >= 0 ? newest.slice(index + 1) : newest.filter((it) => it.at_ms > read.at_ms)));
    },

    arrived(messages: MessageView[]) {
      let news = ofOthers(messages);
      if (!watching()) add(news);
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
