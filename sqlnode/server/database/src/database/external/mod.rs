//! The metadata store on an existing PostgreSQL database, in place of the replicated engine. The reasons are in
//! `docs/decisions/0052-external-store.md`.
//!
//! ```text
//!   store        retries transactions, and finds the outcome of a commit whose reply was lost
//!   executor     lets a transaction's synchronous work wait for each statement
//!   pool         a bounded set of connections to whichever server accepts writes
//!   connection   one session: prepared statements, deadlines, the record of each commit
//!   connect      TCP and login                       durability   which server settings can lose a commit
//!   config       the URL and the other settings      values       parameters and rows in the binary format
//!   error        SQLSTATEs as the services' errors   tls          the certificates that libpq accepts
//!   ddl          recognizes schema changes that may be needless
//! ```

mod config;
mod connect;
mod connection;
mod ddl;
mod durability;
mod error;
mod executor;
mod pool;
mod store;
mod tls;
mod values;

pub use config::StorePassword;
pub use config::{Durability, StoreConfig, StoreUrl};
pub use error::ConnectError;
pub use store::ExternalStore;
