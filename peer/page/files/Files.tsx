import { For, type JSX, Show, createSignal } from "solid-js";
import { useApp, usePool } from "../context";
import { IN_PLACE } from "../desktop/files";
import { isDesktop } from "../desktop/shell";
import { bytes, t } from "../i18n";
import { matchesFilter } from "../text/fold";
import { sentence } from "../ui/sentence";
import { Icon } from "../ui/Icon";
import { createNarrow } from "../ui/screen";
import { PREVIEW_BYTES_MAX } from "./budget";
import { Download } from "./Download";
import { OfferCard } from "./OfferCard";
import { ICONS, Name, plain } from "./parts";
import { usePreviews } from "./previews";
import { useSharing } from "./Sharing";
import { Storage } from "./Storage";
import { TransferSettings } from "./TransferSettings";
import { useTransfers } from "./transfers";

/** Cards that a list shows at first, and with each "Show more". */
const LISTED_CARDS = 40;

function Cards<T>(props: { title: string; each: T[]; empty: string; children: (item: T) => JSX.Element }) {
  const [shown, setShown] = createSignal(LISTED_CARDS);
  return (
    <section class="stack" aria-label={props.title}>
      <h2 class="row">
        {props.title} <span class="badge">{props.each.length}</span>
      </h2>
      <For each={props.each.slice(0, shown())} fallback={<p class="empty">{props.empty}</p>}>
        {props.children}
      </For>
      <Show when={props.each.length > shown()}>
        <button onClick={() => setShown(shown() + LISTED_CARDS)}>{t("Show more")}</button>
      </Show>
    </section>
  );
}

/** The section: sharing, all that is on offer, and the downloads. */
export function Files() {
  const { home } = useApp();
  const pool = usePool();
  const sharing = useSharing();
  const transfers = useTransfers();
  const previews = usePreviews();
  const [to, setTo] = createSignal<string>();
  const [sought, setSought] = createSignal("");
  const matches = ({ name }: { name: string }) => matchesFilter(name, sought());
  const empty = (text: string) =>
    !transfers.loaded() ? t("Loading…") : sought() ? t("Nothing has such a name.") : text;
  // A phone has no room for two lists side by side, so a download shows in its offer's card.
  const isNarrow = createNarrow();
  const downloads = () => transfers.downloads().filter((it) => !isNarrow() || !transfers.offer(it.offer));
  sharing.aim(to);
  transfers.refresh();

  return (
    <div class="files stack">
      <div class="files-share stack" classList={{ "files-whispered": !!to() }}>
        <div class="row">
          <button class="primary" onClick={() => sharing.pick(to())}>
            <Icon path={ICONS.up} /> {t("Share files")}
          </button>
          <button onClick={() => sharing.pickFolder(to())}>
            <Icon path={ICONS.folder} /> {t("Share a folder")}
          </button>
          <select aria-label={t("For whom")} onChange={(event) => setTo(event.target.value || undefined)}>
            <option value="">{t("with everybody")}</option>
            <For each={pool.members().filter((member) => !member.me && member.role !== "banned")}>
              {(member) => (
                <option value={member.login_name} selected={member.login_name === to()}>
                  {t("only with {name} ({login})", { name: plain(member.display_name), login: member.login_name })}
                </option>
              )}
            </For>
          </select>
        </div>
        <p class="small muted">
          <Show when={!isNarrow()}>{t("Or drop files and folders anywhere.")} </Show>
          {t("Files go from device to device, and no server keeps them.")}{" "}
          <Show
            when={home().tab}
            fallback={isDesktop ? IN_PLACE : t("This device keeps a copy until you stop sharing.")}
          >
            {t("This browser keeps a copy of small files. Larger ones are shared until this tab closes.")}
          </Show>
        </p>
      </div>
      <div class="row">
        <input
          type="search"
          class="ui-wide"
          aria-label={t("Find a file")}
          placeholder={t("Find a file")}
          onInput={(event) => setSought(event.target.value)}
        />
        <label class="ui-tick small muted">
          <input
            type="checkbox"
            checked={previews.enabled()}
            onChange={(event) => previews.enable(event.target.checked)}
          />
          {t("Show pictures and players (fetches pictures up to {size})", { size: bytes(PREVIEW_BYTES_MAX) })}
        </label>
      </div>
      <TransferSettings />
      <Storage />
      <Show when={transfers.failure()}>
        <p class="note bad row" role="alert">
          <span class="grow">
            {t("These lists may be out of date. {reason}", { reason: sentence(transfers.failure()) })}
          </span>
          <button onClick={transfers.refresh}>{t("Try again")}</button>
        </p>
      </Show>
      <div class="files-lists">
        <Cards
          title={t("Shared files")}
          each={transfers.offers().filter(matches)}
          empty={empty(t("Nothing is shared yet."))}
        >
          {(offer) => <OfferCard offer={offer} listed withDownload={isNarrow()} />}
        </Cards>
        <Show when={!isNarrow() || downloads().length > 0}>
          <Cards
            title={t("Downloads")}
            each={downloads().filter(matches)}
            empty={empty(t("What you download shows here."))}
          >
            {(download) => (
              <div class="files-card" role="group" aria-label={plain(download.name)}>
                <strong>
                  <Name of={download.name} />
                </strong>
                <Download of={download} />
              </div>
            )}
          </Cards>
        </Show>
      </div>
    </div>
  );
}
