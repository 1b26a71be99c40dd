// Shows files before they are sent: their pictures, a caption, and what happens to their location data.

import { For, type JSX, Show, createResource, createSignal, onCleanup, untrack } from "solid-js";
import { usePool } from "../context";
import type { Picked } from "../device";
import { bytes, someOf, t, tn } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Icon } from "../ui/Icon";
import { cameraFiles, hasCameraPaths, isPictureName, isVoiceNote } from "./media";
import { withoutMetadata } from "./metadata";
import { createObjectUrls } from "./objectUrls";
import { ICONS, Name, plain } from "./parts";
import { screenSized } from "./thumbnails";

/** As in proto/src/limits.rs. */
const CAPTION_CHARS_MAX = 1_000;
/** Each picture that is shown is decoded at its full size. */
const SHOWN_MAX = 12;
const NAMED_MAX = 3;

type Props = {
  picked: Picked[];
  to?: string;
  caption: string;
  onCaption(caption: string): void;
  onRemove(name: string): void;
  onSend(picked: Picked[]): void;
  onPickCopies(): void;
  onDiscard(): void;
  onClose(): void;
};

export function SendDialog(props: Props): JSX.Element {
  const pool = usePool();
  const objectUrl = createObjectUrls();
  const [picked, setPicked] = createSignal(props.picked);
  const [caption, setCaption] = createSignal(props.caption);
  const [strips, setStrips] = createSignal(true);
  const [shrinks, setShrinks] = createSignal(true);
  const tops = () => picked().filter((it) => it.path.length === 1);
  const isInPlace = () => picked().some((it) => it.place);
  const size = () => (isInPlace() ? "" : bytes(prepared().reduce((sum, it) => sum + (it.file?.size ?? 0), 0)));
  const excess = () => [...caption()].length - CAPTION_CHARS_MAX;
  let isOpen = true;
  onCleanup(() => (isOpen = false));

  const [cleaned] = createResource(async () => {
    const all = new Map<File | undefined, { whole: File; small?: File }>();
    for (const file of cameraFiles(props.picked)) {
      const clean = isOpen && (await withoutMetadata(file).catch(() => undefined));
      if (!clean) continue;
      const small = await screenSized(file).catch(() => undefined);
      all.set(file, { whole: new File([clean], file.name, { type: file.type }), small });
    }
    return all;
  });
  const prepared = (): Picked[] =>
    picked().map((it) => {
      const clean = strips() && cleaned()?.get(it.file);
      return clean ? { ...it, file: (shrinks() && clean.small) || clean.whole } : it;
    });
  const unchanged = () => cameraFiles(picked()).filter((file) => cleaned() && !cleaned()!.has(file));
  const maySend = () => excess() <= 0 && !(strips() && cleaned.loading);

  function remove({ path: [top] }: Picked) {
    if (!setPicked(picked().filter((it) => it.path[0] !== top)).length) props.onDiscard();
    else props.onRemove(top);
  }

  function send(event: Event) {
    event.preventDefault();
    if (maySend()) props.onSend(prepared());
  }

  function pressed(event: KeyboardEvent) {
    const hasKeyboard = matchMedia("(pointer: fine)").matches;
    if (event.key === "Enter" && hasKeyboard && !event.shiftKey && !event.isComposing) send(event);
  }

  function tile(item: Picked) {
    const name = item.path[0];
    const [url, setUrl] = createSignal(item.file && isPictureName(name) ? objectUrl(item.file) : undefined);
    return (
      <li>
        <Show when={url()} fallback={<Icon path={item.file || hasCameraPaths([item]) ? ICONS.file : ICONS.folder} />}>
          <img src={url()} alt="" decoding="async" onError={() => setUrl()} />
        </Show>
        <span class="small">
          <Name of={name} />
        </span>
        <button type="button" aria-label={t("Remove {name}", { name: plain(name) })} onClick={() => remove(item)}>
          ✕
        </button>
      </li>
    );
  }

  return (
    <Dialog
      title={
        props.to
          ? t("Share with {name} alone", { name: props.to })
          : t("Share with {pool}", { pool: pool.status().pool })
      }
      onClose={props.onClose}
    >
      <form class="stack" classList={{ "files-whispered": !!props.to }} onSubmit={send}>
        <ul class="plain files-picked">
          <For each={tops().slice(0, SHOWN_MAX)}>{tile}</For>
        </ul>
        <Show when={tops().length > SHOWN_MAX}>
          <p class="muted small">{t("And {count} more", { count: tops().length - SHOWN_MAX })}</p>
        </Show>
        <Show when={picked().find((it) => isVoiceNote(it.path[0]))?.file} keyed>
          {(file) => <audio controls src={objectUrl(file)} aria-label={t("Your recording")} />}
        </Show>
        <textarea
          autofocus={matchMedia("(pointer: fine)").matches}
          rows="2"
          dir="auto"
          aria-label={t("Caption")}
          aria-invalid={excess() > 0}
          placeholder={t("Add a caption")}
          value={untrack(caption)}
          onInput={(event) => props.onCaption(setCaption(event.target.value))}
          onKeyDown={pressed}
        />
        <Show when={cameraFiles(picked()).length > unchanged().length}>
          <label class="ui-tick">
            <input type="checkbox" checked={strips()} onChange={(event) => setStrips(event.target.checked)} />
            {t("Remove location and camera data")}
          </label>
        </Show>
        <Show when={strips() && picked().some((it) => cleaned()?.get(it.file)?.small)}>
          <label class="ui-tick">
            <input type="checkbox" checked={shrinks()} onChange={(event) => setShrinks(event.target.checked)} />
            {t("Reduce photos to screen size")}
          </label>
        </Show>
        <Show when={unchanged().length}>
          <p class="note warn small" role="status">
            {t(
              "Sent unchanged, with any location data: {names}. It can be removed only from intact JPEG, PNG and WebP pictures.",
              {
                names: someOf(
                  unchanged()
                    .slice(0, NAMED_MAX)
                    .map((it) => plain(it.name)),
                  unchanged().length,
                ),
              },
            )}
          </p>
        </Show>
        <Show when={isInPlace()}>
          <div class="note warn small stack" role="status">
            <p>
              {t(
                "These files are shared from where they are: unchanged, with any location data, and without thumbnails.",
              )}
            </p>
            <button type="button" onClick={() => props.onPickCopies()}>
              {t("Pick them again, to send cleaned copies")}
            </button>
          </div>
        </Show>
        <Show when={!isInPlace() && tops().some((it) => !it.file)}>
          <p class="note warn small">{t("Files inside folders are sent unchanged, with any location data.")}</p>
        </Show>
        <div class="row">
          <span class="grow small" classList={{ bad: excess() > 0, muted: excess() <= 0 }} aria-live="polite">
            {excess() > 0 ? tn(excess(), "{count} character too many", "{count} characters too many") : size()}
          </span>
          <button type="button" onClick={() => props.onDiscard()}>
            {t("Discard")}
          </button>
          <button class="primary" disabled={!maySend()}>
            {t("Share")}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
