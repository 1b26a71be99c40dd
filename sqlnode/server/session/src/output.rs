//! Inputs and outputs of the SQL session state machine.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rockpool_base::Time;
use rockpool_sql::{
    CommandTag, CopyStatement, MemoryReservation, Prepared, RoleStatement, Row, Savepoint, SqlError, Statement, Type,
    Value,
};

use crate::block::{Notice, TransactionStatus};
use crate::cursors::FetchedRows;
use crate::format::Format;
use crate::frontend::Frontend;
use crate::portal::{Columns, PreparedStatement};
use crate::settings::ReportedSetting;

/// The monotonic and wall-clock time of an input. SQL needs microseconds, whereas the other state machines use
/// milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, used for all deadlines.
    pub time: Time,
    /// Wall-clock time in microseconds since 1970, as returned by SQL's `now()`.
    pub wall_us: i64,
}

/// An event that the driver passes to the session.
#[derive(Debug)]
pub enum Input {
    /// A message from the client.
    Client(Frontend),
    /// The deadline of [`SqlSession::poll_timeout`](crate::SqlSession::poll_timeout) has passed.
    TimedOut,
    /// The driver's response to [`Output::LookAhead`].
    SyncFollows(bool),
    /// The driver's response to [`Output::Confirm`].
    Confirmed(Result<bool, SqlError>),
    /// The driver's response to [`Output::Begin`] and [`Output::BeginLocal`].
    Began(Result<(), SqlError>),
    /// The driver's response to [`Output::Prepare`].
    Prepared(Result<Arc<Prepared>, SqlError>),
    /// The driver's response to [`Output::Run`], [`Output::Fetch`], [`Output::CopyOut`], [`Output::CopyEnd`] and
    /// [`Output::Role`].
    Ran(StatementResult),
    /// The driver's response to [`Output::CopyIn`] and [`Output::CopyData`].
    Copied(Result<(), SqlError>),
    /// The driver's response to [`Output::Mark`].
    Marked(Result<Savepoint, SqlError>),
    /// The driver's response to [`Output::Commit`].
    Committed(Result<(), SqlError>),
    /// The driver's response to [`Output::Again`].
    Resumed(Result<(), SqlError>),
}

/// The result of executing a statement.
#[derive(Debug)]
pub struct StatementResult {
    /// The command tag on success, or the error.
    pub done: Result<CommandTag, SqlError>,
    /// The result rows, if they were buffered instead of sent to the client ([`CurrentStatement::rows`]).
    pub kept: BufferedRows,
    /// The memory reservation for the buffered rows.
    pub memory: MemoryReservation,
    /// True if some rows were already sent to the client, so the statement cannot be retried.
    pub left: bool,
    /// True if the driver dropped the transaction, which had done nothing. The next statement begins a new one.
    pub unbegun: bool,
    /// True if the transaction has writes, so its commit will validate its reads.
    pub wrote: bool,
}

impl StatementResult {
    /// Creates the result of a statement whose rows, if any, are already in the reply buffer.
    pub fn done(done: Result<CommandTag, SqlError>) -> Self {
        StatementResult {
            done,
            kept: BufferedRows::Nothing,
            memory: MemoryReservation::default(),
            left: false,
            unbegun: false,
            wrote: false,
        }
    }
}

/// Result rows buffered for a portal or cursor.
#[derive(Debug)]
pub enum BufferedRows {
    Nothing,
    /// Encoded rows, for a portal.
    Encoded(BytesMut),
    /// A query and its rows, for the cursor being declared.
    Rows(Arc<Prepared>, Vec<Row>),
}

/// The destination of a statement's result rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowDestination {
    /// Stream the rows to the client.
    Client,
    /// Buffer the rows in a portal, which returns them in batches.
    Portal {
        /// Maximum size of the buffered rows.
        bytes_max: usize,
    },
    /// Buffer the rows in the cursor being declared.
    Cursor {
        /// Maximum size of the buffered rows.
        bytes_max: usize,
    },
}

