// Messages on their way to the device. Each attempt is stored before it is made. After an attempt without an answer, the
// history says whether the message was sent, and where it cannot, the user decides.

import { createEffect, onCleanup } from "solid-js";
import type { MessageView } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { unmatchedMentionsWarning } from "../talk/unmatched";
import { ifAllowed } from "../ui/remembered";
import { JOURNAL, type Store, type Stored } from "./store";

/** `to` is a login name or `name/device`, and not known of somebody who has left. */
export type Hush = { name: string; to?: string };
export type Mode = { hush?: Hush } & (
  | { kind: "say" }
  | { kind: "whisper"; hush: Required<Hush> }
  | { kind: "announce"; propose: boolean }
  | { kind: "reply"; message: string }
  | { kind: "edit"; message: string; back: Mode }
);
/** `run` identifies the process that was asked, and `known` is the end of the history before that. */
type Attempt = { id: string; at_ms: number; run: string; known: string[] };
type Content = { mode: Mode; text: string; failure?: string };
type Value = Content & { at_ms: number; attempt?: Attempt };
export type Letter = Stored<Value>;

export interface Outbox {
  letters(): Letter[];
  /** Of several letters with one `origin`, only the first is sent. */
  post(content: Content, origin?: string): void;
  retry(letter: Letter): void;
  discard(letter: Letter): void;
}

const KNOWN_MESSAGES = 10;
const PAGE_MESSAGES = 200;
const PAGES_MAX = 25;
/** A device that has just started may hold a message for ten seconds, also after the page has gone. */
const ANSWER_WAIT_MS = 20_000;
const POLL_MS = 500;
/** An older message may no longer be wanted, and its tombstone may have been dropped. */
const UNASKED_AGE_MS_MAX = 24 * 3_600_000;

/** Holds the id of an attempt whose page went before it asked the device. */
const ABANDONED_KEY = `${JOURNAL}abandoned`;

export const INTERRUPTED = t("the page was closed meanwhile; see whether it is there");

const isAbandoned = ({ id }: Attempt) => ifAllowed(() => localStorage.getItem(ABANDONED_KEY)) === id;

/** The device normalizes line ends. */
const squeezed = (text: string) => text.replace(/[\s\p{Cc}]/gu, "");

export function createOutbox(store: Store): Outbox {
  const [app, pool] = [useApp(), usePool()];
  const { device } = app;
  const table = store.table<Value>("letter");
  // A tab's device ends with its page.
  const run = String(app.home().tab ? performance.timeOrigin : pool.status().pid);
  const posted = new Set<string>();
  let isGone = false;
  onCleanup(() => (isGone = true));

  function request({ mode, text }: Letter): Promise<unknown> {
    if (mode.kind === "say") return device.ask("say", { text });
    if (mode.kind === "whisper") return device.ask("whisper", { to: mode.hush.to, text });
    if (mode.kind === "announce") return device.ask("kept", { what: "announce", text, propose: mode.propose });
    return device.ask(mode.kind, { message: mode.message, text });
  }

  async function outcomeOf({ mode, text }: Letter, { known }: Attempt): Promise<"sent" | "absent" | "unknown"> {
    // An announcement's message is in the history before the cluster has pinned it.
    if (mode.kind === "announce") return "unknown";
    const isEdit = mode.kind === "edit";
    const isNew = (it: MessageView) => (isEdit ? it.id === mode.message : it.this_device && !known.includes(it.id));
    const isSame = (it: MessageView) => squeezed(it.text) === squeezed(text) && !!it.whispered_to === !!mode.hush;
    let [before, isChanged] = [undefined as string | undefined, false];
    for (let pages = 0; pages < PAGES_MAX && !isGone; pages++) {
      const page = await device.ask("history", { limit: PAGE_MESSAGES, before });
      const start = page.findIndex((it) => it.id === (isEdit ? mode.message : known.at(-KNOWN_MESSAGES)));
      const candidates = page.slice(Math.max(start, 0)).filter(isNew);
      if (candidates.some(isSame)) return "sent";
      isChanged ||= candidates.some((it) => it.edited || it.retracted);
      if (start >= 0 || !page.length) return isChanged ? "unknown" : "absent";
      before = page[0].id;
    }
    return "unknown";
  }

  async function send(letter: Letter, isAsked: boolean) {
    const known = (await device.ask("history", { limit: KNOWN_MESSAGES })).map((it) => it.id);
    if (isGone) return;
    const attempt = { id: crypto.randomUUID(), at_ms: Date.now(), run, known };
    const abandon = () => void ifAllowed(() => localStorage.setItem(ABANDONED_KEY, attempt.id));
    addEventListener("pagehide", abandon);
    const isClaimed = await table.claim(letter, { failure: undefined, attempt }, isAsked);
    removeEventListener("pagehide", abandon);
    if (!isClaimed || isAbandoned(attempt)) return;
    // The request would go to the pool that is open now.
    if (isGone) return abandon();
    const warning = unmatchedMentionsWarning(await request(letter));
    table.remove(letter.id);
    if (warning) app.notify(warning);
  }

  /** Returns once a letter is sent or has failed, here or in another window. */
  async function settle(id: string, isRetry: boolean) {
    for (let letter; !isGone && app.home().account && (letter = table.get(id)); isRetry = false) {
      const { failure, at_ms } = letter;
      const attempt = letter.attempt && !isAbandoned(letter.attempt) ? letter.attempt : undefined;
      const outcome = attempt ? await outcomeOf(letter, attempt) : "absent";
      if (outcome === "sent") return table.remove(id);
      if (isGone || (failure && !isRetry)) return;
      const mayBeHeld = attempt?.run === run;
      if (isRetry || (outcome === "absent" && !mayBeHeld && Date.now() - at_ms < UNASKED_AGE_MS_MAX))
        await send(letter, isRetry || posted.has(id));
      else if (mayBeHeld && Math.abs(Date.now() - attempt.at_ms) < ANSWER_WAIT_MS) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        await store.sync();
      } else await table.claim(letter, { failure: INTERRUPTED });
    }
  }

  let queue = store.loaded;
  function enqueue({ id, mode }: Letter, isRetry = false) {
    async function failed({ message }: Error) {
      // If the device has stopped, the page is about to go, and the next one tries again.
      await store.sync();
      const letter = table.get(id);
      if (letter && !isGone) table.put(id, { ...letter, failure: message });
    }
    const settled = queue.then(() => settle(id, isRetry && !!table.get(id)?.failure)).catch(failed);
    // An announcement waits for the cluster, and talk doesn't.
    if (mode.kind !== "announce") queue = settled;
  }

  const seen = new Set<string>();
  createEffect(() => table.all().forEach((it) => seen.has(it.id) || (seen.add(it.id), enqueue(it))));
  pool.on("message", ({ this_device }) => this_device && table.all().forEach((it) => it.failure && enqueue(it)));

  return {
    letters: () => table.all(),
    post(content, origin) {
      const id = table.newId(origin);
      posted.add(id);
      if (!table.get(id)) table.put(id, { ...content, at_ms: Date.now() });
    },
    retry: (letter) => enqueue(letter, true),
    discard: ({ id }) => table.remove(id),
  };
}
