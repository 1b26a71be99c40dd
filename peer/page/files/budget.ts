// Decides which media the page fetches unasked. Only the user makes room: another device's word that it has a
// file may be out of date.

import type { OfferView } from "../api";
import { isPictureName, playableType } from "./media";

export const PREVIEW_BYTES_MAX = 16 << 20;
/** Of an album, or of an offer that somebody opens or plays. A larger one must be downloaded. */
export const OPENED_BYTES_MAX = 128 << 20;
const ALBUM_FILES_MAX = 100;
/** What an offer counts as at least, so that the budget also bounds their number. */
const CHARGE_MIN = 64 << 10;

export const charge = (bytes: number): number => Math.max(bytes, CHARGE_MIN);

export function isSmallMedia({ name, files, bytes, thumbnails }: OfferView): boolean {
  const isMedia = thumbnails > 0 || (files === 1 && (isPictureName(name) || !!playableType(name)));
  return isMedia && files <= ALBUM_FILES_MAX && bytes <= Math.min(files * PREVIEW_BYTES_MAX, OPENED_BYTES_MAX);
}
