// What can be broadcast: a microphone, a camera, a screen, a file. Each is let go of when its broadcast ends.

import { isDesktop } from "../desktop/shell";
import { t } from "../i18n";
import { type SourceKind, lacks } from "./media";

export type Choice = { kind: SourceKind; file?: File; microphone: boolean };
type Input = Exclude<SourceKind, "file">;

export interface Source {
  sounds: (MediaStream | HTMLMediaElement)[];
  /** Stereo at a higher rate, rather than speech. */
  music: boolean;
  picture?: HTMLVideoElement | HTMLImageElement;
  /** Pixels on a picture's longer side: a screen has to be read, a face has to move. */
  sideMax: number;
  /** To be played once the broadcast is on. */
  player?: HTMLMediaElement;
  /** Set by the broadcast: sends the sound that is still queued when a file has played to its end. */
  flush?: () => Promise<unknown>;
}

const FLUSH_TIMEOUT_MS = 10_000;

/** Calls `release` when `signal` aborts; if it has already, at once, and throws. */
export function until(signal: AbortSignal, release: () => unknown) {
  if (signal.aborted) release();
  signal.throwIfAborted();
  signal.addEventListener("abort", release);
}

/** Asks the browser for what was chosen. Aborts `life` when that ends by itself. */
export async function openSource({ kind, file, microphone }: Choice, life: AbortController): Promise<Source> {
  const hasEncoder = !lacks("encoder");
  const source: Source = { sounds: [], music: kind === "file", sideMax: kind === "screen" ? 1600 : 640 };
  const take = async (what: Input, asked: Promise<MediaStream>) => {
    const stream = await asked.catch((error) => Promise.reject(new Error(refusal(what, error))));
    until(life.signal, () => stream.getTracks().forEach((track) => track.stop()));
    for (const track of stream.getTracks()) track.onended = () => life.abort();
    if (stream.getAudioTracks().length) source.sounds.push(stream);
    if (!stream.getVideoTracks().length) return;
    source.picture = Object.assign(document.createElement("video"), {
      srcObject: stream,
      muted: true,
      playsInline: true,
    });
    source.player = source.picture;
  };
  const devices = navigator.mediaDevices;
  if (kind === "file") await openFile(file!, source, life);
  if (kind === "screen") await take("screen", devices.getDisplayMedia({ video: { frameRate: 10 }, audio: hasEncoder }));
  if (kind === "camera") await take("camera", devices.getUserMedia({ video: { width: 640, frameRate: 15 } }));
  if (hasEncoder && (kind === "microphone" || microphone))
    await take("microphone", devices.getUserMedia({ audio: true }));
  return source;
}

async function openFile(file: File, source: Source, life: AbortController) {
  const element = file.type.startsWith("image/") ? new Image() : document.createElement("video");
  const url = URL.createObjectURL(file);
  until(life.signal, () => URL.revokeObjectURL(url));
  await new Promise((loaded, failed) => {
    element.onload = element.onloadedmetadata = loaded;
    element.onerror = () =>
      failed(new Error(t("This browser cannot play that file. Choose sound, a film or a picture.")));
    element.src = url;
  });
  if (element instanceof HTMLImageElement) return void Object.assign(source, { picture: element, sideMax: 1600 });
  until(life.signal, () => element.pause());
  const stop = () => life.abort();
  element.onerror = stop;
  element.onended = () => {
    if (!source.flush) return stop();
    setTimeout(stop, FLUSH_TIMEOUT_MS);
    source.flush().then(stop, stop);
  };
  element.playsInline = true;
  element.muted = !!lacks("encoder");
  if (element.muted && !element.videoWidth) throw new Error(lacks("encoder"));
  if (!element.muted) source.sounds.push(element);
  if (element.videoWidth) source.picture = element;
  source.player = element;
}

function refusal(what: Input, { name }: DOMException): string {
  const input = { microphone: t("microphone"), camera: t("camera"), screen: t("screen") }[what];
  if (name === "NotFoundError") return t("No {input} was found. Connect one, or choose something else.", { input });
  if (name !== "NotAllowedError")
    return t("The {input} cannot be used just now. Another program may have it.", { input });
  if (what === "screen") return t("No screen was shared.");
  return isDesktop
    ? t("This page may not use the {input}. Try again, and choose Allow.", { input })
    : t("This page may not use the {input}. Allow it beside the address, and try again.", { input });
}
