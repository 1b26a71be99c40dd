//! The store's history in commit order, for the change feed.
//!
//! Every version after the safe point is in the state, so the state itself is the history, and it is the same on every
//! replica. But it is sorted by key. `write_index` and `write_scan` are two ways to find the keys that were written
//! next, and give the same answers.

use super::mvcc::MvccView;
use super::published::with_published_writes;
use crate::codec::{StateKeys, StateMeta};
use crate::error::TransactionError;
use crate::kv::View;
use crate::request::{Span, Timestamp};
use rockpool_proto::GroupId;
use std::sync::Arc;

/// The memory that a [`CommittedKey`] takes in a collection, in addition to the key's bytes.
const KEY_OVERHEAD_BYTES: usize = 80;

/// A view of a replica that can be read at any timestamp from its safe point to its last commit.
pub struct History {
    /// The view as the store gave it.
    pub(crate) stored: Arc<dyn View>,
    /// The view with the writes of large transactions that are committed but not yet merged.
    pub(super) view: Arc<dyn View>,
    pub(crate) keys: StateKeys,
    safe_point: Timestamp,
    last_commit: Timestamp,
    /// The commits whose writes are not all stored as versions yet.
    pub(super) unmerged: Vec<Timestamp>,
}

impl History {
    pub fn read(stored: Arc<dyn View>, group: GroupId) -> Result<History, TransactionError> {
        let meta = StateMeta::read(&*stored, group)?.ok_or(TransactionError::NoState(group))?;
        let keys = StateKeys { group, generation: meta.generation };
        Ok(History {
            view: with_published_writes(Arc::clone(&stored), keys, &meta),
            stored,
            keys,
            safe_point: meta.safe_point,
            last_commit: meta.last_commit,
            unmerged: meta.staged.iter().filter_map(|staged| staged.published).collect(),
        })
    }

    /// Returns the earliest timestamp that can be read.
    pub fn safe_point(&self) -> Timestamp {
        self.safe_point
    }

    /// Returns the latest timestamp that can be read. No commit up to it is still to come.
    pub fn last_commit(&self) -> Timestamp {
        self.last_commit
    }

    pub fn value_at(&self, key: &[u8], at: Timestamp) -> Result<Option<Vec<u8>>, TransactionError> {
        self.check_covers(at, at)?;
        Ok(MvccView::new(Arc::clone(&self.view), self.keys, at).get(key)?)
    }

    pub(super) fn check_covers(&self, from: Timestamp, until: Timestamp) -> Result<(), TransactionError> {
        if from < self.safe_point || self.last_commit < until { Err(TransactionError::TooOld) } else { Ok(()) }
    }
}

/// A key that a commit wrote or deleted. The order is that of the history: by commit, and within it by key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct CommittedKey {
    pub timestamp: Timestamp,
    pub key: Vec<u8>,
}

impl CommittedKey {
    pub(super) fn memory_bytes(&self) -> usize {
        self.key.len() + KEY_OVERHEAD_BYTES
    }
}

/// A place between two writes of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WritePosition {
    pub timestamp: Timestamp,
    /// The last key passed in the commit at `timestamp`, or `None` after the whole commit.
    pub key: Option<Vec<u8>>,
}

impl WritePosition {
    pub fn new(timestamp: Timestamp, key: Option<Vec<u8>>) -> WritePosition {
        WritePosition { timestamp, key }
    }

    /// Returns the latest timestamp whose writes are all before this position.
    pub fn floor(&self) -> Timestamp {
        Timestamp(self.timestamp.0.saturating_sub(u64::from(self.key.is_some())))
    }

    /// Returns the position just before the commit at `timestamp`.
    pub(super) fn before(timestamp: Timestamp) -> WritePosition {
        WritePosition::new(Timestamp(timestamp.0.saturating_sub(1)), None)
    }

    pub(super) fn precedes(&self, write: &CommittedKey) -> bool {
        self.timestamp < write.timestamp
            || (self.timestamp == write.timestamp && self.key.as_ref().is_some_and(|key| *key < write.key))
    }
}

/// Asks for the next writes after a position.
#[derive(Clone, Debug)]
pub struct WriteQuery {
    pub(super) after: WritePosition,
    pub(super) spans: Arc<[Span]>,
}

impl WriteQuery {
    /// `spans` are the keys of interest, and must be sorted and disjoint.
    pub fn new(after: WritePosition, spans: Arc<[Span]>) -> WriteQuery {
        WriteQuery { after, spans }
    }

    pub(super) fn wants(&self, key: &[u8]) -> bool {
        let at = self.spans.partition_point(|span| span.end.as_slice() <= key);
        self.spans.get(at).is_some_and(|span| span.start.as_slice() <= key)
    }
}

/// The answer to a [`WriteQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundWrites {
    /// Exactly the writes to the query's spans between its position and `covered`, in order.
    pub writes: Vec<CommittedKey>,
    /// The position for the next query.
    pub covered: WritePosition,
}
