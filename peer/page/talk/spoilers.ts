// Finds what a message hides. peer/desktop/src/spoilers.rs has the same rules, and both pass tests/web/spoilers.txt.
//
// Any two `||` in a paragraph make a spoiler, also inside a word. Where it is unclear which marks are pairs, all up to
// the last mark is hidden.

/** A code span within a line, or else a run of backticks. */
export const CODE = /(?<!`)(?<ticks>`+)(?!`)(?:(?<code>[^\n]+?)(?<!`)\k<ticks>(?!`))?/g;

/** Whether two marks around this text clearly belong together: it is trimmed, on one line, and leaves no markup open. */
const isEnclosed = (text: string) =>
  !/^ | $|\n/.test(text) && (text.match(/\*+|_+|~+|\[+|\]+/g)?.length ?? 0) % 2 === 0;

/** Returns the start and the end of each spoiler in a paragraph, with its marks. */
export function spoilerRanges(paragraph: string): [number, number][] {
  const outsideCode = paragraph.replace(CODE, (all, _, code) => (code ? "x".repeat(all.length) : all));
  const isUnclear = /\\[|`]/.test(paragraph) || /`|\|\|\|/.test(outsideCode);
  const text = isUnclear ? paragraph : outsideCode;
  const last = text.lastIndexOf("||");
  const ranges: [number, number][] = [];
  for (let open = text.indexOf("||"); open >= 0 && open + 2 < last;) {
    const next = text.indexOf("||", open + 2);
    const end = (isUnclear || !isEnclosed(text.slice(open + 2, next)) ? last : next) + 2;
    ranges.push([open, end]);
    open = text.indexOf("||", end);
  }
  return ranges;
}
