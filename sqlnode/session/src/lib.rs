//! A SQL session as a machine: PostgreSQL's protocol after the login, without sockets and without a store.
//!
//! The driver decodes what a client sends and hands it in. The session answers with outputs: most are replies to the client,
//! some ask the driver to do something and to say how it went. It owns no socket, no thread and no transaction, and draws
//! its randomness from the seed that it is given.
//!
//! ```text
//!   loop {
//!       while let Some(output) = session.poll_output() {
//!           carry it out; if it asks for an answer:  session.handle_input(now, answer)
//!       }
//!       wait for a message, no longer than session.poll_timeout();
//!       session.handle_input(now, Input::Client(message))
//!   }
//! ```
//!
//! An output that asks for an answer is the last one until it has it, and each is carried out before the next is asked
//! for: how rows print depends on settings that the next statement may change. A point select, as drivers send it:
//!
//! ```text
//!   client    Bind            Execute                                                Sync
//!   session   BindComplete    Start, LookAhead,    Begin, Run, Commit, Complete      Ready, Flush
//!   driver                    SyncFollows(true)    Began, Ran, Committed
//! ```
//!
//! * **The simple and the extended protocol are one path.** A Query is a list of statements, an Execute is one; both are
//!   performed by the same steps.
//! * **Transactions.** Without BEGIN, a query or a pipeline up to its Sync is one transaction (`block`). A statement that is
//!   all of it commits at once, and runs again if another transaction was faster, as long as none of its rows has left
//!   (`retry`).
//! * **Errors.** The rest of a query is dropped; in the extended protocol everything up to the next Sync is passed over.
//! * **Portals** end with their transaction. Rows that the client has not fetched wait in their portal or cursor;
//!   portals and cursors share one bound.

mod bind;
mod block;
mod cursors;
mod duration;
mod format;
mod frontend;
mod output;
mod portal;
mod retry;
mod session;
mod settings;

pub use block::{Notice, NoticeLevel, Phase};
pub use cursors::Fetched;
pub use duration::{duration, duration_up_to};
pub use format::{Format, decode};
pub use frontend::{Bind, Frontend, Target};
pub use output::{Input, Kept, Now, Output, Ran, Reply, RowsTo, Run};
pub use portal::{Columns, PreparedStatement};
pub use session::SqlSession;
pub use settings::{DEFAULT_SEARCH_PATH, Reported, Settings};
