// What the sections are made of.

import { For, type JSX, type ParentProps, Show, createSignal, onCleanup, onMount } from "solid-js";
import { type Polled, createAction } from "./api";

export const Problem = (props: { text?: string }) => (
  <Show when={props.text}>
    <p class="note bad" role="alert">
      {props.text}
    </p>
  </Show>
);

export function Loaded<Answer>(props: { from: Polled<Answer>; children: (answer: () => Answer) => JSX.Element }) {
  return (
    <Show when={props.from.answer} fallback={<p class="empty">{props.from.error ?? "Asking the node…"}</p>}>
      {(answer) => props.children(answer)}
    </Show>
  );
}

export const Panel = (props: ParentProps<{ title: string; hint?: string; tools?: JSX.Element }>) => (
  <section class="card stack">
    <div class="row">
      <div class="panel-title">
        <h2>{props.title}</h2>
        <p class="muted small">{props.hint}</p>
      </div>
      {props.tools}
    </div>
    {props.children}
  </section>
);

export const Tile = (props: { name: string; value: string; hint?: string; bad?: boolean }) => (
  <div class="card">
    <dt class="muted small">{props.name}</dt>
    <dd class="tile-value" classList={{ bad: props.bad }}>
      {props.value}
    </dd>
    <dd class="muted small">{props.hint}</dd>
  </div>
);

export type Column<Row> = { name: string; cell: (row: Row) => JSX.Element; class?: "number" | "wide" | "fill" };

/** `count` is how many rows there are where the node has sent only the first. */
export function Table<Row>(props: {
  name: string;
  rows: Row[];
  columns: Column<Row>[];
  empty: string;
  count?: number;
}) {
  return (
    <Show when={props.rows.length} fallback={<p class="empty">{props.empty}</p>}>
      <div class="scrolls" role="region" aria-label={props.name} tabindex="0">
        <table>
          <thead>
            <tr>
              <For each={props.columns}>{(column) => <th class={column.class}>{column.name}</th>}</For>
            </tr>
          </thead>
          <tbody>
            <For each={props.rows}>
              {(row) => (
                <tr>
                  <For each={props.columns}>{(column) => <td class={column.class}>{column.cell(row)}</td>}</For>
                </tr>
              )}
            </For>
          </tbody>
        </table>
      </div>
      <Show when={(props.count ?? 0) > props.rows.length}>
        <p class="muted small">
          {props.rows.length} of {props.count} are shown.
        </p>
      </Show>
    </Show>
  );
}

/** One of a few, as a row of buttons. */
export function Choice<Name extends string>(props: {
  name: string;
  among: Record<Name, unknown>;
  chosen: Name;
  choose: (name: Name) => void;
}) {
  return (
    <div class="choice row small" role="group" aria-label={props.name}>
      <For each={Object.keys(props.among) as Name[]}>
        {(name) => (
          <button class="quiet" aria-pressed={name === props.chosen} onClick={() => props.choose(name)}>
            {name}
          </button>
        )}
      </For>
    </div>
  );
}

export function Copyable(props: { name: string; text: string }) {
  const [copied, setCopied] = createSignal<string>();
  const copy = createAction(() => navigator.clipboard.writeText(props.text).then(() => setCopied(props.text)));
  return (
    <div class="copyable row" role="group" aria-label={props.name}>
      <code class="grow">
        <For each={props.text.split(/(?<= )(--\S+)/)}>
          {(part, at) => <span classList={{ flag: at() % 2 === 1 }}>{part}</span>}
        </For>
      </code>
      <button type="button" class="small" aria-live="polite" onClick={copy.run}>
        {copy.error() ? "Copy it by hand" : copied() === props.text ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

export function Dialog(props: ParentProps<{ title: string; close: () => void }>) {
  let dialog!: HTMLDialogElement;
  onMount(() => dialog.showModal());
  // Closing gives the focus back; being removed would not.
  onCleanup(() => dialog.close());
  return (
    <dialog ref={dialog} aria-label={props.title} onClose={() => props.close()}>
      <div class="stack">
        <h2>{props.title}</h2>
        {props.children}
      </div>
    </dialog>
  );
}

/** Asks before `work` is done; with a `word`, has it typed. */
export function Confirm(
  props: ParentProps<{ title: string; verb: string; word?: string; work: () => Promise<unknown>; close: () => void }>,
) {
  const [typed, setTyped] = createSignal("");
  const action = createAction(() => props.work().then(props.close));
  return (
    <Dialog title={props.title} close={props.close}>
      <form class="stack" onSubmit={action.run}>
        {props.children}
        <Show when={props.word}>
          <label class="field">
            Type {props.word} to confirm
            <input autocomplete="off" autocapitalize="none" onInput={(event) => setTyped(event.target.value.trim())} />
          </label>
        </Show>
        <Problem text={action.error()} />
        <div class="row buttons">
          <button type="button" onClick={() => props.close()}>
            Cancel
          </button>
          <button class="danger" disabled={typed() !== (props.word ?? "")}>
            {action.busy() ? "Working…" : props.verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
