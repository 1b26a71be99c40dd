// The pool's conversation: the list, the composer, and a panel beside them.

import { For, Index, Show, createEffect, createSignal, onCleanup } from "solid-js";
import { counted } from "../../../proto/pages/format";
import { useApp, usePool } from "../context";
import { closeOnBack } from "../ui/back";
import { Icon } from "../ui/Icon";
import { Actions } from "./Actions";
import { Composer } from "./Composer";
import { ActivityLine } from "./Delivery";
import { createDraft } from "./draft";
import { loadMarkdown } from "./lazyMarkdown";
import { List } from "./List";
import { Announcements, Notices } from "./Notices";
import { Failure, ICONS, Tool } from "./parts";
import { createPeople } from "./people";
import { Search } from "./Search";
import { TalkContext, createTalk, partner, setPartner, setSought } from "./state";
import { Threads } from "./Threads";
import { excerpt } from "./Words";

const PINNED = { name: "Announcements", icon: ICONS.pin, Content: Announcements };
const NOTICES = { name: "Notices", icon: ICONS.bell, Content: Notices };
const PANELS = [{ name: "Search", icon: ICONS.search, Content: Search }, PINNED, NOTICES];
const UNHEARD_NAMED_MAX = 3;

/** Says honestly when the history may not be all that was said. */
function Missed() {
  const pool = usePool();
  const unheard = () => pool.status().unheard;
  return (
    <div aria-live="polite">
      <Show when={unheard().length}>
        <p class="note warn small talk-missed">
          You may have missed messages of{" "}
          <Index each={unheard().slice(0, UNHEARD_NAMED_MAX)}>
            {(it, index) => (
              <>
                {index > 0 && ", "}
                <bdi>{it().author}</bdi> (<bdi>{it().device}</bdi>)
              </>
            )}
          </Index>
          {unheard().length > UNHEARD_NAMED_MAX && " and others"}. They come as soon as a device that has them is here.
        </p>
      </Show>
    </div>
  );
}

export function Conversation() {
  loadMarkdown();
  const people = createPeople();
  const draft = createDraft(people, partner);
  const [shown, setShown] = createSignal<ReturnType<typeof createTalk>>();
  onCleanup(() => (setSought(), setPartner()));
  return (
    <div class="talk">
      <Threads isRead={!!shown()?.following() && !!shown()?.visible()} />
      <For each={[partner()]}>
        {(login) => {
          const talk = setShown(createTalk(people, draft, login));
          return <Thread talk={talk} />;
        }}
      </For>
    </div>
  );
}

function Thread(props: { talk: ReturnType<typeof createTalk> }) {
  const { talk } = props;
  const [panel, setPanel] = createSignal<typeof PINNED>();
  const [noticed, setNoticed] = createSignal(false);
  const [app, pool] = [useApp(), usePool()];
  const tell = (text: string) => talk.history.ready() && !talk.visible() && app.notify(text);
  pool.on("notice", ({ author }) => (setNoticed(panel() !== NOTICES), tell(`${author} has mentioned you in Talk.`)));
  pool.on("announcement", ({ author }) => tell(`${author} has an announcement in Talk.`));
  const others = () => pool.status().present.length - 1;
  const company = () => (others() ? `${counted(others(), "other device")} here` : "Nobody else is here now");
  let opener: HTMLElement | undefined;
  const close = () => (setPanel(), opener?.focus());
  createEffect(() => panel() && talk.visible() && closeOnBack(close));
  const toggle = (which: typeof PINNED) => (event: { currentTarget: HTMLElement }) => {
    opener = event.currentTarget;
    if (setPanel(panel() === which ? undefined : which) === NOTICES) setNoticed(false);
  };

  return (
    <TalkContext.Provider value={talk}>
      <div class="talk" classList={{ "talk-private": !!talk.partner }}>
        <div class="talk-bar">
          <h2 class="spoken">Conversation</h2>
          <div class="grow">
            <Show when={talk.pinned.value()?.list[0]} fallback={<p class="muted small talk-line">{company()}</p>}>
              {(newest) => (
                <button class="talk-pinned" onClick={toggle(PINNED)}>
                  <Icon path={ICONS.announce} />
                  <span class="spoken">Pinned: </span>
                  <bdi class="talk-line">
                    {excerpt(newest().text ?? "An announcement whose text has not arrived yet")}
                  </bdi>
                  <Show when={newest().edited_since_announced}>
                    <span class="talk-aside">(edited since)</span>
                  </Show>
                </button>
              )}
            </Show>
          </div>
          <For each={PANELS}>
            {(it) => {
              const hasNews = () => it === NOTICES && noticed();
              return (
                <Tool
                  icon={it.icon}
                  label={hasNews() ? `${it.name}, new` : it.name}
                  data-news={hasNews()}
                  aria-pressed={panel() === it}
                  onClick={toggle(it)}
                />
              );
            }}
          </For>
        </div>
        <div class="talk-columns">
          <Show when={panel()} keyed>
            {({ name, Content }) => (
              <section
                class="talk-panel stack"
                aria-label={name}
                onKeyDown={(event) => event.key === "Escape" && close()}
              >
                <div class="row">
                  <h3 class="grow">{name}</h3>
                  <Tool icon={ICONS.close} label="Close" onClick={close} />
                </div>
                <Content />
              </section>
            )}
          </Show>
          <div class="talk-main">
            <Failure why={talk.history.failure()} retry={talk.history.reread} />
            <List />
            <Missed />
            <ActivityLine />
            <Composer />
          </div>
        </div>
        <Actions />
        <div class="spoken" role="log" aria-live="polite" aria-label="Just said">
          <For each={talk.unread.spoken()}>{({ text }) => <p>{text}</p>}</For>
        </div>
      </div>
    </TalkContext.Provider>
  );
}
