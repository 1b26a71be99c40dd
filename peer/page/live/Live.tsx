// The section: the broadcast that is on, or how to begin one.

import { Match, Show, Switch } from "solid-js";
import type { LiveView } from "../api";
import { useApp, usePool } from "../context";
import { bytes, moment, t, tn, tx } from "../i18n";
import { Icon } from "../ui/Icon";
import { GoLive } from "./GoLive";
import { ICONS } from "./icons";
import { lacks } from "./media";
import { useStage } from "./state";

export function Live() {
  const [pool, stage] = [usePool(), useStage()];
  return (
    <div class="live">
      <Switch fallback={<GoLive />}>
        <Match when={stage.live()}>{(live) => <Broadcast live={live()} />}</Match>
        <Match when={!pool.status().may_broadcast}>
          <div class="empty stack">
            <h2>{t("Nobody is live")}</h2>
            <p>{t("When somebody is, you can tune in from anywhere in the pool.")}</p>
            <p>
              {tx("Only those who may pin messages may broadcast. An owner can change that under {link}.", {
                link: <a href="#/settings">{t("Settings")}</a>,
              })}
            </p>
          </div>
        </Match>
      </Switch>
    </div>
  );
}

function Broadcast(props: { live: LiveView }) {
  const [app, stage] = [useApp(), useStage()];
  const own = () => props.live.speaker.this_device;
  const caption = () => {
    if (own() && !stage.speaking()) return t("Another page or a command on this device is broadcasting.");
    if (props.live.pictures) return t("Waiting for a picture…");
    return own()
      ? stage.muted()
        ? t("You are muted.")
        : t("The pool can hear you.")
      : t("It plays on in the other sections.");
  };
  return (
    <>
      <Show
        when={stage.hasPicture()}
        fallback={
          <div class="live-screen">
            <div class="live-pulse" style={{ "--level": stage.level() }}>
              <Icon path={props.live.pictures ? ICONS.camera : ICONS.microphone} />
            </div>
            <Show when={!own() && !stage.listening()} fallback={<p class="muted">{caption()}</p>}>
              <button class="primary" onClick={() => stage.setListening(true)}>
                {props.live.pictures ? t("Watch") : t("Listen")}
              </button>
            </Show>
          </div>
        }
      >
        <div
          class="live-screen"
          role="img"
          aria-label={t("Live picture from {author}", { author: props.live.speaker.author })}
        >
          {stage.canvas}
        </div>
      </Show>
      <Show when={!own() && props.live.sound && lacks("decoder")}>{(why) => <p class="note warn">{why()}</p>}</Show>
      <div class="row">
        <div class="live-about">
          <h2>
            <bdi>{props.live.title || t("Broadcast")}</bdi>
          </h2>
          <p class="muted small">
            {tx("{author} on {device}, since {time}", {
              author: <bdi>{props.live.speaker.author}</bdi>,
              device: <bdi>{props.live.speaker.device}</bdi>,
              time: moment(props.live.since_ms),
            })}
          </p>
          <p class="muted small" hidden={!props.live.frames}>
            {own()
              ? t("{size} uploaded", { size: bytes(props.live.sent_bytes) })
              : t("{size} shared with other listeners", { size: bytes(props.live.sent_bytes) })}
            <Show when={props.live.lost_frames}>
              {" "}
              · {tn(props.live.lost_frames, "{count} frame dropped", "{count} frames dropped")}
            </Show>
          </p>
        </div>
        <Show when={!own() && stage.listening() && props.live.sound}>
          <label class="row small">
            {t("Volume")}
            <input
              type="range"
              max="1"
              step="0.05"
              value={stage.volume()}
              onInput={(event) => stage.setVolume(event.currentTarget.value)}
            />
          </label>
        </Show>
        <Show when={stage.hasPicture() && document.fullscreenEnabled}>
          <button onClick={() => app.attempt(stage.canvas.requestFullscreen())}>{t("Full screen")}</button>
        </Show>
      </div>
    </>
  );
}
