//! What goes into a session and what comes out of it.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rockpool_base::Time;
use rockpool_sql::{
    CommandTag, CopyStatement, HeldMemory, Prepared, RoleStatement, Row, Savepoint, SqlError, Statement, Type, Value,
};

use crate::block::{Notice, Phase};
use crate::cursors::Fetched;
use crate::format::Format;
use crate::frontend::Frontend;
use crate::portal::{Columns, PreparedStatement};
use crate::settings::Reported;

/// Both clocks at the moment of an input. SQL tells microseconds, where other machines are content with milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock. All deadlines go by it.
    pub time: Time,
    /// The wall clock, in microseconds since 1970: what `now()` says.
    pub wall_us: i64,
}

/// An event that the driver hands to the machine.
#[derive(Debug)]
pub enum Input {
    /// The client sent this.
    Client(Frontend),
    /// The deadline of [`SqlSession::poll_timeout`](crate::SqlSession::poll_timeout) has passed.
    TimedOut,
    /// Answers [`Output::LookAhead`].
    SyncFollows(bool),
    /// Answers [`Output::Confirm`].
    Confirmed(Result<bool, SqlError>),
    /// Answers [`Output::Begin`] and [`Output::BeginLocal`].
    Began(Result<(), SqlError>),
    /// Answers [`Output::Prepare`].
    Prepared(Result<Arc<Prepared>, SqlError>),
    /// Answers [`Output::Run`], [`Output::Fetch`], [`Output::CopyOut`], [`Output::CopyEnd`] and [`Output::Role`].
    Ran(Ran),
    /// Answers [`Output::CopyIn`] and [`Output::CopyData`].
    Copied(Result<(), SqlError>),
    /// Answers [`Output::Mark`].
    Marked(Result<Savepoint, SqlError>),
    /// Answers [`Output::Commit`].
    Committed(Result<(), SqlError>),
    /// Answers [`Output::Again`].
    Resumed(Result<(), SqlError>),
}

/// How a statement went.
#[derive(Debug)]
pub struct Ran {
    /// What it did.
    pub done: Result<CommandTag, SqlError>,
    /// Its rows, where they did not go to the client ([`Run::rows`]).
    pub kept: Kept,
    /// What the kept rows take.
    pub memory: HeldMemory,
    /// Some rows have left for the client: it can't run again.
    pub left: bool,
    /// The transaction is gone, having done nothing; the next statement begins another.
    pub unbegun: bool,
    /// The transaction has writes, so its commit checks what it has read.
    pub wrote: bool,
}

impl Ran {
    /// A statement whose rows, if it has any, stand behind the replies.
    pub fn done(done: Result<CommandTag, SqlError>) -> Self {
        Ran { done, kept: Kept::Nothing, memory: HeldMemory::default(), left: false, unbegun: false, wrote: false }
    }
}

/// Rows that are kept.
#[derive(Debug)]
pub enum Kept {
    /// No rows are kept.
    Nothing,
    /// Encoded ones, for a portal.
    Encoded(BytesMut),
    /// Those of a query, for the cursor that is being declared.
    Rows(Arc<Prepared>, Vec<Row>),
}

/// Where the rows of a statement go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowsTo {
    /// To the client as they come.
    Client,
    /// Into a portal that hands them out.
    Portal {
        /// As many as it may keep.
        bytes_max: usize,
    },
    /// Into the cursor that is being declared.
    Cursor {
        /// As many as it may keep.
        bytes_max: usize,
    },
}

