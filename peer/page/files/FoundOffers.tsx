// The offers, open or ended, whose names or captions match a search.

import { type JSX, For, createEffect, createSignal, onCleanup } from "solid-js";
import type { PastOffer } from "../api";
import { useApp } from "../context";
import { OfferCard } from "./OfferCard";

const RESULTS_MAX = 10;

export function FoundOffers(props: {
  words: string[];
  from?: string;
  mentions: boolean;
  onCount: (count: number) => void;
}): JSX.Element {
  const { device, attempt } = useApp();
  const [found, setFound] = createSignal<PastOffer[]>([]);
  createEffect(() => props.onCount(found().length));
  onCleanup(() => props.onCount(0));
  createEffect(() => {
    const needsMention = props.mentions;
    let isCurrent = true;
    onCleanup(() => (isCurrent = false));
    void attempt(device.ask("past_offers", { words: props.words, from: props.from })).then((offers = []) => {
      if (isCurrent)
        setFound(
          offers
            .filter((it) => !it.replaced_by && (!needsMention || it.offer.mentions_me))
            .slice(-RESULTS_MAX)
            .reverse(),
        );
    });
  });
  return <For each={found()}>{(past) => <OfferCard offer={past.offer} listed />}</For>;
}
