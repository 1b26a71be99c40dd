// Looking through the whole history, a stretch at a time and the newest first.

import { For, Show, createEffect, createSignal, on, onCleanup, onMount } from "solid-js";
import type { MessageView } from "../api";
import { useApp, usePool } from "../context";
import { FoundOffers } from "../files/FoundOffers";
import { t, tn } from "../i18n";
import { plainText } from "./lazyMarkdown";
import { EXCERPT_CHARS_MAX, SEARCH_PAUSE_MS, SEARCH_RESULTS } from "./limits";
import { Byline, Failure } from "./parts";
import { jumpTo } from "./state";
import { shortened } from "./Words";

/** The text around the first of the words, with all of them marked. */
function marked(source: string, words: string[]) {
  const text = plainText(source);
  if (!words.length) return shortened(text);
  const any = new RegExp(`(${words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|")})`, "i");
  const from = Math.max(text.search(any) - EXCERPT_CHARS_MAX / 4, 0);
  const pieces = shortened((from ? "…" : "") + text.slice(from)).split(any);
  return pieces.map((piece, index) => (index % 2 ? <mark>{piece}</mark> : piece));
}

export function Search() {
  const [{ device, attempt, notify }, pool] = [useApp(), usePool()];
  const [words, setWords] = createSignal<string[]>([]);
  const [from, setFrom] = createSignal("");
  const [mentions, setMentions] = createSignal(false);
  const [results, setResults] = createSignal<MessageView[]>([]);
  const [offerCount, setOfferCount] = createSignal(0);
  const [wanted, setWanted] = createSignal(SEARCH_RESULTS);
  const [busy, setBusy] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  /** Where to go on; null at the beginning of the history. */
  const [before, setBefore] = createSignal<string | null>();
  const isAsked = () => words().length > 0 || !!from() || mentions();
  let search: AbortController;
  let date!: HTMLInputElement;
  let input!: HTMLInputElement;

  async function goOn() {
    const { signal } = search;
    setBusy(true);
    setFailure();
    try {
      while (before() !== null && results().length <= wanted()) {
        const fields = {
          words: words(),
          from: from() || undefined,
          mentions: mentions(),
          before: before() ?? undefined,
        };
        const found = await device.ask("search", fields, { signal });
        setResults([...results(), ...found.messages]);
        setBefore(found.before);
      }
    } catch (error) {
      if (signal.aborted) return;
      setFailure((error as Error).message);
    }
    setBusy(false);
  }

  createEffect(
    on([words, from, mentions], () => {
      search = new AbortController();
      setResults([]);
      setBefore();
      setWanted(SEARCH_RESULTS);
      setBusy(isAsked());
      const timer = setTimeout(() => isAsked() && goOn(), SEARCH_PAUSE_MS);
      onCleanup(() => (clearTimeout(timer), search.abort()));
    }),
  );
  pool.on("retracted", ({ message }) => setResults((all) => all.filter((it) => it.id !== message)));
  pool.on("edited", (message) => setResults((all) => all.map((it) => (it.id === message.id ? message : it))));
  onMount(() => input.focus());

  async function goToDate(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    const start = { since_ms: Math.max(new Date(`${date.value}T00:00`).getTime(), 0) };
    const items = await attempt(device.ask("timeline", { start, limit: 1 }));
    if (items?.length) jumpTo("offer" in items[0] ? items[0].offer.message : items[0].id);
    else if (items) notify(t("Nothing found."));
  }

  function summary() {
    if (!isAsked()) return t("Looks through all that this device has.");
    if (busy()) return t("Searching…");
    if (results().length > wanted()) return tn(wanted(), "The newest result", "The newest {count} results");
    const count = results().length + offerCount();
    return count ? tn(count, "{count} result", "{count} results") : t("Nothing found.");
  }

  return (
    <>
      <input
        ref={input}
        type="search"
        aria-label={t("Words to look for")}
        placeholder={t("Words to look for")}
        onInput={(event) => setWords(event.target.value.match(/\S+/g) ?? [])}
      />
      <div class="row small">
        <select class="grow" aria-label={t("Written by")} onChange={(event) => setFrom(event.target.value)}>
          <option value="">{t("By anybody")}</option>
          <For each={pool.members().map((it) => it.login_name)}>
            {(login) => <option value={login}>{t("By {login}", { login })}</option>}
          </For>
        </select>
        <label class="row">
          <input type="checkbox" onChange={(event) => setMentions(event.target.checked)} /> {t("Mentions me")}
        </label>
      </div>
      <form class="row small" onSubmit={(event) => void goToDate(event)}>
        <input ref={date} class="grow" type="date" required max="9999-12-31" aria-label={t("Date")} />
        <button>{t("Go to date")}</button>
      </form>
      <p class="muted small" role="status">
        {summary()}
      </p>
      <Show when={isAsked()}>
        <FoundOffers
          words={words()}
          from={from() || undefined}
          mentions={mentions()}
          onCount={setOfferCount}
          onShow={jumpTo}
        />
      </Show>
      <ul class="plain">
        <For each={results().slice(0, wanted())}>
          {(found) => (
            <li>
              <button class="quiet talk-result" onClick={() => jumpTo(found.id)}>
                <Byline of={found} />
                {found.whispered_to && <span class="talk-hush small">{t("Whisper")}</span>}
                <bdi>{marked(found.text, words())}</bdi>
              </button>
            </li>
          )}
        </For>
      </ul>
      <Failure why={failure()} retry={goOn} />
      <Show when={results().length > wanted()}>
        <button onClick={() => (setWanted(wanted() + SEARCH_RESULTS), goOn())}>{t("Older results")}</button>
      </Show>
    </>
  );
}
