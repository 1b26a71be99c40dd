//! The replicated state: MVCC versions, transaction outcomes and a metadata key.
//!
//! The state is a deterministic function of the log's commands, so replicas that have applied the same entries are
//! identical ([`fingerprint`] compares them). This code runs on the driver's apply thread, inside an [`ApplyTask`].

mod apply;
mod changes;
mod fingerprint;
mod garbage;
mod history;
#[cfg(test)]
mod history_tests;
mod log_driven_gc;
mod lookup;
mod merge_sorted;
#[cfg(test)]
mod model_tests;
mod mvcc;
mod outcome;
mod published;
mod scan_batch;
mod shared_outcomes;
mod snapshot_io;
mod task;
mod write_index;
mod write_scan;
mod written_since;

pub(crate) use apply::{ApplyItem, CommandEffect, ItemKind, StageResult};
pub use changes::{Change, ChangeIndex, Changes, StateBounds};
pub use fingerprint::{Fingerprint, fingerprint};
pub use garbage::{GarbageFilter, GarbageRule, GarbageStatus, Sweep, SweptRange};
pub use history::{CommittedKey, FoundWrites, History, WritePosition, WriteQuery};
pub(crate) use lookup::{LookupResult, ValidationLookup};
pub(crate) use merge_sorted::merge_sorted;
pub use mvcc::{MvccScan, MvccView};
pub(crate) use outcome::Outcome;
pub(crate) use published::with_published_writes;
pub(crate) use snapshot_io::{ChunkPairs, ChunkRead, SnapshotSource, clear_stale_generations};
pub use task::{ApplyDone, ApplyTask};
pub(crate) use task::{ApplyWorkResult, LogRead, put_meta};
pub use write_index::WriteIndex;
pub use write_scan::WriteScan;
pub(crate) use written_since::{WriteSearchResult, WrittenSince};
