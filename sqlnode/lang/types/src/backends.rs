//! The interface between SQL and the server's sessions, for `pg_stat_activity`, `pg_cancel_backend`,
//! `pg_terminate_backend` and `pg_sleep`.

use std::net::SocketAddr;
use std::time::Duration;

use crate::error::Result;
use crate::store::DatabaseId;

/// A session, as listed in `pg_stat_activity`. Times are microseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackendInfo {
    pub pid: i32,
    pub database: DatabaseId,
    pub role: String,
    pub application: String,
    pub client: Option<SocketAddr>,
    pub connected_us: i64,
    pub transaction_since_us: Option<i64>,
    pub statement_since_us: Option<i64>,
    pub state_since_us: i64,
    /// The session's state, named as in PostgreSQL: `active`, `idle` and so on.
    pub state: String,
    /// The type and name of the event that the session waits for.
    pub wait_event: Option<(String, String)>,
    /// The running statement, or else the last one.
    pub statement: String,
}

/// A request to interrupt a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackendSignal {
    /// Cancels the running statement, if there is one.
    Cancel,
    /// Ends the session.
    Terminate,
}

/// The sessions of a cluster, as seen by one of them. The methods are called during statement execution and may block.
/// They fail with SQLSTATE `57014` once that statement is cancelled.
pub trait Backends {
    /// Lists the sessions of all nodes that answer.
    fn list(&self) -> Result<Vec<BackendInfo>>;
    /// Like [`Backends::list`], which may repeat its first answer for the rest of the statement.
    fn list_again(&self) -> Result<Vec<BackendInfo>> {
        self.list()
    }
    /// Signals the session `pid`, and waits up to `wait` for its end. Only a `superuser` may signal another role's
    /// session. Returns false and warns the client if the session is not found or does not end in time.
    fn signal(&self, pid: i32, signal: BackendSignal, superuser: bool, wait: Duration) -> Result<bool>;
    /// Like [`Backends::signal`], for a caller that may signal only the sessions of `only_role`, if that is given.
    #[doc(hidden)]
    fn signal_as(&self, pid: i32, signal: BackendSignal, only_role: Option<&str>, wait: Duration) -> Result<bool> {
        self.signal(pid, signal, only_role.is_none(), wait)
    }
    fn sleep(&self, duration: Duration) -> Result<()>;
    /// Returns the current time, in microseconds since the Unix epoch.
    fn now_us(&self) -> i64;
}

/// A prepared statement, as `pg_prepared_statements` shows it.
#[derive(Clone, Debug)]
pub struct StatementInfo {
    pub name: String,
    pub statement: String,
    pub prepared_us: i64,
    pub parameter_types: Vec<u32>,
    /// True after `PREPARE`, and false after a Parse message.
    pub from_sql: bool,
}

/// An open cursor, as `pg_cursors` shows it.
#[derive(Clone, Debug)]
pub struct CursorInfo {
    pub name: String,
    pub statement: String,
    pub hold: bool,
    pub binary: bool,
    pub scroll: bool,
    /// Microseconds since the Unix epoch.
    pub declared_us: i64,
}
