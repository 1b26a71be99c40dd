// The warning that an `@name` in a message that was just sent mentions nobody.

import type { MessageView } from "../api";
import { list, t } from "../i18n";

/** Returns the warning for the reply to a request that wrote a message, if it needs one. */
export function unmatchedMentionsWarning(reply: unknown): string | undefined {
  const { unmatched_mentions: names, edited } = (reply ?? {}) as Partial<MessageView>;
  if (!names?.length) return;
  const advice = edited
    ? t("An edit can't add mentions: send a new message.")
    : t("Type @ and choose a name from the list.");
  return `${t("Nobody was notified by {names}.", { names: list(names.map((name) => `@${name}`)) })} ${advice}`;
}
