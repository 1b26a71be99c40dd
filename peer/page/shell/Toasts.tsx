// What is said in passing.

import { For, createSignal, onCleanup } from "solid-js";
import { t } from "../i18n";
import { FAILURE_TOAST_MS, TOASTS_MAX, TOAST_MS } from "./limits";

type Toast = { text: string; failure: boolean };

export function createToasts() {
  const [toasts, setToasts] = createSignal<Toast[]>([]);
  const dismiss = (toast: Toast) => setToasts((all) => all.filter((it) => it !== toast));

  const shelf = (
    <div class="shell-toasts" popover="manual" aria-live="polite">
      <For each={toasts()}>
        {(toast) => (
          <div class="shell-toast" classList={{ bad: toast.failure }} role={toast.failure ? "alert" : "status"}>
            <bdi class="grow">{toast.text}</bdi>
            <button class="quiet" aria-label={t("Dismiss")} onClick={() => dismiss(toast)}>
              ✕
            </button>
          </div>
        )}
      </For>
    </div>
  ) as HTMLElement;

  // The layout leaves this much room, so that toasts cover nothing.
  const { style } = document.documentElement;
  // A button that moved between press and release would lose the click.
  let isPressed = false;
  const makeRoom = (): void =>
    void requestAnimationFrame(() => isPressed || style.setProperty("--toasts-height", `${shelf.offsetHeight}px`));
  const followPointer = (event: Event): void => {
    isPressed = event.type === "pointerdown";
    makeRoom();
  };
  const listening = new AbortController();
  for (const type of ["pointerdown", "pointerup", "pointercancel", "contextmenu"])
    addEventListener(type, followPointer, { capture: true, signal: listening.signal });
  const observer = new ResizeObserver(makeRoom);
  observer.observe(shelf);
  onCleanup(() => (observer.disconnect(), listening.abort(), style.removeProperty("--toasts-height")));

  function toast(text: string, failure = false) {
    // What was shown last lies on top, even of a modal dialog.
    if (shelf.isConnected) for (const shown of [false, true]) shelf.togglePopover(shown);
    const made = { text, failure };
    setToasts((all) => [...all.filter((it) => it.text !== text), made].slice(-TOASTS_MAX));
    setTimeout(() => dismiss(made), failure ? FAILURE_TOAST_MS : TOAST_MS);
  }

  return { shelf, toast };
}
