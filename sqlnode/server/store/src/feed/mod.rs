//! The change feed: every committed change to the rows of some tables, in commit order.
//!
//! The feed stores nothing. Its events are a function of the replicated history, in one fixed order: by commit, then by
//! stage, then by name or key. A [`FeedCursor`] names a place in that order, so a feed that is opened at it on any node
//! gives exactly the events that follow, or fails because they were garbage-collected.
//!
//! The keys that a commit wrote come from the replica's index or from a scan. The rows before and after it are ordinary
//! reads at its timestamp and at the one before.

mod batch;
mod cursor;
mod reader;
mod tables;

pub use batch::{FeedBatch, FeedChange, FeedEvent, FeedStatus};
pub use cursor::FeedCursor;
pub use reader::{ChangeFeed, FeedLimits};
pub use tables::TableFilter;
