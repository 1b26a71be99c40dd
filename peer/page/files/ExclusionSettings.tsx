// What this browser leaves out of every folder that it shares.

import { type JSX, createUniqueId } from "solid-js";
import { useApp } from "../context";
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
    notify("The exclusions are saved.");
  }

  return (
    <Form deed="Set exclusions" onSubmit={save}>
      <div class="field">
        <label for={id}>Leave out of shared folders</label>
        <textarea
          id={id}
          name="patterns"
          rows="3"
          aria-describedby={`${id}-hint`}
          value={excludedPatterns() ?? ""}
          {...VERBATIM}
        />
        <p id={`${id}-hint`} class="muted small">
          One pattern on each line, such as <code>*.log</code> or <code>build/</code>. A <code>.rockpoolignore</code>{" "}
          file is always obeyed.
        </p>
      </div>
      <Tick name="gitignore" checked={gitignoreSetting() === "on"}>
        Obey .gitignore files, and leave out .git
      </Tick>
    </Form>
  );
}
