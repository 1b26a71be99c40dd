// Polls the counts of what waits in the cluster for the pools that are not open.

import { type Accessor, createEffect, createSignal, on, onCleanup } from "solid-js";
import type { UnreadCounts } from "../api";
import { useApp } from "../context";
import { list, tn } from "../i18n";

const POLL_MS = 30_000;

export interface Badge {
  /** The number to show. */
  text: string;
  /** The counts by kind, in words. */
  details: string;
}

function toBadge({ messages, whispers, mentions, announcements, more }: UnreadCounts): Badge {
  // Mentions and announcements are among the messages if the pool has a mailbox.
  const total = Math.max(messages, mentions + announcements) + whispers;
  const details = [
    messages && tn(messages, "{count} message", "{count} messages"),
    whispers && tn(whispers, "{count} whisper", "{count} whispers"),
    mentions && tn(mentions, "{count} mention", "{count} mentions"),
    announcements && tn(announcements, "{count} pinned message", "{count} pinned messages"),
  ].filter((it) => it !== 0);
  return { text: total > 99 ? "99+" : `${total}${more ? "+" : ""}`, details: list(details) };
}

/** Returns each pool's badge. The open pool has none, since its conversation counts for itself. */
export function createUnreadBadges(openPool: Accessor<string | undefined>): (pool: string) => Badge | undefined {
  const { device } = useApp();
  const [counts, setCounts] = createSignal<UnreadCounts[]>([]);
  function poll() {
    // While the cluster is unreachable, the last counts stay.
    if (!document.hidden) device.ask("unread", {}).then(setCounts, () => undefined);
  }
  createEffect(
    on(openPool, (_, previous) => {
      setCounts((all) => all.filter((it) => it.pool_id !== previous));
      poll();
    }),
  );
  const timer = setInterval(poll, POLL_MS);
  document.addEventListener("visibilitychange", poll);
  onCleanup(() => {
    clearInterval(timer);
    document.removeEventListener("visibilitychange", poll);
  });
  return (pool) => {
    const waiting = counts().find((it) => it.pool_id === pool);
    return waiting && pool !== openPool() ? toBadge(waiting) : undefined;
  };
}
