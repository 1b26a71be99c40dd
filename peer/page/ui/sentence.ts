// Capitalization and punctuation for the device's messages.

/** Formats an error or a message as a sentence. */
export function sentence(error: unknown): string {
  const text = (error instanceof Error ? error.message : String(error)).trim();
  return capital([".", "?", "؟", "!", "…"].some((mark) => text.endsWith(mark)) ? text : `${text}.`);
}

export const capital = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);
