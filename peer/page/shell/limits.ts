// The shell's bounds, and those of proto/src/limits.rs that forms tell before the cluster has to.

export const TOASTS_MAX = 3;
export const TOAST_MS = 6_000;
export const FAILURE_TOAST_MS = 20_000;
export const WARNINGS_MAX = 20;
export const UNREAD_SHOWN_MAX = 99;
/** A longer list of members has a field to search it. */
export const MEMBERS_UNSEARCHED_MAX = 8;

/** The least time between two questions, however many events come. */
export const STATUS_PAUSE_MS = 250;
export const MEMBERS_PAUSE_MS = 1_000;
/** No event tells of a new name or role, or that a gap was filled: a page that is looked at asks now and then. */
export const STATUS_POLL_MS = 5_000;
export const MEMBERS_POLL_MS = 60_000;
/** A pool opens before the cluster answers, and leaders change: an absence shorter than this is not worth a banner. */
export const CLUSTER_GRACE_MS = 3_000;

export const PASSWORD_CHARS_MIN = 8;
export const STRIKES_TO_SUSPEND = 3;
export const PICTURE_BYTES_MAX = 32 * 1024;
