// The page of somebody who is logged in: the sidebar, which is a drawer on a phone, and one section beside it.

import { ErrorBoundary, For, Show, createEffect, createMemo, createSignal, on, onCleanup } from "solid-js";
import { Dynamic } from "solid-js/web";
import type { KnownPool } from "../api";
import { PoolContext, useApp } from "../context";
import { t } from "../i18n";
import { createNotifier } from "../notifications/notifier";
import { followPictures } from "../people/pictures";
import { AddPool, HeldInvite } from "../pools/AddPool";
import { InviteButton } from "../pools/Invites";
import { closeOnBack } from "../ui/back";
import { Dialog } from "../ui/Dialog";
import { Icon } from "../ui/Icon";
import { createNarrow } from "../ui/screen";
import { sentence } from "../ui/sentence";
import { AppBanners } from "./AppBanners";
import { Banners } from "./Banners";
import { leavingWarning } from "./leaving";
import { BottomBar } from "./BottomBar";
import { NoPool } from "./NoPool";
import { go, route } from "./route";
import { AroundPool, DEVICE_SECTIONS, POOL_SECTIONS, type Section, sectionAt } from "./sections";
import { type LoginEnd, createSession } from "./session";
import { ShareDialog } from "./ShareDialog";
import { Sidebar } from "./Sidebar";
import { createUnread } from "./unread";

export function Frame(props: { onEnded(why: LoginEnd): void }) {
  const { device, home, refresh, confirm } = useApp();
  const session = createSession(props.onEnded);
  const pool = createMemo(() => session.shown()?.pool);
  const section = createMemo(() => sectionAt(route()));
  const inPool = () => POOL_SECTIONS.includes(section());
  const unread = createUnread(pool, () => section().path === "talk");
  createNotifier(pool, () => section() === POOL_SECTIONS[0]);
  followPictures(pool);
  const poolName = () => pool()?.status().pool ?? home().pools.find((it) => it.pool_id === session.shown()?.id)?.name;
  const title = () => (inPool() ? (poolName() ?? t("Welcome")) : section().name);
  createEffect(() => (document.title = `${unread() && `(${unread()}) `}${title()} · Rockpool`));
  onCleanup(() => (document.title = "Rockpool"));

  let heading!: HTMLHeadingElement;
  let opener: HTMLElement | undefined;
  const narrow = createNarrow();
  const [pulled, setPulled] = createSignal(false);
  const drawer = createMemo(() => pulled() && narrow());
  const pull = (button: HTMLElement) => ((opener = button), setPulled(true));
  createEffect(() => drawer() && closeOnBack(() => setPulled(false)));
  const focusDrawer = (open: boolean) =>
    (open ? document.querySelector<HTMLElement>("#sidebar button") : opener)?.focus();
  // A section that has put the focus somewhere knows better.
  const focusSection = () => document.activeElement?.closest(".shell-section:not([hidden]), dialog") || heading.focus();
  createEffect(on(drawer, focusDrawer, { defer: true }));
  createEffect(on([section, pool], () => queueMicrotask(focusSection), { defer: true }));

  const [adding, setAdding] = createSignal(false);
  async function added({ pool_id }: KnownPool) {
    await refresh();
    setAdding(false);
    enter(pool_id);
  }

  function enter(id: string) {
    setPulled(false);
    go("talk");
    if (pool()?.id !== id) void switchTo(id);
  }

  async function switchTo(id: string) {
    const warning = pool() && (await leavingWarning(device));
    if (!warning || (await confirm(warning, t("Switch pools")))) await session.open(id);
  }

  return (
    <div
      class="shell"
      classList={{ "shell-pulled": drawer() }}
      onKeyDown={(e) => e.key === "Escape" && setPulled(false)}
    >
      <a class="shell-skip button" href="#content" onClick={(event) => (event.preventDefault(), heading.focus())}>
        {t("Skip to the content")}
      </a>
      <Sidebar
        session={session}
        unread={unread()}
        onPool={enter}
        onAdd={() => (setPulled(false), setAdding(true))}
        onClose={() => setPulled(false)}
      />
      <div class="shell-shade" hidden={!drawer()} onClick={() => setPulled(false)} />
      <main class="shell-main" inert={drawer()}>
        <div class="shell-top">
          <button class="quiet shell-narrow" aria-expanded={drawer()} onClick={(event) => pull(event.currentTarget)}>
            <Icon path="M4 6h16M4 12h16M4 18h16" />
            <span class="spoken">{t("Menu")}</span>
          </button>
          <h1 ref={heading} id="content" tabindex="-1" class="grow shell-cut">
            <bdi>{title()}</bdi>
            <Show when={inPool() && pool()}>
              <span class="shell-where"> / {section().name}</span>
            </Show>
          </h1>
          <Show when={inPool() && pool()} keyed>
            {(open) => (
              <PoolContext.Provider value={open}>
                <Show when={home().account?.guest} fallback={<InviteButton />}>
                  <a class="button" href="#/account">
                    {t("Create an account")}
                  </a>
                </Show>
              </PoolContext.Provider>
            )}
          </Show>
        </div>
        <AppBanners />
        <Show
          when={pool()}
          keyed
          fallback={
            <Show when={inPool()} fallback={<Sections all={DEVICE_SECTIONS} shown={section()} />}>
              <NoPool session={session} onPool={added} />
            </Show>
          }
        >
          {(open) => (
            <PoolContext.Provider value={open}>
              <Banners />
              <AroundPool>
                <Sections all={[...POOL_SECTIONS, ...DEVICE_SECTIONS]} shown={section()} />
                <ShareDialog onPool={enter} />
              </AroundPool>
            </PoolContext.Provider>
          )}
        </Show>
        <Show when={pool() && narrow()}>
          <BottomBar unread={unread()} isOpen={drawer()} onMore={pull} />
        </Show>
      </main>
      <Show when={adding()}>
        <Dialog title={t("Add a pool")} onClose={() => setAdding(false)}>
          <AddPool onPool={added} />
        </Dialog>
      </Show>
      <HeldInvite onPool={added} />
    </div>
  );
}

/** One that breaks leaves the others working. */
function Sections(props: { all: Section[]; shown: Section }) {
  const broken = (error: unknown, again: () => void) => {
    reportError(error);
    return (
      <div class="shell-middle stack">
        <h2>{t("This could not be shown")}</h2>
        <p role="alert" dir="auto">
          {sentence(error)}
        </p>
        <button onClick={again}>{t("Try again")}</button>
      </div>
    );
  };
  return (
    <For each={props.all.filter((it) => it.stays || it === props.shown)}>
      {(section) => (
        <div class="shell-section" hidden={section !== props.shown}>
          <ErrorBoundary fallback={broken}>
            <Dynamic component={section.view} />
          </ErrorBoundary>
        </div>
      )}
    </For>
  );
}
