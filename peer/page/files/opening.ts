// Gets the files of an offer that somebody wants to see or hear now.

import { onCleanup } from "solid-js";
import type { OfferView } from "../api";
import { useApp } from "../context";
import type { HeldFile } from "../device";
import { bytes, t } from "../i18n";
import { OPENED_BYTES_MAX } from "./budget";
import { usePreviews } from "./previews";
import { useTransfers } from "./transfers";

/** Returns a function that fetches an offer unless it is here. The fetch stops when the calling component goes. */
export function createOpener(): (offer: OfferView) => Promise<HeldFile[]> {
  const [{ device }, transfers, previews] = [useApp(), useTransfers(), usePreviews()];
  const gone = new AbortController();
  onCleanup(() => gone.abort());
  return async (offer) => {
    if (!transfers.isHere(offer)) {
      if (transfers.download(offer.id)) throw new Error(t("its download has not finished"));
      if (offer.bytes > OPENED_BYTES_MAX)
        throw new Error(t("it is over {size}: download it first", { size: bytes(OPENED_BYTES_MAX) }));
      if (transfers.isOutOfReach(offer)) throw new Error(t("nobody who has it is here"));
      await previews.open(offer, gone.signal);
    }
    return device.files(offer.id);
  };
}
