// Broadcasting: sound becomes Opus packets, pictures become JPEG files, as many as the cap on the upload has room for.

import type { LiveView } from "../api";
import type { Device } from "../device";
import { t } from "../i18n";
import { type Monitor, PICTURE_BYTES_MAX, levelOf, toBase64 } from "./media";
import { type Choice, type Source, openSource, until } from "./sources";
import tapUrl from "./tap.worklet.js?url";

export type Plan = Choice & { title: string; uploadBitsPerSecond: number };
export type Studio = Monitor & { muted(): boolean; onAir(live: LiveView): void };
type Send = (picture: boolean, at_us: number, bytes: Uint8Array) => Promise<unknown>;

const SPEECH_BITS_PER_SECOND = 32_000;
const MUSIC_BITS_PER_SECOND = 96_000;
/** Parity and headers make a picture so much longer, and add so much to sound. */
const PICTURE_GROWTH = 1.8;
const SOUND_OVERHEAD_BITS_PER_SECOND = 140_000;
const PICTURE_PAUSE_MS = { least: 80, most: 10_000 };
const QUALITIES = [0.6, 0.35, 0.15, 0.05];
/** Frames that the device has not taken yet; more are left out. */
const UNANSWERED_MAX = 50;

/** Broadcasts until `life` aborts, the source ends, or the device ends it. */
export async function speak(device: Device, plan: Plan, studio: Studio, life: AbortController) {
  const { signal } = life;
  let live: LiveView | undefined;
  const unanswered = new Set<Promise<unknown>>();
  let flushing = false;
  let failure: unknown;
  const fail = (error: unknown) => signal.aborted || ((failure = error), life.abort());
  const send: Send = async (picture, at_us, bytes) => {
    if (signal.aborted || (unanswered.size >= UNANSWERED_MAX && (picture || !flushing))) return;
    // If the broadcast is over, the answer to its start says why.
    const asked = device
      .ask("live", { what: "frame", picture, at_us: Math.round(at_us), data: toBase64(bytes) })
      .catch(() => {});
    unanswered.add(asked);
    await asked;
    unanswered.delete(asked);
  };
  try {
    const source = await openSource(plan, life);
    const sound = source.sounds.length > 0;
    const encoding = sound ? await encodeSound(source, studio, send, fail, signal) : undefined;
    source.flush = async () => {
      flushing = true;
      await encoding?.flush();
      await Promise.all(unanswered);
    };
    const bytesPerSecond = () => {
      const copies = Math.max(1, live!.sent_bytes / live!.stream_bytes || 0);
      const left = plan.uploadBitsPerSecond / copies - (sound ? SOUND_OVERHEAD_BITS_PER_SECOND + bitrateOf(source) : 0);
      return Math.max(left, 1) / PICTURE_GROWTH / 8;
    };
    const begin = async () => {
      encoding?.begin();
      await source.player?.play();
      await encodePictures(source, studio, send, bytesPerSecond, signal);
    };
    const programme = { title: plan.title, sound, pictures: !!source.picture };
    await device.ask(
      "live",
      { what: "start", ...programme, upload_bits_per_second: plan.uploadBitsPerSecond },
      {
        signal,
        onEvent(event) {
          if (event.event !== "on_air") return;
          if (!live) begin().catch(fail);
          studio.onAir((live = event));
        },
      },
    );
  } catch (error) {
    fail(error);
  }
  life.abort();
  if (failure) throw failure;
}

const bitrateOf = (source: Source) => (source.music ? MUSIC_BITS_PER_SECOND : SPEECH_BITS_PER_SECOND);

