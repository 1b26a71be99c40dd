// What the cards of offers and downloads share.

import { directional } from "../ui/Icon";

export const ICONS = {
  file: "M14 3H6v18h12V7zM14 3v4h4",
  folder: "M3 6v13h18V8h-9l-2-3H3z",
  picture: "M4 5h16v14H4zM4 16l5-5 5 5 2-2 4 4M15.5 9h.01",
  play: "M7 4l13 8-13 8z",
  down: "M12 4v11M7 11l5 5 5-5M5 20h14",
  up: "M12 16V5M7 9l5-5 5 5M5 20h14",
  previous: directional("M15 5l-7 7 7 7"),
  next: directional("M9 5l7 7-7 7"),
};

/** Without the characters that turn `gpj.exe` around. */
export const plain = (name: string) => name.replace(/[\p{Cc}\p{Bidi_Control}]/gu, "\uFFFD");

export const Name = (props: { of: string }) => <bdi class="files-name">{plain(props.of)}</bdi>;

/** The button that was pressed is about to go: the keyboard stays on its card. */
export const keepFocus = (event: { currentTarget: Element }) =>
  event.currentTarget.closest<HTMLElement>(".files-card")?.focus({ preventScroll: true });
