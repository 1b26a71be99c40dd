// Which language the page speaks. It is fixed while the page runs: choosing another reloads it.

import { remembered } from "../ui/remembered";

/** Translations by their English text. One that depends on a count has a form for each plural category. */
export type Catalogue = Record<string, string | Partial<Record<Intl.LDMLPluralRule, string>>>;

interface Language {
  /** As the language choice lists it, in that language. */
  name: string;
  direction: "ltr" | "rtl";
  load?: () => Promise<{ default: Catalogue }>;
}

export const LANGUAGES: Record<string, Language> = {
  en: { name: "English", direction: "ltr" },
  ar: { name: "العربية (ترجمة آلية / machine-translated)", direction: "rtl", load: () => import("./ar.json") },
};

const [chosenLanguage, remember] = remembered("language");
export { chosenLanguage };

/** The empty text chooses the browser's language. */
export function chooseLanguage(code: string): void {
  remember(code);
  location.reload();
}

const codeOf = (tag: string) => tag.split("-")[0].toLowerCase();
// Tests also import the page's API client into Node, which has no navigator.
const preferred = globalThis.navigator?.languages ?? [];
const wanted = [chosenLanguage() ?? "", ...preferred].map(codeOf).find((it) => Object.hasOwn(LANGUAGES, it));
const load = wanted && LANGUAGES[wanted].load;
// Every module that imports this one waits here, so its constants are translated too.
const loaded = load ? await load().catch(() => undefined) : undefined;

export const catalogue: Catalogue = loaded?.default ?? {};
export const language = loaded && wanted ? wanted : "en";
export const isRightToLeft = LANGUAGES[language].direction === "rtl";

function isWellFormed(tag: string) {
  try {
    return !!new Intl.Locale(tag);
  } catch {
    // Under a POSIX locale, browsers report tags such as "en-US@posix".
    return false;
  }
}

/** The language with the browser's region for it, which decides digits and the order of a date. */
export const locale = preferred.find((tag) => codeOf(tag) === language && isWellFormed(tag)) ?? language;

export function applyLanguage(): void {
  document.documentElement.lang = language;
  document.documentElement.dir = LANGUAGES[language].direction;
}
