//! What statements leave behind in their session: remarks, settings, the last values of sequences, constraints put off.

use std::collections::BTreeMap;
use std::sync::Mutex;

use rockpool_types::SqlState;

use super::{Deferred, SessionInfo};

/// Remarks that a session keeps until they are taken.
const NOTICES_MAX: usize = 1_000;

/// What statements leave behind in their session.
#[derive(Clone, Debug, Default)]
pub struct SessionState {
    /// Settings changed by `set_config()`: name, value, until the transaction's end only. The session takes them.
    pub changed_settings: Vec<(String, String, bool)>,
    /// The last value that each sequence gave here: `currval()`.
    pub sequence_values: BTreeMap<u32, i64>,
    /// The sequence that gave a value last: `lastval()`.
    pub last_sequence: Option<u32>,
    /// Remarks that are no errors. The session takes them.
    pub notices: Vec<Notice>,
    /// Constraints that wait for the transaction's end.
    pub(crate) deferred: Deferred,
}

/// A remark for the client that is no error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The SQLSTATE code.
    pub state: SqlState,
    /// The message that the client sees.
    pub message: String,
}

/// The state behind a lock that nobody holds while panicking.
pub(crate) fn lock(state: &Mutex<SessionState>) -> std::sync::MutexGuard<'_, SessionState> {
    state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Leaves a remark for the client that is no error. Those that nobody takes are bounded.
pub(crate) fn remark(session: &SessionInfo, state: SqlState, message: String) {
    let mut kept = lock(&session.state);
    if kept.notices.len() < NOTICES_MAX {
        kept.notices.push(Notice { state, message });
    }
}

/// How much a session's statements have left behind that it has not taken: remarks, and changed settings.
pub fn count_remarks(session: &SessionInfo) -> (usize, usize) {
    let state = lock(&session.state);
    (state.notices.len(), state.changed_settings.len())
}

/// Forgets what came since they were counted, by a statement that is going to say it again.
pub fn forget_remarks(session: &SessionInfo, (notices, settings): (usize, usize)) {
    let mut state = lock(&session.state);
    state.notices.truncate(notices);
    state.changed_settings.truncate(settings);
}
