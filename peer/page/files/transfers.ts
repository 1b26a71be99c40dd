// Offers and downloads of the open pool, kept up to date for every card that shows one.

import { createContext, createMemo, createSignal, onCleanup, useContext } from "solid-js";
import { createStore, reconcile } from "solid-js/store";
import { tellingWarnings } from "../account/warnings";
import type { Allowed, ListedDownload, OfferView, UploadView } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { createOfferHistory, slowdown } from "./history";

/** No event says that a download has ended which a command or another page began. */
const LOOK_EVERY_MS = 2000;
/** No event says that another device's offer has expired. */
const EXPIRY_CHECK_MS = 15_000;

/** The files to download (all if `only` is empty), and whether they update an earlier download. */
export type Selection = { only: string[]; replace: boolean };

export const isUnderWay = ({ state }: ListedDownload) => state === "running" || state === "waiting";

/** Sending the same files to the same people again replaces their card. */
const cardKey = (offer: OfferView): string => `${offer.id} ${offer.device_id} ${offer.whispered_to ?? ""}`;

/** Runs `load` one at a time; all who ask meanwhile share the next run. */
function coalesced(load: () => Promise<void>) {
  let last = Promise.resolve();
  let next: Promise<void> | undefined;
  return () => (next ??= last = last.then(() => ((next = undefined), load())));
}

