// What this browser leaves out of every folder that it shares.

import { type JSX, createUniqueId } from "solid-js";
import { useApp } from "../context";
import { t, tx } from "../i18n";
import { type Entered, Form, Tick, VERBATIM } from "../ui/Form";
import { excludedPatterns, gitignoreSetting, setExcludedPatterns, setGitignoreSetting } from "./exclusions";
import { parsePatterns } from "./patterns";

export function ExclusionSettings(): JSX.Element {
  const { notify } = useApp();
  const id = createUniqueId();

  function save({ patterns, gitignore }: Entered) {
    parsePatterns(patterns);
    setExcludedPatterns(patterns);
    setGitignoreSetting(gitignore ? "on" : "off");
    notify(t("The exclusions are saved."));
  }

  return (
    <Form deed={t("Set exclusions")} onSubmit={save}>
      <div class="field">
        <label for={id}>{t("Leave out of shared folders")}</label>
        <textarea
          id={id}
          name="patterns"
          rows="3"
          aria-describedby={`${id}-hint`}
          value={excludedPatterns() ?? ""}
          {...VERBATIM}
        />
        <p id={`${id}-hint`} class="muted small">
          {tx("One pattern on each line, such as {code} or {code2}. A {code3} file is always obeyed.", {
            code: <code>*.log</code>,
            code2: <code>build/</code>,
            code3: <code>.rockpoolignore</code>,
          })}
        </p>
      </div>
      <Tick name="gitignore" checked={gitignoreSetting() === "on"}>
        {t("Obey .gitignore files, and leave out .git")}
      </Tick>
    </Form>
  );
}
