// The emoji picker, loaded on first use. Search, categories, skin tones and favourites come from emoji-picker-element's
// database. Its custom element is not used, because it sets inline styles, which the content security policy forbids.

import dataSource from "emoji-picker-element-data/en/github/data.json?url";
import Database from "emoji-picker-element/database";
import type { NativeEmoji } from "emoji-picker-element/shared";
import { For, type JSX, Show, createResource, createSignal, onCleanup, onMount } from "solid-js";
import { RIGHTWARD, t } from "../i18n";
import { sentence } from "../ui/sentence";
import "./emoji.css";

/** Unicode's groups, without the components (2). */
const GROUPS = [
  [0, "😀", t("Smileys")],
  [1, "👋", t("People")],
  [3, "🐱", t("Animals and nature")],
  [4, "🍎", t("Food and drink")],
  [5, "🏠", t("Travel and places")],
  [6, "⚽", t("Activities")],
  [7, "📝", t("Objects")],
  [8, "⛔", t("Symbols")],
  [9, "🏁", t("Flags")],
] as const;
const TONES = ["✋", "✋🏻", "✋🏼", "✋🏽", "✋🏾", "✋🏿"];
/** Newer emoji are boxes in the fonts of many devices. */
const EMOJI_VERSION_MAX = 15;
/** As in emoji.css. */
const COLUMNS = 8;
const STEPS: Record<string, number> = {
  ArrowLeft: -RIGHTWARD,
  ArrowRight: RIGHTWARD,
  ArrowUp: -COLUMNS,
  ArrowDown: COLUMNS,
};

export default function EmojiPicker(props: { onPick(emoji: string): void }): JSX.Element {
  const database = new Database({ dataSource });
  const [query, setQuery] = createSignal("");
  const [group, setGroup] = createSignal<number>(0);
  const [tone, setTone] = createSignal(0);
  const [failure, setFailure] = createSignal<string>();
  const fail = (error: unknown) => (setFailure(sentence(error)), []);
  database.getPreferredSkinTone().then(setTone, fail);
  onCleanup(() => void database.close().catch(() => {}));

  async function find([words, group]: readonly [string, number]) {
    const favourites = words || group ? [] : await database.getTopFavoriteEmoji(COLUMNS);
    const found = await (words ? database.getEmojiBySearchQuery(words) : database.getEmojiByGroup(group));
    const byUnicode = new Map(([...favourites, ...found] as NativeEmoji[]).map((it) => [it.unicode, it]));
    return [...byUnicode.values()].filter((it) => it.version <= EMOJI_VERSION_MAX);
  }
  const [found] = createResource(
    () => [query().trim().replace(/^:|:$/g, ""), group()] as const,
    (wanted) => find(wanted).catch(fail),
  );
  const toned = (emoji: NativeEmoji) => emoji.skins?.find((skin) => skin.tone === tone())?.unicode ?? emoji.unicode;

  function pick(emoji: NativeEmoji) {
    database.incrementFavoriteEmojiCount(emoji.unicode).catch(fail);
    props.onPick(toned(emoji));
  }

  let search!: HTMLInputElement;
  let grid!: HTMLDivElement;
  // On a phone the keyboard would cover the emoji.
  onMount(() => matchMedia("(pointer: fine)").matches && search.focus());

  function searched(event: KeyboardEvent) {
    const first = found()?.[0];
    if (event.key === "ArrowDown") grid.querySelector("button")?.focus();
    else if (event.key === "Enter" && !event.isComposing && query() && !found.loading && first) pick(first);
    else return;
    event.preventDefault();
  }

  function moved(event: KeyboardEvent) {
    if (!(event.key in STEPS)) return;
    const all = [...grid.querySelectorAll("button")];
    all[all.indexOf(event.target as HTMLButtonElement) + STEPS[event.key]]?.focus();
    event.preventDefault();
  }

  function chooseTone(chosen: number) {
    database.setPreferredSkinTone(setTone(chosen)).catch(fail);
  }

  return (
    <div class="stack">
      <div class="row">
        <input
          ref={search}
          class="grow"
          type="search"
          aria-label={t("Search emoji")}
          placeholder={t("Search emoji")}
          value={query()}
          onInput={(event) => setQuery(event.target.value)}
          onKeyDown={searched}
        />
        <select aria-label={t("Skin tone")} onChange={(event) => chooseTone(event.target.selectedIndex)}>
          <For each={TONES}>{(hand, index) => <option selected={index() === tone()}>{hand}</option>}</For>
        </select>
      </div>
      <div class="talk-emoji-groups" role="group" aria-label={t("Categories")}>
        <For each={GROUPS}>
          {([id, sample, name]) => (
            <button
              class="quiet"
              aria-label={name}
              title={name}
              aria-pressed={!query() && group() === id}
              onClick={() => (setQuery(""), setGroup(id), grid.scrollTo(0, 0))}
            >
              {sample}
            </button>
          )}
        </For>
      </div>
      <div ref={grid} class="talk-emoji" role="group" aria-label={t("Emoji")} onKeyDown={moved}>
        <For each={found.latest}>
          {(emoji, index) => (
            <button
              class="quiet"
              tabindex={index() ? -1 : 0}
              aria-label={emoji.annotation}
              title={emoji.annotation}
              onClick={() => pick(emoji)}
            >
              {toned(emoji)}
            </button>
          )}
        </For>
        <Show when={!found.latest?.length}>
          <p class="muted" role="status" dir="auto">
            {failure()
              ? t("The emoji could not be loaded. {reason}", { reason: failure() })
              : found.loading
                ? t("Loading…")
                : t("No such emoji.")}
          </p>
        </Show>
      </div>
    </div>
  );
}
