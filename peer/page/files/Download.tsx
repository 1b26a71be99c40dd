import { Show } from "solid-js";
import type { ListedDownload } from "../api";
import { useApp } from "../context";
import { OpenDownload } from "../desktop/files";
import { bytes, t, tn, tx } from "../i18n";
import { plain } from "./parts";
import { Save } from "./Save";
import { isUnderWay, useTransfers } from "./transfers";

const STATES = {
  running: t("Downloading"),
  waiting: t("Waiting for somebody who has it"),
  stopped: t("Paused"),
  failed: t("Failed"),
  finished: t("Finished"),
};

function figures({ state, done_bytes, total_bytes, bytes_per_second: rate }: ListedDownload) {
  if (state === "finished") return bytes(total_bytes);
  const done = t("{part} of {total}", { part: bytes(done_bytes), total: bytes(total_bytes) });
  if (state !== "running" || !rate) return done;
  const seconds = (total_bytes - done_bytes) / rate;
  const left =
    seconds < 90
      ? t("{count} s left", { count: Math.ceil(seconds) })
      : seconds < 5400
        ? t("{count} min left", { count: Math.ceil(seconds / 60) })
        : t("{count} h left", { count: Math.ceil(seconds / 3600) });
  return [done, t("{size}/s", { size: bytes(rate) }), left].join(" · ");
}

/** How a download stands, and what can be done about it. */
export function Download(props: { of: ListedDownload }) {
  const { home, confirm, notify } = useApp();
  const transfers = useTransfers();
  const name = () => plain(props.of.name);
  const isFinished = () => props.of.state === "finished";
  const isFirst = () => transfers.isPreferred(props.of.offer);
  const deed = () => (isUnderWay(props.of) ? t("Pause") : props.of.state === "failed" ? t("Retry") : t("Resume"));

  function toggle() {
    const { offer, allow, to } = props.of;
    return isUnderWay(props.of) ? transfers.pause(offer) : transfers.get(offer, name(), { ...allow }, to);
  }

  async function remove() {
    const { offer, to } = props.of;
    const question = home().tab
      ? t("Delete {name} from this browser?", { name: name() })
      : t("Delete {name} from {folder}?", { name: name(), folder: to });
    const warning = isFinished() && props.of.seeders < 2 ? [t("No other device in reach has it.")] : [];
    if (!(await confirm([question, ...warning].join(" "), t("Delete")))) return;
    const spared = (await transfers.remove(offer))?.spared;
    if (spared)
      notify(
        tn(
          spared,
          "Left alone: {count} file that you moved, changed or had before, or that another download has.",
          "Left alone: {count} files that you moved, changed or had before, or that another download has.",
        ),
      );
  }

  return (
    <>
      <Show when={!isFinished()}>
        <progress aria-label={name()} value={props.of.done_bytes} max={props.of.total_bytes || 1} />
      </Show>
      <p class="small muted">
        <strong classList={{ good: isFinished(), bad: props.of.state === "failed" }}>{STATES[props.of.state]}</strong> ·{" "}
        {figures(props.of)}
        <Show when={isFinished()}>
          {" "}
          · {home().tab ? t("in this browser's storage") : tx("in {folder}", { folder: <code>{props.of.to}</code> })}
        </Show>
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
            aria-label={t("Priority for {name}", { name: name() })}
            aria-pressed={isFirst()}
            title={t("Other downloads give way to it")}
            onClick={() => transfers.prefer(props.of.offer, !isFirst())}
          >
            {isFirst() && "✓ "}
            {t("Priority")}
          </button>
        </Show>
        <button class="danger" aria-label={t("Delete {name}", { name: name() })} onClick={remove}>
          {t("Delete")}
        </button>
      </div>
    </>
  );
}
