// Listening: frames come in order but not on the beat, and are put end to end on the sound card's clock.
//
// Sound begins a margin ahead of that clock. Each time it runs dry the margin grows, and it shrinks slowly while all goes well;
// what piles up far beyond it is left out. That also evens out two clocks that differ in speed.

import type { FrameView } from "../api";
import { type Monitor, fromBase64, levelOf } from "./media";

const RATE = 48_000;
const MARGIN_S = { least: 0.08, most: 0.6, growth: 0.04, decay: 0.00002 };
const PILE_S_MAX = 0.25;
const DECODING_MAX = 100;
/** A small file may claim to be a huge picture. */
const PIXELS_MAX = 4096 * 4096;

export class SoundPlayer {
  #context = new AudioContext({ sampleRate: RATE });
  #gain = new GainNode(this.#context);
  #decoder?: AudioDecoder;
  /** The places in the broadcast of the frames that are being decoded, in seconds. */
  #places: number[] = [];
  #margin = MARGIN_S.least;
  /** Where the last frame ends: on the sound card's clock, and in the broadcast. */
  #end = { here: 0, there: 0 };

  constructor(private monitor: Monitor) {
    this.#gain.connect(this.#context.destination);
  }

  set volume(volume: number) {
    this.#gain.gain.value = volume ** 2;
  }

  play({ at_us, data }: FrameView) {
    // A frame that can't be decoded closes its decoder, and one that gives nothing would hold its place for good.
    if (this.#decoder?.state !== "configured" || this.#places.length > DECODING_MAX) {
      this.#closeDecoder();
      this.#decoder = new AudioDecoder({ output: (sound) => this.#schedule(sound), error() {} });
      this.#decoder.configure({ codec: "opus", sampleRate: RATE, numberOfChannels: 2 });
    }
    this.#places.push(at_us / 1e6);
    this.#decoder.decode(new EncodedAudioChunk({ type: "key", timestamp: at_us, data: fromBase64(data) }));
  }

  #schedule(sound: AudioData) {
    const buffer = this.#context.createBuffer(sound.numberOfChannels, sound.numberOfFrames, sound.sampleRate);
    for (let planeIndex = 0; planeIndex < sound.numberOfChannels; planeIndex++) {
      sound.copyTo(buffer.getChannelData(planeIndex), { planeIndex, format: "f32-planar" });
    }
    sound.close();
    this.monitor.hear(levelOf(buffer.getChannelData(0)));
    const [now, place] = [this.#context.currentTime, this.#places.shift() ?? this.#end.there];
    let when = this.#end.here + Math.max(0, place - this.#end.there);
    this.#end.there = place + buffer.duration;
    this.#margin = Math.max(this.#margin - MARGIN_S.decay, MARGIN_S.least);
    if (when <= now) {
      if (this.#end.here > 0) this.#margin = Math.min(this.#margin + MARGIN_S.growth, MARGIN_S.most);
      when = now + this.#margin;
    }
    if (when > now + this.#margin + PILE_S_MAX) return;
    when = Math.round(when * RATE) / RATE;
    const source = new AudioBufferSourceNode(this.#context, { buffer });
    source.connect(this.#gain);
    source.start(when);
    this.#end.here = when + buffer.duration;
  }

  #closeDecoder() {
    if (this.#decoder?.state === "configured") this.#decoder.close();
    this.#places = [];
  }

  close() {
    this.#closeDecoder();
    void this.#context.close();
  }
}

/** Answers what shows pictures until `signal` aborts: one at a time, and of those that wait only the newest. */
export function projector(monitor: Monitor, signal: AbortSignal) {
  let newest: FrameView | undefined;
  let busy = false;
  return async (frame: FrameView) => {
    newest = frame;
    if (busy) return;
    for (busy = true; newest;) {
      // Browsers tell the three formats apart by themselves; the type keeps it from being taken for SVG.
      const src = URL.createObjectURL(new Blob([fromBase64(newest.data)], { type: "image/jpeg" }));
      const image = new Image();
      newest = undefined;
      await new Promise((done) => Object.assign(image, { onload: done, onerror: done, src }));
      const pixels = image.naturalWidth * image.naturalHeight;
      if (pixels > 0 && pixels <= PIXELS_MAX && !signal.aborted) monitor.show(image, image.width, image.height);
      URL.revokeObjectURL(src);
    }
    busy = false;
  };
}