/// What the driver is to do.
#[derive(Debug)]
pub enum Output {
    /// Put this behind what the client is to be told.
    Reply(Reply),
    /// Send what has gathered.
    Flush,
    /// A statement begins: it can be cancelled, and may take so long.
    Start {
        /// `statement_timeout`
        timeout: Option<Duration>,
    },
    /// It rests: there is nothing to cancel.
    Stop,
    /// It ended well, and took so long. There is nothing to cancel.
    Finished {
        /// The statement that finished.
        statement: Arc<Statement>,
        /// How long the statement ran.
        took: Duration,
    },
    /// Say whether a Sync is what the client sent next. Answered by [`Input::SyncFollows`].
    LookAhead,
    /// Begin a transaction of the store, in the place of any there is. Answered by [`Input::Began`].
    Begin,
    /// The same, but at whatever state is at hand, as long as the session's own commits are in it.
    BeginLocal,
    /// Say whether a transaction that began now would see what the one from [`Output::BeginLocal`] saw. Answered by
    /// [`Input::Confirmed`].
    Confirm,
    /// Bind and plan a statement in the transaction. Answered by [`Input::Prepared`].
    Prepare {
        /// The parsed statement to plan.
        statement: Arc<Statement>,
        /// The types that the client declared for its parameters.
        hints: Vec<Option<Type>>,
    },
    /// Run the statement at hand ([`SqlSession::at_hand`](crate::SqlSession::at_hand)) in the transaction. Answered by
    /// [`Input::Ran`].
    Run,
    /// Put these rows of a cursor behind the replies. Answered by [`Input::Ran`].
    Fetch {
        /// The cursor's rows to send to the client.
        rows: Fetched,
        /// The formats of their columns; text where none are given.
        formats: Vec<Format>,
        /// The columns are described before them, as the simple protocol has it.
        describe: bool,
    },
    /// Take back what the statement at hand has put behind the replies since it began.
    Unsay,
    /// Another transaction was faster: undo the locks that the statement at hand has taken and wait for so long. Answered by
    /// [`Input::Resumed`].
    Again(Duration),
    /// Copy rows to the client. Answered by [`Input::Ran`].
    CopyOut(Box<CopyStatement>),
    /// Tell the client to send rows. Answered by [`Input::Copied`].
    CopyIn(Box<CopyStatement>),
    /// Insert what it sent. Answered by [`Input::Copied`].
    CopyData(Bytes),
    /// It has sent all. Answered by [`Input::Ran`].
    CopyEnd,
    /// Change roles, in a transaction of its own. Answered by [`Input::Ran`].
    Role(Box<RoleStatement>),
    /// Commit the transaction, if there is one. Answered by [`Input::Committed`]; the transaction is gone either way.
    Commit,
    /// Drop the transaction, if there is one, and what was held until its end.
    Rollback,
    /// A statement of the block failed: what it held until the transaction's end is free.
    BlockFailed,
    /// Mark the transaction's writes. Answered by [`Input::Marked`].
    Mark(String),
    /// Return to that mark.
    RollbackTo(String, Savepoint),
    /// Forget that mark and those after it.
    Release(String),
    /// Give back the locks that are held until the session's end.
    Unlock,
    /// The connection ends: the client is told why, unless it knows.
    Close(Option<Box<SqlError>>),
}

/// What the client is told.
#[derive(Debug)]
pub enum Reply {
    /// ParseComplete
    Parsed,
    /// BindComplete
    Bound,
    /// CloseComplete
    Closed,
    /// ParameterDescription
    Params(Arc<PreparedStatement>),
    /// RowDescription
    Columns(Columns, Vec<Format>),
    /// NoData
    NoData,
    /// A row of texts, NULL nowhere.
    Texts(Vec<String>),
    /// Rows that had waited, encoded.
    Rows(BytesMut),
    /// PortalSuspended
    Suspended,
    /// EmptyQueryResponse
    Empty,
    /// CommandComplete
    Complete(CommandTag),
    /// NoticeResponse
    Notice(Notice),
    /// ErrorResponse
    Error(Box<SqlError>),
    /// ParameterStatus
    Setting(Reported),
    /// ReadyForQuery
    Ready(Phase),
}

/// The statement at hand.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The parsed statement to run.
    pub statement: &'a Statement,
    /// Bound and planned before, by Parse; otherwise it is to be prepared.
    pub prepared: Option<&'a Arc<Prepared>>,
    /// The values of its parameters.
    pub params: &'a [Value],
    /// The formats of its columns; text where none are given.
    pub formats: &'a [Format],
    /// The columns are described before the rows, as the simple protocol has it.
    pub describe: bool,
    /// Where its rows go.
    pub rows: RowsTo,
    /// It may be reading a stale state: rather than let a row leave, it fails with 40001.
    pub tentative: bool,
}
