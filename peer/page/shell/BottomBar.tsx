// The main sections on a phone. The drawer has the rest.

import { For, type JSX, Show } from "solid-js";
import { t } from "../i18n";
import { Icon } from "../ui/Icon";
import { route } from "./route";
import { MAIN_SECTIONS, sectionAt } from "./sections";

const MORE_ICON =
  "M4 12a1 1 0 1 0 2 0 1 1 0 0 0-2 0M11 12a1 1 0 1 0 2 0 1 1 0 0 0-2 0M18 12a1 1 0 1 0 2 0 1 1 0 0 0-2 0";

export function BottomBar(props: { unread: string; isOpen: boolean; onMore(button: HTMLElement): void }): JSX.Element {
  const current = () => sectionAt(route());
  return (
    <nav class="shell-bar" aria-label={t("Main")}>
      <For each={MAIN_SECTIONS}>
        {(section) => (
          <a href={`#/${section.path}`} aria-current={current() === section ? "page" : undefined}>
            <Icon path={section.icon} />
            {section.name}
            <Show when={section === MAIN_SECTIONS[0] && props.unread}>
              <span class="badge shell-count">
                {props.unread}
                <span class="spoken"> {t("unread")}</span>
              </span>
            </Show>
          </a>
        )}
      </For>
      <button
        aria-expanded={props.isOpen}
        aria-current={MAIN_SECTIONS.includes(current()) ? undefined : "true"}
        onClick={(event) => props.onMore(event.currentTarget)}
      >
        <Icon path={MORE_ICON} />
        {t("More")}
      </button>
    </nav>
  );
}
