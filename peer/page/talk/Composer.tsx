// Where one writes. It always shows who will read it.

import { For, Show, createEffect, createMemo, createSignal, on } from "solid-js";
import { usePool } from "../context";
import { useSharing } from "../files/Sharing";
import { VoiceNote } from "../files/VoiceNote";
import { t, tn, tx } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Icon } from "../ui/Icon";
import { hasTouchKeyboard } from "../ui/screen";
import { sentence } from "../ui/sentence";
import { createCompletion } from "./completion";
import type { Letter, Mode } from "./draft";
import { Emoji } from "./Emoji";
import { TEXT_CHARS_MAX } from "./limits";
import { Item, Menu } from "./Menu";
import { Quote } from "./Message";
import { ICONS, Tool } from "./parts";
import { useTalk } from "./state";
import { excerpt } from "./Words";

/** Of a key that an input method has taken. Safari says only this of the Enter that ends a composition. */
const COMPOSING_KEY_CODE = 229;
const STOP = {
  say: "",
  whisper: t("Stop whispering"),
  reply: t("Stop replying"),
  edit: t("Stop editing"),
  announce: t("Stop pinning"),
};

function describe({ kind, hush }: Mode) {
  if (!hush) {
    if (kind === "announce")
      return tx("{doing}: everybody sees it, also those who are offline", { doing: <strong>{t("Pinning")}</strong> });
    return <strong>{kind === "edit" ? t("Editing") : t("Replying")}</strong>;
  }
  const to = { name: <bdi>{hush.name}</bdi> };
  const doing =
    kind === "whisper"
      ? tx("Whispering to {name}", to)
      : kind === "edit"
        ? tx("Editing in a whisper to {name}", to)
        : tx("Replying in a whisper to {name}", to);
  return tx("{doing}: nobody else can read it", { doing: <strong>{doing}</strong> });
}

function Unsent(props: { letter: Letter }) {
  const { draft } = useTalk();
  const { letter } = props;
  const words = <bdi class="talk-line">{excerpt(letter.text)}</bdi>;
  if (!letter.failure)
    return (
      <div class="note talk-sending talk-late">
        {t("Sending…")} {words}
      </div>
    );
  return (
    <div class="note bad row">
      <p class="talk-unsent" role="alert">
        <strong>{t("Not sent:")}</strong> <bdi>{sentence(letter.failure)}</bdi> {words}
      </p>
      <button onClick={() => draft.retry(letter)}>{t("Try again")}</button>
      <button onClick={() => draft.rewrite(letter)}>{t("Change")}</button>
      <button onClick={() => draft.discard(letter)}>{t("Discard")}</button>
    </div>
  );
}

function ModeBar(props: { mode: Mode }) {
  const { draft } = useTalk();
  const kind = () => props.mode.kind;
  return (
    <div class="talk-mode">
      <Icon path={props.mode.hush ? ICONS.whisper : ICONS[kind() as Exclude<Mode["kind"], "say">]} />
      <div class="grow">
        <p id="talk-mode">{describe(props.mode)}</p>
        <Show when={props.mode.kind === "reply" && props.mode.message} keyed>
          {(id) => <Quote id={id} />}
        </Show>
        <Show when={kind() === "announce"}>
          <label class="row">
            <input
              type="checkbox"
              checked={props.mode.kind === "announce" && props.mode.propose}
              onChange={(event) => draft.announce(event.target.checked)}
            />
            {t("Let the members vote on it")}
          </label>
        </Show>
      </div>
      <Tool icon={ICONS.close} label={STOP[kind()]} onClick={draft.leave} />
    </div>
  );
}

