// What is being written, to whom, and what is on its way. All of it outlives a reload.
//
// Every audience has a text of its own: words typed as a whisper never turn up in a message to everybody.

import { batch, createComputed, on } from "solid-js";
import type { MessageView } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import type { People } from "./people";
import { createStored } from "./stored";
import { unmatchedMentionsWarning } from "./unmatched";

/** `to` is a login name or `name/device`, and not known of somebody who has left. */
type Hush = { name: string; to?: string };
export type Mode = { hush?: Hush } & (
  | { kind: "say" }
  | { kind: "whisper"; hush: Required<Hush> }
  | { kind: "announce"; propose: boolean }
  | { kind: "reply"; message: string }
  | { kind: "edit"; message: string; back: Mode }
);
export type Letter = { mode: Mode; text: string; failure?: string };
export type Draft = ReturnType<typeof createDraft>;

const SAY: Mode = { kind: "say" };
const whisperTo = (to: string): Mode => ({ kind: "whisper", hush: { name: to, to } });
const audience = (mode: Mode) => (mode.kind === "edit" ? "edit" : mode.hush ? `to ${mode.hush.name}` : "all");

/** While `partner` names somebody, leaving a mode leads back to a whisper, never to the whole pool. */
export function createDraft(people: People, partner: () => string | undefined) {
  const { device, notify } = useApp();
  const [mode, setMode] = createStored<Mode>("sessionStorage", "mode", SAY);
  const [texts, setTexts] = createStored<Record<string, string | undefined>>("sessionStorage", "texts", {});
  const [outbox, setOutbox] = createStored<Letter[]>("sessionStorage", "outbox", []);
  setOutbox((all) =>
    all.map((it) => ({ failure: t("the page was closed meanwhile; see whether it is there"), ...it })),
  );

  const text = () => texts()[audience(mode())] ?? "";
  const setText = (typed: string) => setTexts({ ...texts(), [audience(mode())]: typed || undefined });
  const discard = (letter: Letter) => setOutbox((all) => all.filter((it) => it !== letter));

  function hushOf(message: MessageView): Hush | undefined {
    if (message.whispered_to === null) return;
    const to = people.isMine(message) ? message.whispered_to : people.login(message);
    return { to, name: to ?? message.author };
  }

  function request({ mode, text }: Letter) {
    if (mode.kind === "say") return device.ask("say", { text });
    if (mode.kind === "whisper") return device.ask("whisper", { to: mode.hush.to, text });
    if (mode.kind === "announce") return device.ask("kept", { what: "announce", text, propose: mode.propose });
    return device.ask(mode.kind, { message: mode.message, text });
  }

  let queue: Promise<unknown> = Promise.resolve();
  function post(letter: Letter) {
    setOutbox((all) => [...all, letter]);
    const failed = ({ message }: Error) =>
      setOutbox((all) => all.map((it) => (it === letter ? { ...it, failure: message } : it)));
    const done = (reply: unknown) => {
      discard(letter);
      const warning = unmatchedMentionsWarning(reply);
      if (warning) notify(warning);
    };
    const sent = queue.then(() => request(letter) as Promise<unknown>).then(done, failed);
    // An announcement waits for the cluster, and talk doesn't.
    if (letter.mode.kind !== "announce") queue = sent;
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
    outbox,
    discard,
    leave,
    announce: (propose: boolean) => setMode({ kind: "announce", propose }),
    reply: (message: MessageView) => setMode({ kind: "reply", message: message.id, hush: hushOf(message) }),

    edit(message: MessageView) {
      const now = mode();
      setMode({ kind: "edit", message: message.id, hush: hushOf(message), back: now.kind === "edit" ? now.back : now });
      setText(message.text);
    },

    /** What was begun for everybody comes along. */
    whisper(to: string) {
      const begun = audience(mode()) === "all" && text();
      setMode(whisperTo(to));
      if (begun && !text()) setTexts({ ...setText(begun), all: undefined });
    },

    /** Who has whispered goes on whispering. */
    send: () =>
      batch(() => {
        const now = mode();
        post({ mode: now, text: text() });
        setText("");
        if (now.kind === "edit" || !now.hush) leave();
        else if (now.hush.to) setMode(whisperTo(now.hush.to));
      }),

    retry: (letter: Letter) => (discard(letter), post({ mode: letter.mode, text: letter.text })),

    rewrite(letter: Letter) {
      discard(letter);
      setMode(letter.mode);
      setText([letter.text, text()].filter(Boolean).join("\n"));
    },
  };
}
