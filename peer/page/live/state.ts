// The pool's broadcast and this page's part in it. It lasts as long as the pool is open, whichever section is shown.

import { batch, createContext, createEffect, createMemo, createSignal, on, onCleanup, useContext } from "solid-js";
import type { Event } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { remembered } from "../ui/remembered";
import { type Monitor, lacks } from "./media";
import { SoundPlayer, projector } from "./player";
import { type Plan, speak } from "./speaker";

/** The meter shows the peak of so much time, and falls by so much in it. */
const METER = { everyMs: 100, fall: 0.12 };

export function createStage() {
  const [app, pool] = [useApp(), usePool()];
  const [live, setLive] = createSignal(pool.status().live);
  const [speaking, setSpeaking] = createSignal<AbortController>();
  const [listening, setListening] = createSignal(false);
  const [muted, setMuted] = createSignal(false);
  const [level, setLevel] = createSignal(0);
  const [hasPicture, setHasPicture] = createSignal(false);
  const [keptVolume, setVolume] = remembered("live.volume");
  const volume = () => Number(keptVolume() ?? 1) || 0;

  let peak = 0;
  const canvas = document.createElement("canvas");
  const monitor: Monitor = {
    canvas,
    show(picture, width, height) {
      const pen = Object.assign(canvas, { width, height }).getContext("2d")!;
      pen.fillStyle = "white";
      pen.fillRect(0, 0, width, height);
      pen.drawImage(picture, 0, 0, width, height);
      setHasPicture(true);
    },
    hear: (heard) => (peak = Math.max(peak, heard)),
  };

  createEffect(() => setLive(pool.status().live));
  let cutOff: number | undefined;
  pool.on("live_started", (it) => {
    // After an outage a broadcast may come back, and is then played without another click. No other one is.
    batch(() => (setLive(it), it.since_ms === cutOff || setListening(false)));
    if (!it.speaker.this_device) app.notify(t("{author} is live.", { author: it.speaker.author }));
  });
  pool.on("live_ended", ({ trouble }) => {
    if (listening())
      app.notify(
        trouble ? t("The broadcast was cut off: {reason}.", { reason: trouble }) : t("The broadcast has ended."),
      );
    cutOff = live()?.since_ms ?? cutOff;
    batch(() => (setLive(null), trouble || setListening(false)));
  });
  onCleanup(() => speaking()?.abort());

  const heard = createMemo(() => (listening() && live()?.speaker.this_device === false ? live()!.since_ms : undefined));
  createEffect(
    on(heard, (broadcast) => {
      if (broadcast === undefined) return;
      const life = new AbortController();
      const player = lacks("decoder") ? undefined : new SoundPlayer(monitor);
      const project = projector(monitor, life.signal);
      const onEvent = (it: Event) => it.event === "live_frame" && (it.picture ? project(it) : player?.play(it));
      createEffect(() => player && (player.volume = volume()));
      onCleanup(() => (life.abort(), player?.close()));
      const asked = app.device.ask("live", { what: "listen" }, { onEvent, signal: life.signal });
      void app.attempt(asked).then(() => life.signal.aborted || setListening(false));
    }),
  );

  const plays = createMemo(() => !!speaking() || heard() !== undefined);
  createEffect(() => {
    if (!plays()) return;
    const meter = setInterval(() => (setLevel((was) => Math.max(peak, was - METER.fall)), (peak = 0)), METER.everyMs);
    onCleanup(() => (clearInterval(meter), setLevel(0), setHasPicture(false)));
  });

  async function start(plan: Plan) {
    const life = new AbortController();
    batch(() => (setSpeaking(life), setMuted(false), setListening(false)));
    life.signal.addEventListener("abort", () => setSpeaking());
    addEventListener("beforeunload", (leaving) => leaving.preventDefault(), { signal: life.signal });
    await app.attempt(speak(app.device, plan, { ...monitor, muted, onAir: setLive }, life));
  }

  /** Also ends what a command or another page of this device broadcasts. */
  function stop() {
    if (live()?.speaker.this_device) void app.device.ask("live", { what: "stop" }).catch(() => {});
    speaking()?.abort();
  }

  return {
    live,
    speaking,
    start,
    stop,
    muted,
    setMuted,
    listening,
    setListening,
    volume,
    setVolume,
    plays,
    level,
    canvas,
    hasPicture,
  };
}

export const StageContext = createContext<ReturnType<typeof createStage>>();
export const useStage = () => useContext(StageContext)!;
