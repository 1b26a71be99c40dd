// Loads the emoji picker on first use.

import { ErrorBoundary, type JSX, createResource } from "solid-js";
import { Dynamic } from "solid-js/web";
import { t } from "../i18n";

export function Emoji(props: { onPick(emoji: string): void }): JSX.Element {
  const [picker] = createResource(() => import("./EmojiPicker"));
  return (
    <ErrorBoundary
      fallback={<p role="alert">{t("The emoji could not be loaded. Check the connection, and reload the page.")}</p>}
    >
      <Dynamic component={picker()?.default} onPick={props.onPick} />
    </ErrorBoundary>
  );
}
