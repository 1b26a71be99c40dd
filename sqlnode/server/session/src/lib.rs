//! A SQL session as a sans-IO state machine: PostgreSQL's protocol after authentication, without sockets or a store.
//!
//! The driver decodes the client's messages and passes them in. Most of the session's outputs are replies to the
//! client; the others ask the driver to perform an operation and report the result. The session owns no socket, thread
//! or transaction, and takes its randomness from a seed.
//!
//! ```text
//!   loop {
//!       while let Some(action) = session.poll_action() {
//!           execute it; if it needs a response:  session.handle_event(now, response)
//!       }
//!       wait for a message, no longer than session.poll_timeout();
//!       session.handle_event(now, Input::Client(message).into())
//!   }
//! ```
//!
//! After an output that needs a response, no more outputs follow until the response arrives. The driver must execute
//! each output before polling the next, because row formatting depends on settings that the next statement may change.
//! A point select, as client libraries send it:
//!
//! ```text
//!   client    Bind           Execute                                                            Sync
//!   session   BindComplete   Start, LookAhead,   Begin, BeginStatement, Run, Commit, Complete   Ready, Flush
//!   driver                   SyncFollows(true)   Began, Executed, Committed
//! ```
//!
//! An [`Action`] is an [`Output`] of the protocol or an [`IsolationOutput`]. A driver whose store has neither row locks
//! nor concurrent transactions can use [`SqlSession::poll_output`] and [`SqlSession::handle_input`], which leave out
//! the latter.
//!
//! * **The simple and extended protocols share one code path.** A Query is a list of statements and an Execute is a
//!   single one.
//! * **Transactions.** Without BEGIN, a query, or a pipeline up to its Sync, is one transaction (`block`). A
//!   single-statement transaction commits immediately, and is retried after a conflict as long as none of its rows has
//!   been sent (`retry`).
//! * **Isolation.** The session decides when the snapshot advances, when row locks are requested, and when a statement
//!   is undone and executed again (`isolation`).
//! * **`AS OF SYSTEM TIME`.** The driver asks [`SqlSession::past_time`] before it prepares or runs a statement, and
//!   then uses a snapshot of that time in place of the transaction's.
//! * **Errors.** The rest of a query is dropped. In the extended protocol, all messages up to the next Sync are
//!   skipped.
//! * **Portals** end with their transaction. Unfetched rows are buffered in their portal or cursor, under one shared
//!   memory limit, unless the driver streams them (`streamed`).

mod aliases;
mod bind;
mod block;
mod cursors;
mod duration;
mod format;
mod frontend;
mod isolation;
mod output;
mod past_time;
mod portal;
mod prepare_text;
mod retry;
mod session;
mod settings;
mod streamed;
mod transcode;

pub use aliases::*;
pub use block::{Notice, NoticeLevel, TransactionStatus};
pub use cursors::FetchedRows;
pub use duration::{duration, duration_up_to};
pub use format::{Format, decode};
pub use frontend::{Bind, Frontend, Target};
pub use isolation::{
    Action, AdvanceTarget, Event, IsolationInput, IsolationOutput, LockResult, LockingMode, TransactionState,
};
pub use output::{BufferedRows, CurrentStatement, Input, Now, Output, Reply, RowDestination, StatementResult};
pub use past_time::PastTime;
pub use portal::{Columns, PreparedStatement};
pub use session::SqlSession;
pub use settings::{DEFAULT_SEARCH_PATH, ReportedSetting, Settings};
pub use streamed::{RowBatches, StreamCursor, StreamFetch, StreamHandle, StreamKey};
pub use transcode::{transcode_client_frame, transcode_server_frame};
