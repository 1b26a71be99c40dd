// The end of the device's history, without holes and in the device's order.
//
// An event says that a message has come, never where it belongs. So the history is read backwards until all that have
// come were seen and a known one is met, and that stretch replaces ours. Other changes have no event at all (words
// expire, a gap closes, somebody takes another name): for those, what is on the screen is compared now and then.

import { type Accessor, type Setter, batch, createSignal } from "solid-js";
import type { MessageView } from "../api";
import { useApp, usePool } from "../context";
import {
  FIRST_PAGE_MESSAGES,
  FLOOD_MESSAGES_MAX,
  FOLLOWED_MESSAGES_MAX,
  OVERLAP_MESSAGES,
  PAGE_MESSAGES_MAX,
} from "./limits";

/** One object for as long as a message is held, so that its element stays, with focus and selection. */
export type Held = {
  kind: "message";
  id: string;
  at_ms: number;
  view: Accessor<MessageView>;
  set: Setter<MessageView>;
};
export type History = ReturnType<typeof createHistory>;

export interface Reader {
  /** Whether old messages may be let go. */
  following(): boolean;
  opened(newest: MessageView[]): Promise<void>;
  /** Never called for what was there before. */
  arrived(messages: MessageView[]): void;
}

// An answer that was under way can't bring back what was retracted meanwhile.
const equals = (old: MessageView, now: MessageView) =>
  (old.retracted && !now.retracted) || JSON.stringify(old) === JSON.stringify(now);

