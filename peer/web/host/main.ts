// The page with a device inside: starts the worker, and lends it this thread's WebRTC.

import type { HomeView } from "../../page/api";
import type { Device, HeldFile, Options } from "../../page/device";
import { Lines } from "../../page/device/lines";
import { list, t } from "../../page/i18n";
import { setLoadProgress } from "../../page/shell/host";
import { start } from "../../page/start";
import { hasBeenHere } from "../../page/welcome/returning";
import { deviceName } from "./device-name";
import { examine } from "./doctor";
import { eraseStorage } from "./erase";
import { Link } from "./links";
import { loadCluster, loadProgram } from "./loading";
import type { FromWorker, ToWorker } from "./messages";
import * as otherTabs from "./other-tabs";
import { forget } from "./storage";
import { unsent } from "./unsent";
import { switchToNewestBuild, watchForUpdates } from "./updates";
import { PUSH_TEXT, storePushText } from "./push-text";

/** A frame so large, so lately, means that somebody is downloading. */
const SERVING = { frame_bytes: 16 << 10, ms: 3_000 };

function heldFile([path, bytes]: [string[], Blob]): HeldFile {
  // Under any other type, opening its address would run what somebody has sent as a page of this origin.
  const blob = bytes.slice(0, bytes.size, "application/octet-stream");
  let url: string | undefined;
  return { path, bytes: blob.size, blob: async () => blob, url: async () => (url ??= URL.createObjectURL(blob)) };
}

/** What a device without an account reports, so that the first form need not wait for the device. */
const emptyHome = (): HomeView => ({
  tab: true,
  server: null,
  account: null,
  pools: [],
  open_pool: null,
  device_name: deviceName(),
  downloads_folder: "",
  previews_folder: "",
});

/** Collects what the worker needs to start the device. */
async function loadStartMessage(): Promise<ToWorker> {
  const fails = (why: string) => (error: Error) => Promise.reject(new Error(`${why} (${error.message})`));
  setLoadProgress(0);
  const [program, cluster] = await Promise.all([
    loadProgram().catch(fails(t("Rockpool's program could not be loaded."))),
    loadCluster().catch(fails(t("The server can't be reached."))),
  ]);
  return { type: "start", program, cluster, deviceName: deviceName() };
}

/** The name is that of `pack_name` in src/files/copies.rs. */
async function hasCopy(pool: string, offer: string) {
  const file = navigator.storage.getDirectory().then((folder) => folder.getFileHandle(`${pool}-offer-${offer}`));
  return file.then(Boolean, () => false);
}

async function connect(): Promise<Device> {
  if (!isSecureContext)
    throw new Error(t("Browsers let a page keep keys only over HTTPS. Ask the operator for that address."));
  const needs = {
    WebRTC: window.RTCPeerConnection,
    WebAssembly: window.WebAssembly,
    [t("storage for files")]: navigator.storage?.getDirectory,
    "Web Locks": navigator.locks,
  };
  const lacks = Object.entries(needs).flatMap(([name, it]) => (it ? [] : [name]));
  if (lacks.length)
    throw new Error(
      t("This browser has no {names}. Switch it on, or use a recent Firefox or Chrome.", { names: list(lacks) }),
    );

  const worker = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
  const post = (message: ToWorker, moved: Transferable[] = []) => worker.postMessage(message, moved);
  let [onLocked, onReady] = [() => {}, () => {}];
  const locked = new Promise<void>((resolve) => (onLocked = resolve));
  const ready = new Promise<void>((resolve) => (onReady = resolve));
  const lines = new Lines((line) => void ready.then(() => post({ type: "line", line })));
  const links = new Map<number, Link>();
  let served = -Infinity;
  // What others are downloading from here would be lost to them.
  addEventListener("beforeunload", (leaving) => performance.now() - served < SERVING.ms && leaving.preventDefault());
  worker.onerror = ({ message }) =>
    lines.close(t("Rockpool has stopped. ({reason})", { reason: message ?? t("it could not be loaded") }));
  void lines.lost.then(() => {
    worker.terminate();
    links.forEach((link) => link.command({ command: "close" }));
    otherTabs.onStopped();
  });
  worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
    if (data.type === "waiting") return otherTabs.onWaiting();
    if (data.type === "locked") return (otherTabs.onLocked(), onLocked());
    if (data.type === "ready") return (setLoadProgress(), onReady());
    if (data.type === "lost") return lines.close(data.detail ? `${t(data.why)} (${data.detail})` : data.why);
    if (data.type === "line") return lines.receive(data.line);
    if (data.type === "link" && !links.has(data.link)) links.set(data.link, new Link(data.link, post));
    const link = links.get(data.link);
    if (!link) return;
    if (data.type === "frame" && data.frame.byteLength >= SERVING.frame_bytes) served = performance.now();
    if (data.type === "frame") return link.send(data.reliable, data.frame);
    if (data.type === "read") return (link.unread -= data.weight);
    link.command(data.command);
    if (data.command.command === "close") links.delete(data.link);
  };
  void ready.then(() => addEventListener("online", () => post({ type: "woke" })));

  otherTabs.onStarting(() => lines.close(t("Rockpool is open in another tab.")));
  const [loaded, mayStart] = [loadStartMessage(), locked.then(switchToNewestBuild)];
  Promise.all([loaded, mayStart]).then(
    ([message]) => post(message),
    (error) => lines.close(error.message),
  );
  // Afterwards, so that the service worker finds the files in the HTTP cache. Also after a failure, which an update may fix.
  void Promise.race([ready, lines.lost]).then(() => watchForUpdates(otherTabs.holdsLock));

  const isFirstVisit = !hasBeenHere();
  const failed = lines.lost.then((why) => Promise.reject(new Error(why)));
  await Promise.race([isFirstVisit ? mayStart : ready, failed]);

  return {
    lost: lines.lost,
    homeWhileStarting: isFirstVisit ? emptyHome() : undefined,
    hasCopy,
    unsent,
    erase() {
      otherTabs.dismissOthers();
      worker.terminate();
      return eraseStorage().then(
        () => location.reload(),
        () => lines.close(t("Not everything could be erased. Clear this site's data in the browser's settings.")),
      );
    },
    deleteDownloads: forget,
    ask: (async (kind: string, fields: object, options?: Options) => {
      return kind === "doctor" ? examine(lines.ask(kind, fields, options)) : lines.ask(kind, fields, options);
    }) as Device["ask"],
    offer(picked, options) {
      const name = crypto.randomUUID();
      post({ type: "picked", name, picked: picked.map(({ path, file }) => ({ path: [...path], file })) });
      if (options?.preview)
        return lines.ask("send_captioned", { paths: [name], to: options.to, preview: options.preview }, options);
      return lines.ask(options?.to ? "whisper_files" : "send", { paths: [name], to: options?.to }, options);
    },
    files: (offer) =>
      new Promise((resolve) => {
        const { port1, port2 } = new MessageChannel();
        port1.onmessage = ({ data }) => (port1.close(), resolve(data.map(heldFile)));
        post({ type: "held", offer, answer: port2 }, [port2]);
      }),
  };
}

// Without a cache there is no service worker either.
storePushText(t(PUSH_TEXT)).catch(() => {});
start(connect);
