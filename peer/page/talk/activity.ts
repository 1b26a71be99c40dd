// Delivery marks and typing indicators as they arrive, and the user's own reading and typing as it is reported.

import { type Accessor, createEffect, createMemo, createSignal, onCleanup } from "solid-js";
import type { DeviceView, Event } from "../api";
import { useApp } from "../context";
import { useTransfers } from "../files/transfers";
import type { History } from "./history";
import { createFollowed } from "./lists";

/** The least time between two reports that the user is still typing. */
const TYPING_REPORT_MS = 1_000;

export interface Activity {
  typists: Accessor<DeviceView[]>;
  /** The number of messages that only this device has. */
  undelivered: Accessor<number>;
  reportTyping(active: boolean): void;
}

/** `read` is the newest message while it is on the screen. With `partner`, it has only their whispers. */
export function createActivity(
  history: History,
  read: () => string | undefined,
  followPosition: () => Promise<void>,
  partner?: string,
): Activity {
  const { device, home } = useApp();
  const transfers = useTransfers();
  const [typists, setTypists] = createSignal<DeviceView[]>([]);
  const undelivered = createFollowed(
    () => device.ask("undelivered", {}),
    "message",
    "offer",
    "edited",
    "retracted",
    "withdrawn",
  );
  // The user did not ask for these requests, and the daemon of an earlier release refuses them.
  const quietly = (request: Promise<void>) => void request.catch(() => {});

  function onEvent(event: Event) {
    // Indicators are about messages to the whole pool.
    if (event.event === "typing") return void setTypists(partner ? [] : event.devices);
    if (event.event === "delivery") {
      for (const { id, delivery } of event.messages) history.get(id)?.set((old) => ({ ...old, delivery }));
      if (event.messages.some((it) => !history.get(it.id))) void transfers.refresh();
      if (!event.messages.length) void followPosition();
    }
    void undelivered.refresh();
  }
  const life = new AbortController();
  onCleanup(() => life.abort());
  quietly(device.ask("activity", {}, { signal: life.signal, onEvent }));

  // Earlier offers do not count, since nothing records who has fetched them.
  const [openedMs, passedOn] = [Date.now(), new Set<string>()];
  const hasUnsentFiles = createMemo(() => {
    const sent = transfers.offers().filter((it) => it.this_device && it.at_ms >= openedMs);
    for (const { id, mailbox_files, seeders } of sent) {
      const isFetched = seeders > 1 || transfers.upload(id)?.receivers.some((it) => it.state === "done");
      if (isFetched || mailbox_files === "held") passedOn.add(id);
    }
    return sent.some((it) => it.mailbox_files === "uploading" || !passedOn.has(it.id));
  });
  // A tab is the device itself. The page of a native device can close while its pool stays open.
  addEventListener(
    "beforeunload",
    (leaving) => home().tab && (undelivered.value() || hasUnsentFiles()) && leaving.preventDefault(),
    {
      signal: life.signal,
    },
  );

  createEffect(() => {
    // A message that arrives late is read too, although the newest stays the same.
    history.messages();
    const message = read();
    if (!message) return;
    quietly(
      partner ? device.ask("mark_whispers_read", { with: partner, message }) : device.ask("mark_read", { message }),
    );
  });

  let reportedAt: number | undefined;
  function reportTyping(active: boolean) {
    const now = performance.now();
    if (reportedAt === undefined ? !active : active && now - reportedAt < TYPING_REPORT_MS) return;
    reportedAt = active ? now : undefined;
    quietly(device.ask("typing", { active }));
  }

  return { typists, undelivered: () => undelivered.value() ?? 0, reportTyping };
}
