// What is there of a broadcast in every section.

import { type ParentProps, Show } from "solid-js";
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
        <section class="live-bar" aria-label="Broadcast">
          <span class="badge bad">{live().speaker.this_device ? "On air" : "Live"}</span>
          <a class="grow" href="#/live">
            <bdi>{live().speaker.this_device ? "You" : live().speaker.author}</bdi>
            <Show when={live().title}>
              {" · "}
              <bdi>{live().title}</bdi>
            </Show>
          </a>
          <Show when={stage.plays() && live().sound}>
            <meter aria-label="Sound level" value={stage.level()} />
          </Show>
          <Show when={stage.speaking() && live().sound}>
            <button aria-pressed={stage.muted()} onClick={() => stage.setMuted(!stage.muted())}>
              Mute
            </button>
          </Show>
          <Show
            when={!live().speaker.this_device}
            fallback={
              <button class="danger" aria-label="End broadcast" onClick={stage.stop}>
                End
              </button>
            }
          >
            <button classList={{ primary: !stage.listening() }} onClick={() => stage.setListening(!stage.listening())}>
              {stage.listening() ? "Tune out" : "Tune in"}
            </button>
          </Show>
        </section>
      )}
    </Show>
  );
}