/** Returns the controls that start the encoding, and that end it after all the sound heard so far. */
async function encodeSound(
  source: Source,
  studio: Studio,
  send: Send,
  fail: (error: unknown) => void,
  signal: AbortSignal,
) {
  // At the sound card's own rate: not every browser connects a microphone to another.
  const context = new AudioContext();
  until(signal, () => context.close());
  const shape = { sampleRate: context.sampleRate, numberOfChannels: source.music ? 2 : 1 };
  const config = { codec: "opus", bitrate: bitrateOf(source), ...shape };
  if (!(await AudioEncoder.isConfigSupported(config)).supported) throw new Error(t("This browser cannot encode Opus."));
  await context.audioWorklet.addModule(tapUrl);
  let [heardUs, sentUs] = [0, 0];
  const encoder = new AudioEncoder({
    error: fail,
    output(chunk) {
      const packet = new Uint8Array(chunk.byteLength);
      chunk.copyTo(packet);
      void send(false, sentUs, packet);
      sentUs += chunk.duration || 20_000;
    },
  });
  until(signal, () => encoder.state === "closed" || encoder.close());
  encoder.configure(config);
  const channels = shape.numberOfChannels;
  const tap = new AudioWorkletNode(context, "tap", {
    channelCount: channels,
    channelCountMode: "explicit",
    processorOptions: { channels },
  });
  for (const it of source.sounds) {
    (it instanceof MediaStream ? context.createMediaStreamSource(it) : context.createMediaElementSource(it)).connect(
      tap,
    );
  }
  // It says nothing there, but only what leads to the loudspeaker is sure to run.
  tap.connect(context.destination);
  let begun = false;
  let onTapFlushed: (() => void) | undefined;
  tap.port.onmessage = ({ data }: MessageEvent<Float32Array<ArrayBuffer> | null>) => {
    if (!data) {
      begun = false;
      return onTapFlushed?.();
    }
    if (!begun || signal.aborted || (encoder.encodeQueueSize > UNANSWERED_MAX && !onTapFlushed)) return;
    if (studio.muted()) data.fill(0);
    studio.hear(levelOf(data));
    const numberOfFrames = data.length / channels;
    const piece = new AudioData({
      format: "f32-planar",
      ...shape,
      numberOfFrames,
      timestamp: Math.round(heardUs),
      data,
    });
    heardUs += (numberOfFrames * 1e6) / shape.sampleRate;
    encoder.encode(piece);
    piece.close();
  };
  return {
    begin: () => void (begun = true),
    async flush() {
      await new Promise<void>((flushed) => {
        onTapFlushed = flushed;
        tap.port.postMessage("flush");
      });
      await encoder.flush();
    },
  };
}

async function encodePictures(
  { picture, sideMax }: Source,
  studio: Studio,
  send: Send,
  bytesPerSecond: () => number,
  signal: AbortSignal,
) {
  const start = performance.now();
  let last = new Uint8Array();
  let timer: Worker | undefined;
  signal.addEventListener("abort", () => timer?.terminate());
  while (picture && !signal.aborted) {
    const [taken, moves] = [performance.now(), picture instanceof HTMLVideoElement];
    const [width, height] =
      picture instanceof HTMLVideoElement ? [picture.videoWidth, picture.videoHeight] : [picture.width, picture.height];
    const scale = Math.min(1, sideMax / Math.max(width, height));
    studio.show(picture, Math.ceil(width * scale), Math.ceil(height * scale));
    const bytes = await jpegOf(studio.canvas);
    // The device repeats a picture that stands still.
    if (bytes?.some((byte, at) => byte !== last[at])) await send(true, (taken - start) * 1000, (last = bytes));
    if (!moves || signal.aborted) return;
    const pause = Math.min(
      Math.max((last.length / bytesPerSecond()) * 1000, PICTURE_PAUSE_MS.least),
      PICTURE_PAUSE_MS.most,
    );
    const worker = (timer ??= new Worker(new URL("./timer.worker.ts", import.meta.url), { type: "module" }));
    await new Promise((due, failed) => {
      [worker.onmessage, worker.onerror] = [due, () => failed(new Error(t("the page could not load its timer")))];
      worker.postMessage(taken + pause - performance.now());
    });
  }
}

/** In the best quality that a broadcast takes. */
async function jpegOf(canvas: HTMLCanvasElement) {
  for (const quality of QUALITIES) {
    const blob = await new Promise<Blob | null>((made) => canvas.toBlob(made, "image/jpeg", quality));
    if (blob && blob.size <= PICTURE_BYTES_MAX) return new Uint8Array(await blob.arrayBuffer());
  }
}
