// What is there of a broadcast in every section.

import { type ParentProps, Show } from "solid-js";
import { t } from "../i18n";
import { StageContext, createStage, useStage } from "./state";
import "./live.css";

export const Stage = (props: ParentProps) => (
  <StageContext.Provider value={createStage()}>{props.children}</StageContext.Provider>
);

/** Who is live, with the buttons that must never be far away. */
export function LiveBar() {
  const stage = useStage();
  return (
    <Show when={stage.live()}>
      {(live) => (
        <section class="live-bar" aria-label={t("Broadcast")}>
          <span class="badge bad">{live().speaker.this_device ? t("On air") : t("Live")}</span>
          <a class="grow" href="#/live">
            <bdi>{live().speaker.this_device ? t("You") : live().speaker.author}</bdi>
            <Show when={live().title}>
              {" · "}
              <bdi>{live().title}</bdi>
            </Show>
          </a>
          <Show when={stage.plays() && live().sound}>
            <meter aria-label={t("Sound level")} value={stage.level()} />
          </Show>
          <Show when={stage.speaking() && live().sound}>
            <button aria-pressed={stage.muted()} onClick={() => stage.setMuted(!stage.muted())}>
              {t("Mute")}
            </button>
          </Show>
          <Show
            when={!live().speaker.this_device}
            fallback={
              <button class="danger" aria-label={t("End broadcast")} onClick={stage.stop}>
                {t("End")}
              </button>
            }
          >
            <button classList={{ primary: !stage.listening() }} onClick={() => stage.setListening(!stage.listening())}>
              {stage.listening() ? t("Tune out") : t("Tune in")}
            </button>
          </Show>
        </section>
      )}
    </Show>
  );
}