/** With `partner`, it holds only the whispers between this account and that person. */
export function createHistory(reader: Reader, partner?: string) {
  const { device } = useApp();
  const pool = usePool();
  const [messages, setMessages] = createSignal<Held[]>([]);
  const [ready, setReady] = createSignal(false);
  const [complete, setComplete] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  /** Those of the list, those on their way into it, and quoted ones. */
  let held = new Map<string, Held>();
  let listed = new Set<Held>();
  let unplaced = new Set<string>();
  /** Anything may have changed. */
  let doubted = false;

  function hold(message: MessageView): Held {
    let one = held.get(message.id);
    if (one) one.set(message);
    else {
      const [view, set] = createSignal(message, { equals });
      held.set(message.id, (one = { kind: "message", id: message.id, at_ms: message.at_ms, view, set }));
    }
    return one;
  }

  const ask = (limit: number, before?: string) =>
    partner
      ? device.ask("whispers", { with: partner, limit: Math.min(limit, PAGE_MESSAGES_MAX), before })
      : device.ask("history", { limit: Math.min(limit, PAGE_MESSAGES_MAX), before });
  const read = async (limit: number, before?: string) => (await ask(limit, before)).map(hold);

  function replace(all: Held[], isComplete: boolean) {
    held = new Map(all.map((one) => [one.id, one]));
    listed = new Set(all);
    batch(() => (setMessages(all), setComplete(isComplete), setReady(true)));
  }

  let queue = Promise.resolve();
  /** One reading at a time; who asks for one that is still waiting shares it. */
  function inTurn(work: () => Promise<void>) {
    let waiting: Promise<void> | undefined;
    const run = async () => {
      waiting = undefined;
      await work().catch((error: Error) => ((doubted = true), setFailure(error.message)));
    };
    return () => (waiting ??= queue = queue.then(run));
  }

  /** Puts `fresh` in the place of all from `fresh[0]` on. */
  function splice(fresh: Held[]) {
    const old = messages();
    const from = old.lastIndexOf(fresh[0]);
    old.slice(from).forEach((one) => listed.delete(one));
    // One that was written by a clock in the future can move.
    const moved = new Set(fresh.filter((one) => listed.has(one)));
    const kept = old.slice(0, from);
    const all = (moved.size ? kept.filter((one) => !moved.has(one)) : kept).concat(fresh);
    fresh.forEach((one) => listed.add(one));
    if (reader.following() && all.length > FOLLOWED_MESSAGES_MAX) replace(all.slice(-PAGE_MESSAGES_MAX), false);
    else setMessages(all);
  }

  const catchUp = inTurn(async () => {
    if (!ready()) {
      const newest = await read(FIRST_PAGE_MESSAGES);
      await reader.opened(newest.map((one) => one.view()));
      replace(newest, !newest.length);
    }
    const [wanted, whole, old] = [unplaced, doubted, messages()];
    [unplaced, doubted] = [new Set(), false];
    if (!wanted.size && !whole) return;

    let fresh: Held[] = [];
    let apply: (() => void) | undefined;
    const arrived = new Set<Held>();
    for (let limit = wanted.size + OVERLAP_MESSAGES; !apply; limit *= 4) {
      const page = await read(limit, fresh[0]?.id);
      for (const one of page) if (wanted.delete(one.id)) arrived.add(one);
      fresh = page.concat(fresh);
      const met = page.findIndex((one) => listed.has(one));
      const most = reader.following() ? PAGE_MESSAGES_MAX : old.length + FLOOD_MESSAGES_MAX;
      const oldest = complete() ? -1 : page.indexOf(old[0]);
      const firstArrived = page.findIndex((one) => arrived.has(one));
      if (!page.length) apply = () => replace(fresh, true);
      else if (oldest >= 0) apply = () => replace(fresh.slice(oldest), false);
      else if (!whole && !wanted.size && met >= 0 && (firstArrived < 0 || met <= firstArrived))
        apply = () => splice(fresh.slice(met));
      else if (fresh.length >= most) apply = () => replace(fresh, false);
    }
    // What stands behind a known message is new, even if its event is still to come or was left out.
    const known = fresh.findIndex((one) => listed.has(one));
    const isNew = (one: Held, index: number) => arrived.has(one) || (known >= 0 ? index > known : !old.length);
    const news = fresh.filter((one, index) => !listed.has(one) && isNew(one, index));
    apply();
    setFailure();
    if (news.length) reader.arrived(news.map((one) => one.view()));
  });

  const older = inTurn(async () => {
    if (complete() || !ready()) return;
    const page = await read(Math.max(messages().length, FIRST_PAGE_MESSAGES), messages()[0]?.id);
    if (!page.length) return void setComplete(true);
    if (page.some((one) => listed.has(one))) return void reread();
    page.forEach((one) => listed.add(one));
    setMessages(page.concat(messages()));
  });

  const reread = () => ((doubted = true), catchUp());

  let seen: Held[] = [];
  const compare = inTurn(async () => {
    const shown = seen.filter((one) => listed.has(one));
    const next = messages()[messages().lastIndexOf(shown.at(-1)!) + 1];
    const page = await read(Math.max(shown.length, 1), shown.length ? next?.id : undefined);
    const ours = shown.length ? shown : messages().slice(-1);
    const same = page.length === ours.length && page.every((one, index) => one === ours[index]);
    if (doubted || (!same && !unplaced.size)) void reread();
  });

  const find = (id: string) => [held.get(id)].find((one) => one && listed.has(one));

  pool.on("message", ({ id, whispered_to }) => {
    if (find(id) || (partner && !whispered_to)) return;
    if (unplaced.size < FLOOD_MESSAGES_MAX) unplaced.add(id);
    else doubted = true;
    void catchUp();
  });
  pool.on("edited", (message) => held.get(message.id)?.set(message));
  pool.on("reacted", ({ message }) => held.get(message.id)?.set(message));
  pool.on("retracted", ({ message }) => {
    const gone = { text: "", retracted: true, edited: false, reactions: [], reply_to: null, mentions_me: false };
    held.get(message)?.set((old) => ({ ...old, ...gone }));
  });
  for (const event of ["skipped", "retention"] as const) pool.on(event, reread);
  void catchUp();

  return {
    messages,
    ready,
    /** Whether the first of them is the first that the device has. */
    complete,
    failure,
    older,
    reread,
    /** Compares a stretch with the device's, and reads everything anew if they differ. */
    check: (stretch: Held[]) => ((seen = stretch), compare()),
    /** A message that is at hand, in the list or not. */
    get: (id: string) => (messages(), held.get(id)),

    /** Looks for a message where it mostly is, without reading all up to it: shortly before its device's next entry. */
    async peek(id: string) {
      const next = id.replace(/\d+$/, (counter) => `${Number(counter) + 1}`);
      const found = (await ask(FIRST_PAGE_MESSAGES, next).catch(() => [])).find((one) => one.id === id);
      return found && hold(found);
    },

    /** Reads backwards until a message is in the list. */
    async reach(id: string, isWanted: () => boolean) {
      await catchUp();
      while (!find(id) && !complete() && !failure() && isWanted()) await older();
      return find(id);
    },
  };
}
