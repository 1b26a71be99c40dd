// The offers, open or ended, whose names or captions match a search.

import { type JSX, For, Show, createEffect, createSignal, onCleanup } from "solid-js";
import type { PastOffer } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { OfferCard } from "./OfferCard";

const RESULTS_PER_PAGE = 10;

export function FoundOffers(props: {
  words: string[];
  from?: string;
  mentions: boolean;
  onCount: (count: number) => void;
  onShow: (message: string) => void;
}): JSX.Element {
  const { device, attempt } = useApp();
  const [found, setFound] = createSignal<PastOffer[]>([]);
  const [shown, setShown] = createSignal(RESULTS_PER_PAGE);
  createEffect(() => props.onCount(found().length));
  onCleanup(() => props.onCount(0));
  createEffect(() => {
    const needsMention = props.mentions;
    let isCurrent = true;
    setShown(RESULTS_PER_PAGE);
    onCleanup(() => (isCurrent = false));
    void attempt(device.ask("past_offers", { words: props.words, from: props.from })).then((offers = []) => {
      if (isCurrent)
        setFound(offers.filter((it) => !it.replaced_by && (!needsMention || it.offer.mentions_me)).reverse());
    });
  });
  return (
    <>
      <For each={found().slice(0, shown())}>
        {({ offer }) => (
          <div>
            <OfferCard offer={offer} listed />
            <button class="quiet small" onClick={() => props.onShow(offer.message)}>
              {t("Show in the conversation")}
            </button>
          </div>
        )}
      </For>
      <Show when={found().length > shown()}>
        <button onClick={() => setShown(shown() + RESULTS_PER_PAGE)}>{t("Older files")}</button>
      </Show>
    </>
  );
}
