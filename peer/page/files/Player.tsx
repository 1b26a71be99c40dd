// Plays an offer that is one sound or video file. Play fetches it, if need be.

import { type JSX, Show, createSignal } from "solid-js";
import { Dynamic } from "solid-js/web";
import type { OfferView } from "../api";
import { bytes, t } from "../i18n";
import { Icon } from "../ui/Icon";
import { sentence } from "../ui/sentence";
import { createObjectUrls } from "./objectUrls";
import { createOpener } from "./opening";
import { ICONS, keepFocus, plain } from "./parts";

/** The daemon's page copies a file into the browser, since it plays only from `blob:` addresses. */
const COPIED_BYTES_MAX = 512 << 20;

export function Player(props: { offer: OfferView; type: string }): JSX.Element {
  const [open, objectUrl] = [createOpener(), createObjectUrls()];
  const [url, setUrl] = createSignal<string>();
  const [loading, setLoading] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();

  async function load() {
    const [file] = await open(props.offer);
    if (!file.blob && file.bytes > COPIED_BYTES_MAX)
      throw new Error(t("it is over {size}: open the file in a media player", { size: bytes(COPIED_BYTES_MAX) }));
    const blob = await (file.blob?.() ?? (await fetch(await file.url())).blob());
    // The type comes from a fixed list, so that the address never opens as a document.
    setUrl(objectUrl(blob.slice(0, blob.size, props.type)));
  }

  function play(event: { currentTarget: Element }) {
    keepFocus(event);
    setFailure();
    setLoading(true);
    load()
      .catch((error) => setFailure(sentence(error)))
      .finally(() => setLoading(false));
  }

  return (
    <div class="files-player">
      <Show
        when={url()}
        fallback={
          <button aria-label={t("Play {name}", { name: plain(props.offer.name) })} disabled={loading()} onClick={play}>
            <Icon path={ICONS.play} /> {loading() ? t("Loading…") : t("Play")}
          </button>
        }
      >
        <Dynamic
          component={props.type.startsWith("video/") ? "video" : "audio"}
          src={url()}
          aria-label={plain(props.offer.name)}
          controls
          autoplay
          playsinline
          onError={() => (setUrl(), setFailure(t("This browser cannot play it. Download it instead.")))}
          // The list takes the arrow keys, which here seek.
          on:keydown={(event: KeyboardEvent) => event.key.match(/^Arrow(Left|Right)$/) && event.stopPropagation()}
        />
      </Show>
      <Show when={failure()}>
        <p class="small bad" role="alert" dir="auto">
          {failure()}
        </p>
      </Show>
    </div>
  );
}
