//! The change feed's events, and the bounded batches in which it gives them.

use std::sync::Arc;

use rockpool_sql::{StoredRow, StoredTable};

use super::cursor::FeedCursor;

/// The size charged for each event and for each of its values, which covers a column's name.
const ITEM_OVERHEAD_BYTES: usize = 64;

/// One change to a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FeedEvent {
    /// The position after this event, which also holds its commit timestamp.
    pub cursor: FeedCursor,
    /// The table's definition after the commit, or before it if the table was dropped.
    pub table: Arc<StoredTable>,
    pub change: FeedChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedChange {
    /// The table is new or its columns have changed. After a `reset` it is empty, and all its rows follow as inserts.
    Defined { reset: bool },
    /// No table has this name any more.
    Dropped,
    /// A row was inserted, updated or deleted. At least one of its versions is present.
    Row { before: Option<StoredRow>, after: Option<StoredRow> },
}

/// What the driver should do after a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedStatus {
    /// Read again at once.
    Behind,
    /// Read again after a pause: the replica must first merge a large transaction, or catch up.
    Waiting,
    /// Read again after the next commit.
    CaughtUp,
}

/// The result of one read of the feed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FeedBatch {
    pub events: Vec<FeedEvent>,
    /// The position after the batch. It also advances when there are no events.
    pub cursor: FeedCursor,
    pub status: FeedStatus,
}

/// Collects events until they, and the work that gave none, reach a size.
pub(super) struct BatchBuilder {
    pub(super) events: Vec<FeedEvent>,
    bytes_left: usize,
}

impl BatchBuilder {
    pub(super) fn new(bytes_max: usize) -> BatchBuilder {
        BatchBuilder { events: Vec::new(), bytes_left: bytes_max.max(1) }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes_left == 0
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes + ITEM_OVERHEAD_BYTES);
    }

    pub(super) fn push(&mut self, cursor: &FeedCursor, table: &Arc<StoredTable>, change: FeedChange) {
        self.charge(2 * cursor.passed.len());
        let mut charge_value = |value: &Option<String>| self.charge(value.as_ref().map_or(0, String::len));
        match &change {
            FeedChange::Defined { .. } => table.columns().iter().for_each(|column| charge_value(&column.fill)),
            FeedChange::Dropped => {}
            FeedChange::Row { before, after } => {
                before.iter().chain(after).flat_map(|row| row.key.iter().chain(&row.values)).for_each(charge_value);
            }
        }
        self.events.push(FeedEvent { cursor: cursor.clone(), table: Arc::clone(table), change });
    }
}
