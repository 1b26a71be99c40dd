// Choosing what to broadcast.

import { For, Show, createSignal } from "solid-js";
import { usePool } from "../context";
import { t } from "../i18n";
import { Icon } from "../ui/Icon";
import { remembered } from "../ui/remembered";

import { ICONS } from "./icons";
import { type SourceKind, TITLE_CHARS_MAX, lacks } from "./media";
import { useStage } from "./state";

const KINDS: SourceKind[] = ["microphone", "camera", "screen", "file"];
const KIND_NAMES = { microphone: t("Microphone"), camera: t("Camera"), screen: t("Screen"), file: t("File") };
const UPLOADS_MBIT = {
  "1": t("enough for sound"),
  "4": t("most home connections"),
  "9": t("smoother pictures"),
  "25": t("fibre, or a local network"),
};

export function GoLive() {
  const [pool, stage] = [usePool(), useStage()];
  const [kind, setKind] = createSignal<SourceKind>("microphone");
  const [upload, setUpload] = remembered("live.upload");
  const obstacle = () =>
    lacks(kind()) ??
    (pool.status().cluster_connected ? undefined : t("Going live needs the server, which can't be reached."));

  function submit(event: SubmitEvent & { currentTarget: HTMLFormElement }) {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    void stage.start({
      kind: kind(),
      file: form.get("file") as File,
      microphone: form.has("microphone"),
      title: String(form.get("title")).trim(),
      uploadBitsPerSecond: Number(form.get("upload")) * 1e6,
    });
  }

  return (
    <form class="card stack live-form" onSubmit={submit}>
      <h2>{t("Nobody is live")}</h2>
      <p class="muted">
        {t(
          "One speaks, and everybody in the pool can tune in. It goes from device to device, encrypted, and no server sees it.",
        )}
      </p>
      <div class="live-kinds" role="group" aria-label={t("What to broadcast")}>
        <For each={KINDS}>
          {(it) => (
            <button type="button" aria-pressed={kind() === it} onClick={() => setKind(it)}>
              <Icon path={ICONS[it]} />
              {KIND_NAMES[it]}
            </button>
          )}
        </For>
      </div>
      <Show when={kind() === "file"}>
        <label class="field">
          {t("Sound, a film or a picture")}
          <input name="file" type="file" accept="audio/*,video/*,image/*,.opus" required />
        </label>
      </Show>
      <Show when={kind() !== "microphone" && !lacks("microphone")}>
        <label class="row">
          <input name="microphone" type="checkbox" checked={kind() !== "file"} />
          {t("With my microphone")}
        </label>
      </Show>
      <label class="field">
        {t("Title, if you like")}
        <input name="title" dir="auto" maxLength={TITLE_CHARS_MAX} autocomplete="off" />
      </label>
      <label class="field">
        {t("Upload at most")}
        <select name="upload" onChange={(event) => setUpload(event.currentTarget.value)}>
          <For each={Object.entries(UPLOADS_MBIT)}>
            {([mbit, use]) => (
              <option value={mbit} selected={mbit === (upload() ?? "4")}>
                {t("{mbit} Mbit/s: {use}", { mbit, use })}
              </option>
            )}
          </For>
        </select>
      </label>
      <Show when={obstacle() ?? lacks("encoder")}>{(why) => <p class="note warn">{why()}</p>}</Show>
      <div class="row">
        <button class="primary" disabled={!!obstacle() || !!stage.speaking()}>
          {stage.speaking() ? t("Starting…") : t("Go live")}
        </button>
        <Show when={stage.speaking()}>
          <button type="button" onClick={stage.stop}>
            {t("Cancel")}
          </button>
        </Show>
      </div>
    </form>
  );
}
