// The keyboard's focus among rows that come, move and go.

import { onCleanup } from "solid-js";

const CONTROLS = ":is(a[href], button, input, select, summary):not(dialog *)";

export const controlsOf = (row: Element) => row.querySelectorAll<HTMLElement>(`${CONTROLS}:not(:disabled)`);
export const tabStopOf = (list: Element) => list.querySelector<HTMLElement>('.talk-item[tabindex="0"]');

/** Gives the focus to a neighbour of the one that has it, round and round. */
export function focusNext(among: HTMLElement[], step: number) {
  among.at((among.indexOf(document.activeElement as HTMLElement) + step) % among.length)?.focus();
}

/** Takes what is inside of rows out of the tab order, whoever has drawn it, and keeps the focus from falling out. */
export function guardFocus(list: HTMLElement) {
  let focused: HTMLElement | undefined;
  list.addEventListener("focusin", (event) => (focused = event.target as HTMLElement));
  list.addEventListener("focusout", () =>
    setTimeout(() => focused === document.activeElement || (focused = undefined)),
  );
  const changes = new MutationObserver(() => {
    for (const control of list.querySelectorAll<HTMLElement>(`${CONTROLS}:not([tabindex])`)) control.tabIndex = -1;
    // An element loses it even by being moved among its siblings.
    if (focused && document.activeElement === document.body)
      (focused.isConnected ? focused : tabStopOf(list))?.focus({ preventScroll: true });
  });
  changes.observe(list, { childList: true, subtree: true });
  onCleanup(() => changes.disconnect());
}
