// What is shown until a tab's device runs.

import { type JSX, Show } from "solid-js";
import { t } from "../i18n";
import { Copyable } from "../ui/Copyable";
import { Cover } from "../ui/Cover";
import { loadProgress, otherTab } from "./host";
import { invite } from "./route";

export const LoadProgress = (): JSX.Element => (
  <Show when={loadProgress() !== undefined}>
    <progress class="shell-loading" aria-label={t("Loading the app")} value={loadProgress() ?? 0} />
  </Show>
);

/** `restart` is given if this tab's device has stopped. */
export const OpenElsewhere = (props: { restart?: () => void }): JSX.Element => (
  <Cover title={t("Rockpool is open in another tab")}>
    <Show when={otherTab()?.isInviteTaken}>
      <p class="note" role="status">
        {t("Your invite is waiting in that tab.")}
      </p>
    </Show>
    <p class="muted">{t("It runs in one tab or window at a time. Using it here pauses the other one.")}</p>
    <Show when={otherTab()?.isUnanswered}>
      <p class="note warn" role="alert">
        {t("The other tab does not answer. Close it, and Rockpool starts here.")}
      </p>
    </Show>
    <Show when={invite()}>{(code) => <Copyable label={t("Your invite")} text={code()} />}</Show>
    <button class="primary" onClick={() => (otherTab()?.useHere(), props.restart?.())}>
      {t("Use here")}
    </button>
  </Cover>
);
