// The pictures on an offer's card: the thumbnails in the offer, or else the one picture that it is.

import { For, type JSX, Show, createEffect, createMemo, createSignal, on, onCleanup, onMount } from "solid-js";
import type { OfferView } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { lazyDialog } from "../ui/lazyDialog";
import { PREVIEW_BYTES_MAX } from "./budget";
import { createObjectUrls } from "./objectUrls";
import { plain } from "./parts";
import { usePreviews } from "./previews";
import { PIXELS_MAX, fitsPixels, thumbnailBlob } from "./thumbnails";
import { useTransfers } from "./transfers";
import type { Picture } from "./Viewer";

const Viewer = lazyDialog(async () => (await import("./Viewer")).Viewer);

const THUMBNAIL_PIXELS_MAX = 2e6;
const SHOWN_BYTES_MAX = 64 << 20;

export function Preview(props: { offer: OfferView; asked: boolean }): JSX.Element {
  const { device } = useApp();
  const transfers = useTransfers();
  const previews = usePreviews();
  const objectUrl = createObjectUrls();
  const [inView, setInView] = createSignal(false);
  const [pictures, setPictures] = createSignal<Picture[]>([]);
  const [opened, setOpened] = createSignal<Picture>();
  const isHere = () => transfers.isHere(props.offer);
  const needsFile = () => inView() && !props.offer.thumbnails && !pictures().length;

  let box!: HTMLDivElement;
  const observer = new IntersectionObserver((seen) => setInView(seen.at(-1)!.isIntersecting));
  onMount(() => observer.observe(box.parentElement!));
  onCleanup(() => observer.disconnect());

  const isWanted = createMemo(() => {
    const { offer } = props;
    const isMissing = transfers.loaded() && !isHere() && !props.asked && !transfers.download(offer.id);
    const isInReach = offer.seeders > 0 || transfers.isOffererHere(offer);
    return needsFile() && isMissing && isInReach && offer.bytes <= PREVIEW_BYTES_MAX;
  });
  createEffect(on(isWanted, (is) => is && previews.fetch(props.offer, () => box.isConnected && isWanted())));

  async function show(candidates: Picture[], pixelsMax: number) {
    const fits = await Promise.all(candidates.map((it) => fitsPixels(it.url, pixelsMax)));
    setPictures(candidates.filter((_, index) => fits[index]));
  }
  async function showFile() {
    const [file] = await device.files(props.offer.id);
    await show([{ name: props.offer.name, url: await file.url() }], PIXELS_MAX);
  }
  async function showThumbnails() {
    const thumbnails = await device.ask("thumbnails", { message: props.offer.message });
    await show(
      thumbnails.map((it) => ({ name: it.name, url: objectUrl(thumbnailBlob(it)) })),
      THUMBNAIL_PIXELS_MAX,
    );
  }
  // A preview that fails leaves a card without a picture.
  const canShow = createMemo(() => needsFile() && isHere() && props.offer.bytes <= SHOWN_BYTES_MAX);
  createEffect(on(canShow, (can) => can && showFile().catch(() => {})));
  const [loading, setLoading] = createSignal(props.offer.thumbnails > 0);
  if (loading())
    void showThumbnails()
      .catch(() => {})
      .finally(() => setLoading(false));

  const more = () => props.offer.files - pictures().length;
  return (
    <div ref={box} hidden={!pictures().length && !loading()}>
      <div class="files-album">
        <For each={pictures()}>
          {(picture) => (
            <button
              class="files-preview"
              aria-label={t("Enlarge {name}", { name: plain(picture.name) })}
              onClick={() => setOpened(picture)}
            >
              <img src={picture.url} alt={plain(picture.name)} decoding="async" draggable={false} />
            </button>
          )}
        </For>
        <Show when={pictures().length && more() > 0}>
          <span class="badge">+{more()}</span>
        </Show>
      </div>
      <Show when={opened()} keyed>
        {({ name }) => <Viewer offer={props.offer} small={pictures()} first={name} onClose={() => setOpened()} />}
      </Show>
    </div>
  );
}