export function createTransfers() {
  const { device, home, attempt, notify } = useApp();
  const pool = usePool();
  const [offers, setOffers] = createStore<Record<string, OfferView>>({});
  const [fetched, setFetched] = createStore<Record<string, ListedDownload>>({});
  const [uploads, setUploads] = createSignal<UploadView[]>([]);
  const [preferred, setPreferred] = createSignal<string[]>([]);
  const [loaded, setLoaded] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  const isPreview = (download?: ListedDownload) => download?.to === home().previews_folder;
  const newestFirst = createMemo(() => Object.values(fetched).sort((one, other) => other.began_ms - one.began_ms));
  const history = createOfferHistory();
  // Content that no open offer has keeps one card.
  const cards = createMemo(() => {
    const ended = [...history.all()].reverse().filter((it) => !offers[it.id]);
    const current = history
      .open()
      .filter((it) => offers[it.id])
      .concat(Object.values(offers));
    return [
      ...new Map(ended.map((it) => [it.id, it])).values(),
      ...new Map(current.map((it) => [cardKey(it), it])).values(),
    ];
  });
  let open = true;

  const refresh = coalesced(async () => {
    if (!open) return;
    try {
      const all: ListedDownload[] = [];
      for (let page; (page = await device.ask("downloads", { after: all.at(-1)?.offer })).length;) all.push(...page);
      setFetched(reconcile(Object.fromEntries(all.map((it) => [it.offer, it]))));
      await history.refresh();
      const newest = await device.ask("offers", {});
      const listed = [...history.unlisted(newest), ...newest];
      setOffers(reconcile(Object.fromEntries(listed.map((it) => [it.id, it]))));
      setLoaded(true);
      if (all.some(isUnderWay)) setPreferred(await device.ask("preferred", {}));
      setFailure();
    } catch (error) {
      setFailure((error as Error).message);
    }
  });
  // A failure here is that of the connection, which `refresh` reports.
  const refreshUploads = coalesced(async () => void setUploads(await device.ask("uploads", {}).catch(() => [])));
  let polls = 0;
  /** The longer the list, the less often it is read, unless somebody is fetching. */
  async function pollUploads(): Promise<void> {
    const isDue = ++polls % slowdown(uploads().length) === 0;
    const wasActive = uploads().some((it) => it.receivers.some(({ state }) => state === "fetching"));
    if (isDue || wasActive || (await device.ask("active_uploads", {}).catch(() => [])).length) await refreshUploads();
  }
  const change = <T>(work: Promise<T>) => attempt(work).finally(refresh);

  pool.on("offer", (offer) => {
    if (offers[offer.id] && cardKey(offers[offer.id]) !== cardKey(offer)) history.invalidate();
    else setOffers(offer.id, { ...offer });
    void refresh();
  });
  for (const name of ["withdrawn", "retracted", "linked", "unlinked", "left", "skipped", "retention"] as const)
    pool.on(name, refresh);
  pool.on("reacted", ({ message }) => cards().some((it) => it.message === message.id) && refresh());
  pool.on("edited", ({ id }) => cards().some((it) => it.message === id) && refresh());
  pool.on("progress", ({ offer, done_bytes, total_bytes, bytes_per_second, waiting }) => {
    if (fetched[offer]?.state !== "running" || waiting || done_bytes === total_bytes) refresh();
    else setFetched(offer, { done_bytes, bytes_per_second });
  });
  const timer = setInterval(() => {
    if (newestFirst().some(isUnderWay) || (history.isStale() && !document.hidden)) refresh();
    if (Object.values(offers).some((offer) => offer.this_device)) void pollUploads();
  }, LOOK_EVERY_MS);
  let checks = 0;
  const expiry = setInterval(() => {
    const count = Object.keys(offers).length;
    if (!document.hidden && count > 0 && ++checks % slowdown(count) === 0) void refresh();
  }, EXPIRY_CHECK_MS);
  onCleanup(() => ((open = false), clearInterval(timer), clearInterval(expiry)));
  refresh();
  const paused = createMemo(() => new Set(uploads().flatMap((it) => (it.paused ? [it.offer] : []))));
  const isComplete = (id: string): boolean => fetched[id]?.state === "finished";
  const isOffererHere = (offer: OfferView): boolean =>
    pool.status().present.some((it) => it.device_id === offer.device_id);

  return {
    loaded,
    failure,
    refresh,
    offers: createMemo(() => Object.values(offers).sort((one, other) => other.at_ms - one.at_ms)),
    /** The offers in the conversation, where a card stays after its offer has ended. */
    cards,
    /** Makes the cards go back as far as the messages that are shown. */
    reachBack: (at_ms: number): void => void (history.reachBack(at_ms) && refresh()),
    offer: (id: string): OfferView | undefined => offers[id],
    /** Returns a card's offer as it is now. The device lists one offer for each content, which may be somebody else's. */
    current(card: OfferView): OfferView {
      const listed = offers[card.id] ?? card;
      return cardKey(listed) === cardKey(card) ? listed : { ...card, seeders: listed.seeders };
    },
    /** What somebody has asked for. */
    downloads: createMemo(() => newestFirst().filter((it) => !isPreview(it))),
    download: (id: string) => (isPreview(fetched[id]) ? undefined : fetched[id]),
    /** What the page has fetched by itself. */
    previews: () => newestFirst().filter(isPreview),
    upload: (id: string) => uploads().find((it) => it.offer === id),
    /** Returns the devices that are fetching an offer from this device right now. */
    async fetchers(id: string) {
      await refreshUploads();
      const receivers = uploads().flatMap((it) => (it.offer === id ? it.receivers : []));
      return receivers.filter((it) => it.state === "fetching");
    },
    /** Returns whether another download has the name of this offer. */
    hasEarlierDownload: (offer: OfferView) =>
      newestFirst().some((it) => it.name === offer.name && it.offer !== offer.id && it.to === home().downloads_folder),
    isComplete,
    /** Returns whether this device has the files. It may have lost those that it sent. */
    isHere: (offer: OfferView): boolean =>
      isComplete(offer.id) || ((offers[offer.id] ?? offer).this_device && !paused().has(offer.id)),
    /** A sender who is here may yet be linked to, unless it is linked and has said that it lacks the files. */
    isOutOfReach: (offer: OfferView): boolean =>
      !offer.seeders && (offer.this_device || !isOffererHere(offer) || pool.status().linked.includes(offer.device_id)),
    isPreferred: (id: string) => preferred().includes(id),
    isOffererHere,

    /** Begins or resumes, and does not wait for the end. */
    async get(offer: string, name: string, allow?: Allowed, to = home().downloads_folder, selection?: Selection) {
      // Its preview may have begun a moment ago, and a device keeps each content in one place.
      await refresh();
      if (isPreview(fetched[offer])) await attempt(device.ask("delete_download", { offer }));
      const request = selection
        ? device.ask("get_selected", { offer, to, allow, ...selection }, tellingWarnings(notify))
        : device.ask("get", { offer, to, allow });
      const got = request.then(
        () => notify(t("{name} has arrived.", { name })),
        // It goes on when its pool is opened again.
        (error) => (open && error.code !== "unavailable" ? Promise.reject(error) : undefined),
      );
      change(got);
      await refresh();
    },
    pause: (offer: string) => change(device.ask("cancel", { offer })),
    prefer: (offer: string, first: boolean) => change(device.ask("prefer", { offer, first })),
    remove: (offer: string) => change(device.ask("delete_download", { offer })),
    withdraw: (offer: string) => change(device.ask("withdraw", { offer })),
  };
}

export type Transfers = ReturnType<typeof createTransfers>;
export const TransfersContext = createContext<Transfers>();
export const useTransfers = () => useContext(TransfersContext)!;
