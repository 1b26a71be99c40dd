// What speaking and listening share: bounds, what this browser can do, and bytes in lines.

import { t } from "../i18n";

/** As in proto/src/limits.rs. */
export const PICTURE_BYTES_MAX = 256 * 1024;
export const TITLE_CHARS_MAX = 80;

export type SourceKind = "microphone" | "camera" | "screen" | "file";

/** Why this browser can't do that, if it can't. */
export function lacks(what: SourceKind | "encoder" | "decoder"): string | undefined {
  const devices = navigator.mediaDevices as Partial<MediaDevices> | undefined;

  switch (what) {
    case "decoder":
      return "AudioDecoder" in window
        ? undefined
        : t(
            "This browser cannot play live sound: it lacks WebCodecs. Chrome, Edge and Firefox on a computer can. Pictures work.",
          );
    case "encoder":
      return "AudioEncoder" in window
        ? undefined
        : t(
            "This browser cannot broadcast sound: it lacks WebCodecs. Chrome, Edge and Firefox on a computer can. Pictures work.",
          );
    case "microphone":
      return lacks("encoder") ?? lacks("camera");
    case "camera":
      return devices?.getUserMedia ? undefined : t("This browser gives pages no microphone or camera.");
    case "screen":
      return devices?.getDisplayMedia ? undefined : t("This browser cannot share its screen.");
  }
}

const ARGUMENTS_MAX = 8192;
export function toBase64(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += ARGUMENTS_MAX)
    text += String.fromCharCode(...bytes.subarray(at, at + ARGUMENTS_MAX));
  return btoa(text);
}

export function fromBase64(data: string) {
  const text = atob(data);
  return new Uint8Array(text.length).map((_, at) => text.charCodeAt(at));
}

const METER_RANGE_DB = 60;
/** The peak of some samples as a meter shows it, from 0 to 1. */
export function levelOf(samples: Float32Array): number {
  const peak = samples.reduce((most, sample) => Math.max(most, Math.abs(sample)), 0);
  return Math.min(1, Math.max(0, 1 + (20 * Math.log10(peak)) / METER_RANGE_DB)) || 0;
}

/** Where a broadcast is seen, by speaker and listener alike. */
export interface Monitor {
  readonly canvas: HTMLCanvasElement;
  /** Draws a picture in this size. */
  show(picture: CanvasImageSource, width: number, height: number): void;
  hear(level: number): void;
}
