// Pools, the sections of the open one, and what belongs to the device.

import { For, Index, Show } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { createUnreadBadges } from "../pools/unread";
import { PoolPicture } from "../people/Avatars";
import { Brand } from "../ui/Cover";
import { Icon } from "../ui/Icon";
import { route } from "./route";
import { DEVICE_SECTIONS, POOL_SECTIONS, type Section, sectionAt } from "./sections";
import type { Session } from "./session";
import { THEMES, chooseTheme, theme } from "./theme";

const THEME_LABELS: Record<string, string> = {
  auto: t("Theme: auto"),
  light: t("Theme: light"),
  dark: t("Theme: dark"),
};

export function Sidebar(props: {
  session: Session;
  unread: string;
  onPool(id: string): void;
  onAdd(): void;
  onClose(): void;
}) {
  const { home } = useApp();
  const badgeOf = createUnreadBadges(() => props.session.shown()?.id);
  const link = (section: Section) => (
    <a
      class="shell-item"
      href={`#/${section.path}`}
      aria-current={sectionAt(route()) === section ? "page" : undefined}
      onClick={props.onClose}
    >
      <Icon path={section.icon} />
      <span class="grow">{section.name}</span>
      <Show when={section.path === "talk" && props.unread}>
        <span class="badge shell-count">
          {props.unread}
          <span class="spoken"> {t("unread")}</span>
        </span>
      </Show>
    </a>
  );
  return (
    <header class="shell-side" id="sidebar">
      <div class="shell-brand">
        <Brand />
        <button class="quiet shell-narrow" aria-label={t("Close the menu")} onClick={props.onClose}>
          ✕
        </button>
      </div>
      <div role="group" aria-label={t("Your pools")}>
        <div class="shell-pools">
          <Index each={home().pools}>
            {(pool) => (
              <button
                class="shell-item"
                aria-current={props.session.shown()?.id === pool().pool_id}
                onClick={() => props.onPool(pool().pool_id)}
              >
                <span class="shell-initial" aria-hidden="true" data-initial={[...pool().name][0]}>
                  <PoolPicture pool={pool().pool_id} />
                </span>
                <bdi class="shell-cut">{pool().name}</bdi>
                <Show when={badgeOf(pool().pool_id)}>
                  {(badge) => (
                    <span class="badge shell-count" title={badge().details}>
                      {badge().text}
                      <span class="spoken"> {t("unread: {details}", { details: badge().details })}</span>
                    </span>
                  )}
                </Show>
              </button>
            )}
          </Index>
        </div>
        <button class="shell-item" onClick={props.onAdd}>
          <Icon path="M12 5v14M5 12h14" /> {t("Add a pool")}
        </button>
      </div>
      <Show when={props.session.shown()?.pool}>
        <nav aria-label={t("Pool")}>
          <For each={POOL_SECTIONS}>{link}</For>
        </nav>
      </Show>
      <nav aria-label={t("This device")} class="shell-foot">
        <For each={DEVICE_SECTIONS}>{link}</For>
        <button class="shell-item" onClick={() => chooseTheme(THEMES[(THEMES.indexOf(theme()) + 1) % THEMES.length])}>
          <Icon path="M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10" /> {THEME_LABELS[theme()]}
        </button>
      </nav>
    </header>
  );
}
