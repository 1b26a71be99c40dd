// Reads a QR code with the camera. No frame leaves the page.

import { type JSX, Show, createSignal, onCleanup, onMount } from "solid-js";
import { t } from "../i18n";

const FRAME_PAUSE_MS = 150;

type Reader = (video: HTMLVideoElement) => Promise<string | undefined>;

/** The Shape Detection API, which TypeScript's library lacks. */
interface DetectorClass {
  new (options: { formats: string[] }): { detect(source: HTMLVideoElement): Promise<{ rawValue: string }[]> };
  getSupportedFormats(): Promise<string[]>;
}

/** Uses the browser's detector, or loads a decoder where it has none. */
async function createReader(): Promise<Reader> {
  const Detector = (window as Window & { BarcodeDetector?: DetectorClass }).BarcodeDetector;
  if (Detector && (await Detector.getSupportedFormats()).includes("qr_code")) {
    const detector = new Detector({ formats: ["qr_code"] });
    return async (video) => (await detector.detect(video)).at(0)?.rawValue;
  }
  const { decodeQR } = await import("qr/decode.js");
  const canvas = document.createElement("canvas");
  const context = canvas.getContext("2d", { willReadFrequently: true })!;
  return (video) => {
    [canvas.width, canvas.height] = [video.videoWidth, video.videoHeight];
    context.drawImage(video, 0, 0);
    const { width, height, data } = context.getImageData(0, 0, canvas.width, canvas.height);
    try {
      return Promise.resolve(decodeQR({ width, height, data }));
    } catch {
      // The frame has no readable code.
      return Promise.resolve(undefined);
    }
  };
}

function explain(error: unknown): string {
  const name = error instanceof Error ? error.name : "";
  if (name === "NotAllowedError") return t("The camera is blocked. Allow it in the browser's settings for this site.");
  if (name === "NotFoundError") return t("This device has no camera.");
  return t("Scanning does not work here. Close other apps that use the camera, or do without it.");
}

/** The camera is on for as long as this is rendered. */
function Camera(props: { onText: (text: string) => void; onFailure: (why: string) => void }): JSX.Element {
  let video!: HTMLVideoElement;
  let stream: MediaStream | undefined;
  let isShown = true;
  const release = () => stream?.getTracks().forEach((track) => track.stop());
  onCleanup(() => {
    isShown = false;
    release();
  });

  async function scan() {
    stream = await navigator.mediaDevices.getUserMedia({ video: { facingMode: "environment", width: 1280 } });
    if (!isShown) return release();
    video.srcObject = stream;
    const [read] = await Promise.all([createReader(), video.play()]);
    while (isShown) {
      const text = video.videoWidth ? await read(video) : undefined;
      if (text && isShown) return props.onText(text);
      await new Promise((resume) => setTimeout(resume, FRAME_PAUSE_MS));
    }
  }
  onMount(() => void scan().catch((error: unknown) => isShown && props.onFailure(explain(error))));
  return <video ref={(it) => (video = it)} class="ui-camera" aria-hidden="true" muted playsinline />;
}

/** A button that switches the camera on until it has read a code. */
export function Scanner(props: { onText: (text: string, form: HTMLFormElement | null) => void }): JSX.Element {
  const [isOn, setOn] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  let button!: HTMLButtonElement;
  function stop(why?: string) {
    setOn(false);
    setFailure(why);
  }
  function toggle() {
    setFailure();
    setOn(!isOn());
  }
  function found(text: string) {
    stop();
    props.onText(text, button.form);
  }
  return (
    <Show when={"mediaDevices" in navigator}>
      <button type="button" ref={(it) => (button = it)} onClick={toggle}>
        {isOn() ? t("Stop scanning") : t("Scan a QR code")}
      </button>
      <Show when={isOn()}>
        <Camera onText={found} onFailure={stop} />
      </Show>
      <Show when={failure()}>
        <p class="note warn" role="alert" dir="auto">
          {failure()}
        </p>
      </Show>
    </Show>
  );
}

/** Fills a field of its form. It does not submit, since anybody can put up a QR code. */
export function ScanInto(props: { field: string }): JSX.Element {
  function fill(text: string, form: HTMLFormElement | null) {
    const input = form?.elements.namedItem(props.field);
    if (!(input instanceof HTMLInputElement)) return;
    input.value = text;
    input.focus();
  }
  return <Scanner onText={fill} />;
}
