// Switches between the whole conversation and the whispers with each person.

import { For, type JSX, Show, createEffect, createMemo } from "solid-js";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { Icon } from "../ui/Icon";
import { createFollowed } from "./lists";
import { ICONS } from "./parts";
import { partner, setPartner } from "./state";
import { createStored } from "./stored";
import "./threads.css";

/** `isRead` is whether the reader sees the newest messages of the conversation that is shown. */
export function Threads(props: { isRead: boolean }): JSX.Element {
  const [{ device }, pool] = [useApp(), usePool()];
  const threads = createFollowed(() => device.ask("whisper_threads", {}), "retracted", "retention");
  for (const event of ["message", "offer"] as const) pool.on(event, (it) => it.whispered_to && threads.refresh());
  const received = createMemo(() => new Map(threads.value()?.map((it) => [it.with, it.received_ms ?? 0])));
  const logins = () => [...new Set([...received().keys(), partner() ?? []].flat())];
  const nameOf = (login: string) => {
    const name = pool.members().find((it) => it.login_name === login)?.display_name;
    // Anybody can take any display name.
    return name?.toLowerCase() === login.toLowerCase() ? name : `@${login}`;
  };

  const [seen, setSeen] = createStored<Record<string, number>>("localStorage", "whispers-seen", {});
  const hasNews = (login: string) => (received().get(login) ?? 0) > (seen()[`@${login}`] ?? 0);
  createEffect(() => {
    // The whole conversation shows everybody's whispers.
    const read = logins().filter((login) => props.isRead && (partner() ?? login) === login && hasNews(login));
    if (read.length) setSeen({ ...seen(), ...Object.fromEntries(read.map((it) => [`@${it}`, received().get(it)!])) });
  });

  return (
    <Show when={logins().length}>
      <div class="talk-threads" role="group" aria-label={t("Conversations")}>
        <button aria-pressed={!partner()} onClick={() => setPartner()}>
          {t("Everybody")}
        </button>
        <For each={logins()}>
          {(login) => (
            <button aria-pressed={partner() === login} data-news={hasNews(login)} onClick={() => setPartner(login)}>
              <Icon path={ICONS.whisper} />
              <span class="spoken">{t("Whispers with")}</span> <bdi>{nameOf(login)}</bdi>
              <Show when={hasNews(login)}>
                <span class="spoken">{t("(new)")}</span>
              </Show>
            </button>
          )}
        </For>
      </div>
    </Show>
  );
}