/// An action that the session requests from its driver.
#[derive(Debug)]
pub enum Output {
    /// Append a message to the client's reply buffer.
    Reply(Reply),
    /// Send the buffered replies to the client.
    Flush,
    /// A statement starts. It can now be cancelled, and its timeout begins.
    Start {
        /// The value of `statement_timeout`.
        timeout: Option<Duration>,
    },
    /// The statement's execution has paused, so there is nothing to cancel.
    Stop,
    /// A statement completed successfully, so there is nothing to cancel.
    Finished {
        statement: Arc<Statement>,
        /// How long the statement ran.
        took: Duration,
    },
    /// Report whether the client's next message is a Sync. Answered by [`Input::SyncFollows`].
    LookAhead,
    /// Begin a store transaction, replacing any existing one. Answered by [`Input::Began`].
    Begin,
    /// Like [`Output::Begin`], but on the local replica's possibly stale state, which must include the session's own
    /// commits.
    BeginLocal,
    /// Report whether the snapshot from [`Output::BeginLocal`] is still the latest state. Answered by
    /// [`Input::Confirmed`].
    Confirm,
    /// Bind and plan a statement in the transaction. Answered by [`Input::Prepared`].
    Prepare {
        statement: Arc<Statement>,
        /// The types that the client declared for its parameters.
        hints: Vec<Option<Type>>,
    },
    /// Run the current statement ([`SqlSession::current_statement`](crate::SqlSession::current_statement)) in the
    /// transaction. Answered by [`IsolationInput::Executed`](crate::IsolationInput::Executed), or by [`Input::Ran`] if
    /// it came from [`SqlSession::poll_output`](crate::SqlSession::poll_output).
    Run,
    /// Append rows from a cursor to the reply buffer. Answered by [`Input::Ran`].
    Fetch {
        rows: FetchedRows,
        /// The column formats. Empty means text.
        formats: Vec<Format>,
        /// True if a RowDescription must precede the rows, as in the simple protocol.
        describe: bool,
    },
    /// Discard the replies that the current statement has buffered since it started.
    Unsay,
    /// Prepare a retry after a conflict: release the locks that the current statement took, and wait for this long.
    /// Answered by [`Input::Resumed`].
    Again(Duration),
    /// Copy rows to the client. Answered by [`Input::Ran`].
    CopyOut(Box<CopyStatement>),
    /// Tell the client to send rows. Answered by [`Input::Copied`].
    CopyIn(Box<CopyStatement>),
    /// Insert the COPY data that the client sent. Answered by [`Input::Copied`].
    CopyData(Bytes),
    /// Finish a COPY after the client has sent all data. Answered by [`Input::Ran`].
    CopyEnd,
    /// Change roles, in a transaction of its own. Answered by [`Input::Ran`].
    Role(Box<RoleStatement>),
    /// Commit the transaction, if there is one. Answered by [`Input::Committed`]; the transaction is gone either way.
    Commit,
    /// Roll back the transaction, if any, and release its transaction-scoped locks.
    Rollback,
    /// A statement aborted the transaction block: release its transaction-scoped locks.
    BlockFailed,
    /// Create a savepoint in the transaction. Answered by [`Input::Marked`].
    Mark(String),
    /// Roll back to this savepoint.
    RollbackTo(String, Savepoint),
    /// Release this savepoint and all later ones.
    Release(String),
    /// Release all session-scoped advisory locks.
    Unlock,
    /// Close the connection, first sending the error to the client if there is one.
    Close(Option<Box<SqlError>>),
}

/// A PostgreSQL backend message for the client.
#[derive(Debug)]
pub enum Reply {
    /// The ParseComplete message.
    Parsed,
    /// The BindComplete message.
    Bound,
    /// The CloseComplete message.
    Closed,
    /// The ParameterDescription message.
    Params(Arc<PreparedStatement>),
    /// The RowDescription message.
    Columns(Columns, Vec<Format>),
    NoData,
    /// A DataRow of non-NULL text values.
    Texts(Vec<String>),
    /// Encoded DataRow messages that were buffered in a portal.
    Rows(BytesMut),
    /// The PortalSuspended message.
    Suspended,
    /// The EmptyQueryResponse message.
    Empty,
    /// The CommandComplete message.
    Complete(CommandTag),
    /// The NoticeResponse message.
    Notice(Notice),
    /// The ErrorResponse message.
    Error(Box<SqlError>),
    /// The ParameterStatus message.
    Setting(ReportedSetting),
    /// The ReadyForQuery message.
    Ready(TransactionStatus),
}

/// The statement that the driver must execute, with its parameters and output options.
#[derive(Clone, Copy, Debug)]
pub struct CurrentStatement<'a> {
    pub statement: &'a Statement,
    /// The plan from an earlier Parse, or `None` if the driver must prepare the statement.
    pub prepared: Option<&'a Arc<Prepared>>,
    pub params: &'a [Value],
    /// The formats of the result columns. Empty means text.
    pub formats: &'a [Format],
    /// True if a RowDescription must precede the rows, as in the simple protocol.
    pub describe: bool,
    pub rows: RowDestination,
    /// True if the snapshot may be stale. The statement must then fail with SQLSTATE 40001 rather than send a row.
    pub tentative: bool,
}
