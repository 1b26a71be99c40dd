// The `Pool` context: one subscription, handed on to whoever listens, and status and members kept fresh by it.

import { batch, createSignal, onCleanup } from "solid-js";
import type { Event, Events, MemberView, StatusView } from "../api";
import type { Pool } from "../context";
import type { Device } from "../device";
import { summarizeBacklog } from "./backlog";
import { MEMBERS_PAUSE_MS, MEMBERS_POLL_MS, STATUS_PAUSE_MS, STATUS_POLL_MS } from "./limits";

type Names = (keyof Events)[];
const OF_BOTH: Names = ["member_in", "member_out", "cluster", "skipped"];
const OF_MEMBERS: Names = [...OF_BOTH, "new_device", "key_changed", "proposal", "warning"];
const OF_LINKS: Names = ["joined", "left", "linked", "unlinked", "path", "warning"];
const OF_STATUS: Names = [
  ...OF_BOTH,
  ...OF_LINKS,
  "may_have_missed",
  "message",
  "offer",
  "withdrawn",
  "live_started",
  "live_ended",
];

/** Equal answers redraw nothing. */
export const unlessSame = { equals: (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b) };

/** A pool that has said `opened`, and where its further events go, until `signal` aborts. */
export function follow(device: Device, opened: StatusView, signal: AbortSignal) {
  const id = opened.pool_id;
  const [status, setStatus] = createSignal(opened, unlessSame);
  const [members, setMembers] = createSignal<MemberView[]>([], unlessSame);
  const [owners, setOwners] = createSignal(new Map<string, MemberView>(), {
    equals: (old, now) => old.size === now.size && [...old].every(([device, owner]) => now.get(device) === owner),
  });
  const listeners = new Set<(event: Event) => void>();

  const askStatus = async () => {
    const now = await device.ask("status", {}, { signal });
    if (now.pool_id === id) setStatus(now);
  };
  const askMembers = async () => {
    const all = await device.ask("members", { pool: id }, { signal });
    // The daemon of an earlier release does not know this request.
    const former = await device.ask("former_devices", {}, { signal }).catch(() => ({}));
    batch(() => (setMembers(all), setOwners(byDevice(members(), former))));
  };
  const statusIsStale = keepFresh(askStatus, STATUS_PAUSE_MS, STATUS_POLL_MS, signal);
  const membersAreStale = keepFresh(askMembers, MEMBERS_PAUSE_MS, MEMBERS_POLL_MS, signal);
  void membersAreStale();

  const pool: Pool = {
    id,
    status,
    members,
    owners,
    refreshMembers: askMembers,
    on(name, listen) {
      const listener = (event: Event) => event.event === name && listen(event as never);
      listeners.add(listener);
      onCleanup(() => listeners.delete(listener));
    },
  };

  function hear(event: Event) {
    const stranger = event.event === "joined" && !ownerOf(pool, event.device_id);
    if (OF_STATUS.includes(event.event)) void statusIsStale();
    if (OF_MEMBERS.includes(event.event) || stranger) void membersAreStale();
    for (const listener of [...listeners]) {
      try {
        if (listeners.has(listener)) listener(event);
      } catch (error) {
        reportError(error);
      }
    }
  }

  return { pool, hear: summarizeBacklog(hear, () => status().gaps) };
}

/** The member whose device that is. */
export const ownerOf = (pool: Pool, device: string) => pool.owners().get(device);

function byDevice(members: MemberView[], former: Record<string, string | undefined>): Map<string, MemberView> {
  const byAccount = new Map(members.map((member) => [member.account_id, member]));
  const owners = new Map(members.flatMap((member) => member.devices.map((it) => [it.device_id, member] as const)));
  for (const [device, account] of Object.entries(former)) {
    const owner = byAccount.get(account ?? "");
    if (owner) owners.set(device, owner);
  }
  return owners;
}

/** Answers what to call after a change: one question is under way at a time, and one always follows the last change. */
function keepFresh(ask: () => Promise<void>, pauseMs: number, pollMs: number, signal: AbortSignal) {
  let [stale, busy] = [false, false];
  async function changed() {
    stale = true;
    if (busy) return;
    busy = true;
    while (stale && !signal.aborted) {
      stale = false;
      // The last answer stays; a banner says when the cluster is out of reach.
      await ask().catch(() => {});
      await new Promise((rested) => setTimeout(rested, pauseMs));
    }
    busy = false;
  }
  const poll = setInterval(() => document.hidden || changed(), pollMs);
  signal.addEventListener("abort", () => clearInterval(poll));
  return changed;
}
