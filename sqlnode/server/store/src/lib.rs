//! An engine transaction as SQL's [`Store`](rockpool_types::Store), with its row locks and savepoints.
//!
//! The engine and SQL do not know each other, so this crate translates between them, for both the node and the
//! simulator. [`EngineStore`] carries out the local part of each output of a
//! [`SqlSession`](rockpool_session::SqlSession). It does no I/O: the driver sends its lock calls and its commit to the
//! engine, and passes the answers back.
//!
//! [`ChangeFeed`] translates the other way: from the engine's history to changes of rows.

mod convert;
mod feed;
mod notifications;
mod reservations;
mod snapshot;
mod store;

pub use convert::{sql_lock_strength, store_error};
pub use feed::{ChangeFeed, FeedBatch, FeedChange, FeedCursor, FeedEvent, FeedLimits, FeedStatus, TableFilter};
pub use notifications::{CommittedNotification, Listeners, NotificationReader};
pub use snapshot::{SnapshotReads, StoreSnapshot};
pub use store::two_phase::Preparation;
pub use store::{CommitStep, EngineStore, UNLOCK_TIMEOUT};
