// What the cluster holds for those who are away: announcements, and notices of mentions.

import { Index, Show } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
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
            <Show
              when={notice().text}
              fallback={<i class="muted">{t("The text arrives when a device that has it is online.")}</i>}
            >
              {(text) => <Words text={text()} />}
            </Show>
            <Show when={notice().edited_since_announced}>
              <p class="talk-aside">{t("The message was edited after it was pinned.")}</p>
            </Show>
            <button class="talk-link" onClick={() => jumpTo(notice().id)}>
              {t("Show in the conversation")}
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
  return (
    <Listed
      notices={pinned}
      none={t("Nothing is pinned. A pinned message stays here, and reaches those who are offline.")}
    />
  );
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
        {t("Mute mentions from this pool")}
      </label>
      <Listed
        notices={notices}
        none={t("When somebody writes @{login}, you find it here.", { login: people.myLogin() })}
      />
    </>
  );
}
