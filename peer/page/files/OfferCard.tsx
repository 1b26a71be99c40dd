import { Match, Show, Switch, createSignal, onCleanup } from "solid-js";
import type { Allowed, ContentsView, OfferView } from "../api";
import { useApp } from "../context";
import { bytes, list, moment, t, tn, tx } from "../i18n";
import { Words } from "../talk/Words";
import { Icon } from "../ui/Icon";
import { Contents } from "./Contents";
import { Download } from "./Download";
import { Lifetime } from "./Lifetime";
import { MailboxState } from "./MailboxState";
import { isVoiceNote, playableType } from "./media";
import { ICONS, Name, keepFocus, plain } from "./parts";
import { Player } from "./Player";
import { Preview } from "./Preview";
import { isPicture, usePreviews } from "./previews";
import { Receivers } from "./Receivers";
import { Save } from "./Save";
import { type Selection, useTransfers } from "./transfers";

/** An offer and its download. One that is `listed` says whose it is, and leaves the download to the list beside it, unless `withDownload`. */
export function OfferCard(props: { offer: OfferView; listed?: boolean; withDownload?: boolean }) {
  const { device, home, attempt, confirm } = useApp();
  const transfers = useTransfers();
  const previews = usePreviews();
  const [contents, setContents] = createSignal<ContentsView>();
  const [looking, setLooking] = createSignal<AbortController>();
  const [asked, setAsked] = createSignal(false);
  const offer = () => transfers.current(props.offer);
  const name = () => plain(offer().name);
  const hasPictures = () => offer().thumbnails > 0 || isPicture(offer());
  const download = () => transfers.download(offer().id);
  const isGone = () => transfers.loaded() && !transfers.offer(offer().id);
  /** In the conversation, pictures and players come first, and the file's details are a footer. */
  const isMedia = () =>
    !props.listed &&
    previews.enabled() &&
    !isGone() &&
    (hasPictures() || (offer().files === 1 && !!playableType(offer().name)));
  const showsAll = () => isMedia() && offer().files === (offer().thumbnails || 1);
  const isAway = () => transfers.isOutOfReach(offer());
  const canGet = () =>
    !(transfers.offer(offer().id)?.this_device && transfers.isHere(offer())) && !download() && !isGone();
  const canGetMore = () => !isGone() && download()?.state === "finished" && download()!.total_bytes < offer().bytes;
  // A download that was asked for begins even if its card scrolls away.
  onCleanup(() => asked() || looking()?.abort());

  function look() {
    const { signal } = setLooking(new AbortController());
    return attempt(device.ask("contents", { offer: offer().id }, { signal })).finally(() => setLooking());
  }

  function get({ id, name }: OfferView, allow?: Allowed, selection?: Selection) {
    setContents();
    return transfers.get(id, plain(name), allow, undefined, selection);
  }

  /** Asks first if it holds anything that its card does not say. */
  async function begin() {
    setAsked(true);
    if (isAway()) return get(offer());
    const found = await look();
    if (!found) return;
    const isMisnamed = found.top.count === 1 && found.top.first[0].replace(/\/$/, "") !== found.name;
    if (isMisnamed || found.hidden.count > 0 || (found.executable.count > 0 && !home().tab)) setContents(found);
    else await get(found);
  }

  async function withdraw() {
    const { id } = offer();
    const fetchers = (await transfers.fetchers(id)).map((it) =>
      t("{author} on {device}", { author: plain(it.author), device: plain(it.device) }),
    );
    const question =
      fetchers.length > 0
        ? t(
            "Stop sharing {name}? Its caption and previews go. Those who have downloaded it keep it. That cuts off {names}.",
            {
              name: name(),
              names: list(fetchers),
            },
          )
        : t("Stop sharing {name}? Its caption and previews go. Those who have downloaded it keep it.", {
            name: name(),
          });
    if (await confirm(question, t("Stop sharing"))) transfers.withdraw(id);
  }

  return (
    <div
      class="files-card"
      classList={{ "files-whispered": !!offer().whispered_to, "files-media": isMedia() }}
      role="group"
      aria-label={name()}
      tabindex="-1"
    >
      <div class="files-head">
        <span class="files-icon">
          <Icon path={hasPictures() ? ICONS.picture : offer().files === 1 ? ICONS.file : ICONS.folder} />
        </span>
        <div class="grow">
          <strong>
            <Name of={isMedia() && isVoiceNote(offer().name) ? t("Voice note") : offer().name} />
          </strong>
          <p class="small muted">
            {bytes(offer().bytes)}
            <Show when={offer().files !== 1 && !showsAll()}>
              {" "}
              · {tn(offer().files, "{count} file", "{count} files")}
            </Show>
            <Show when={props.listed}>
              {" "}
              · <bdi>{offer().author}</bdi> · {moment(offer().at_ms)}
            </Show>
            <Show when={offer().whispered_to}>
              {" "}
              · {tx("only for {name}", { name: <bdi>{offer().whispered_to}</bdi> })}
            </Show>
            <Show when={isGone()}> · {t("no longer shared")}</Show>
            <Show when={canGet() && isAway()}> · {t("nobody who has it is here")}</Show>
            <Show when={props.listed && offer().seeders > 1}>
              {" "}
              · {t("copies in reach: {count}", { count: offer().seeders })}
            </Show>
            <Show when={!isGone() && offer().this_device && !canGet() && !transfers.isComplete(offer().id)}>
              <Lifetime offer={offer().id} />
            </Show>
          </p>
        </div>
      </div>
      <Show when={previews.enabled() && hasPictures() && !isGone() && (offer().message ?? offer().id)} keyed>
        {(_) => <Preview offer={offer()} asked={asked()} />}
      </Show>
      <Show when={previews.enabled() && !isGone() && offer().files === 1 && playableType(offer().name)}>
        {(type) => <Player offer={offer()} type={type()} />}
      </Show>
      <Show when={!isGone() && offer().caption}>
        <Words text={offer().caption} />
      </Show>
      <Show when={offer().this_device && !isGone() && transfers.upload(offer().id)}>
        {(upload) => <Receivers of={upload()} />}
      </Show>
      <Show when={offer().this_device && !isGone()}>
        <MailboxState of={offer().mailbox_files} />
      </Show>
      <Switch>
        <Match when={(!props.listed || props.withDownload) && download()} keyed>
          {(download) => <Download of={download} />}
        </Match>
        <Match when={looking()}>
          <div class="row small">
            <span class="muted" role="status">
              {t("Asking what is in it…")}
            </span>
            <button onClick={(event) => (keepFocus(event), looking()?.abort())}>{t("Cancel")}</button>
          </div>
        </Match>
        <Match when={!isGone()}>
          <div class="row small files-actions">
            <Show when={offer().this_device}>
              <button aria-label={t("Stop sharing {name}", { name: name() })} onClick={withdraw}>
                {t("Stop sharing")}
              </button>
            </Show>
            <Switch>
              <Match when={download()}>
                <span class="badge">{t("In your downloads")}</span>
              </Match>
              {/* Its preview may be the only copy in reach. */}
              <Match when={transfers.isComplete(offer().id) && (home().tab || offer().seeders < 2)}>
                <Save offer={offer().id} name={name()} />
              </Match>
              <Match when={canGet()}>
                <button
                  classList={{ primary: !isMedia() }}
                  title={t("Download")}
                  aria-label={t("Download {name}", { name: name() })}
                  onClick={(event) => (keepFocus(event), begin())}
                >
                  <Icon path={ICONS.down} /> {!isMedia() && t("Download")}
                </button>
              </Match>
            </Switch>
            <button
              class="quiet"
              hidden={showsAll()}
              aria-label={t("Contents of {name}", { name: name() })}
              onClick={(event) => (keepFocus(event), look().then(setContents))}
            >
              {t("Contents")}
            </button>
          </div>
        </Match>
      </Switch>
      <Show when={contents()} keyed>
        {(found) => (
          <Contents
            of={found}
            onGet={canGet() || canGetMore() ? (allow, selection) => get(found, allow, selection) : undefined}
            onClose={() => setContents()}
          />
        )}
      </Show>
    </div>
  );
}
