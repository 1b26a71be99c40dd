// All that can be done with a message.

import { For, Show, createSignal } from "solid-js";
import type { Cheat, MotionText } from "../api";
import { useApp, usePool } from "../context";
import { list, t, tx } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { DeliveryDialog, MARKS } from "./Delivery";
import { Emoji } from "./Emoji";
import { Item, Menu } from "./Menu";
import { ICONS } from "./parts";
import { type Opened, showWhispers, useTalk } from "./state";

const QUICK_SIGNS = ["👍", "❤️", "😂", "🎉", "👀", "🙏"];
const CHEATS: [Cheat, string][] = [
  ["flood", t("It floods the pool")],
  ["wrong-bytes", t("It sends wrong bytes for files")],
  ["bad-signature", t("It passes on forged messages")],
  ["swallowed", t("It ignores requests")],
];

type Props = Opened & { onClose: () => void };

function MessageMenu(props: Props) {
  const [app, talk] = [useApp(), useTalk()];
  const { view, id: message } = props.message;
  const mine = talk.people.isMine(view());
  const login = talk.people.login(view());
  const isText = props.message.kind === "message";
  const { moderation } = talk;
  // No event reports that an owner has changed the switch.
  void moderation.refresh();
  const mayDelete = () => moderation.view()?.admins_delete && !view().whispered_to && talk.people.outranks(view());
  const tell = (work: Promise<unknown>, done: string) => app.attempt(work.then(() => app.notify(done)));

  async function retract() {
    if (
      await app.confirm(t("Delete this message? It is removed from every device, and saved copies too."), t("Delete"))
    )
      await app.attempt(app.device.ask("retract", { message }));
  }
  async function moderate() {
    if (
      await app.confirm(
        t("Delete this message of {author} for everybody, without a vote?", { author: view().author }),
        t("Delete"),
      )
    )
      await app.attempt(app.device.ask("retract", { message }));
  }
  async function propose(motion: MotionText, question: string) {
    if (await app.confirm(`${question} ${t("All members see that you ask; more than half must agree.")}`, t("Propose")))
      await tell(app.device.ask("propose", { motion }), t("The members are asked."));
  }
  async function enclose() {
    const reply = await app.attempt(app.device.ask("kept", { what: "enclose", message }));
    if (!reply || !("left_for" in reply)) return;
    const names = reply.left_for.map((it) => it.name);
    app.notify(
      names.length
        ? t("An encrypted copy waits for {names}.", { names: list(names) })
        : t("Nobody whom it mentions is offline."),
    );
  }

  return (
    <Menu label={t("Actions")} anchor={props.anchor} onClose={props.onClose}>
      <div class="talk-signs" role="group" aria-label={t("React")}>
        <For each={QUICK_SIGNS}>{(sign) => <Item act={() => talk.toggleReaction(view(), sign)}>{sign}</Item>}</For>
      </div>
      <Item icon={ICONS.reply} act={() => talk.draft.reply(view())}>
        {view().whispered_to ? t("Reply in a whisper") : t("Reply")}
      </Item>
      {mine && (
        <Item icon={ICONS.edit} act={() => talk.draft.edit(view())}>
          {t("Edit")}
        </Item>
      )}
      {!mine && login && !talk.partner && (
        <Item icon={ICONS.whisper} act={() => showWhispers(login)}>
          {tx("Whisper to {login}", { login: <bdi>{login}</bdi> })}
        </Item>
      )}
      <Show when={view().text}>
        <Item icon={ICONS.copy} act={() => tell(navigator.clipboard.writeText(view().text), t("Copied."))}>
          {t("Copy text")}
        </Item>
      </Show>
      <Show when={isText}>
        <Item
          icon={ICONS.save}
          act={() => tell(app.device.ask("kept", { what: "save", message }), t("Saved for all your devices."))}
        >
          {t("Save")}
        </Item>
      </Show>
      <Show when={view().delivery}>
        <Item icon={MARKS.read} act={() => talk.open({ ...props, what: "delivery" })}>
          {t("Who has it")}
        </Item>
      </Show>
      <Show when={isText && !view().whispered_to}>
        <Show when={view().this_device && view().mentions.length}>
          <Item icon={ICONS.bell} act={enclose}>
            {t("Leave a copy for those offline")}
          </Item>
        </Show>
        <Show when={!talk.isPinned(message)}>
          <Item
            icon={ICONS.announce}
            act={() => propose({ announce: { message } }, t("Pin this message for everybody?"))}
          >
            {t("Propose to pin")}
          </Item>
        </Show>
        {!mine && (
          <Item
            icon={ICONS.vote}
            act={() => propose({ retract: { message } }, t("Delete this message for everybody?"))}
          >
            {t("Propose to delete")}
          </Item>
        )}
      </Show>
      <Show when={mayDelete()}>
        <Item icon={ICONS.retract} danger act={moderate}>
          {t("Delete for everybody")}
        </Item>
      </Show>
      {!mine && login && (
        <>
          <Item icon={ICONS.mute} act={() => moderation.toggleMute(login)}>
            {moderation.isMuted(login)
              ? tx("Unmute {login}", { login: <bdi>{login}</bdi> })
              : tx("Mute {login}", { login: <bdi>{login}</bdi> })}
          </Item>
          <Item icon={ICONS.block} danger act={() => moderation.toggleBlock(login)}>
            {tx("Block {login}", { login: <bdi>{login}</bdi> })}
          </Item>
        </>
      )}
      {mine ? (
        <Item icon={ICONS.retract} danger act={retract}>
          {t("Delete")}
        </Item>
      ) : (
        <Item icon={ICONS.report} danger act={() => talk.open({ ...props, what: "report" })}>
          {t("Report the device")}
        </Item>
      )}
    </Menu>
  );
}

