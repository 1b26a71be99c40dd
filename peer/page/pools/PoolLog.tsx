// Who joined and left, as lines in the conversation, and what an empty conversation means.

import { type Accessor, For, type JSX, Show, createEffect, createMemo, createSignal, on, onCleanup } from "solid-js";
import type { PoolChange, PoolChangeKind, PoolLog } from "../api";
import { useApp, usePool } from "../context";
import { moment, t, tn, tx } from "../i18n";
import { msg } from "../i18n/msg";
import { unlessSame } from "../shell/follow";
import { MEMBERS_POLL_MS } from "../shell/limits";

/** More changes between two messages are only counted. */
const LINES_MAX = 4;
const SENTENCES: Record<PoolChangeKind, string> = {
  created: msg("{name} created the pool"),
  joined: msg("{name} joined"),
  left: msg("{name} left"),
  removed: msg("{name} was removed"),
  renamed: msg("{name} renamed the pool to {pool}"),
};

/** Follows the open pool's log, and takes over a new name from it. */
export function createPoolLog(): Accessor<PoolLog | undefined> {
  const [app, pool] = [useApp(), usePool()];
  const [log, setLog] = createSignal<PoolLog | undefined>(undefined, unlessSame);
  let newest = 0;
  async function read() {
    const turn = ++newest;
    const now = await app.device.ask("pool_log", { pool: pool.id });
    if (turn !== newest) return;
    setLog(now);
    const name = now.changes.at(-1)?.pool;
    if (name && name !== pool.status().pool) await app.device.ask("reload", {});
    if (name && app.home().pools.some((it) => it.pool_id === pool.id && it.name !== name)) await app.refresh();
  }
  // The last answer stays; a banner says when the cluster is out of reach.
  const refresh = () => void read().catch(() => undefined);
  const shownName = createMemo(() => pool.status().pool);
  createEffect(on([pool.members, shownName], refresh));
  const poll = setInterval(() => document.hidden || refresh(), MEMBERS_POLL_MS);
  onCleanup(() => {
    clearInterval(poll);
    newest++;
  });
  return log;
}

/** Shows the changes after the time `after`, up to and including `until`. */
export function PoolChanges(props: { log?: PoolLog; after: number; until: number }): JSX.Element {
  const pool = usePool();
  const changes = createMemo(() => {
    const after = Math.max(props.after, (props.log?.reads_from_ms ?? 0) - 1);
    return props.log?.changes.filter((it) => after < it.at_ms && it.at_ms <= props.until) ?? [];
  });
  function who({ account_id, login_name }: PoolChange) {
    const member = pool.members().find((it) => it.account_id === account_id);
    // Anybody can take any display name, so the login name goes with it.
    return member && member.role !== "banned" ? `${member.display_name} (@${login_name})` : `@${login_name}`;
  }
  return (
    <>
      <Show when={changes().length > LINES_MAX}>
        <p class="ui-event">
          {tn(
            changes().length - LINES_MAX,
            "{count} earlier change to the pool",
            "{count} earlier changes to the pool",
          )}
        </p>
      </Show>
      <For each={changes().slice(-LINES_MAX)}>
        {(change) => (
          <p class="ui-event" title={moment(change.at_ms)}>
            {tx(SENTENCES[change.what], { name: <bdi>{who(change)}</bdi>, pool: <bdi>{change.pool}</bdi> })}
          </p>
        )}
      </For>
    </>
  );
}

/** Says that nothing was said only if no other device can have written. */
export function EmptyHistory(props: { log?: PoolLog }): JSX.Element {
  const pool = usePool();
  const hasBeenAlone = () =>
    props.log?.changes.at(0)?.what === "created" &&
    props.log.changes.every((it) => it.what !== "joined") &&
    pool.members().flatMap((it) => it.devices).length <= 1;
  return (
    <>
      <h3>{hasBeenAlone() ? t("Nothing has been said yet") : t("No messages on this device yet")}</h3>
      <Show when={props.log?.reads_from_ms}>
        <p class="muted">{t("This pool does not share what was said before you joined.")}</p>
      </Show>
      <Show when={props.log && !hasBeenAlone() && !pool.status().linked.length}>
        <p class="muted">
          {t("No other device is connected. Anything that you missed arrives when one that has it is.")}
        </p>
      </Show>
      <PoolChanges log={props.log} after={0} until={Infinity} />
    </>
  );
}
