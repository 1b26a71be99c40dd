// The scrolling list. Only the rows on the screen exist, and the one that is its tab stop.

import { Show, createEffect, createMemo, createSelector, createSignal, on, onCleanup, onMount } from "solid-js";
import { Virtualizer, type VirtualizerHandle } from "virtua/solid";
import { useApp, usePool } from "../context";
import { RIGHTWARD, t, tn } from "../i18n";
import { EmptyHistory, PoolChanges, createPoolLog } from "../pools/PoolLog";
import { Icon } from "../ui/Icon";
import { controlsOf, focusNext, guardFocus, tabStopOf } from "./focus";
import { CHECK_INTERVAL_MS, READ_AHEAD_ROWS } from "./limits";
import { Message } from "./Message";
import { OfferRow } from "./OfferRow";
import { ICONS } from "./parts";
import { Proposal } from "./Proposal";
import { type Row, continues } from "./rows";
import { setSought, sought, useTalk } from "./state";
import { day, sameDay } from "./time";

/** The height of `.talk-start`. */
const START_PX = 72;
/** A guess for rows that were never drawn. */
const ROW_PX = 36;
/** So near to the end is at the end. */
const END_PX = 8;
/** Frames in which a row that was scrolled to has been measured and shown. */
const SHOWN_FRAMES_MAX = 30;
const STEPS: Record<string, number> = {
  ArrowUp: -1,
  ArrowDown: 1,
  PageUp: -10,
  PageDown: 10,
  Home: -Infinity,
  End: Infinity,
};

