// All that can be done with a message.

import { For, Show, createSignal } from "solid-js";
import type { Cheat, MotionText } from "../api";
import { useApp, usePool } from "../context";
import { Dialog } from "../ui/Dialog";
import { DeliveryDialog, MARKS } from "./Delivery";
import { Emoji } from "./Emoji";
import { Item, Menu } from "./Menu";
import { ICONS } from "./parts";
import { type Opened, showWhispers, useTalk } from "./state";

const QUICK_SIGNS = ["👍", "❤️", "😂", "🎉", "👀", "🙏"];
const CHEATS: [Cheat, string][] = [
  ["flood", "It floods the pool"],
  ["wrong-bytes", "It sends wrong bytes for files"],
  ["bad-signature", "It passes on forged messages"],
  ["swallowed", "It swallows requests"],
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
    if (await app.confirm("Take this message back? It goes from every device, and saved copies go too.", "Take back"))
      await app.attempt(app.device.ask("retract", { message }));
  }
  async function moderate() {
    if (await app.confirm(`Delete this message of ${view().author} for everybody, without a vote?`, "Delete"))
      await app.attempt(app.device.ask("retract", { message }));
  }
  async function propose(motion: MotionText, question: string) {
    if (await app.confirm(`${question} All members see that you ask; more than half must agree.`, "Propose"))
      await tell(app.device.ask("propose", { motion }), "The members are asked.");
  }
  async function enclose() {
    const reply = await app.attempt(app.device.ask("kept", { what: "enclose", message }));
    if (!reply || !("left_for" in reply)) return;
    const names = reply.left_for.map((it) => it.name);
    app.notify(names.length ? `A sealed copy waits for ${names.join(", ")}.` : "Nobody whom it mentions is away.");
  }

  return (
    <Menu label="Actions" anchor={props.anchor} onClose={props.onClose}>
      <div class="talk-signs" role="group" aria-label="React">
        <For each={QUICK_SIGNS}>{(sign) => <Item act={() => talk.toggleReaction(view(), sign)}>{sign}</Item>}</For>
      </div>
      <Item icon={ICONS.reply} act={() => talk.draft.reply(view())}>
        {view().whispered_to ? "Reply in a whisper" : "Reply"}
      </Item>
      {mine && isText && (
        <Item icon={ICONS.edit} act={() => talk.draft.edit(view())}>
          Edit
        </Item>
      )}
      {!mine && login && !talk.partner && (
        <Item icon={ICONS.whisper} act={() => showWhispers(login)}>
          Whisper to <bdi>{login}</bdi>
        </Item>
      )}
      <Show when={view().text}>
        <Item icon={ICONS.copy} act={() => tell(navigator.clipboard.writeText(view().text), "Copied.")}>
          Copy text
        </Item>
      </Show>
      <Show when={isText}>
        <Item
          icon={ICONS.save}
          act={() => tell(app.device.ask("kept", { what: "save", message }), "Saved for all your devices.")}
        >
          Save
        </Item>
      </Show>
      <Show when={view().delivery}>
        <Item icon={MARKS.read} act={() => talk.open({ ...props, what: "delivery" })}>
          Who has it
        </Item>
      </Show>
      <Show when={isText && !view().whispered_to}>
        <Show when={view().this_device && view().mentions.length}>
          <Item icon={ICONS.bell} act={enclose}>
            Leave a copy for who is away
          </Item>
        </Show>
        <Show when={!talk.isPinned(message)}>
          <Item icon={ICONS.announce} act={() => propose({ announce: { message } }, "Pin this message for everybody?")}>
            Propose to announce
          </Item>
        </Show>
        {!mine && (
          <Item icon={ICONS.vote} act={() => propose({ retract: { message } }, "Remove this message for everybody?")}>
            Propose to take back
          </Item>
        )}
      </Show>
      <Show when={mayDelete()}>
        <Item icon={ICONS.retract} danger act={moderate}>
          Delete for everybody
        </Item>
      </Show>
      {!mine && login && (
        <>
          <Item icon={ICONS.mute} act={() => moderation.toggleMute(login)}>
            {moderation.isMuted(login) ? "Unmute" : "Mute"} <bdi>{login}</bdi>
          </Item>
          <Item icon={ICONS.block} danger act={() => moderation.toggleBlock(login)}>
            Block <bdi>{login}</bdi>
          </Item>
        </>
      )}
      {mine ? (
        <Item icon={ICONS.retract} danger act={retract}>
          Take back
        </Item>
      ) : (
        <Item icon={ICONS.report} danger act={() => talk.open({ ...props, what: "report" })}>
          Report the device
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
    <Dialog title="React" onClose={props.onClose}>
      <Emoji onPick={react} />
      <form class="row" onSubmit={(event) => (event.preventDefault(), react(word().trim()))}>
        <input
          class="grow"
          aria-label="Or a short word"
          placeholder="Or a short word"
          onInput={(event) => setWord(event.target.value)}
        />
        <button class="primary" disabled={!word().trim()}>
          Add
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
    void app.attempt(filed.then(() => app.notify("The device is reported.")));
    props.onClose();
  }
  return (
    <Dialog title="Report a device" onClose={props.onClose}>
      <form class="stack" onSubmit={report}>
        <label class="field">
          <span>
            What does <bdi>{device}</bdi> of <bdi>{author}</bdi> do?
          </span>
          <select onChange={(event) => setCheat(event.target.value as Cheat)}>
            <For each={CHEATS}>{([value, deed]) => <option value={value}>{deed}</option>}</For>
          </select>
        </label>
        <p class="muted small">
          The report bears your name, and three strikes suspend a device. If it is the words that you object to, propose
          to take the message back.
        </p>
        <button class="primary">Report</button>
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
