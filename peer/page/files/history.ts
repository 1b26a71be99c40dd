// The offers that the log has but the device does not list: ended ones, and those of tabs that are closed.

import { type Accessor, createSignal } from "solid-js";
import type { OfferView } from "../api";
import { useApp, usePool } from "../context";
import { unlessSame } from "../shell/follow";

/** No event reports an absent tab's offer that arrives through another device. */
const REREAD_MS = 15_000;

type OfferHistory = {
  /** Reads the log again if it may have changed. */
  refresh(): Promise<void>;
  isStale(): boolean;
  /** Returns the offers that are open, whether or not a device that has their files is in reach. */
  open(): OfferView[];
  ended: Accessor<OfferView[]>;
};

export function createOfferHistory(): OfferHistory {
  const [{ device }, pool] = [useApp(), usePool()];
  const [ended, setEnded] = createSignal<OfferView[]>([], unlessSame);
  let open: OfferView[] = [];
  let readAt = -Infinity;
  for (const name of ["withdrawn", "retracted", "retention", "skipped", "unlinked", "left"] as const)
    pool.on(name, () => (readAt = -Infinity));
  const isStale = () => performance.now() - readAt > REREAD_MS;
  return {
    async refresh() {
      if (!isStale()) return;
      readAt = performance.now();
      const all = await device.ask("past_offers", {});
      open = all.filter((it) => it.open).map((it) => it.offer);
      setEnded(all.filter((it) => !it.open && !it.replaced_by).map((it) => it.offer));
    },
    isStale,
    open: () => open.map((it) => ({ ...it, seeders: 0 })),
    ended,
  };
}
