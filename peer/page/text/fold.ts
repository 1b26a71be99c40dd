// Unicode folding for comparing typed text with names and messages, as in proto/support/text/src/fold.rs.

const INVISIBLE = /\u034f|[\ufe00-\ufe0f]|[\u00ad\u061c\u180e\u200b-\u200f\u202a-\u202e\u2060-\u206f\ufeff]/g;
const OPTIONAL_MARKS = /[\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u064b-\u065f\u0670]|\u0640/g;
const LETTERS: Record<string, string> = { æ: "ae", œ: "oe", ø: "o", ł: "l", đ: "d", ħ: "h" };

/** The scripts that put no space around a name, as the contents of a character class. */
export const UNSPACED_SCRIPTS = String.raw`\u0e00-\u109f\u1100-\u11ff\u1780-\u17ff\u2e80-\u9fff\uac00-\ud7ff\uf900-\ufaff\uff66-\uffdc\u{20000}-\u{3ffff}`;

const decomposedCaseless = (text: string) =>
  text.replace(INVISIBLE, "").normalize("NFKD").toLowerCase().toUpperCase().toLowerCase().replaceAll("ς", "σ");

/** Returns a key that ignores case, normalization form, character width, variation selectors and invisible marks. */
export const caseless = (text: string): string => decomposedCaseless(text).normalize();

/** Returns a key that also ignores accents, the typography of quotes and dashes, and the kind and amount of space. */
export const fold = (text: string): string =>
  decomposedCaseless(text)
    .replace(OPTIONAL_MARKS, "")
    .replace(/\s+/g, " ")
    .replace(/[\u2018-\u201b\u02bc\u2032]/g, "'")
    .replace(/[\u201c-\u201f«»]/g, '"')
    .replace(/[\u2010-\u2015\u2212]/g, "-")
    .replace(/[æœøłđħ]/g, (letter) => LETTERS[letter])
    .normalize();

/** Returns whether a text contains what was typed into a filter. */
export const matchesFilter = (text: string, typed: string): boolean => fold(text).includes(fold(typed).trim());
