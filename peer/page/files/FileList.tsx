// The files of an offer, with a filter and a choice of which to download.

import { type JSX, For, Show, createSignal, onCleanup } from "solid-js";
import type { OfferedFile } from "../api";
import { useApp } from "../context";
import { bytes, t, tn } from "../i18n";
import { matchesFilter } from "../text/fold";
import { Name } from "./parts";

/** The most rows that are rendered; the filter reaches the others. */
const ROWS_MAX = 200;

/** Without `onPick`, the files are only listed. It receives the patterns of the ticked files. */
export function FileList(props: { offer: string; onPick?: (only: string[]) => void }): JSX.Element {
  const { device, attempt } = useApp();
  const [files, setFiles] = createSignal<OfferedFile[]>([]);
  const [filter, setFilter] = createSignal("");
  const [picked, setPicked] = createSignal<OfferedFile[]>([]);
  const matching = () => files().filter((file) => matchesFilter(file.path, filter()));
  const loading = new AbortController();
  onCleanup(() => loading.abort());

  async function load() {
    for (let from: number | null = 0; from !== null;) {
      const page: { files: OfferedFile[]; next: number | null } = await device.ask(
        "list_files",
        { offer: props.offer, from },
        { signal: loading.signal },
      );
      setFiles((before) => [...before, ...page.files]);
      from = page.next;
    }
  }
  void attempt(load());

  function pick(file: OfferedFile, isPicked: boolean) {
    setPicked((before) => (isPicked ? [...before, file] : before.filter((other) => other !== file)));
    props.onPick?.(picked().map((it) => it.pattern));
  }

  return (
    <div class="stack">
      <input
        type="search"
        aria-label={t("Filter by path")}
        placeholder={t("Filter by path")}
        onInput={(event) => setFilter(event.target.value.trim())}
      />
      <ul class="plain files-tree" aria-label={t("Shared files and folders")} tabindex="0">
        <For each={matching().slice(0, ROWS_MAX)}>
          {(file) => (
            <li>
              <label class="row">
                <Show when={props.onPick}>
                  <input
                    type="checkbox"
                    checked={picked().includes(file)}
                    onChange={(event) => pick(file, event.target.checked)}
                  />
                </Show>
                <span class="grow">
                  <Name of={file.path} />
                </span>
                <span class="muted small">{bytes(file.bytes)}</span>
              </label>
            </li>
          )}
        </For>
      </ul>
      <p class="muted small" role="status">
        {matching().length > ROWS_MAX
          ? tn(
              matching().length,
              "{count} file, of which the first {shown} are shown",
              "{count} files, of which the first {shown} are shown",
              { shown: ROWS_MAX },
            )
          : tn(matching().length, "{count} file", "{count} files")}
        <Show when={picked().length > 0}>
          {". "}
          {tn(picked().length, "Picked: {count} file, {size}", "Picked: {count} files, {size}", {
            size: bytes(picked().reduce((sum, it) => sum + it.bytes, 0)),
          })}
        </Show>
      </p>
    </div>
  );
}
