//! Size limits and timing constants of the full-screen chat.

use std::time::Duration;

/// Maximum number of messages and notes in the scrollback.
pub(super) const SCROLLBACK_ENTRIES_MAX: usize = 5_000;
/// Number of messages per history request.
pub(super) const HISTORY_PAGE_MESSAGES: usize = 50;
/// Maximum number of lines in the input history.
pub(super) const RECALLED_LINES_MAX: usize = 500;
/// Maximum input length. It exceeds the message limit, so that a truncated paste is rejected rather than sent.
pub(super) const TYPED_CHARS_MAX: usize = 2 * rockpool_proto::limits::MESSAGE_TEXT_CHARS_MAX;
/// Maximum number of folder entries that completion reads.
pub(super) const FOLDER_NAMES_MAX: usize = 10_000;
/// Maximum bytes of a command's output retained for copying.
pub(super) const OUTPUT_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of concurrently running commands.
pub(super) const RUNNING_COMMANDS_MAX: usize = 8;
/// Maximum number of key presses read but not yet handled.
pub(super) const KEYS_QUEUED_MAX: usize = 256;
/// Minimum interval between redraws.
pub(super) const REDRAW_INTERVAL_MIN: Duration = Duration::from_millis(25);
/// Polling interval for the end of a download, which no event reports.
pub(super) const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of ticks between full reloads, which remove expired messages from the screen.
pub(super) const FULL_RELOAD_TICKS: u64 = 60;
/// How long running commands get to clean up when the chat ends.
pub(super) const COMMAND_CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The newest transcript entries whose links F3 shows.
pub(super) const COPYABLE_LINK_ENTRIES: usize = 50;
/// The most links that F3 shows.
pub(super) const COPYABLE_LINKS_MAX: usize = 5;
/// How long keys wait for a message to be stored, before the user can leave a pool that hangs.
pub(super) const STORE_WAIT_MAX: Duration = Duration::from_secs(3);
