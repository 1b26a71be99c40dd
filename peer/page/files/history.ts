// The offers that the log has but the device does not list: ended ones, and those of tabs that are closed.

import { type Accessor, createSignal } from "solid-js";
import type { OfferView, PastOffer } from "../api";
import { useApp, usePool } from "../context";
import { ownerOf, unlessSame } from "../shell/follow";

/** No event reports an absent tab's offer that arrives through another device. */
const REREAD_MS = 15_000;

type OfferHistory = {
  /** Reads the log again if it may have changed. */
  refresh(): Promise<void>;
  isStale(): boolean;
  /** Returns the open offers of members' tabs, whether or not a device that has their files is in reach. */
  openInTabs(): OfferView[];
  /** Every offer, except those that a newer version has replaced. */
  all: Accessor<OfferView[]>;
};

export function createOfferHistory(): OfferHistory {
  const [{ device }, pool] = [useApp(), usePool()];
  const [all, setAll] = createSignal<OfferView[]>([], unlessSame);
  let past: PastOffer[] = [];
  let readAt = -Infinity;
  for (const name of ["withdrawn", "retracted", "reacted", "retention", "skipped", "unlinked", "left"] as const)
    pool.on(name, () => (readAt = -Infinity));
  const isStale = () => performance.now() - readAt > REREAD_MS;
  const isTab = (id: string) => ownerOf(pool, id)?.devices.some((it) => it.device_id === id && it.kind === "browser");
  return {
    async refresh() {
      if (!isStale()) return;
      readAt = performance.now();
      // A daemon of an earlier release does not know this request.
      past = await device.ask("past_offers", {}).catch(() => []);
      setAll(past.filter((it) => !it.replaced_by).map((it) => it.offer));
    },
    isStale,
    openInTabs: () =>
      past.filter((it) => it.open && isTab(it.offer.device_id)).map((it) => ({ ...it.offer, seeders: 0 })),
    all,
  };
}
