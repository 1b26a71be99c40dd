// The worker in which the device runs, and what it has of the browser: the other side of src/browser.rs.

import load, { Tab } from "../../../.build/tab/rockpool_web";
import type { Picked } from "../../page/device";
import { msg } from "../../page/i18n/msg";
import { type FromWorker, type ToWorker, weight } from "./messages";
import { openStorage } from "./storage";

/** A tick that comes this late means that the device has slept. */
const TICK_MS = 1_000;
const SLEPT_MS = 15_000;
/** The page's thread hears what was read of a link in steps of this. */
const READ_STEP = 1 << 20;

const post = (message: FromWorker, transfer: Transferable[] = []) => postMessage(message, { transfer });
const dropped = new Map<string, Picked[]>();
const read = new Map<number, number>();

/** Two tabs with one set of keys would write one chain twice. The lock is held until this one ends. */
const beAlone = () =>
  new Promise((resolve, reject) => {
    const hold = () => new Promise(() => resolve(null));
    const wait = () => (post({ type: "waiting" }), navigator.locks.request("rockpool", hold));
    navigator.locks.request("rockpool", { ifAvailable: true }, (lock) => (lock ? hold() : wait())).catch(reject);
  });

function socket(path: string) {
  const socket = new WebSocket(`${origin.replace("http", "ws")}${path}`);
  socket.binaryType = "arraybuffer";
  const opened = new Promise((resolve) => (socket.onopen = resolve));
  const incoming = new ReadableStream({
    start(stream) {
      socket.onmessage = ({ data }) => stream.enqueue(typeof data === "string" ? data : new Uint8Array(data));
      socket.onclose = () => stream.close();
    },
  }).getReader();
  return {
    send: (message: string | Uint8Array) =>
      void opened.then(() => socket.readyState === WebSocket.OPEN && socket.send(message)),
    next: async () => (await incoming.read()).value,
    // The usual code would say goodbye, and the others would not wait for this device to come back.
    close: () => socket.close(4000),
  };
}

const browser = {
  socket,
  line: (line: string) => post({ type: "line", line }),
  crashed: (why: string) =>
    post({ type: "lost", why: msg("Rockpool stopped because of a bug. Your messages are kept."), detail: why }),
  link(link: number, json: string) {
    const command = JSON.parse(json);
    if (command.command === "close") read.delete(link);
    post({ type: "link", link, command });
  },
  send(link: number, reliable: boolean, bytes: Uint8Array) {
    const frame = bytes.slice().buffer;
    post({ type: "frame", link, reliable, frame }, [frame]);
  },
  handled(link: number, bytes: number) {
    const sum = (read.get(link) ?? 0) + weight(bytes);
    read.set(link, sum < READ_STEP ? sum : 0);
    if (sum >= READ_STEP) post({ type: "read", link, weight: sum });
  },
  picked(name: string) {
    const picked = dropped.get(name) ?? [];
    dropped.delete(name);
    return picked;
  },
};

function take(tab: Tab, message: ToWorker) {
  switch (message.type) {
    case "line":
      return tab.request(message.line);
    case "picked":
      return dropped.set(message.name, message.picked);
    case "held":
      return tab.held(message.offer).then((files) => message.answer.postMessage(files));
    case "link":
      return tab.link(message.link, JSON.stringify(message.event));
    case "woke":
      return tab.woke();
    case "frame":
      return tab.frame(message.link, message.reliable, new Uint8Array(message.frame));
  }
}

async function start() {
  const fails = (why: string) => (error: Error) => Promise.reject(new Error(why, { cause: error.message }));
  const refused = fails(
    msg(
      "This window can't store data, so it can't be a device. Use one that is not private, and allow this site to store data.",
    ),
  );
  await beAlone().catch(refused);
  const storage = await openStorage().catch(refused);
  const { program, cluster, deviceName } = await new Promise<Extract<ToWorker, { type: "start" }>>((resolve) => {
    onmessage = ({ data }) => resolve(data);
    post({ type: "locked" });
  });
  await load({ module_or_path: program }).catch(fails(msg("Rockpool's program could not be loaded.")));
  const tab = await Tab.start({ ...browser, ...storage }, origin, cluster, deviceName);
  onmessage = ({ data }) => take(tab, data);
  let ticked = Date.now();
  setInterval(() => {
    if (Date.now() - ticked > SLEPT_MS) tab.woke();
    ticked = Date.now();
  }, TICK_MS);
  post({ type: "ready" });
}

start().catch((error) => post({ type: "lost", why: error.message, detail: error.cause }));
