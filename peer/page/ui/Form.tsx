// Forms that wait for their answer, say what went wrong, and keep what was typed.

import { For, type JSX, type ParentProps, Show, createSignal, createUniqueId, splitProps } from "solid-js";
import { ApiError } from "../api";
import { t } from "../i18n";
import { sentence } from "./sentence";

/** What was entered, by the fields' names. */
export type Entered = Record<string, string>;

/** `deed` labels the button. */
export function Form(props: ParentProps<{ deed: string; onSubmit(entered: Entered): unknown }>) {
  const [busy, setBusy] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  async function submit(form: HTMLFormElement) {
    if (busy()) return;
    setBusy(true);
    setFailure();
    try {
      await props.onSubmit(Object.fromEntries(new FormData(form)) as Entered);
    } catch (error) {
      if (!(error instanceof ApiError && error.code === "cancelled")) setFailure(sentence(error));
    }
    setBusy(false);
  }
  return (
    <form class="stack ui-form" onSubmit={(event) => (event.preventDefault(), submit(event.currentTarget))}>
      {props.children}
      <Show when={failure()}>
        <p class="note bad" role="alert" dir="auto">
          {failure()}
        </p>
      </Show>
      {/* Not `disabled`, which would drop the focus. */}
      <button class="primary" classList={{ "ui-waiting": busy() }} aria-disabled={busy()}>
        {props.deed}
      </button>
    </form>
  );
}

/** For what is no prose: names to log in with, addresses, codes. */
export const VERBATIM = { autocapitalize: "none", autocomplete: "off", spellcheck: false, dir: "ltr" } as const;

/** A labelled input, required unless said otherwise. A password can be shown, in place of being typed twice. */
export function Field(all: { label: string; hint?: string } & JSX.InputHTMLAttributes<HTMLInputElement>) {
  const [props, input] = splitProps(all, ["label", "hint", "type"]);
  const [shown, setShown] = createSignal(false);
  const id = createUniqueId();
  return (
    <div class="field">
      <label for={id}>{props.label}</label>
      <div class="row">
        <input
          id={id}
          class="grow"
          size="8"
          required
          type={shown() ? "text" : props.type}
          aria-describedby={props.hint && `${id}-hint`}
          {...input}
        />
        <Show when={props.type === "password"}>
          <button type="button" aria-controls={id} aria-pressed={shown()} onClick={() => setShown(!shown())}>
            {t("Show")}
          </button>
        </Show>
      </div>
      <Show when={props.hint}>
        <p id={`${id}-hint`} class="muted small">
          {props.hint}
        </p>
      </Show>
    </div>
  );
}

/** A labelled choice among values, each with its words. */
export function Choice(props: { label: string; name: string; value?: unknown; among: Record<string, string> }) {
  const id = createUniqueId();
  return (
    <div class="field">
      <label for={id}>{props.label}</label>
      <select id={id} name={props.name}>
        {/* Keyed by value, so that what is chosen stays chosen when the list is refreshed. */}
        <For each={Object.keys(props.among)}>
          {(value) => (
            <option value={value} selected={value === String(props.value)}>
              {props.among[value]}
            </option>
          )}
        </For>
      </select>
    </div>
  );
}

export const Tick = (props: ParentProps<{ name: string; checked?: boolean }>) => (
  <label class="ui-tick">
    <input type="checkbox" name={props.name} checked={props.checked} />
    <span>{props.children}</span>
  </label>
);