export function List() {
  const [app, pool, talk] = [useApp(), usePool(), useTalk()];
  const { history, unread, following, setFollowing } = talk;
  const log = createPoolLog();
  let scroller!: HTMLDivElement;
  let list: VirtualizerHandle | undefined;
  const [now, setNow] = createSignal(Date.now());
  const [top, setTop] = createSignal(Infinity);
  const [chosen, setChosen] = createSignal<Row>();
  const [found, setFound] = createSignal<Row>();
  const [keyed, setKeyed] = createSignal(false);
  const indexAt = (px: number) => list?.findItemIndex(list.scrollOffset + px) ?? 0;

  // Whatever comes or goes above the reader, the row at the top of the screen stays there.
  const shown = createMemo(
    on(talk.rows, (rows, old) => {
      if (!old?.length || !list) return { rows, shift: false };
      const was = indexAt(0);
      const index = rows.lastIndexOf(old[was]);
      const shift = index >= 0 && rows.length - index === old.length - was;
      if (!shift && index >= 0 && index !== was && !following()) {
        const offset = list.scrollOffset - START_PX - list.getItemOffset(was);
        queueMicrotask(() => list?.scrollToIndex(index, { offset }));
      }
      return { rows, shift };
    }),
  );
  const rows = () => shown().rows;
  const stop = createMemo(() => {
    const index = chosen() ? rows().lastIndexOf(chosen()!) : -1;
    return index < 0 ? rows().length - 1 : index;
  });
  const isStop = createSelector(() => rows()[stop()]);
  const firstUnread = createMemo(() => (unread.first() ? rows().findLastIndex((it) => it.id === unread.first()) : -1));
  const [unreadSeen, setUnreadSeen] = createSignal<string>();

  let lastOffset = 0;
  function settle() {
    if (!list || !scroller.clientHeight) return;
    if (following()) scroller.scrollTop = scroller.scrollHeight;
    lastOffset = scroller.scrollTop;
    setTop(list.findItemIndex(lastOffset));
    if (top() < READ_AHEAD_ROWS && !history.complete() && !history.failure()) void history.older();
  }
  const isAtEnd = () => scroller.scrollHeight - scroller.scrollTop - scroller.clientHeight < END_PX;
  function scrolled(offset: number) {
    if (!scroller.clientHeight) return;
    if (offset < lastOffset && !isAtEnd()) setFollowing(false);
    else if (offset > lastOffset && isAtEnd() && !sought()) setFollowing(true);
    if (!following()) settle();
    // The browser scrolls up a list that shrinks for a moment, which must not count as the reader leaving the end.
    else if (isAtEnd()) lastOffset = scroller.scrollTop;
  }
  createEffect(on([shown, following, talk.visible], () => queueMicrotask(settle)));

  function check() {
    if (!list || !talk.visible() || !history.ready()) return;
    setNow(Date.now());
    if (isAtEnd() && !sought()) setFollowing(true);
    const [first, last] = [indexAt(0), indexAt(list.viewportSize)];
    if (first <= firstUnread() && firstUnread() <= last) setUnreadSeen(unread.first());
    void history.check(
      rows()
        .slice(first, last + 1)
        .filter((row) => row.kind === "message"),
    );
  }
  pool.on("may_have_missed", check);

  async function goTo(row: Row, align: "nearest" | "center") {
    setChosen(row);
    setFollowing(row === rows().at(-1));
    list?.scrollToIndex(stop(), { align });
    for (let frames = 0; frames < SHOWN_FRAMES_MAX && chosen() === row; frames++) {
      const item = tabStopOf(scroller);
      item?.focus({ preventScroll: true });
      if (item === document.activeElement) return;
      await new Promise(requestAnimationFrame);
    }
  }

  createEffect(
    on([sought, talk.visible], async ([id, visible]) => {
      if (!id || !visible) return;
      setFollowing(false);
      const offerRow = () => rows().find((it) => it.kind === "offer" && it.id === id);
      const row = (await history.reach(id, () => sought() === id && !offerRow())) ?? offerRow();
      // The list first makes up for the rows that it has gained.
      await new Promise(requestAnimationFrame);
      if (sought() !== id) return;
      if (row) await goTo(setFound(row), "center");
      else app.notify(t("That message is not on this device."));
      if (sought() === id) setSought();
    }),
  );

  function pressed(event: KeyboardEvent) {
    const target = event.target as HTMLElement;
    const item = target.closest<HTMLElement>(".talk-item");
    if (!item || target.closest("dialog") || event.altKey || event.shiftKey || event.metaKey) return;
    if (event.key in STEPS) {
      void goTo(rows()[Math.max(0, Math.min(stop() + STEPS[event.key], rows().length - 1))], "nearest");
    } else if (event.key === "ArrowRight" || event.key === "ArrowLeft") {
      focusNext([item, ...controlsOf(item)], event.key === "ArrowRight" ? RIGHTWARD : -RIGHTWARD);
    } else return;
    event.preventDefault();
  }

  onMount(() => {
    guardFocus(scroller);
    const look = () => talk.setVisible(!document.hidden && scroller.clientHeight > 0);
    const sized = new ResizeObserver(look);
    sized.observe(scroller);
    document.addEventListener("visibilitychange", look);
    const timer = setInterval(check, CHECK_INTERVAL_MS);
    onCleanup(() => {
      sized.disconnect();
      clearInterval(timer);
      document.removeEventListener("visibilitychange", look);
    });
  });

  function draw(row: Row, index: () => number) {
    const before = createMemo<Row | undefined>(() => rows()[index() - 1]);
    const tabindex = () => (isStop(row) ? 0 : -1);
    const isFirstUnread = () => unread.first() === row.id;
    const continued = createMemo(() => row.kind === "message" && continues(before(), row) && !isFirstUnread());
    return (
      <div
        class="talk-row"
        classList={{ "talk-found": found() === row }}
        onFocusIn={() => setChosen(row)}
        onAnimationEnd={() => setFound()}
      >
        <Show when={!talk.partner && (before() || history.complete())}>
          <PoolChanges log={log()} after={before()?.at_ms ?? 0} until={row.at_ms} />
        </Show>
        <Show when={!before() || !sameDay(before()!.at_ms, row.at_ms)}>
          <h3 class="talk-mark">{day(row.at_ms, now())}</h3>
        </Show>
        <Show when={row.kind === "message" && row.view().gap_before}>
          <p class="talk-mark warn">{t("Some messages have not arrived yet, and may belong here")}</p>
        </Show>
        <Show when={isFirstUnread()}>
          <p class="talk-mark bad">{t("New messages")}</p>
        </Show>
        {row.kind === "message" ? (
          <Message
            message={row}
            continued={continued()}
            place={history.complete() ? index() + 1 : undefined}
            among={history.complete() ? rows().length : -1}
            tabindex={tabindex()}
          />
        ) : row.kind === "offer" ? (
          <OfferRow offer={row.view()} tabindex={tabindex()} />
        ) : (
          <div class="talk-item" role="group" aria-label={t("Proposal {id}", { id: row.id })} tabindex={tabindex()}>
            <div class="talk-card">
              <Proposal proposal={row.view()} />
            </div>
          </div>
        )}
        <Show when={!talk.partner && index() === rows().length - 1}>
          <PoolChanges log={log()} after={row.at_ms} until={Infinity} />
        </Show>
      </div>
    );
  }

  return (
    <div class="talk-list">
      <div
        ref={scroller}
        class="talk-scroller"
        role="region"
        aria-label={t("Conversation")}
        aria-describedby="talk-keys"
        tabindex={rows().length ? -1 : 0}
        onKeyDown={pressed}
        onFocusIn={(event) => setKeyed(event.target.matches(":focus-visible"))}
        onFocusOut={() => setKeyed(false)}
      >
        <div class="talk-void">
          <Show when={history.complete() && !rows().length}>
            <Show when={!talk.partner}>
              <EmptyHistory log={log()} />
            </Show>
            <p class="muted">
              {talk.partner
                ? t("Only you and @{login} can read what you write here.", { login: talk.partner })
                : t("Say hello, or share a file.")}
            </p>
          </Show>
        </div>
        <p class="talk-start">
          {!history.complete()
            ? t("Loading messages…")
            : rows().length > 0 && t("This is where the conversation begins on this device.")}
        </p>
        <Virtualizer
          ref={(handle) => (list = handle)}
          data={rows()}
          shift={shown().shift}
          itemSize={ROW_PX}
          startMargin={START_PX}
          keepMounted={stop() < 0 ? [] : [stop()]}
          onScroll={scrolled}
          onScrollEnd={check}
          onResize={() => following() && settle()}
        >
          {draw}
        </Virtualizer>
      </div>
      <p id="talk-keys" class="talk-keys" hidden={!keyed()}>
        {t("Up, down: messages. Left, right: their buttons. Enter: actions. R: reply. E: edit.")}
      </p>
      <Show when={sought()}>
        <button class="talk-pill talk-above talk-late" onClick={() => setSought()}>
          {tn(rows().length, "Going back, {count} message so far. Stop", "Going back, {count} messages so far. Stop")}
        </button>
      </Show>
      <Show when={!sought() && firstUnread() >= 0 && firstUnread() < top() && unreadSeen() !== unread.first()}>
        <button class="talk-pill talk-above" onClick={() => setSought(unread.first())}>
          <Icon path={ICONS.up} /> {t("First unread")}
        </button>
      </Show>
      <Show when={!following() && rows().length}>
        <button
          class="talk-pill"
          classList={{ primary: unread.count() > 0 }}
          onClick={() => (setSought(), goTo(rows().at(-1)!, "nearest"))}
        >
          <Icon path={ICONS.down} />{" "}
          {unread.count() ? tn(unread.count(), "{count} new message", "{count} new messages") : t("Jump to newest")}
        </button>
      </Show>
    </div>
  );
}