function ReactDialog(props: Props) {
  const talk = useTalk();
  const { view } = props.message;
  const [word, setWord] = createSignal("");
  const react = (sign: string) => (talk.toggleReaction(view(), sign), props.onClose());
  return (
    <Dialog title={t("React")} onClose={props.onClose}>
      <Emoji onPick={react} />
      <form class="row" onSubmit={(event) => (event.preventDefault(), react(word().trim()))}>
        <input
          class="grow"
          aria-label={t("Or a short word")}
          placeholder={t("Or a short word")}
          onInput={(event) => setWord(event.target.value)}
        />
        <button class="primary" disabled={!word().trim()}>
          {t("Add")}
        </button>
      </form>
    </Dialog>
  );
}

function ReportDialog(props: Props) {
  const [app, pool] = [useApp(), usePool()];
  const { author, device, device_id } = props.message.view();
  const [cheat, setCheat] = createSignal<Cheat>("flood");
  function report(event: Event) {
    event.preventDefault();
    const filed = app.device.ask("report", { pool: pool.id, device: device_id, cheat: cheat() });
    void app.attempt(filed.then(() => app.notify(t("The device is reported."))));
    props.onClose();
  }
  return (
    <Dialog title={t("Report a device")} onClose={props.onClose}>
      <form class="stack" onSubmit={report}>
        <label class="field">
          <span>
            {tx("What does {device} of {author} do?", { device: <bdi>{device}</bdi>, author: <bdi>{author}</bdi> })}
          </span>
          <select onChange={(event) => setCheat(event.target.value as Cheat)}>
            <For each={CHEATS}>{([value, deed]) => <option value={value}>{deed}</option>}</For>
          </select>
        </label>
        <p class="muted small">
          {t(
            "The report shows your name, and three strikes suspend a device. If you object to the text, propose to delete the message.",
          )}
        </p>
        <button class="primary">{t("Report")}</button>
      </form>
    </Dialog>
  );
}

export function Actions() {
  const talk = useTalk();
  return (
    <Show when={talk.opened()} keyed>
      {(opened) => {
        const Shown = { menu: MessageMenu, react: ReactDialog, report: ReportDialog, delivery: DeliveryDialog }[
          opened.what
        ];
        return <Shown {...opened} onClose={() => talk.opened() === opened && talk.open()} />;
      }}
    </Show>
  );
}
