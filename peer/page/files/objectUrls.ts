import { onCleanup } from "solid-js";

/** Returns a function that makes object URLs, which are revoked when the calling component goes. */
export function createObjectUrls(): (blob: Blob) => string {
  const urls: string[] = [];
  let isGone = false;
  onCleanup(() => {
    isGone = true;
    urls.forEach((url) => URL.revokeObjectURL(url));
  });
  return (blob) => (isGone ? "" : urls[urls.push(URL.createObjectURL(blob)) - 1]);
}
