//! How much the screen holds, and how often it does things.

use std::time::Duration;

/// Messages and notes that can be scrolled through.
pub(super) const ENTRIES_MAX: usize = 5_000;
/// Messages that are asked for at a time.
pub(super) const PAGE_MESSAGES: usize = 50;
/// Typed lines that the arrow keys bring back.
pub(super) const RECALLED_LINES_MAX: usize = 500;
/// Characters being typed: more than a message may have, so that a paste which is cut here is refused there.
pub(super) const TYPED_CHARS_MAX: usize = 2 * rockpool_proto::limits::MESSAGE_TEXT_CHARS_MAX;
/// Names of a folder that completion looks at.
pub(super) const FOLDER_NAMES_MAX: usize = 10_000;
/// Bytes of a command's output that are kept for copying.
pub(super) const OUTPUT_BYTES_MAX: usize = 16 * 1024;
/// Commands that run at once.
pub(super) const COMMANDS_MAX: usize = 8;
/// Keys that were read and not yet dealt with.
pub(super) const KEYS_QUEUED_MAX: usize = 256;
/// The shortest time between two pictures.
pub(super) const FRAME: Duration = Duration::from_millis(25);
/// How often what no event tells is asked for: the end of a download.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// Ticks after which everything is read again, so that what has expired leaves the screen too.
pub(super) const REREAD_TICKS: u64 = 60;
/// For commands to tidy up when the chat ends.
pub(super) const COMMANDS_DEADLINE: Duration = Duration::from_secs(1);
