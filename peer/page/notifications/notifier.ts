// Decides which events of the open pool notify, and keeps one notification for all that are unread.

import { type Accessor, createComputed, createEffect, onCleanup } from "solid-js";
import type { DeviceView } from "../api";
import type { Pool } from "../context";
import { t } from "../i18n";
import { msg } from "../i18n/msg";
import { ownerOf } from "../shell/follow";
import { plainText } from "../talk/lazyMarkdown";
import { hasTouchKeyboard } from "../ui/screen";
import { watched } from "../ui/watched";
import { isDesktopApp, level, noteMissedNotification, permission, playsSound, showsText } from "./settings";
import { closeNotifications, playChime, setBadge, showNotification } from "./system";

/** Messages that arrive together, as after a reconnection, alert once. */
const BATCH_MS = 200;
const ALERT_PAUSE_MS = 3_000;
/** Older messages are history that a new device is fetching. */
const AGE_MS_MAX = 24 * 3_600_000;
const UNREAD_MAX = 999;
const BODY_CHARS_MAX = 200;

const TITLES = {
  message: msg("{author} wrote in {pool}"),
  mention: msg("{author} mentioned you in {pool}"),
  whisper: msg("{author} whispered to you in {pool}"),
  announcement: msg("{author} pinned a message in {pool}"),
  file: msg("{author} shared a file in {pool}"),
};
type Sender = DeviceView & { muted: boolean };
type Unread = { kind: keyof typeof TITLES; author: string; text: string; isFileName: boolean };

/** Removes control characters and direction overrides, which would reorder the rest of a notification. */
function singleLine(text: string) {
  const characters = [...text.slice(0, 4 * BODY_CHARS_MAX).replace(/[\p{Cc}\u202a-\u202e\u2066-\u2069]+/gu, " ")];
  return characters.slice(0, BODY_CHARS_MAX).join("") + (characters.length > BODY_CHARS_MAX ? "…" : "");
}

function describe(all: Unread[], poolName: string) {
  if (!showsText()) return { title: "Rockpool", body: t("You have new messages.") };
  const { kind, author, text, isFileName } =
    all.findLast((it) => it.kind !== "message" && it.kind !== "file") ?? all.at(-1)!;
  const more = all.length > 1 ? `\n${t("+{count} more", { count: all.length - 1 })}` : "";
  return {
    title: t(TITLES[kind], { author: singleLine(author), pool: singleLine(poolName) }),
    body: singleLine(isFileName ? text : plainText(text)) + more,
  };
}

/** `isTalking` is whether the conversation is the section that is shown. */
export function createNotifier(pool: Accessor<Pool | undefined>, isTalking: Accessor<boolean>): void {
  const isHidden = watched(() => document.hidden, document, "visibilitychange");
  const hasFocus = watched(() => document.hasFocus(), window, "focus", "blur");
  const isInFront = () => !isHidden() && hasFocus();
  const isReading = () => isInFront() && isTalking();
  const unread = new Map<string, Unread>();
  let timer: ReturnType<typeof setTimeout> | undefined;
  let alertedAt = -Infinity;
  let isShown = false;

  function clear() {
    clearTimeout(timer);
    [timer, isShown] = [undefined, false];
    unread.clear();
    setBadge(0);
    closeNotifications();
  }

  function show(hasNews: boolean) {
    if (unread.size === 0) return clear();
    setBadge(unread.size);
    if (isDesktopApp() || (!hasNews && !isShown)) return;
    const alerts = hasNews && Date.now() - alertedAt >= ALERT_PAUSE_MS;
    if (alerts) alertedAt = Date.now();
    const usesSystem = permission() === "granted" && (!isInFront() || !hasNews);
    // A phone's own sound respects its silent mode. Desktop systems often play none.
    const hasChimed = alerts && playsSound() && !(usesSystem && hasTouchKeyboard()) && playChime();
    if (!usesSystem) return isInFront() ? undefined : noteMissedNotification();
    const { title, body } = describe([...unread.values()], pool()?.status().pool ?? "");
    showNotification(title, { body, silent: !alerts || !playsSound() || hasChimed, renotify: alerts });
    isShown = true;
  }

  function listen(open: Pool) {
    const openedAt = Date.now();
    const seenOffers = new Set<string>();

    function add(id: string, from: Sender, kind: Unread["kind"], text: string | null, isFileName = false) {
      const isWanted = level() === "all" || (level() === "important" && kind !== "message" && kind !== "file");
      if (!isWanted || isReading() || from.muted || from.this_device || ownerOf(open, from.device_id)?.me) return;
      // A mention arrives as a message and as a notice, in either order.
      if (unread.has(id) && (kind === "message" || unread.get(id)?.kind === "whisper")) return;
      unread.set(id, { kind, author: from.author, text: text ?? "", isFileName });
      if (unread.size > UNREAD_MAX) unread.delete(unread.keys().next().value!);
      timer ??= setTimeout(() => ((timer = undefined), show(true)), BATCH_MS);
    }
    const remove = (id: string) => unread.delete(id) && show(false);

    open.on("message", (it) => {
      if (it.retracted || Date.now() - it.at_ms > AGE_MS_MAX) return;
      add(it.id, it, it.whispered_to === null ? "message" : "whisper", it.text);
    });
    // The device sends no notice while mentions are muted, or if another device has shown it.
    open.on("notice", (it) => add(it.id, it, "mention", it.text));
    open.on("announcement", (it) => add(it.id, it, "announcement", it.text));
    open.on("offer", (it) => {
      // A tab's offers are reported again whenever it returns.
      if (it.at_ms < openedAt || seenOffers.has(it.id)) return;
      if (seenOffers.size >= UNREAD_MAX) seenOffers.delete(seenOffers.values().next().value!);
      seenOffers.add(it.id);
      // Its notice has the id of the message.
      if (it.mentions_me && it.whispered_to === null) return add(it.message, it, "message", it.caption);
      add(it.id, it, it.whispered_to === null ? "file" : "whisper", it.caption || it.name, !it.caption);
    });
    open.on("edited", ({ id, text }) => {
      const known = unread.get(id);
      if (!known) return;
      known.text = text;
      show(false);
    });
    open.on("retracted", ({ message }) => remove(message));
    open.on("withdrawn", ({ offer }) => remove(offer));
    onCleanup(() => unread.size > 0 && clear());
  }

  createComputed(() => {
    const open = pool();
    if (open) listen(open);
  });
  createEffect(() => isReading() && clear());
}
