// The pool's conversation: the list, the composer, and a panel beside them.

import { For, Show, createEffect, createSignal, onCleanup } from "solid-js";
import { useApp, usePool } from "../context";
import { someOf, t } from "../i18n";
import { company } from "../people/presence";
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

const PINNED = { name: t("Pinned messages"), icon: ICONS.announce, Content: Announcements };
const NOTICES = { name: t("Mentions"), icon: ICONS.mention, Content: Notices };
const PANELS = [{ name: t("Search"), icon: ICONS.search, Content: Search }, PINNED, NOTICES];
const UNHEARD_NAMED_MAX = 3;

/** Says honestly when the history may not be all that was said. */
function Missed() {
  const pool = usePool();
  const unheard = () => pool.status().unheard;
  return (
    <div aria-live="polite">
      <Show when={unheard().length}>
        <p class="note warn small talk-missed">
          {t("You may have missed messages of {names}. They come as soon as a device that has them is here.", {
            names: someOf(
              unheard()
                .slice(0, UNHEARD_NAMED_MAX)
                .map((it) => `${it.author} (${it.device})`),
              unheard().length,
            ),
          })}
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
  pool.on(
    "notice",
    ({ author }) => (setNoticed(panel() !== NOTICES), tell(t("{author} has mentioned you in Talk.", { author }))),
  );
  pool.on("announcement", ({ author }) => tell(t("{author} has pinned a message in Talk.", { author })));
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
          <h2 class="spoken">{t("Conversation")}</h2>
          <div class="grow">
            <Show
              when={talk.pinned.value()?.list[0]}
              fallback={<p class="muted small talk-line">{company(pool.status())}</p>}
            >
              {(newest) => (
                <button class="talk-pinned" onClick={toggle(PINNED)}>
                  <Icon path={ICONS.announce} />
                  <span class="spoken">{t("Pinned:")} </span>
                  <bdi class="talk-line">
                    {excerpt(newest().text ?? t("A pinned message whose text has not arrived yet"))}
                  </bdi>
                  <Show when={newest().edited_since_announced}>
                    <span class="talk-aside">{t("(edited since)")}</span>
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
                  label={hasNews() ? t("{name}, new", { name: it.name }) : it.name}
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
                  <Tool icon={ICONS.close} label={t("Close")} onClick={close} />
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
        <div class="spoken" role="log" aria-live="polite" aria-label={t("Just said")}>
          <For each={talk.unread.spoken()}>{({ text }) => <p>{text}</p>}</For>
        </div>
      </div>
    </TalkContext.Provider>
  );
}
