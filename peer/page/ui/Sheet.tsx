// How a section of lists and forms is laid out.

import { type JSX, type ParentProps, Show, createSignal, createUniqueId } from "solid-js";
import { Dialog } from "./Dialog";

/** A column of panels that scrolls. */
export const Sheet = (props: ParentProps) => (
  <div class="ui-sheet">
    <div class="stack">{props.children}</div>
  </div>
);

export function Panel(props: ParentProps<{ title: string; about?: string; action?: JSX.Element }>) {
  const id = createUniqueId();
  return (
    <section class="card stack" aria-labelledby={id}>
      <div class="row">
        <div class="ui-wide">
          <h2 id={id}>{props.title}</h2>
          <p class="muted">{props.about}</p>
        </div>
        {props.action}
      </div>
      {props.children}
    </section>
  );
}

/** A button and the dialog that it opens. */
export function Opens(props: {
  button: string;
  title?: string;
  class?: string;
  children: (close: () => void) => JSX.Element;
}) {
  const [open, setOpen] = createSignal(false);
  const close = () => void setOpen(false);
  const Content = () => props.children(close);
  return (
    <>
      <button class={props.class} aria-haspopup="dialog" onClick={() => setOpen(true)}>
        {props.button}
      </button>
      <Show when={open()}>
        <Dialog title={props.title ?? props.button} onClose={close}>
          <Content />
        </Dialog>
      </Show>
    </>
  );
}
