// Who fetches one of this device's offers, and who is done.

import { type JSX, Index, Show } from "solid-js";
import type { UploadView } from "../api";
import { bytes, t, tx } from "../i18n";

function describe({ author, device, state, sent_bytes }: UploadView["receivers"][number]) {
  const values = { author: <bdi>{author}</bdi>, device: <bdi>{device}</bdi>, size: bytes(sent_bytes) };
  if (state === "done") return tx("{author} on {device} is done", values);
  return state === "fetching"
    ? tx("{author} on {device} is downloading, {size} sent", values)
    : tx("{author} on {device} has stopped, {size} sent", values);
}

export const Receivers = (props: { of: UploadView }): JSX.Element => (
  <>
    <Show when={props.of.paused}>
      <p class="note warn small" dir="auto">
        {t("On hold: {reason}", { reason: props.of.paused })}
      </p>
    </Show>
    <ul class="plain small muted" aria-label={t("Receivers")}>
      <Index each={props.of.receivers} fallback={<li>{t("No other device is known to have it yet.")}</li>}>
        {(receiver) => <li>{describe(receiver())}</li>}
      </Index>
    </ul>
  </>
);
