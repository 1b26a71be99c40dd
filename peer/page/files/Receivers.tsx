// Who fetches one of this device's offers, and who is done.

import { type JSX, Index, Show } from "solid-js";
import { bytes } from "../../../proto/pages/format";
import type { UploadView } from "../api";

const STATES = { fetching: "is fetching", interrupted: "has stopped", done: "is done" };

export const Receivers = (props: { of: UploadView }): JSX.Element => (
  <>
    <Show when={props.of.paused}>
      <p class="note warn small" dir="auto">
        On hold: {props.of.paused}
      </p>
    </Show>
    <ul class="plain small muted" aria-label="Receivers">
      <Index each={props.of.receivers} fallback={<li>No other device is known to have it yet.</li>}>
        {(receiver) => (
          <li>
            <bdi>{receiver().author}</bdi> on <bdi>{receiver().device}</bdi> {STATES[receiver().state]}
            <Show when={receiver().state !== "done"}>, {bytes(receiver().sent_bytes)} sent</Show>
          </li>
        )}
      </Index>
    </ul>
  </>
);
