// The warning that an `@name` in a message that was just sent mentions nobody.

import type { MessageView } from "../api";

/** Returns the warning for the reply to a request that wrote a message, if it needs one. */
export function unmatchedMentionsWarning(reply: unknown): string | undefined {
  const { unmatched_mentions: names, edited } = (reply ?? {}) as Partial<MessageView>;
  if (!names?.length) return;
  const advice = edited ? "An edit can't add mentions: send a new message." : "Type @ and choose a name from the list.";
  return `Nobody was notified by ${names.map((name) => `@${name}`).join(", ")}. ${advice}`;
}
