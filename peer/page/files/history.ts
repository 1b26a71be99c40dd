// The offers that the log has but the device does not list: ended ones, old ones, and those of tabs that are closed.

import { type Accessor, createSignal } from "solid-js";
import type { OfferView, PastOffer } from "../api";
import { useApp, usePool } from "../context";
import { ownerOf, unlessSame } from "../shell/follow";

/** No event reports an absent tab's offer that arrives through another device. */
const REREAD_MS = 15_000;
const OFFERS_PER_REREAD = 100;

/** Returns how many times less often a list of offers is polled, so that old ones cost little. */
export const slowdown = (offers: number): number => 1 + Math.floor(offers / OFFERS_PER_REREAD);

/** A reply with fewer offers was not cut short. */
const FULL_REPLY_MIN = 20;
const PAGE_OFFERS = 500;

type OfferHistory = {
  /** Reads the log again if it may have changed. */
  refresh(): Promise<void>;
  isStale(): boolean;
  /** Returns the open offers that may be unlisted: those of tabs, and those before the first that is `listed`. */
  unlisted(listed: OfferView[]): OfferView[];
  /** Asks for the offers from this time on. Returns whether that needs a refresh. */
  reachBack(at_ms: number): boolean;
  /** Every offer, except those that a newer version has replaced. */
  all: Accessor<OfferView[]>;
  /** The open offers, oldest first. Unlike the device's list, this has each of those with equal content. */
  open: Accessor<OfferView[]>;
  invalidate(): void;
};

export function createOfferHistory(): OfferHistory {
  const [{ device }, pool] = [useApp(), usePool()];
  const [all, setAll] = createSignal<OfferView[]>([], unlessSame);
  const [open, setOpen] = createSignal<OfferView[]>([], unlessSame);
  let past: PastOffer[] = [];
  let [wantedMs, isWhole] = [Infinity, true];
  const lacksOlder = (): boolean => !isWhole && past[0].at_ms > wantedMs;
  let readAt = -Infinity;
  for (const name of [
    "withdrawn",
    "retracted",
    "reacted",
    "edited",
    "retention",
    "skipped",
    "unlinked",
    "left",
  ] as const)
    pool.on(name, () => (readAt = -Infinity));
  const isStale = () => performance.now() - readAt > REREAD_MS * slowdown(past.length);
  const isTab = (id: string) =>
    // A revoked device is not listed, and may have been one.
    (ownerOf(pool, id)?.devices.find((it) => it.device_id === id)?.kind ?? "browser") === "browser";
  return {
    async refresh() {
      if (!isStale() && !lacksOlder()) return;
      // A daemon of an earlier release does not know these requests.
      if (isStale()) {
        readAt = performance.now();
        past = await device.ask("past_offers", {}).catch(() => []);
        isWhole = past.length < FULL_REPLY_MIN;
      }
      while (lacksOlder()) {
        const start = { before: past[0].offer.message };
        const older = await device.ask("timeline", { start, limit: PAGE_OFFERS, only_offers: true }).catch(() => []);
        past = [...older.flatMap((it) => ("offer" in it ? [it] : [])), ...past];
        isWhole = !older.length;
      }
      setOpen(past.filter((it) => it.open).map((it) => it.offer));
      setAll(past.filter((it) => !it.replaced_by).map((it) => it.offer));
    },
    isStale,
    unlisted(listed) {
      const ids = new Set(listed.map((it) => it.message));
      const first = listed.length < FULL_REPLY_MIN ? 0 : past.findIndex((it) => ids.has(it.offer.message));
      return past.flatMap(({ open, offer }, index) => {
        if (open && index < first) return [offer];
        return open && isTab(offer.device_id) ? [{ ...offer, seeders: 0 }] : [];
      });
    },
    reachBack(at_ms) {
      wantedMs = at_ms;
      return lacksOlder();
    },
    all,
    open,
    invalidate: () => (readAt = -Infinity),
  };
}
