//! The SQL engine: parser, binder, catalog, optimizer and executor, on top of a [`Store`].
//!
//! The crate is sans-IO: it reads no clock or system RNG and does no I/O of its own. The session state machine parses a
//! client's SQL, handles transaction control and settings itself, and passes everything else to `prepare` and
//! `execute`:
//!
//! ```text
//!   parse(text)  ->  Statement, kind()
//!   prepare(statement, store, session, caches, hints)  ->  Prepared { params, columns }
//!   execute(prepared, values, store, session, sink)    ->  CommandTag
//! ```
//!
//! A statement passes through these stages:
//!
//! 1. `parse` builds a syntax tree, rejecting nesting that could overflow the stack in later stages.
//! 2. `bind` resolves names against the `catalog`, which is in the same store as the rows, and infers all types.
//! 3. `optimize` rewrites the plan with a list of rules. Disabling them does not change the result.
//! 4. `plan::resolve` assigns each column reference its position in the row.
//! 5. `exec` pulls rows from the plan. Writes happen only after all input has been read.
//!
//! ```
//! use rockpool_sql::{Caches, SessionInfo, Value, execute, parse, prepare};
//! use rockpool_stores::MemoryStore;
//!
//! let (mut store, session, caches) = (MemoryStore::new(), SessionInfo::new("root", "rockpool"), Caches::new());
//! let mut rows = Vec::new();
//! for statement in parse("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1); SELECT a + 1 FROM t")? {
//!     let prepared = prepare(&statement, &store, &session, &caches, &[])?;
//!     execute(&prepared, &[], &mut store, &session, &mut rows)?;
//! }
//! assert_eq!(rows, [[Value::Int4(2)]]);
//! # Ok::<(), rockpool_sql::SqlError>(())
//! ```
//!
//! Call [`check_deferred`] before committing, to check deferred constraints.
//!
//! Sequence values are an input ([`SequenceValues`]). [`execute`] reserves them in the statement's own transaction,
//! while [`execute_with`] accepts values that the caller reserved in advance for many sessions.
//!
//! Schema changes of large tables can run in the background: see [`SchemaChangeMode`] and [`JobRunner`].
//!
//! One deliberate difference from PostgreSQL is that text sorts bytewise.

mod aliases;
mod authorize;
mod compat;
mod copy_end;
mod databases;
mod ddl;
mod jobs;
mod prepare;
mod role_change;
mod routines;
mod stored_table;
pub mod two_phase;

pub use aliases::*;
pub use compat::{CatalogFormat, backfill, catalog_format, migrate_catalog};
pub use copy_end::check_copied_references;
pub use databases::DatabaseInfo;
pub use jobs::{AutoAnalysis, WriteCounts};
pub use jobs::{
    JobRunner, JobStep, Reclaimer, TemporarySchema, UnusedRanges, running_jobs, set_schema_change_mode,
    take_started_job,
};
pub use prepare::use_privileges_of;
pub use prepare::{
    Caches, Outcome, Prepared, check_deferred, execute, execute_with, execute_without_backfill, prepare,
    replan_if_stale, stored_role,
};
pub use prepare::{
    RoutineCursor, RoutineEffects, RoutineInput, SuspendedCall, run_deferred_triggers, take_routine_effects,
};
#[doc(hidden)]
pub use rockpool_catalog::sequence_value_key;
pub use rockpool_catalog::sequences::{SequenceBlock, SequenceRequest, SequenceValues, reserve_sequence_values};
pub use rockpool_catalog::session::{
    BATCH_ROWS, CommandTag, Limits, MemoryBudget, MemoryReservation, Notice, Row, RowSink, SessionInfo, SessionState,
    clear_deferred, count_session_output, has_deferred, truncate_session_output,
};
pub use rockpool_catalog::session::{CopyStep, RoleExecutor};
pub use rockpool_catalog::{
    FIRST_USER_OID, VERSION_KEY as CATALOG_VERSION_KEY, is_database_dropped, is_row_key, is_table_busy,
    table_key_range, table_lock_mode, table_of_key,
};
pub use rockpool_parser::copy::{CopyDecoder, CopyEncoder, CopyFormat, CopyReader, CopyRow, CopyStatement};
#[doc(hidden)]
pub use rockpool_parser::parse_with_limits;
pub use rockpool_parser::{
    DeclareCursor, Discard, FetchCursor, FetchDirection, Isolation, RoleAction, RoleSetting, RoleStatement, SetValue,
    Statement, StatementKind, parse, parse_with_budget,
};
pub use rockpool_plan::env::{row_bytes, undecoded_param};
pub use rockpool_plan::{Column, TableAccess};
pub use role_change::RoleChange;

pub use rockpool_catalog::session::{Notification, RaisedNotice, SchemaChangeMode, SettingRules};
pub use rockpool_plan::system::StoredRole;
/// The types used in this crate's signatures. Use `rockpool-types` directly to parse and format values.
pub use rockpool_types::{
    AdvisoryLockInfo, AdvisoryLocks, Direction, ErrorClass, ErrorFields, LockKey, LockMode, LockScope, Pair, Result,
    Role, Savepoint, Scan, SqlError, SqlState, Store, StoreError, Type, Value,
};
pub use stored_table::{StoredColumn, StoredRow, StoredTable, stored_tables};
