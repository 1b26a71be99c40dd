import { type ParentProps, createUniqueId, onCleanup, onMount } from "solid-js";
import { t } from "../i18n";
import { closeOnBack } from "./back";

/** A modal dialog, open for as long as it is rendered. */
export function Dialog(props: ParentProps<{ title: string; onClose: () => void }>) {
  const id = createUniqueId();
  const opener = document.activeElement as HTMLElement | null;
  let dialog!: HTMLDialogElement;
  closeOnBack(() => dialog.close());
  onMount(() => {
    dialog.showModal();
    // By itself the browser picks the button that closes it.
    dialog.querySelector<HTMLElement>("[autofocus], input[required]")?.focus();
  });
  onCleanup(() => queueMicrotask(() => document.activeElement === document.body && opener?.focus()));
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={() => props.onClose()}>
      <div class="stack">
        <div class="row">
          <h2 id={id} class="grow">
            <bdi>{props.title}</bdi>
          </h2>
          <button class="quiet" aria-label={t("Close")} onClick={() => dialog.close()}>
            ✕
          </button>
        </div>
        {props.children}
      </div>
    </dialog>
  );
}
