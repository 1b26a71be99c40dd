// What is being written, to whom, and what is on its way. All of it outlives the page.
//
// Every audience has a text of its own: words typed as a whisper never turn up in a message to everybody.

import { batch, createComputed, createMemo, createSignal, on } from "solid-js";
import type { MessageView } from "../api";
import { ifAllowed } from "../ui/remembered";
import { type Hush, INTERRUPTED, type Letter, type Mode } from "../unsent/outbox";
import { useUnsent } from "../unsent/Unsent";
import type { People } from "./people";
import { createStored, storageKey } from "./stored";

export type { Letter, Mode };
export type Draft = ReturnType<typeof createDraft>;

const SAY: Mode = { kind: "say" };
const whisperTo = (to: string): Mode => ({ kind: "whisper", hush: { name: to, to } });
const audience = (mode: Mode) =>
  mode.kind === "edit" ? `edit ${mode.message}` : mode.hush ? `to ${mode.hush.name}` : "all";

/** Takes a value that earlier releases kept in sessionStorage, and that a reload after an update finds there. */
function takeFormer<T>(name: string): T | null {
  const value = ifAllowed(() => JSON.parse(sessionStorage.getItem(storageKey(name))!));
  ifAllowed(() => sessionStorage.removeItem(storageKey(name)));
  return value;
}

/** While `partner` names somebody, leaving a mode leads back to a whisper, never to the whole pool. */
export function createDraft(people: People, partner: () => string | undefined) {
  const { store, outbox } = useUnsent();
  const drafts = store.table<{ mode: Mode; text: string; at_ms: number }>("draft");
  const [chosen, choose] = createStored<Mode | null>("sessionStorage", "mode", null);
  const mode = createMemo(() => chosen() ?? SAY);

  // A window shows the drafts that it finds at its start, but writes under ids of its own, so it overwrites no other's.
  const [found, setFound] = createSignal<string[]>([]);
  const ownIds = new Map<string, string>();
  const shown = (to: string) => {
    const ids = [...found(), ownIds.get(to)];
    return drafts.all().filter((it) => audience(it.mode) === to && ids.includes(it.id));
  };
  const text = () =>
    shown(audience(mode()))
      .map((it) => it.text)
      .join("\n");
  const write = (mode: Mode, text: string) =>
    batch(() => {
      const to = audience(mode);
      const id = ownIds.get(to) ?? drafts.newId();
      ownIds.set(to, id);
      if (text) drafts.put(id, { mode, text, at_ms: Date.now() });
      for (const it of shown(to)) if (!text || it.id !== id) drafts.release(it.id);
    });
  const setText = (typed: string) => (choose(mode()), write(mode(), typed));
  const setMode = (next: Mode) => (choose(next), write(next, text()));

  void store.loaded.then(() => {
    setFound(drafts.all().map((it) => it.id));
    const newest = drafts.all().sort((a, b) => b.at_ms - a.at_ms)[0];
    if (!chosen() && newest) choose(newest.mode);
  });
  for (const [to, text] of Object.entries(takeFormer<Record<string, string>>("texts") ?? {})) {
    if (to === audience(mode()) || (to === "edit" && mode().kind === "edit")) write(mode(), text);
    else if (to !== "edit") write(to === "all" ? SAY : whisperTo(to.slice("to ".length)), text);
  }
  for (const letter of takeFormer<Letter[]>("outbox") ?? []) outbox.post({ failure: INTERRUPTED, ...letter });

  function hushOf(message: MessageView): Hush | undefined {
    if (message.whispered_to === null) return;
    const to = people.isMine(message) ? message.whispered_to : people.login(message);
    return { to, name: to ?? message.author };
  }

  const base = () => (partner() ? whisperTo(partner()!) : SAY);
  function leave() {
    const now = mode();
    if (now.kind === "edit") setText("");
    setMode(now.kind === "edit" ? now.back : base());
  }

  createComputed(on(partner, () => setMode(base()), { defer: true }));

  return {
    mode,
    text,
    setText,
    outbox: outbox.letters,
    discard: outbox.discard,
    retry: outbox.retry,
    leave,
    announce: (propose: boolean) => setMode({ kind: "announce", propose }),
    reply: (message: MessageView) => setMode({ kind: "reply", message: message.id, hush: hushOf(message) }),

    edit(message: MessageView) {
      const now = mode();
      setMode({ kind: "edit", message: message.id, hush: hushOf(message), back: now.kind === "edit" ? now.back : now });
      if (!text()) setText(message.text);
    },

    /** What was begun for everybody comes along. */
    whisper(to: string) {
      const begun = audience(mode()) === "all" && text();
      setMode(whisperTo(to));
      if (begun && !text()) {
        setText(begun);
        write(SAY, "");
      }
    },

    /** Who has whispered goes on whispering. */
    send: () =>
      batch(() => {
        const now = mode();
        outbox.post({ mode: now, text: text() });
        setText("");
        if (now.kind === "edit" || !now.hush) leave();
        else if (now.hush.to) setMode(whisperTo(now.hush.to));
      }),

    rewrite(letter: Letter) {
      setMode(letter.mode);
      setText([letter.text, text()].filter(Boolean).join("\n"));
      outbox.discard(letter);
    },
  };
}
