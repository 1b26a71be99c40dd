//! The session context that a statement runs in, and the sink for its result rows.
//!
//! Time and randomness are inputs. The crate reads no clock or system RNG, so a run can be reproduced from its seed.

mod budget;
mod cluster_version;
mod copy_step;
mod cursor_list;
mod deferred;
mod identity;
mod memory;
mod notifications;
mod raised_notice;
mod role_executor;
mod routine_settings;
mod schema_changes;
mod state;
mod temporary;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

pub use copy_step::CopyStep;
pub use deferred::{Deferred, Side, Violation, ViolationDetails};
pub use deferred::{clear_deferred, has_deferred};
pub use identity::{Present, SessionRoles};
pub use memory::{MemoryBudget, MemoryReservation};
pub use notifications::ChannelCommand;
pub use notifications::Notification;
pub use raised_notice::RaisedNotice;
pub use role_executor::RoleExecutor;
pub use routine_settings::{SettingRules, join_setting_values};
pub use schema_changes::SchemaChangeMode;
pub use state::{Notice, SessionState};
pub use state::{count_session_output, truncate_session_output};
pub use state::{lock_session_state, send_notice};

use rockpool_types::{AdvisoryLocks, Result, Value};

use crate::catalog::{TEMPORARY_ALIAS, is_temporary_schema};

/// The values of one row, in column order.
pub type Row = Vec<Value>;

/// Maximum number of rows per batch passed to a [`RowSink`].
pub const BATCH_ROWS: usize = 256;

/// The session context of a statement: its user, time, settings and limits.
#[derive(Clone, Debug)]
pub struct SessionInfo {
    /// The role that runs the statement.
    pub user: String,
    /// The database that the session is connected to.
    pub database: String,
    /// Schemas in which unqualified names are looked up; `pg_catalog` comes first unless it is listed.
    pub search_path: Vec<String>,
    /// Microseconds since the Unix epoch when the statement began.
    pub statement_time_us: i64,
    /// Microseconds since the Unix epoch when the transaction began, as returned by `now()`.
    pub transaction_time_us: i64,
    /// A fresh, unpredictable RNG seed for this statement, used by `gen_random_uuid()`, `random()` and catalog nonces.
    pub random_seed: [u8; 32],
    /// Settings (`SET name = value`), names in lower case.
    pub settings: BTreeMap<String, String>,
    /// The statement's resource limits.
    pub limits: Limits,
    /// True if the transaction may not write anything, including sequences.
    pub read_only: bool,
    /// The session's id, as returned by `pg_backend_pid()`.
    pub backend_pid: i32,
    /// The session's advisory lock manager, if it has one.
    pub locks: Option<Arc<dyn AdvisoryLocks>>,
    /// Mutable session state, shared by all statements of the session.
    pub state: Arc<Mutex<SessionState>>,
}

impl SessionInfo {
    /// Creates a session with time zero and an all-zero seed, as tests need.
    pub fn new(user: &str, database: &str) -> Self {
        SessionInfo {
            user: user.to_string(),
            database: database.to_string(),
            search_path: vec!["public".to_string()],
            statement_time_us: 0,
            transaction_time_us: 0,
            random_seed: [0; 32],
            settings: BTreeMap::new(),
            limits: Limits::default(),
            read_only: false,
            backend_pid: 0,
            locks: None,
            state: Arc::default(),
        }
    }
}

/// The resource limits of one statement.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum memory for sorts, hash tables and other intermediate rows.
    pub memory_bytes_max: usize,
    /// The session's memory budget, to which the statement's memory is also charged.
    pub memory: MemoryBudget,
    /// A flag that the caller sets to cancel the statement with SQLSTATE 57014.
    pub cancel: Option<Arc<AtomicBool>>,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { memory_bytes_max: 256 << 20, memory: MemoryBudget::default(), cancel: None }
    }
}

/// Receives result rows as they are produced.
pub trait RowSink {
    /// Receives a batch of rows. Returning `Break` ends the statement early without an error.
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>>;
}

/// Collects all result rows.
impl RowSink for Vec<Row> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>> {
        self.extend(batch);
        Ok(ControlFlow::Continue(()))
    }
}

/// A statement's completion status, displayed as PostgreSQL's command tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandTag {
    /// The number of rows returned.
    Select(u64),
    /// The number of rows inserted, or updated by ON CONFLICT.
    Insert(u64),
    /// The number of rows updated.
    Update(u64),
    /// The number of rows deleted.
    Delete(u64),
    /// The number of rows that MERGE inserted, updated or deleted.
    Merge(u64),
    /// The number of rows copied to or from the client.
    Copy(u64),
    /// The number of rows fetched from a cursor.
    Fetch(u64),
    /// The number of rows that a cursor moved over.
    Move(u64),
    /// A command without a count, such as `CREATE TABLE`.
    Command(&'static str),
}

impl CommandTag {
    /// Returns the tag's row count, or 0 if it has none.
    pub fn rows(&self) -> u64 {
        match self {
            CommandTag::Select(rows)
            | CommandTag::Insert(rows)
            | CommandTag::Update(rows)
            | CommandTag::Delete(rows)
            | CommandTag::Merge(rows)
            | CommandTag::Copy(rows)
            | CommandTag::Fetch(rows)
            | CommandTag::Move(rows) => *rows,
            CommandTag::Command(_) => 0,
        }
    }
}

impl fmt::Display for CommandTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandTag::Select(rows) => write!(f, "SELECT {rows}"),
            CommandTag::Insert(rows) => write!(f, "INSERT 0 {rows}"),
            CommandTag::Update(rows) => write!(f, "UPDATE {rows}"),
            CommandTag::Delete(rows) => write!(f, "DELETE {rows}"),
            CommandTag::Merge(rows) => write!(f, "MERGE {rows}"),
            CommandTag::Copy(rows) => write!(f, "COPY {rows}"),
            CommandTag::Fetch(rows) => write!(f, "FETCH {rows}"),
            CommandTag::Move(rows) => write!(f, "MOVE {rows}"),
            CommandTag::Command(name) => f.write_str(name),
        }
    }
}

/// Returns the effective search path, with `$user` expanded. The session's temporary schema and `pg_catalog` come first,
/// unless they are listed explicitly.
pub fn search_path(session: &SessionInfo) -> Vec<String> {
    let temporary = session.temporary_schema();
    let mut path = Vec::new();
    if !session.search_path.iter().any(|schema| schema == TEMPORARY_ALIAS) {
        path.extend(temporary.clone());
    }
    if !session.search_path.iter().any(|schema| schema == rockpool_types::PG_CATALOG) {
        path.push(rockpool_types::PG_CATALOG.to_string());
    }
    path.extend(session.search_path.iter().filter_map(|schema| {
        match schema.as_str() {
            "$user" => Some(session.user.clone()),
            TEMPORARY_ALIAS => temporary.clone(),
            other => Some(other.to_string()),
        }
        .filter(|name| !is_temporary_schema(name) || Some(name) == temporary.as_ref())
    }));
    path
}
