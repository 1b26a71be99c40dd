// Shows an offer's pictures at full size, one at a time. The thumbnails stand in until the files are here.

import { type JSX, Show, createResource, createSignal } from "solid-js";
import type { OfferView } from "../api";
import type { HeldFile } from "../device";
import { RIGHTWARD, t } from "../i18n";
import { Words } from "../talk/Words";
import { Dialog } from "../ui/Dialog";
import { Icon } from "../ui/Icon";
import { sentence } from "../ui/sentence";
import { isPictureName } from "./media";
import { createOpener } from "./opening";
import { ICONS, plain } from "./parts";
import { PIXELS_MAX, fitsPixels } from "./thumbnails";

const SWIPE_PX = 60;

export type Picture = { name: string; url: string };

export function Viewer(props: { offer: OfferView; small: Picture[]; first: string; onClose(): void }): JSX.Element {
  const [name, setName] = createSignal(props.first);
  const [files, setFiles] = createSignal<Map<string, HeldFile>>();
  const [failure, setFailure] = createSignal<string>();
  createOpener()(props.offer).then(
    (held) => setFiles(new Map(held.map((file) => [file.path.at(-1)!, file]))),
    (error) => setFailure(sentence(error)),
  );
  const names = () => [
    ...new Set([...props.small.map((it) => it.name), ...[...(files()?.keys() ?? [])].filter(isPictureName)]),
  ];
  const file = () => files()?.get(name());
  const [full] = createResource(file, async (held) => {
    const url = await held.url().catch(() => "");
    return { held, url, fits: await fitsPixels(url, PIXELS_MAX) };
  });
  const loaded = () => (full.latest?.held === file() ? full.latest : undefined);
  const url = () => (loaded()?.fits ? loaded()!.url : props.small.find((it) => it.name === name())?.url);
  const step = (by: number) => setName(names().at((names().indexOf(name()) + by) % names().length)!);

  function status() {
    if (failure()) return t("Only a small version can be shown. {reason}", { reason: failure() });
    if (files() && !file()) return t("That file is not among the shared ones.");
    if (!loaded()) return t("Loading the full picture…");
    return loaded()!.fits ? "" : t("This browser cannot show the full picture.");
  }

  let touchedAt = 0;
  function swiped({ changedTouches: [touch] }: TouchEvent) {
    const distance = touchedAt - touch.clientX;
    // While zoomed in, a drag pans.
    if (Math.abs(distance) > SWIPE_PX && visualViewport?.scale === 1) step(Math.sign(distance) * RIGHTWARD);
  }
  function pressed({ key }: KeyboardEvent) {
    if (key === "ArrowLeft" || key === "ArrowRight") step(key === "ArrowLeft" ? -RIGHTWARD : RIGHTWARD);
  }

  return (
    <div onKeyDown={pressed}>
      <Dialog title={plain(name())} onClose={props.onClose}>
        <div
          class="files-enlarged"
          onTouchStart={(event) => (touchedAt = event.touches[0].clientX)}
          onTouchEnd={swiped}
        >
          <Show when={url()}>
            <img src={url()} alt={t("Shared by {author}", { author: props.offer.author })} draggable={false} />
          </Show>
        </div>
        <Show when={props.offer.caption}>
          <Words text={props.offer.caption} />
        </Show>
        <div class="row">
          <Show when={names().length > 1}>
            <button aria-label={t("Previous")} onClick={() => step(-1)}>
              <Icon path={ICONS.previous} />
            </button>
            <span aria-live="polite">
              {t("{part} of {total}", { part: names().indexOf(name()) + 1, total: names().length })}
            </span>
            <button aria-label={t("Next")} onClick={() => step(1)}>
              <Icon path={ICONS.next} />
            </button>
          </Show>
          <span class="grow small muted" role="status">
            {status()}
          </span>
          <Show when={loaded()?.url}>
            <a class="button" href={loaded()!.url} download={name()}>
              {t("Save")}
            </a>
          </Show>
        </div>
      </Dialog>
    </div>
  );
}
