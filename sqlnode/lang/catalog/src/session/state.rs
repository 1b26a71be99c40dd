//! Session state that statements modify: notices, settings, last sequence values and deferred constraints.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rockpool_types::SqlState;

use super::schema_changes::SchemaChanges;
use super::{Deferred, SessionInfo};

/// Maximum number of undelivered notices per session.
const NOTICES_MAX: usize = 1_000;

/// The session state that statements modify.
#[derive(Clone, Debug, Default)]
pub struct SessionState {
    /// Changes made by `set_config()`, as name, value and whether it is transaction-local. The session drains this
    /// list.
    pub changed_settings: Vec<(String, String, bool)>,
    /// The last value that this session got from each sequence, for `currval()`.
    pub sequence_values: BTreeMap<u32, i64>,
    /// The OID of the most recently advanced sequence, for `lastval()`.
    pub last_sequence: Option<u32>,
    /// The state of `random()` after `setseed()`.
    pub random_state: Option<[u64; 2]>,
    /// Notices for the client. The session drains this list.
    pub notices: Vec<Notice>,
    /// The current transaction's deferred constraint state.
    pub deferred: Deferred,
    /// The rows of `pg_cursors`, which the cursors themselves keep alive.
    pub cursors: Vec<std::sync::Weak<rockpool_types::CursorInfo>>,
    /// Likewise the rows of `pg_prepared_statements`.
    pub statements: Vec<std::sync::Weak<rockpool_types::StatementInfo>>,
    pub identity: super::identity::Identity,
    pub notifications: super::notifications::NotificationState,
    pub schema_changes: SchemaChanges,
    pub routines: RoutineState,
    /// The version of the session's cluster, or `None` for a store that no other program shares.
    pub cluster_version: Option<u64>,
    /// The name of the session's temporary schema. A `rockpool_sql::TemporarySchema` refers to it weakly.
    pub temporary_schema: Option<Arc<str>>,
    /// True until the driver has taken charge of that schema.
    pub temporary_schema_is_new: bool,
}

// Earlier releases had both automatically.
impl std::panic::UnwindSafe for SessionState {}
impl std::panic::RefUnwindSafe for SessionState {}

#[derive(Clone, Debug, Default)]
pub struct RoutineState {
    pub copy_step: Option<super::CopyStep>,
    /// The last statement's `rockpool_sql::RoutineEffects`, which hold plans that this module can't name.
    pub effects: Option<Arc<dyn std::any::Any + Send + Sync>>,
    /// The running statement's `rockpool_sql::RoutineInput`.
    pub input: Option<Arc<dyn std::any::Any + Send + Sync>>,
    /// True if the running statement may stop at a routine's COMMIT or ROLLBACK.
    pub may_suspend: bool,
    pub(super) setting_rules: Option<Arc<dyn super::SettingRules>>,
    /// The full form of some queued notices, by their positions.
    pub raised: BTreeMap<usize, Arc<super::RaisedNotice>>,
    unnamed_cursors: u64,
}

impl RoutineState {
    pub fn name_cursor(&mut self) -> String {
        self.unnamed_cursors += 1;
        format!("<unnamed portal {}>", self.unnamed_cursors)
    }
}

/// A non-error message for the client (PostgreSQL's NOTICE).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The SQLSTATE code.
    pub state: SqlState,
    /// The message that the client sees.
    pub message: String,
}

/// Locks the session state, ignoring mutex poisoning.
pub fn lock_session_state(state: &Mutex<SessionState>) -> std::sync::MutexGuard<'_, SessionState> {
    state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Queues a notice for the client, or drops it if the queue is full.
pub fn send_notice(session: &SessionInfo, state: SqlState, message: String) {
    let mut kept = lock_session_state(&session.state);
    if kept.notices.len() < NOTICES_MAX {
        kept.notices.push(Notice { state, message });
    }
}

/// Returns the number of queued notices and of queued setting changes.
pub fn count_session_output(session: &SessionInfo) -> (usize, usize) {
    let state = lock_session_state(&session.state);
    (state.notices.len(), state.changed_settings.len())
}

/// Discards the notices and setting changes queued since they were counted, before a statement is rerun.
pub fn truncate_session_output(session: &SessionInfo, (notices, settings): (usize, usize)) {
    let mut state = lock_session_state(&session.state);
    state.routines.raised.retain(|at, _| *at < notices);
    state.notices.truncate(notices);
    state.changed_settings.truncate(settings);
}
