// File name patterns with the syntax of `.gitignore`. They match as in peer/core/src/common/patterns.rs, which the page
// of a daemon cannot call before it has walked a folder.

import { ApiError } from "../api";
import { t } from "../i18n";

const PATTERN_CHARS_MAX = 4096;

/** A test for one element of a sequence, or `"any"` for any number of them. */
type Step<T> = ((element: T) => boolean) | "any";

export type Pattern = { steps: Step<string>[]; isNegated: boolean; isFolderOnly: boolean };

/** Backtracks only to the latest wildcard, and so never takes exponential time. */
function matchesSequence<T>(steps: Step<T>[], elements: T[]): boolean {
  let [inSteps, inElements] = [0, 0];
  let retry: [number, number] | undefined;
  while (inElements < elements.length) {
    const step = steps.at(inSteps);
    if (step === "any") retry = [++inSteps, inElements];
    else if (step?.(elements[inElements])) [inSteps, inElements] = [inSteps + 1, inElements + 1];
    else if (retry) [inSteps, inElements] = [retry[0], ++retry[1]];
    else return false;
  }
  return steps.slice(inSteps).every((step) => step === "any");
}

/** Takes a character class off the front of `rest`, whose `[` is taken already. */
function takeClass(rest: string[], pattern: string): Step<string> {
  const isNegated = ["!", "^"].includes(rest[0]);
  const end = rest.indexOf("]", isNegated ? 2 : 1);
  if (end < 0) {
    throw new ApiError(
      "invalid",
      t('the pattern "{pattern}" has a [ without a ]; write \\[ for the character itself', { pattern }),
    );
  }
  const listed = rest.splice(0, end + 1).slice(isNegated ? 1 : 0, -1);
  const code = (character: string) => character.codePointAt(0) ?? 0;
  const ranges: number[][] = [];
  while (listed.length > 0) {
    const [low, , high = low] = listed.splice(0, listed.length > 2 && listed[1] === "-" ? 3 : 1);
    ranges.push([code(low), code(high)]);
  }
  return (found) => ranges.some(([low, high]) => low <= code(found) && code(found) <= high) !== isNegated;
}

function parseName(name: string, pattern: string): Step<string> {
  if (name === "**") return "any";
  const rest = Array.from(name.normalize());
  const steps: Step<string>[] = [];
  for (let next; (next = rest.shift());) {
    const literal = next === "\\" ? (rest.shift() ?? next) : next;
    if (next === "*") steps.push("any");
    else if (next === "?") steps.push(() => true);
    else if (next === "[") steps.push(takeClass(rest, pattern));
    else steps.push((found) => found === literal);
  }
  return (found) => matchesSequence(steps, Array.from(found.normalize()));
}

/** Returns nothing for an empty pattern, and throws an `ApiError` for a bad one. */
function parsePattern(text: string): Pattern | undefined {
  if (text.length > PATTERN_CHARS_MAX) {
    throw new ApiError("invalid", t("a pattern is longer than {limit} characters", { limit: PATTERN_CHARS_MAX }));
  }
  const rest = text.replace(/^!/, "");
  const names = rest.split("/");
  const steps = names.filter((name) => name !== "" && name !== ".").map((name) => parseName(name, text));
  if (steps.length === 0) return;
  // `a/**` matches what is inside `a`, but not `a` itself.
  if (steps.at(-1) === "any") steps.push(() => true);
  const isAnchored = names.slice(1).some((name) => name !== "");
  if (!isAnchored) steps.unshift("any");
  return { steps, isNegated: rest !== text, isFolderOnly: rest.endsWith("/") };
}

/** Parses the lines of an ignore file. Surrounding space is dropped, except for a last space that is escaped. */
export function parsePatterns(text: string): Pattern[] {
  return text.split(/\r\n?|\n/).flatMap((whole, index) => {
    const trimmed = whole.trim();
    const line = trimmed.endsWith("\\") && whole.trimStart()[trimmed.length] === " " ? `${trimmed} ` : trimmed;
    try {
      return line.startsWith("#") ? [] : (parsePattern(line) ?? []);
    } catch (error) {
      throw new ApiError(
        "invalid",
        t("line {number}: {reason}", { number: index + 1, reason: (error as Error).message }),
      );
    }
  });
}

export const matches = (pattern: Pattern, path: string[], isFolder: boolean): boolean =>
  (isFolder || !pattern.isFolderOnly) && matchesSequence(pattern.steps, path);
