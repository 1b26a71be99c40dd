// Blocking, muting and the pool's moderation switch. The device stores and applies them.

import type { ModerationRequest, ModerationView } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { createFollowed } from "../talk/lists";

export interface Moderation {
  view(): ModerationView | undefined;
  refresh(): Promise<void>;
  isBlocked(login: string): boolean;
  isMuted(login: string): boolean;
  change(request: ModerationRequest): Promise<void>;
  toggleMute(login: string): Promise<void>;
  /** Asks before it blocks. */
  toggleBlock(login: string): Promise<void>;
}

export function createModeration(): Moderation {
  const { device, attempt, confirm } = useApp();
  const { value: view, refresh } = createFollowed(() => device.ask("moderation", { what: "show" }));
  const isBlocked = (login: string) => !!view()?.blocked.includes(login);
  const isMuted = (login: string) => !!view()?.muted.includes(login);
  const change = (request: ModerationRequest) => attempt(device.ask("moderation", request)).then(refresh);
  return {
    view,
    refresh,
    isBlocked,
    isMuted,
    change,
    toggleMute: (person) => change({ what: "mute", person, on: !isMuted(person) }),
    async toggleBlock(person) {
      const on = !isBlocked(person);
      const question = t(
        "Block @{login}? Your devices hide their messages, whispers and files in all pools. They are not told, and still see what you write to a pool. Undo it under People.",
        { login: person },
      );
      if (!on || (await confirm(question, t("Block")))) await change({ what: "block", person, on });
    },
  };
}
