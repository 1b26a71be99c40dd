/** Marks English text for the catalogue in a worker, which has none. The page passes it to `t` later. */
export const msg = (text: string): string => text;
