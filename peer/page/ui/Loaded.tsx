import { type Accessor, type JSX, Match, type ParentProps, type Resource, Switch } from "solid-js";
import { t } from "../i18n";
import { sentence } from "./sentence";

export const Waiting = (props: ParentProps) => (
  <p class="ui-waiting muted" role="status">
    {props.children ?? t("Loading…")}
  </p>
);

/** What was asked for, once it is here; or why it isn't. The last answer stays while the next is on its way. */
export function Loaded<T>(props: {
  from: Resource<T>;
  retry: () => unknown;
  children: (value: Accessor<NonNullable<T>>) => JSX.Element;
}) {
  return (
    <Switch fallback={<Waiting />}>
      <Match when={props.from.error}>
        <div class="note bad row" role="alert">
          <span class="grow" dir="auto">
            {sentence(props.from.error)}
          </span>
          <button type="button" disabled={props.from.loading} onClick={() => props.retry()}>
            {t("Try again")}
          </button>
        </div>
      </Match>
      <Match when={props.from.latest}>{(value) => props.children(value)}</Match>
    </Switch>
  );
}
