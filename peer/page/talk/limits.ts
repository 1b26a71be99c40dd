// The conversation's limits. The first three are the device's own.

export const TEXT_CHARS_MAX = 5_000;
export const PAGE_MESSAGES_MAX = 1_000;
export const PROPOSAL_LIFE_MS = 7 * 24 * 60 * 60_000;

/** Read at the start, and when looking for a quoted message. */
export const FIRST_PAGE_MESSAGES = 100;
/** Read beside those that are new, to meet one that is known. */
export const OVERLAP_MESSAGES = 8;
/** Held while the reader is at the end. */
export const FOLLOWED_MESSAGES_MAX = 2_000;
/** New ones that are read in one go before the reader's place is given up. */
export const FLOOD_MESSAGES_MAX = 20_000;
/** Older messages are read once the reader is so near to the oldest. */
export const READ_AHEAD_ROWS = 60;
/** How often what is on the screen is compared with the device. */
export const CHECK_INTERVAL_MS = 4_000;
/** The same of proposals, notices and announcements. */
export const LISTS_INTERVAL_MS = 30_000;
/** Messages of one device that are closer than this share a heading. */
export const GROUP_MS = 5 * 60_000;
/** A heading comes again after about so many, so that one is always near. */
export const GROUP_MESSAGES = 16;
/** A message with more lines or characters is folded. */
export const UNFOLDED_CHARS_MAX = 1_500;
export const UNFOLDED_LINES_MAX = 20;
export const EXCERPT_CHARS_MAX = 200;
/** More messages at once are spoken as their number. */
export const SPOKEN_MESSAGES_MAX = 3;
export const SPOKEN_LIFE_MS = 7_000;
/** Results after which a search waits to be asked for more. */
export const SEARCH_RESULTS = 50;
export const SEARCH_PAUSE_MS = 200;
export const COMPLETIONS_MAX = 6;
