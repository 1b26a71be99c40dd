// What the cluster holds for those who are away: announcements, and notices of mentions.

import { Index, Show } from "solid-js";
import { useApp } from "../context";
import { createNotices } from "./lists";
import { Awaited, Byline } from "./parts";
import { jumpTo, useTalk } from "./state";
import { Words } from "./Words";

const Listed = (props: { notices: ReturnType<typeof createNotices>; none: string }) => (
  <>
    <Awaited list={props.notices} />
    <Show when={props.notices.value()?.list.length === 0}>
      <p class="empty">{props.none}</p>
    </Show>
    <ul class="plain stack">
      <Index each={props.notices.value()?.list}>
        {(notice) => (
          <li class="card talk-kept">
            <Byline of={notice()} />
            <Show when={notice().text} fallback={<i class="muted">The words come with a device that has them.</i>}>
              {(text) => <Words text={text()} />}
            </Show>
            <Show when={notice().edited_since_announced}>
              <p class="talk-aside">The message was edited after it was announced.</p>
            </Show>
            <button class="talk-link" onClick={() => jumpTo(notice().id)}>
              Show in the conversation
            </button>
          </li>
        )}
      </Index>
    </ul>
  </>
);

export function Announcements() {
  const { pinned } = useTalk();
  void pinned.refresh();
  return <Listed notices={pinned} none="Nothing is pinned. An announcement stays here, and reaches who is away." />;
}

export function Notices() {
  const [app, { people }, notices] = [useApp(), useTalk(), createNotices("notice")];
  async function mute(box: HTMLInputElement) {
    await app.attempt(app.device.ask("kept", { what: "mute", muted: box.checked }));
    await notices.refresh();
    box.checked = !!notices.value()?.muted;
  }
  return (
    <>
      <label class="row">
        <input
          type="checkbox"
          disabled={!notices.value()}
          checked={notices.value()?.muted}
          onChange={(event) => mute(event.target)}
        />
        Mute notices from this pool
      </label>
      <Listed notices={notices} none={`When somebody writes @${people.myLogin()}, you find it here.`} />
    </>
  );
}
