// Makes the Back button close the topmost dialog, drawer, menu or panel before it leaves the section.
//
// One extra history entry with the same address serves all overlays. Closing an overlay in another way leaves the entry,
// because `history.back()` is asynchronous and would race with the next navigation. Back then skips it.

import { onCleanup } from "solid-js";

const overlays: { close(): void }[] = [];
const extraEntryAddress = () => (history.state?.isOverlay ? location.href : undefined);
/** The address, while the current history entry is the extra one. */
let address = extraEntryAddress();

function pushEntry() {
  if (overlays.length === 0 || history.state?.isOverlay) return;
  history.pushState({ isOverlay: true }, "");
  address = location.href;
}

/** Lets Back call `close`, until the calling component or effect is disposed. */
export function closeOnBack(close: () => void): void {
  const overlay = { close };
  overlays.push(overlay);
  pushEntry();
  onCleanup(() => overlays.includes(overlay) && overlays.splice(overlays.indexOf(overlay), 1));
}

addEventListener("popstate", () => {
  const hasLeftEntry = address === location.href && !history.state?.isOverlay;
  address = extraEntryAddress();
  if (hasLeftEntry) {
    const top = overlays.pop();
    if (!top) return history.back();
    top.close();
  }
  // After `hashchange`, which may unmount the overlays of the section that was left.
  setTimeout(pushEntry);
});
