// What makes a message safe to show, with or without the Markdown parser.

/** Removes bidirectional overrides, which show letters in another order than they have. No script needs them. */
export const inOrder = (text: string): string => text.replace(/[\u202d\u202e]/g, "");

/** Returns the address of a web link. `https://bank@thief` is none. */
export function safeUrl(typed: string): URL | undefined {
  const whole = /^www\./i.test(typed) ? `https://${typed}` : typed;
  const url = URL.canParse(whole) ? new URL(whole) : undefined;
  return url && /^https?:$/.test(url.protocol) && !url.username && !url.password ? url : undefined;
}

/** Hides everything from the first `||` to the last, since only the parser knows which marks are pairs. */
export const withoutSpoilers = (source: string): string => inOrder(source).replace(/\|\|.*\|\|/s, "(spoiler)");
