// The messages that this account has saved, of all its pools.

import { For, Show, createMemo, createSignal } from "solid-js";
import type { SavedView } from "../api";
import { useApp, usePool } from "../context";
import { bytes, t, tn, tx } from "../i18n";
import { matchesFilter } from "../text/fold";
import { Panel, Sheet } from "../ui/Sheet";
import { createFollowed } from "./lists";
import { Awaited, Byline, ICONS, Tool } from "./parts";
import { jumpTo } from "./state";
import { Words } from "./Words";

export function Saved() {
  const [app, pool] = [useApp(), usePool()];
  const kept = createFollowed(() => app.device.ask("saved", {}), "retracted", "cluster");
  const [filter, setFilter] = createSignal("");
  const all = () => kept.value()?.saved ?? [];
  const matches = (it: SavedView) => matchesFilter(`${it.author} ${it.pool} ${it.text}`, filter());
  const shown = createMemo(() =>
    all()
      .filter(matches)
      .sort((a, b) => b.at_ms - a.at_ms),
  );

  async function remove(saved: SavedView) {
    if (!(await app.confirm(t("Delete your saved copy of this message?"), t("Delete")))) return;
    await app.attempt(app.device.ask("delete_saved", { pool: saved.pool_id, message: saved.id }));
    await kept.refresh();
  }

  return (
    <Sheet>
      <Panel
        title={t("Saved messages")}
        about={t("Copies for all your devices, encrypted so that only you can read them.")}
        action={
          <Show when={all().length}>
            <input
              type="search"
              aria-label={t("Filter")}
              placeholder={t("Filter")}
              onInput={(event) => setFilter(event.target.value)}
            />
          </Show>
        }
      >
        <Awaited list={kept} />
        <Show when={kept.value() && !shown().length}>
          <p class="empty">
            {all().length
              ? t("Nothing matches.")
              : t("Nothing is saved. Choose Save among a message's actions in Talk.")}
          </p>
        </Show>
        <ul class="plain stack" aria-label={t("Saved messages")}>
          <For each={shown()}>
            {(saved) => (
              <li class="card talk-kept">
                <div class="row">
                  <div class="grow">
                    <Byline of={saved} />
                  </div>
                  <Tool icon={ICONS.retract} label={t("Delete the copy")} onClick={() => remove(saved)} />
                </div>
                <Show when={saved.whispered_to}>
                  <p class="muted small">{tx("Whispered to {name}", { name: <bdi>{saved.whispered_to}</bdi> })}</p>
                </Show>
                <Words text={saved.text} />
                <Show
                  when={saved.pool_id === pool.id}
                  fallback={<p class="muted small">{tx("Said in {pool}", { pool: <bdi>{saved.pool}</bdi> })}</p>}
                >
                  <button class="talk-link" onClick={() => jumpTo(saved.id)}>
                    {t("Show in the conversation")}
                  </button>
                </Show>
              </li>
            )}
          </For>
        </ul>
        <Show when={all().length > 0 && kept.value()?.quota}>
          {(quota) => (
            <p class="muted small">
              {tn(
                quota().messages_max,
                "{used} of {count} message, {part} of {total}",
                "{used} of {count} messages, {part} of {total}",
                { used: quota().messages, part: bytes(quota().bytes), total: bytes(quota().bytes_max) },
              )}
            </p>
          )}
        </Show>
      </Panel>
    </Sheet>
  );
}
