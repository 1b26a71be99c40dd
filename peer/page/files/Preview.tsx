import { Show, createEffect, createMemo, createSignal, on, onCleanup, onMount } from "solid-js";
import type { OfferView } from "../api";
import { useApp } from "../context";
import { Dialog } from "../ui/Dialog";
import { plain } from "./parts";
import { PREVIEW_BYTES_MAX, usePreviews } from "./previews";
import { useTransfers } from "./transfers";

/** Of a picture that is drawn. A small file can unfold to gigabytes. */
const PIXELS_MAX = 64e6;
const SHOWN_BYTES_MAX = 64 << 20;

/** The picture that an offer is, once it has come into view and is on this device. */
export function Preview(props: { offer: OfferView; asked: boolean }) {
  const { device } = useApp();
  const transfers = useTransfers();
  const previews = usePreviews();
  const [inView, setInView] = createSignal(false);
  const [url, setUrl] = createSignal<string>();
  const [enlarged, setEnlarged] = createSignal(false);
  const isHere = () => props.offer.this_device || transfers.isComplete(props.offer.id);

  let box!: HTMLDivElement;
  const observer = new IntersectionObserver((seen) => setInView(seen.at(-1)!.isIntersecting));
  onMount(() => observer.observe(box.parentElement!));
  onCleanup(() => observer.disconnect());

  const isWanted = createMemo(() => {
    const { offer } = props;
    const isMissing = transfers.loaded() && !url() && !isHere() && !props.asked && !transfers.download(offer.id);
    const isInReach = offer.seeders > 0 || transfers.isOffererHere(offer);
    return inView() && isMissing && isInReach && offer.bytes <= PREVIEW_BYTES_MAX;
  });
  createEffect(on(isWanted, (is) => is && previews.fetch(props.offer.id, () => box.isConnected && isWanted())));

  async function show() {
    const [file] = await device.files(props.offer.id);
    // Loading reads its size; only drawing decodes it.
    const probe = new Image();
    probe.onload = () => probe.naturalWidth * probe.naturalHeight <= PIXELS_MAX && setUrl(probe.src);
    probe.src = await file.url();
  }
  const canShow = createMemo(() => inView() && !url() && isHere() && props.offer.bytes <= SHOWN_BYTES_MAX);
  createEffect(on(canShow, (can) => can && show().catch(() => {})));

  const name = () => plain(props.offer.name);
  return (
    <div ref={box} hidden={!url()}>
      <Show when={url()}>
        <button class="files-preview" aria-label={`Enlarge ${name()}`} onClick={() => setEnlarged(true)}>
          <img src={url()} alt={name()} decoding="async" draggable={false} />
        </button>
      </Show>
      <Show when={enlarged()}>
        <Dialog title={name()} onClose={() => setEnlarged(false)}>
          <img class="files-enlarged" src={url()} alt={`Shared by ${props.offer.author}`} draggable={false} />
        </Dialog>
      </Show>
    </div>
  );
}
