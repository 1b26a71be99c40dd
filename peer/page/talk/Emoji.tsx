// Loads the emoji picker on first use.

import { ErrorBoundary, type JSX, createResource } from "solid-js";
import { Dynamic } from "solid-js/web";

export function Emoji(props: { onPick(emoji: string): void }): JSX.Element {
  const [picker] = createResource(() => import("./EmojiPicker"));
  return (
    <ErrorBoundary
      fallback={<p role="alert">The emoji could not be loaded. Check the connection, and reload the page.</p>}
    >
      <Dynamic component={picker()?.default} onPick={props.onPick} />
    </ErrorBoundary>
  );
}
