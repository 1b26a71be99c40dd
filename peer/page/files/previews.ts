// Small media is fetched unasked, one offer at a time: by a tab as it arrives, and otherwise when it is looked at.

import { createContext, createEffect, createMemo, createSignal, on, onCleanup, useContext } from "solid-js";
import type { OfferView } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { charge, isSmallMedia } from "./budget";
import { isPictureName } from "./media";
import type { Transfers } from "./transfers";

/** How long an offer that makes no progress may hold up the next. */
const PATIENCE_MS = 30_000;
const IDS_PER_QUERY = 1_000;
const DEFAULT_BUDGET = 2 ** 30;
const SETTING = "rockpool.previews";
const BUDGET_SETTING = "rockpool.previews.budget";

export const isPicture = (offer: OfferView) => offer.files === 1 && isPictureName(offer.name);

export function createPreviews(transfers: Transfers) {
  const [{ device, home, notify }, pool] = [useApp(), usePool()];
  const [enabled, setEnabled] = createSignal(localStorage.getItem(SETTING) !== "off");
  const [budget, setBudget] = createSignal(Number(localStorage.getItem(BUDGET_SETTING) ?? DEFAULT_BUDGET));
  const closed = new AbortController();
  onCleanup(() => closed.abort());
  let queue: Promise<unknown> = Promise.resolve();
  // A preview that fails is a card without a picture, and nothing to tell anybody.
  const inTurn = (work: () => Promise<unknown>) => (queue = queue.then(work).catch(() => {}));
  const opening = new Set<string>();
  const used = createMemo(() => transfers.previews().reduce((sum, it) => sum + charge(it.total_bytes), 0));
  const fits = (offer: OfferView): boolean => used() + charge(offer.bytes) <= budget();
  /** The time up to which the user has deleted media, which is then fetched only when it is looked at. */
  const clearedSetting = `${SETTING}.cleared.${pool.id}`;
  const [clearedMs, setClearedMs] = createSignal(Number(localStorage.getItem(clearedSetting)));
  let hasSaidFull = false;

  function sayFull(): void {
    if (!hasSaidFull && budget()) notify(t("The storage for pictures and sound is full. Make room under Files."));
    hasSaidFull = true;
  }

  async function remove(ids: string[]): Promise<void> {
    // What was downloaded on purpose meanwhile is no preview any more.
    for (const offer of new Set(ids))
      if (!transfers.download(offer)) await device.ask("delete_download", { offer }, { signal: closed.signal });
    if (ids.length) await transfers.refresh();
  }

  const unlisted = (): string[] => transfers.previews().flatMap(({ offer }) => (transfers.offer(offer) ? [] : [offer]));
  /** Deletes what has failed, and what is no longer on offer. */
  async function prune(): Promise<void> {
    await transfers.refresh();
    const stalled = transfers.previews().filter((it) => it.state !== "finished" && it.state !== "running");
    await remove(stalled.map((it) => it.offer).filter((id) => !opening.has(id)));
    for (const ids = unlisted(); ids.length;)
      await remove(await device.ask("ended_offers", { offers: ids.splice(0, IDS_PER_QUERY) }));
  }
  const unlistedCount = createMemo(() => transfers.loaded() && unlisted().length);
  createEffect(on(unlistedCount, (count) => count && inTurn(prune)));

  async function fetchUnasked(wanted: OfferView, isWanted: () => boolean): Promise<void> {
    if (!isWanted()) return;
    if (!fits(wanted)) return sayFull();
    const { id: offer, files } = wanted;
    const patience = (): { signal: AbortSignal } => ({
      signal: AbortSignal.any([closed.signal, AbortSignal.timeout(PATIENCE_MS)]),
    });
    // An offer's name is its author's claim: a tree of folders could hide behind it.
    const { top } = await device.ask("contents", { offer }, patience());
    const listed = await device.ask("list_files", { offer }, patience());
    if (top.count !== files || listed.files.some((it) => it.path.includes("/")) || !isWanted()) return;
    const progress = (): number =>
      transfers.previews().find((it) => it.offer === offer && it.state === "running")?.done_bytes ?? -1;
    for (let before = -2; progress() > before; await transfers.refresh()) {
      before = progress();
      await device.ask("get", { offer, to: home().previews_folder }, patience()).catch(() => {});
    }
    await prune();
  }

  // The program has a mirror for this, and its commands would find each download taken.
  if (home().tab) {
    const tried = new Set<string>();
    for (const name of ["linked", "cluster"] as const) pool.on(name, () => tried.clear());
    const isLacked = (offer: OfferView): boolean =>
      enabled() && offer.at_ms > clearedMs() && !transfers.isHere(offer) && !transfers.download(offer.id);
    const isMissing = (offer: OfferView): boolean => offer.seeders > 0 && isLacked(offer);
    // A holder leaves these in the mailbox at its next visit, if the pool allows that.
    createEffect(() => {
      let room = transfers.loaded() ? budget() - used() : 0;
      const away = transfers.offers().filter((it) => isSmallMedia(it) && isLacked(it) && transfers.isOutOfReach(it));
      const offers = away.flatMap((it) => ((room -= charge(it.bytes)) < 0 ? [] : [it.id])).slice(0, IDS_PER_QUERY);
      for (const id of offers) tried.delete(id);
      if (offers.length) device.ask("request_files", { offers }).catch(() => {});
    });
    const missing = createMemo(() => {
      // Requested and accepted downloads go first.
      const isFree = transfers.loaded() && transfers.downloads().every((it) => it.state !== "running");
      return isFree ? transfers.offers().filter((it) => isSmallMedia(it) && isMissing(it)) : [];
    });
    const [isQueued, setQueued] = createSignal(false);
    createEffect(() => {
      if (isQueued()) return;
      const offer = missing().find((it) => fits(it) && !tried.has(it.id));
      if (!offer) return void (missing().every(fits) || sayFull());
      setQueued(true);
      tried.add(offer.id);
      void inTurn(() => fetchUnasked(offer, () => isMissing(offer))).then(() => setQueued(false));
    });
  }

  return {
    enabled,
    enable(on: boolean) {
      localStorage.setItem(SETTING, on ? "on" : "off");
      setEnabled(on);
    },
    used,
    budget,
    limit: (bytes: number): void => localStorage.setItem(BUDGET_SETTING, String(setBudget(bytes))),
    clear(ids: string[]): Promise<void> {
      const newestMs = ids.reduce((ms, id) => Math.max(ms, transfers.offer(id)?.at_ms ?? 0), clearedMs());
      localStorage.setItem(clearedSetting, String(setClearedMs(newestMs)));
      return remove(ids);
    },
    /** Fetches an offer that somebody has opened, until `stop` aborts. Rejects with the reason if it cannot. */
    async open({ id: offer }: OfferView, stop: AbortSignal) {
      const signal = AbortSignal.any([closed.signal, stop]);
      opening.add(offer);
      await device.ask("get", { offer, to: home().previews_folder }, { signal }).finally(() => {
        opening.delete(offer);
        void inTurn(prune);
      });
    },
    /** Unless it has scrolled out of view before its turn. */
    fetch: (offer: OfferView, isWanted: () => boolean) => inTurn(() => fetchUnasked(offer, isWanted)),
  };
}

export const PreviewsContext = createContext<ReturnType<typeof createPreviews>>();
export const usePreviews = () => useContext(PreviewsContext)!;