export function Composer() {
  const [pool, talk, sharing] = [usePool(), useTalk(), useSharing()];
  const { draft, people } = talk;
  let box!: HTMLTextAreaElement;
  const [whisperButton, setWhisperButton] = createSignal<HTMLElement>();
  const [picking, setPicking] = createSignal(false);
  const [recording, setRecording] = createSignal(false);
  /** In a conversation with one person, whispering needs no notice and cannot be left. */
  const isUsualMode = () =>
    draft.mode().kind === "say" || (draft.mode().kind === "whisper" && hush()?.to === talk.partner);
  const names = createCompletion(() => box, people.others, typed);
  const hush = () => draft.mode().hush;
  const outbox = () =>
    draft.outbox().filter(({ mode }) => !talk.partner || mode.hush?.to?.split("/")[0] === talk.partner);
  const excess = createMemo(() => [...draft.text()].length - TEXT_CHARS_MAX);
  const maySend = () => !!draft.text().trim() && excess() <= 0;
  const mayAttach = () => !hush() || !!hush()?.to;

  createEffect(on(draft.mode, () => box.focus(), { defer: true }));
  // Writing the same value again would end a composition.
  createEffect(() => box.value !== draft.text() && (box.value = draft.text()));
  // Files dropped in a whisper are whispered too. If it is not known to whom, they stay with this account.
  sharing.aim(() => (talk.visible() && hush() ? (hush()?.to ?? people.myLogin()) : undefined));
  // Not on a phone, where the keyboard would cover half of what there is to read.
  const isFocusIdle = () => matchMedia("(pointer: fine)").matches && document.activeElement?.matches("body, h1");
  createEffect(() => talk.visible() && isFocusIdle() && box.focus());

  function typed() {
    draft.setText(box.value);
    // Typing a whisper is not reported, since that would tell everybody about it.
    talk.activity.reportTyping(!!box.value.trim() && !hush() && draft.mode().kind !== "edit");
    names.look();
  }

  function send() {
    if (!maySend()) return;
    if (draft.mode().kind !== "edit") talk.setFollowing(true);
    talk.unread.dismiss();
    talk.activity.reportTyping(false);
    draft.send();
    box.focus();
  }

  function editLast() {
    const last = talk.history.messages().findLast(({ view }) => people.isMine(view()) && !view().retracted);
    if (last) draft.edit(last.view());
  }

  function pressed(event: KeyboardEvent) {
    if (event.isComposing || event.keyCode === COMPOSING_KEY_CODE) return;
    if (names.pressed(event)) return event.preventDefault();
    if (event.key === "Enter" && (hasTouchKeyboard() ? event.ctrlKey || event.metaKey : !event.shiftKey)) send();
    else if (event.key === "Escape") isUsualMode() ? talk.unread.dismiss() : draft.leave();
    else if (event.key === "ArrowUp" && !draft.text()) editLast();
    else return;
    event.preventDefault();
  }

  function pasted(event: ClipboardEvent) {
    const files = [...(event.clipboardData?.files ?? [])];
    // Office programs put a picture of the text beside it.
    const isText = ["text/plain", "text/html"].every((type) => event.clipboardData?.getData(type));
    if (!files.length || isText || !mayAttach()) return;
    event.preventDefault();
    sharing.review(files, hush()?.to);
  }

  function insert(emoji: string) {
    setPicking(false);
    box.setRangeText(emoji, box.selectionStart, box.selectionEnd, "end");
    typed();
    box.focus();
  }

  return (
    <div class="talk-foot">
      <div class="talk-outbox">
        <For each={outbox()}>{(letter) => <Unsent letter={letter} />}</For>
      </div>
      <div class="talk-composer" classList={{ "talk-hushed": !!hush() }}>
        <Show when={names.choices().length}>
          <ul id="talk-names" class="talk-names plain" role="listbox" aria-label={t("People to mention")}>
            <For each={names.choices()}>
              {(member, index) => (
                <li
                  id={`talk-name-${index()}`}
                  role="option"
                  aria-selected={member === names.chosen()}
                  onMouseDown={(event) => (event.preventDefault(), names.take(member))}
                >
                  <bdi>{member.display_name}</bdi> <bdi class="muted">@{member.login_name}</bdi>
                </li>
              )}
            </For>
          </ul>
        </Show>
        <Show when={!isUsualMode()}>
          <ModeBar mode={draft.mode()} />
        </Show>
        <div class="talk-box" data-text={draft.text()}>
          <textarea
            ref={box}
            rows="1"
            dir="auto"
            enterkeyhint="enter"
            aria-label={t("Message")}
            aria-autocomplete="list"
            aria-controls={names.chosen() && "talk-names"}
            aria-activedescendant={names.chosen() && `talk-name-${names.index()}`}
            aria-describedby={isUsualMode() ? undefined : "talk-mode"}
            aria-invalid={excess() > 0}
            placeholder={
              hush()
                ? t("Whisper to {name}", { name: hush()?.name })
                : t("Write to everybody in {pool}", { pool: pool.status().pool })
            }
            onInput={typed}
            onKeyDown={pressed}
            onPaste={pasted}
            onClick={names.look}
            onBlur={names.close}
          />
        </div>
        <div class="talk-buttons">
          <Tool
            icon={ICONS.attach}
            label={t("Attach files")}
            disabled={!mayAttach()}
            onClick={() => sharing.pick(hush()?.to)}
          />
          <Tool icon={ICONS.react} label={t("Emoji")} aria-haspopup="dialog" onClick={() => setPicking(true)} />
          <Tool
            icon={ICONS.microphone}
            label={t("Record a voice note")}
            disabled={!mayAttach()}
            onClick={() => setRecording(true)}
          />
          <Show when={!talk.partner}>
            <Tool
              icon={ICONS.whisper}
              label={t("Whisper")}
              aria-haspopup="menu"
              disabled={!people.others().length}
              onClick={(event) => setWhisperButton(event.currentTarget)}
            />
            <Tool icon={ICONS.announce} label={t("Pin a message")} onClick={() => draft.announce(!people.isAdmin())} />
          </Show>
          <span class="grow small bad" aria-live="polite">
            {excess() > 0 && tn(excess(), "{count} character too many", "{count} characters too many")}
          </span>
          <Tool
            class="primary talk-tool"
            icon={ICONS.send}
            label={hush() ? t("Send whisper") : t("Send")}
            disabled={!maySend()}
            onClick={send}
          />
        </div>
      </div>
      <Show when={picking()}>
        <Dialog title={t("Emoji")} onClose={() => setPicking(false)}>
          <Emoji onPick={insert} />
        </Dialog>
      </Show>
      <Show when={recording()}>
        <VoiceNote to={hush()?.to} onClose={() => setRecording(false)} />
      </Show>
      <Show when={whisperButton()} keyed>
        {(anchor) => (
          <Menu label={t("Whisper to")} anchor={anchor} onClose={() => setWhisperButton()}>
            <For each={people.others()}>
              {({ display_name, login_name, devices }) => (
                <>
                  <Item icon={ICONS.whisper} act={() => draft.whisper(login_name)}>
                    <bdi>{display_name}</bdi> <bdi class="muted">@{login_name}</bdi>
                  </Item>
                  <For each={devices.length > 1 ? devices : []}>
                    {({ name }) => (
                      <Item act={() => draft.whisper(`${login_name}/${name}`)}>
                        <span class="muted small">
                          {tx("only {device}", { device: <bdi>{`${login_name}/${name}`}</bdi> })}
                        </span>
                      </Item>
                    )}
                  </For>
                </>
              )}
            </For>
          </Menu>
        )}
      </Show>
    </div>
  );
}
