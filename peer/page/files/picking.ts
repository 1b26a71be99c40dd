// From what a browser hands over to a list of files and folders.

import { ApiError } from "../api";
import type { Picked } from "../device";
import { t, tn } from "../i18n";
import { caseless } from "../text/fold";
import { Exclusions, withoutExcluded } from "./exclusions";

/** As `FILES_PER_OFFER_MAX`: nobody waits for the walk of a whole disk to hear that it is too much. */
const ITEMS_MAX = 100_000;
const VISITED_AT_ONCE = 100;

/** What is to be shared, under a name that is known before its folders were read. */
export type Selection = { name: string; list(signal: AbortSignal): Promise<Picked[]> };

const nameOf = (tops: string[]) => (tops.length === 1 ? tops[0] : tn(tops.length, "{count} item", "{count} items"));

/** Numbers the repeated names of files: a gallery may call every photo `image.jpg`. */
export function withDistinctNames(picked: Picked[]): Picked[] {
  const taken = new Set(picked.flatMap(({ path, file }) => (file ? [] : caseless(path[0]))));
  return picked.map((item) => {
    const { path, file } = item;
    if (!file || path.length > 1) return item;
    let name = path[0];
    for (let number = 2; taken.has(caseless(name)); number++) name = path[0].replace(/(\.[^.]*)?$/, ` (${number})$1`);
    taken.add(caseless(name));
    // A thumbnail takes its name from the file.
    return name === path[0] ? item : { path: [name], file: new File([file], name, file) };
  });
}

export const listed = (picked: Picked[]): Selection => ({
  name: nameOf(picked.flatMap(({ path }) => (path.length === 1 ? path : []))),
  list: () => withoutExcluded(picked),
});

/** Of an `<input type="file">`, which knows nothing of empty folders. */
export function chosen(files: Iterable<File>): Picked[] {
  const folders = new Set<string>();
  const picked = [...files].map((file) => {
    const path = (file.webkitRelativePath || file.name).split("/");
    for (let depth = 1; depth < path.length; depth++) folders.add(path.slice(0, depth).join("/"));
    return { path, file };
  });
  return [...[...folders].map((folder) => ({ path: folder.split("/") })), ...picked];
}

/** Call it within the event: afterwards the browser has taken the items back. */
export function dropped(data: DataTransfer): Selection | undefined {
  const tops = [...data.items].flatMap((item) => item.webkitGetAsEntry() ?? item.getAsFile() ?? []);
  if (tops.length === 0) return;
  return { name: nameOf(tops.map((top) => top.name)), list: (signal) => walk(tops, signal) };
}

async function walk(tops: (FileSystemEntry | File)[], signal: AbortSignal): Promise<Picked[]> {
  const picked: Picked[] = [];
  async function visit(entry: FileSystemEntry | File, above: string[], outside: Exclusions): Promise<unknown> {
    if (signal.aborted) throw new ApiError("cancelled", "stopped");
    if (picked.length >= ITEMS_MAX)
      throw new ApiError("limit", t("more than {limit} files: share them in parts", { limit: ITEMS_MAX }));
    const path = [...above, entry.name];
    const read = <T>(begin: (done: (value: T) => void, failed: () => void) => void) =>
      new Promise<T>((resolve, reject) =>
        begin(resolve, () =>
          reject(new ApiError("disk", t("nothing is shared: {path} can't be read", { path: path.join("/") }))),
        ),
      );
    if (entry instanceof File) return picked.push({ path, file: entry });
    if (entry.isFile) {
      return picked.push({ path, file: await read<File>((...ends) => (entry as FileSystemFileEntry).file(...ends)) });
    }
    picked.push({ path });
    const reader = (entry as FileSystemDirectoryEntry).createReader();
    const entries: FileSystemEntry[] = [];
    // Each call gives some of the entries; only an empty answer is the end.
    for (let batch; (batch = await read<FileSystemEntry[]>((...ends) => reader.readEntries(...ends))).length;) {
      entries.push(...batch);
    }
    const rules = await outside.inside(path, (name) => {
      const found = entries.find((it) => it.name === name && it.isFile) as FileSystemFileEntry | undefined;
      return found && new Promise<File>((resolve, reject) => found.file(resolve, reject));
    });
    const kept = entries.filter((it) => !rules.excludes([...path, it.name], it.isDirectory));
    while (kept.length > 0) await Promise.all(kept.splice(0, VISITED_AT_ONCE).map((it) => visit(it, path, rules)));
  }
  for (const top of tops) await visit(top, [], Exclusions.ofSettings());
  return picked;
}
