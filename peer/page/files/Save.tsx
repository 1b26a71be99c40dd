// Out of the browser's storage, onto the disk.

import { For, Show, createSignal } from "solid-js";
import { ApiError } from "../api";
import { useApp } from "../context";
import type { HeldFile } from "../device";
import { bytes, t, tn } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Name, plain } from "./parts";

declare global {
  interface Window {
    showDirectoryPicker?(options: { mode: "readwrite" }): Promise<FileSystemDirectoryHandle>;
  }
}

/** Files that the list shows at first, and with each "Show more". */
const LISTED_FILES = 100;

async function saveFile(file: HeldFile) {
  Object.assign(document.createElement("a"), { href: await file.url(), download: file.path.at(-1) }).click();
}

/** A folder that was not there before, so that nothing is overwritten or mixed. */
async function newFolder(parent: FileSystemDirectoryHandle, wanted: string) {
  const folded = (name: string) => name.normalize().toUpperCase();
  const taken = new Set<string>();
  for await (const name of parent.keys()) taken.add(folded(name));
  let name = wanted;
  for (let number = 1; taken.has(folded(name)); number++) name = `${wanted} (${number})`;
  return parent.getDirectoryHandle(name, { create: true });
}

async function write(folder: FileSystemDirectoryHandle, path: string[], blob: Blob) {
  for (const name of path.slice(0, -1)) folder = await folder.getDirectoryHandle(name, { create: true });
  const file = await folder.getFileHandle(path.at(-1)!, { create: true });
  if ((await file.getFile()).size > 0) throw new Error(t("this disk does not tell two of the names apart"));
  await blob.stream().pipeTo(await file.createWritable());
}

/** Saves a file at once, and a folder whole where the browser can; else its files one by one. */
export function Save(props: { offer: string; name: string; hidden?: boolean }) {
  const { device, attempt, notify } = useApp();
  const [left, setLeft] = createSignal<HeldFile[]>();
  const [shown, setShown] = createSignal(LISTED_FILES);
  const [progress, setProgress] = createSignal<string>();

  async function saveFolder(parent: FileSystemDirectoryHandle, files: HeldFile[]) {
    const visible = (name: string) => (props.hidden ? name : name.replace(/^\./, "%2E"));
    const paths = files.map(({ path: [top, ...rest] }) => [visible(top), ...rest]);
    const isOne = paths.every((path) => path[0] === paths[0][0]);
    const folder = await newFolder(parent, isOne ? paths[0][0] : tn(files.length, "{count} file", "{count} files"));
    const refused: HeldFile[] = [];
    for (const [index, file] of files.entries()) {
      setProgress(t("Saving {part} of {total}…", { part: index + 1, total: files.length }));
      await write(folder, paths[index].slice(isOne ? 1 : 0), await file.blob!()).catch(() => refused.push(file));
    }
    notify(
      tn(files.length - refused.length, "Saved {count} file in {folder}.", "Saved {count} files in {folder}.", {
        folder: plain(folder.name),
      }),
    );
    if (refused.length > 0) setLeft(refused);
  }

  async function save() {
    const files = await device.files(props.offer);
    if (files.length === 0) throw new ApiError("not_found", t("there are no files in it"));
    if (files.length === 1) return saveFile(files[0]);
    if (!window.showDirectoryPicker || !files[0].blob) return void setLeft(files);
    const parent = await window
      .showDirectoryPicker({ mode: "readwrite" })
      .catch((error) => void (error.name === "AbortError" || setLeft(files)));
    if (parent) await saveFolder(parent, files).finally(() => setProgress());
  }

  return (
    <>
      <button
        class="primary"
        aria-label={t("Save {name}", { name: props.name })}
        disabled={!!progress()}
        onClick={() => attempt(save())}
      >
        {progress() ?? t("Save")}
      </button>
      <Show when={left()}>
        {(files) => (
          <Dialog title={props.name} onClose={() => setLeft()}>
            <p class="muted">{t("This browser could not put these into a folder. Save those that you need.")}</p>
            <ul class="plain files-names">
              <For each={files().slice(0, shown())}>
                {(file) => (
                  <li class="row">
                    <span class="grow">
                      <Name of={file.path.join("/")} />
                    </span>
                    <span class="muted">{bytes(file.bytes)}</span>
                    <button
                      aria-label={t("Save {path}", { path: file.path.join("/") })}
                      onClick={() => attempt(saveFile(file))}
                    >
                      {t("Save")}
                    </button>
                  </li>
                )}
              </For>
            </ul>
            <Show when={files().length > shown()}>
              <button onClick={() => setShown(shown() + LISTED_FILES)}>{t("Show more")}</button>
            </Show>
          </Dialog>
        )}
      </Show>
    </>
  );
}
