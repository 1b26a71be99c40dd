// The choice of the page's language.

import { For, type JSX } from "solid-js";
import { t } from ".";
import { LANGUAGES, chooseLanguage, chosenLanguage } from "./language";

export const LanguageChoice = (): JSX.Element => (
  <select aria-label={t("Language")} onChange={(event) => chooseLanguage(event.target.value)}>
    <option value="">{t("Browser's language")}</option>
    <For each={Object.entries(LANGUAGES)}>
      {([code, { name }]) => (
        <option value={code} lang={code} selected={code === chosenLanguage()}>
          {name}
        </option>
      )}
    </For>
  </select>
);
