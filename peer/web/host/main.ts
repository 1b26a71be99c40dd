// The page with a device inside: starts the worker, and lends it this thread's WebRTC.

import type { Device, HeldFile, Options } from "../../page/device";
import { Lines } from "../../page/device/lines";
import { start } from "../../page/start";
import { examine } from "./doctor";
import { eraseStorage } from "./erase";
import { Link } from "./links";
import type { FromWorker, ToWorker } from "./messages";
import { forget } from "./storage";

/** A frame so large, so lately, means that somebody is downloading. */
const SERVING = { frame_bytes: 16 << 10, ms: 3_000 };

function heldFile([path, bytes]: [string[], Blob]): HeldFile {
  // Under any other type, opening its address would run what somebody has sent as a page of this origin.
  const blob = bytes.slice(0, bytes.size, "application/octet-stream");
  let url: string | undefined;
  return { path, bytes: blob.size, blob: async () => blob, url: async () => (url ??= URL.createObjectURL(blob)) };
}

async function connect(): Promise<Device> {
  if (!isSecureContext)
    throw new Error("Browsers let a page keep keys only over HTTPS. Ask the operator for that address.");
  const needs = {
    WebRTC: window.RTCPeerConnection,
    WebAssembly: window.WebAssembly,
    "storage for files": navigator.storage?.getDirectory,
    "Web Locks": navigator.locks,
  };
  const lacks = Object.entries(needs).flatMap(([name, it]) => (it ? [] : [name]));
  if (lacks.length)
    throw new Error(`This browser has no ${lacks.join(" and no ")}. Switch it on, or use a recent Firefox or Chrome.`);

  const worker = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
  const post = (message: ToWorker, moved: Transferable[] = []) => worker.postMessage(message, moved);
  const lines = new Lines((line) => post({ type: "line", line }));
  const links = new Map<number, Link>();
  let served = -Infinity;
  // What others are downloading from here would be lost to them.
  addEventListener("beforeunload", (leaving) => performance.now() - served < SERVING.ms && leaving.preventDefault());
  worker.onerror = ({ message }) => lines.close(`Rockpool has stopped. (${message ?? "it could not be loaded"})`);
  await new Promise((ready, failed) => {
    lines.lost.then((why) => {
      worker.terminate();
      links.forEach((link) => link.command({ command: "close" }));
      failed(new Error(why));
    });
    worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
      if (data.type === "ready") return ready(null);
      if (data.type === "lost") return lines.close(data.why);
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
  });
  addEventListener("online", () => post({ type: "woke" }));

  return {
    lost: lines.lost,
    erase() {
      worker.terminate();
      return eraseStorage().then(
        () => location.reload(),
        () => lines.close("Not everything could be erased. Clear this site's data in the browser's settings."),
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

start(connect);
