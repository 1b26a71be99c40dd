//! The transaction interface that the services run on, and that a backend implements.
//!
//! ```text
//!   services, coordinators   synchronous work with a `Tx`, inside `transaction`
//!         |
//!      Backend               begins, runs the work, commits; retries from the start on a conflict
//!         |
//!      Executor              runs the statements of one attempt
//! ```
//!
//! The work may run several times, so it must have no side effects: the caller performs those (notifying a device,
//! closing a stream) after the commit.

mod backend;
mod environment;
mod error;
mod status;
mod tx;
mod values;

pub use backend::{Backend, Work};
pub use environment::{Environment, SystemEnvironment};
pub use error::{DbError, Refusal, RefusalKind};
pub use tx::{Executor, Tx};
pub use values::{Row, count, time, uuid};
