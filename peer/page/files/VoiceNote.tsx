// Records a voice note, plays it back, and shares it as a sound file. Closing the dialog keeps what was recorded.

import { type JSX, Match, Switch, createSignal, onCleanup } from "solid-js";
import { t } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { sentence } from "../ui/sentence";
import type { Recording } from "../unsent/attachments";
import { useUnsent } from "../unsent/Unsent";
import { createObjectUrls } from "./objectUrls";
import { useSharing } from "./Sharing";

const SECONDS_MAX = 600;
/** How much a crash can lose. */
const CHUNK_MS = 1_000;
const BITS_PER_SECOND = 32_000;
/** Media types with their extensions, the preferred first. */
const FORMATS = [
  ["audio/webm;codecs=opus", "weba"],
  ["audio/ogg;codecs=opus", "ogg"],
  ["audio/mp4", "m4a"],
];

const twoDigits = (value: number) => `${value}`.padStart(2, "0");

function fileName(extension: string) {
  const now = new Date();
  const day = [now.getFullYear(), now.getMonth() + 1, now.getDate()].map(twoDigits).join("-");
  return `${t("Voice note")} ${day} ${[now.getHours(), now.getMinutes(), now.getSeconds()].map(twoDigits).join(".")}.${extension}`;
}

function explain(error: Error) {
  if (error.name === "NotAllowedError") return t("Allow the microphone for this site in the browser, and try again.");
  return error.name === "NotFoundError" ? t("This device has no microphone.") : sentence(error);
}

export function VoiceNote(props: { to?: string; onClose(): void }): JSX.Element {
  const [sharing, objectUrl] = [useSharing(), createObjectUrls()];
  const [seconds, setSeconds] = createSignal<number>();
  const [note, setNote] = createSignal<File>();
  const [failure, setFailure] = createSignal<string>();
  const stopped = new AbortController();
  const { attachments, busy } = useUnsent();
  let recording: Recording;
  let release = () => {};
  onCleanup(() => (stopped.abort(), release()));
  let sendsAtOnce = false;

  async function record() {
    const format = FORMATS.find(([type]) => window.MediaRecorder?.isTypeSupported(type));
    if (!format || !navigator.mediaDevices) throw new Error(t("this browser cannot record sound"));
    const stream = await navigator.mediaDevices.getUserMedia({ audio: true });
    let timer: ReturnType<typeof setInterval> | undefined;
    try {
      // The dialog may have closed while the browser asked for permission.
      if (stopped.signal.aborted) return;
      const recorder = new MediaRecorder(stream, { mimeType: format[0], audioBitsPerSecond: BITS_PER_SECOND });
      const recorded = new Promise((resolve) => (recorder.onstop = resolve));
      recorder.ondataavailable = ({ data }) => data.size && recording.append(data);
      stopped.signal.onabort = () => recorder.stop();
      recorder.start(CHUNK_MS);
      recording = attachments.record(fileName(format[1]), format[0], props.to);
      release = busy.hold(recording.id);
      const began = performance.now();
      setSeconds(0);
      timer = setInterval(
        () => setSeconds(Math.floor((performance.now() - began) / 1000)) >= SECONDS_MAX && stopped.abort(),
        250,
      );
      await recorded;
      const file = recording.file();
      if (!file.size) {
        attachments.remove(recording.id);
        throw new Error(t("nothing was recorded"));
      }
      if (sendsAtOnce) send(file);
      else setNote(file);
    } finally {
      clearInterval(timer);
      stream.getTracks().forEach((track) => track.stop());
    }
  }
  record().catch((error) => setFailure(explain(error)));

  function send(file: File) {
    sharing.offer(recording.id, [{ path: [file.name], file }]);
    props.onClose();
  }
  function stopAndSend() {
    sendsAtOnce = true;
    stopped.abort();
  }
  const focus = (button: HTMLElement) => queueMicrotask(() => button.focus());

  return (
    <Dialog
      title={props.to ? t("Voice note to {name} alone", { name: props.to }) : t("Voice note")}
      onClose={props.onClose}
    >
      <Switch fallback={<p role="status">{t("Waiting for the microphone…")}</p>}>
        <Match when={failure()}>
          <p class="note bad" role="alert" dir="auto">
            {failure()}
          </p>
        </Match>
        <Match when={note()} keyed>
          {(file) => (
            <div class="files-player stack">
              <audio controls src={objectUrl(file)} aria-label={t("Your recording")} />
              <div class="row">
                <button ref={focus} class="primary" onClick={() => send(file)}>
                  {t("Send voice note")}
                </button>
                <button onClick={() => (attachments.remove(recording.id), props.onClose())}>{t("Discard")}</button>
              </div>
            </div>
          )}
        </Match>
        <Match when={seconds() !== undefined}>
          <div class="row">
            <p class="grow files-recording" role="timer">
              {t("Recording {time}", { time: `${Math.floor(seconds()! / 60)}:${twoDigits(seconds()! % 60)}` })}
            </p>
            <button ref={focus} onClick={() => stopped.abort()}>
              {t("Stop")}
            </button>
            <button class="primary" onClick={stopAndSend}>
              {t("Send")}
            </button>
          </div>
        </Match>
      </Switch>
    </Dialog>
  );
}
