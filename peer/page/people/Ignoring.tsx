// The controls for blocking, muting and moderation.

import { For, type JSX, Show } from "solid-js";
import { t } from "../i18n";
import { Panel } from "../ui/Sheet";
import { showWhispers } from "../talk/state";
import { createModeration } from "./moderation";
import { RANK, useRank } from "./roles";

export function PersonalActions(props: { login: string }): JSX.Element {
  const moderation = createModeration();
  return (
    <div class="row">
      <button onClick={() => showWhispers(props.login)}>{t("Whisper")}</button>
      <button onClick={() => moderation.toggleMute(props.login)}>
        {moderation.isMuted(props.login) ? t("Unmute") : t("Mute")}
      </button>
      <button onClick={() => moderation.toggleBlock(props.login)}>
        {moderation.isBlocked(props.login) ? t("Unblock") : t("Block")}
      </button>
    </div>
  );
}

/** Includes people who have left, or are in another pool. */
export function IgnoredPeople(): JSX.Element {
  const moderation = createModeration();
  const people = () => [...new Set([...(moderation.view()?.blocked ?? []), ...(moderation.view()?.muted ?? [])])];
  return (
    <Show when={people().length}>
      <Panel title={t("Blocked and muted")} about={t("On your devices, in all your pools.")}>
        <ul class="ui-list">
          <For each={people()}>
            {(login) => (
              <li class="row">
                <bdi class="grow">@{login}</bdi>
                <Show when={moderation.isMuted(login)}>
                  <button aria-label={t("Unmute {login}", { login })} onClick={() => moderation.toggleMute(login)}>
                    {t("Unmute")}
                  </button>
                </Show>
                <Show when={moderation.isBlocked(login)}>
                  <button aria-label={t("Unblock {login}", { login })} onClick={() => moderation.toggleBlock(login)}>
                    {t("Unblock")}
                  </button>
                </Show>
              </li>
            )}
          </For>
        </ul>
      </Panel>
    </Show>
  );
}

export function ModerationSetting(): JSX.Element {
  const [moderation, rank] = [createModeration(), useRank()];
  const isOn = () => !!moderation.view()?.admins_delete;
  return (
    <Show when={moderation.view()}>
      <Panel
        title={t("Moderation")}
        about={
          isOn()
            ? t("On: owners and admins can delete messages and files of lower roles without a vote.")
            : t("Off: deleting somebody else's message takes a vote.")
        }
        action={
          <Show when={rank() === RANK.owner}>
            <button onClick={() => moderation.change({ what: "admins_delete", on: !isOn() })}>
              {isOn() ? t("Turn moderation off") : t("Turn moderation on")}
            </button>
          </Show>
        }
      />
    </Show>
  );
}
