// Leaves files out of a shared folder, by the user's patterns and by ignore files, as `rockpool send` does.

import { ApiError } from "../api";
import type { Picked } from "../device";
import { t } from "../i18n";
import { remembered } from "../ui/remembered";
import { type Pattern, matches, parsePatterns } from "./patterns";

const IGNORE_FILE_BYTES_MAX = 1 << 20;

export const [excludedPatterns, setExcludedPatterns] = remembered("exclude");
export const [gitignoreSetting, setGitignoreSetting] = remembered("gitignore");

/** Reads UTF-8 or UTF-16, with or without a byte order mark. */
async function readText(file: File) {
  if (file.size > IGNORE_FILE_BYTES_MAX) throw new Error(t("it is larger than 1 MiB"));
  const bytes = new Uint8Array(await file.arrayBuffer());
  const isLittleEndian = (bytes[0] === 0xff && bytes[1] === 0xfe) || bytes[1] === 0;
  const isBigEndian = (bytes[0] === 0xfe && bytes[1] === 0xff) || bytes[0] === 0;
  return new TextDecoder(isLittleEndian ? "utf-16le" : isBigEndian ? "utf-16be" : "utf-8").decode(bytes);
}

/** The rules inside one folder. The user's patterns come first, then the nearest ignore file. */
export class Exclusions {
  private constructor(
    private own: Pattern[],
    private obeysGit: boolean,
    /** The patterns of the enclosing folders' ignore files, outermost first, each with its folder's depth. */
    private inherited: [number, Pattern][],
  ) {}

  static ofSettings = (): Exclusions =>
    new Exclusions(parsePatterns(excludedPatterns() ?? ""), gitignoreSetting() === "on", []);

  /** Returns the rules inside `folder`. A bad ignore file is an error: going on would share what it was to keep. */
  async inside(folder: string[], find: (name: string) => Promise<File> | File | undefined): Promise<Exclusions> {
    let inherited = this.inherited;
    for (const name of [...(this.obeysGit ? [".gitignore"] : []), ".rockpoolignore.txt", ".rockpoolignore"]) {
      try {
        const file = await find(name);
        const patterns = file ? parsePatterns(await readText(file)) : [];
        if (file) inherited = inherited.concat(patterns.map((pattern) => [folder.length, pattern]));
      } catch (error) {
        throw new ApiError(
          "invalid",
          t("nothing is shared: {path}: {reason}", {
            path: [...folder, name].join("/"),
            reason: (error as Error).message,
          }),
        );
      }
    }
    return new Exclusions(this.own, this.obeysGit, inherited);
  }

  excludes(path: string[], isFolder: boolean): boolean {
    const deciding =
      this.own.findLast((it) => matches(it, path, isFolder) || matches(it, path.slice(1), isFolder)) ??
      this.inherited.findLast(([depth, it]) => matches(it, path.slice(depth), isFolder))?.[1];
    return deciding ? !deciding.isNegated : this.obeysGit && path.at(-1) === ".git";
  }
}

/** Applies the rules to a complete list. What the user has picked by name always stays. */
export async function withoutExcluded(picked: Picked[]): Promise<Picked[]> {
  const key = (path: string[]) => path.join("/");
  const files = new Map(picked.map(({ path, file }) => [key(path), file]));
  const rulesIn = new Map<string, Exclusions>();
  const kept = new Set<Picked>();
  for (const item of picked.toSorted((one, other) => one.path.length - other.path.length)) {
    const { path, file } = item;
    const rules = path.length === 1 ? Exclusions.ofSettings() : rulesIn.get(key(path.slice(0, -1)));
    if (!rules || (path.length > 1 && rules.excludes(path, !file))) continue;
    kept.add(item);
    if (!file) rulesIn.set(key(path), await rules.inside(path, (name) => files.get(key([...path, name]))));
  }
  return picked.filter((item) => kept.has(item));
}
