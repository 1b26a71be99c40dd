import { Show } from "solid-js";
import { bytes, counted } from "../../../proto/pages/format";
import type { ListedDownload } from "../api";
import { useApp } from "../context";
import { OpenDownload } from "../desktop/files";
import { plain } from "./parts";
import { Save } from "./Save";
import { isUnderWay, useTransfers } from "./transfers";

const STATES = {
  running: "Downloading",
  waiting: "Waiting for somebody who has it",
  stopped: "Paused",
  failed: "Failed",
  finished: "Finished",
};

function figures({ state, done_bytes, total_bytes, bytes_per_second: rate }: ListedDownload) {
  if (state === "finished") return bytes(total_bytes);
  const done = `${bytes(done_bytes)} of ${bytes(total_bytes)}`;
  if (state !== "running" || !rate) return done;
  const seconds = (total_bytes - done_bytes) / rate;
  const [left, unit] = seconds < 90 ? [seconds, "s"] : seconds < 5400 ? [seconds / 60, "min"] : [seconds / 3600, "h"];
  return `${done} · ${bytes(rate)}/s · ${Math.ceil(left)} ${unit} left`;
}

/** How a download stands, and what can be done about it. */
export function Download(props: { of: ListedDownload }) {
  const { home, confirm, notify } = useApp();
  const transfers = useTransfers();
  const name = () => plain(props.of.name);
  const isFinished = () => props.of.state === "finished";
  const isFirst = () => transfers.isPreferred(props.of.offer);
  const deed = () => (isUnderWay(props.of) ? "Pause" : props.of.state === "failed" ? "Retry" : "Resume");

  function toggle() {
    const { offer, allow, to } = props.of;
    return isUnderWay(props.of) ? transfers.pause(offer) : transfers.get(offer, name(), { ...allow }, to);
  }

  async function remove() {
    const { offer, to } = props.of;
    if (!(await confirm(`Delete ${name()} from ${home().tab ? "this browser" : to}?`, "Delete"))) return;
    const spared = (await transfers.remove(offer))?.spared;
    if (spared) notify(`Left alone: ${counted(spared, "file")} that you moved, changed or had before.`);
  }

  return (
    <>
      <Show when={!isFinished()}>
        <progress aria-label={name()} value={props.of.done_bytes} max={props.of.total_bytes || 1} />
      </Show>
      <p class="small muted">
        <strong classList={{ good: isFinished(), bad: props.of.state === "failed" }}>{STATES[props.of.state]}</strong> ·{" "}
        {figures(props.of)}
        <Show when={isFinished()}> · in {home().tab ? "this browser's storage" : <code>{props.of.to}</code>}</Show>
      </p>
      <Show when={props.of.failure}>
        <p class="note bad small" dir="auto">
          {props.of.failure}
        </p>
      </Show>
      <div class="row small">
        <Show when={isFinished() && home().tab}>
          <Save offer={props.of.offer} name={name()} hidden={props.of.allow.hidden} />
        </Show>
        <Show when={isFinished()}>
          <OpenDownload offer={props.of.offer} name={name()} />
        </Show>
        <Show when={isUnderWay(props.of) || (!isFinished() && transfers.offer(props.of.offer))}>
          <button aria-label={`${deed()} ${name()}`} onClick={toggle}>
            {deed()}
          </button>
        </Show>
        <Show when={isUnderWay(props.of)}>
          <button
            aria-label={`Priority for ${name()}`}
            aria-pressed={isFirst()}
            title="Other downloads give way to it"
            onClick={() => transfers.prefer(props.of.offer, !isFirst())}
          >
            {isFirst() && "✓ "}Priority
          </button>
        </Show>
        <button class="danger" aria-label={`Delete ${name()}`} onClick={remove}>
          Delete
        </button>
      </div>
    </>
  );
}
