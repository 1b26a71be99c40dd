// What the tabs of one browser tell each other. One of them holds the device's lock; the others hand it their invites
// and shares, or ask it to let go. Tabs of different builds meet here, so messages are only ever added.

import { setIncomingShare, setOtherTab } from "../../page/shell/host";
import { holdInvite, invite } from "../../page/shell/route";
import { showNextShare } from "./shares";

type Message =
  /** From a waiting tab. */
  | { type: "waiting"; invite?: string }
  | { type: "invite-taken"; invite: string }
  | { type: "release" }
  /** From the tab that has let go, with the invite that it had not used. */
  | { type: "released"; invite?: string };

/** A reloading tab lets go of the lock within this time, so the notice does not flash. */
const NOTICE_DELAY_MS = 1_000;
const RELEASE_TIMEOUT_MS = 5_000;

const channel = new BroadcastChannel("rockpool");
const send = (message: Message) => channel.postMessage(message);

let state: "stopped" | "waiting" | "holding" = "stopped";
let stop = () => {};
let wantsLock = false;
let isInviteTaken = false;
let timer: ReturnType<typeof setTimeout> | undefined;

export const holdsLock = (): boolean => state === "holding";

const showShare = () => showNextShare().catch(() => {});
const showNotice = (isUnanswered = false) => void setOtherTab({ isInviteTaken, isUnanswered, useHere });

function useHere() {
  wantsLock = true;
  if (state !== "waiting") return;
  send({ type: "release" });
  clearTimeout(timer);
  timer = setTimeout(showNotice, RELEASE_TIMEOUT_MS, true);
}

/** `onRelease` ends this tab's worker, when another tab asks for the lock. */
export function onStarting(onRelease: () => void): void {
  stop = onRelease;
  setOtherTab();
}

export function onWaiting(): void {
  state = "waiting";
  if (wantsLock) return useHere();
  send({ type: "waiting", invite: invite() });
  timer = setTimeout(showNotice, NOTICE_DELAY_MS);
}

export function onLocked(): void {
  [state, wantsLock, isInviteTaken] = ["holding", false, false];
  clearTimeout(timer);
  setOtherTab();
  setIncomingShare();
  void showShare();
}

/** Makes the waiting tabs give up, so that none of them gets the lock next. */
export const dismissOthers = (): void => send({ type: "release" });

export function onStopped(): void {
  state = "stopped";
  clearTimeout(timer);
}

// A link to an invite may be opened in a tab that is already here.
addEventListener("hashchange", () =>
  setTimeout(() => holdsLock() || (invite() && send({ type: "waiting", invite: invite() }))),
);

channel.onmessage = ({ data }: MessageEvent<Message>) => {
  if (data.type === "waiting" && holdsLock()) {
    void showShare();
    if (!data.invite) return;
    holdInvite(data.invite);
    send({ type: "invite-taken", invite: data.invite });
  } else if (data.type === "invite-taken" && !holdsLock() && data.invite === invite()) {
    holdInvite(undefined);
    isInviteTaken = true;
    showNotice();
  } else if (data.type === "release" && state !== "stopped") {
    // Waiting tabs give way too, or one of them would get the lock first.
    send({ type: "released", invite: invite() });
    holdInvite(undefined);
    [wantsLock, isInviteTaken] = [false, false];
    onStopped();
    showNotice();
    stop();
  } else if (data.type === "released" && state !== "stopped" && data.invite && !invite()) {
    holdInvite(data.invite);
  }
};
