// Small pictures of others are fetched unasked: one at a time, within a budget, and for as long as they are on offer.

import { createContext, createEffect, createSignal, onCleanup, useContext } from "solid-js";
import type { OfferView } from "../api";
import { useApp } from "../context";
import { isPictureName } from "./media";
import type { Transfers } from "./transfers";

export const PREVIEW_BYTES_MAX = 16 << 20;
/** Of an offer that is fetched because somebody opens or plays it. A larger one must be downloaded. */
export const OPENED_BYTES_MAX = 128 << 20;
/** Of all previews in a pool. The oldest make room. */
const KEPT_BYTES_MAX = 256 << 20;
const KEPT_MAX = 64;
/** How long one picture may hold up the next. */
const PATIENCE_MS = 60_000;
const SETTING = "rockpool.previews";

export const isPicture = (offer: OfferView) => offer.files === 1 && isPictureName(offer.name);

export function createPreviews(transfers: Transfers) {
  const { device, home } = useApp();
  const [enabled, setEnabled] = createSignal(localStorage.getItem(SETTING) !== "off");
  const closed = new AbortController();
  onCleanup(() => closed.abort());
  let queue: Promise<unknown> = Promise.resolve();
  // A preview that fails is a card without a picture, and nothing to tell anybody.
  const inTurn = (work: () => Promise<unknown>) => (queue = queue.then(work).catch(() => {}));

  /** Deletes what is of no use or over the budget. What was downloaded on purpose meanwhile is no preview any more. */
  async function prune() {
    await transfers.refresh();
    let [bytes, count] = [0, 0];
    for (const { offer, total_bytes, state } of transfers.previews()) {
      const isOfUse = enabled() && transfers.offer(offer) && state === "finished";
      if (isOfUse && (bytes += total_bytes) <= KEPT_BYTES_MAX && ++count <= KEPT_MAX) continue;
      if (!transfers.download(offer)) await device.ask("delete_download", { offer }, { signal: closed.signal });
    }
    if (count !== transfers.previews().length || count > KEPT_MAX) await transfers.refresh();
  }

  createEffect((was) => {
    const isStale = transfers.loaded() && transfers.previews().some((it) => !enabled() || !transfers.offer(it.offer));
    if (isStale && !was) inTurn(prune);
    return isStale;
  });

  return {
    enabled,
    enable(on: boolean) {
      localStorage.setItem(SETTING, on ? "on" : "off");
      setEnabled(on);
    },
    /** Fetches an offer that somebody has opened, until `stop` aborts. Rejects with the reason if it cannot. */
    open(offer: OfferView, stop: AbortSignal) {
      const signal = AbortSignal.any([closed.signal, stop]);
      const fetched = queue.then(async () => {
        if (transfers.isComplete(offer.id) || signal.aborted) return;
        await device.ask("get", { offer: offer.id, to: home().previews_folder }, { signal }).finally(prune);
      });
      void inTurn(() => fetched);
      return fetched;
    },
    /** Unless it has scrolled out of view before its turn. */
    fetch: (offer: string, isWanted: () => boolean) =>
      inTurn(async () => {
        if (!isWanted()) return;
        const signal = AbortSignal.any([closed.signal, AbortSignal.timeout(PATIENCE_MS)]);
        // An offer's name is its author's claim: a tree of folders could hide behind it.
        const { top, bytes } = await device.ask("contents", { offer }, { signal });
        if (top.count !== 1 || top.first[0].endsWith("/") || bytes > PREVIEW_BYTES_MAX || !isWanted()) return;
        await device.ask("get", { offer, to: home().previews_folder }, { signal }).finally(prune);
      }),
  };
}

export const PreviewsContext = createContext<ReturnType<typeof createPreviews>>();
export const usePreviews = () => useContext(PreviewsContext)!;
