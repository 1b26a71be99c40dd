//! The change feed's state machine.

use std::collections::VecDeque;
use std::sync::Arc;

use rockpool_engine::kv::Direction;
use rockpool_engine::{
    CommittedKey, FoundWrites, History, Span, Timestamp, Transaction, TransactionError, WritePosition, WriteQuery,
    WriteScan,
};
use rockpool_sql::CATALOG_VERSION_KEY;
use rockpool_types::codec::prefix_end;
use rockpool_types::{SqlError, SqlState};

use super::batch::{BatchBuilder, FeedBatch, FeedChange, FeedStatus};
use super::cursor::{FeedCursor, Stage};
use super::tables::{SchemaChange, TableFilter, WatchedTables};
use crate::convert::store_error;

/// The share of a batch that is charged for reading the catalog.
const CATALOG_READ_BYTES: usize = 64 << 10;

/// Bounds on a feed's memory and on the work of one read. They do not affect the events.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FeedLimits {
    /// A batch ends with the event that reaches this size.
    pub batch_bytes: usize,
    /// The memory for the keys that one scan finds.
    pub scan_keys_bytes: usize,
    /// How much of the state a scan reads for each batch.
    pub scan_step_bytes: usize,
}

impl Default for FeedLimits {
    fn default() -> FeedLimits {
        FeedLimits { batch_bytes: 1 << 20, scan_keys_bytes: 32 << 20, scan_step_bytes: 16 << 20 }
    }
}

/// Turns a replica's history into events, from a cursor on.
pub struct ChangeFeed {
    filter: TableFilter,
    limits: FeedLimits,
    cursor: FeedCursor,
    /// The tables as of the cursor's timestamp, and their keys.
    tables: WatchedTables,
    spans: Arc<[Span]>,
    /// What the commit that the cursor is inside did to the tables.
    change: SchemaChange,
    /// The writes to `spans` between the cursor and `searched`.
    queue: VecDeque<CommittedKey>,
    searched: WritePosition,
    /// The scan that is looking for the writes after `searched`.
    scan: Option<WriteScan>,
    /// The last commit of the newest history that was read.
    newest: Timestamp,
}

fn history_error(error: TransactionError) -> SqlError {
    match error {
        TransactionError::TooOld => {
            SqlError::new(SqlState::SNAPSHOT_TOO_OLD, "the changes after that position are no longer stored")
        }
        other => store_error(other).into(),
    }
}

fn read_tables(history: &History, filter: &TableFilter, at: Timestamp) -> Result<WatchedTables, SqlError> {
    WatchedTables::read(Transaction::in_history(history, at).map_err(history_error)?, filter)
}

impl ChangeFeed {
    /// Opens a feed at a cursor. Fails with `22023` if the history ends before it, and with `72000` if it starts after.
    pub fn open(
        history: &History,
        filter: TableFilter,
        cursor: FeedCursor,
        limits: FeedLimits,
    ) -> Result<ChangeFeed, SqlError> {
        let (at, newest) = (cursor.timestamp, history.last_commit());
        if newest < at {
            let message = format!("timestamp {} is later than this cluster's last commit, {}", at.0, newest.0);
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let tables = read_tables(history, &filter, at)?;
        let (change, passed) = match cursor.stage {
            None => (SchemaChange::default(), None),
            Some(_) if cursor.in_snapshot => (SchemaChange::between(&WatchedTables::default(), &tables), None),
            Some(stage) => {
                let before = read_tables(history, &filter, cursor.oldest_needed())?;
                let passed = if stage == Stage::Changes { &cursor.passed[..] } else { CATALOG_VERSION_KEY };
                (SchemaChange::between(&before, &tables), Some(passed.to_vec()))
            }
        };
        let (spans, searched) = (tables.spans(), WritePosition::new(at, passed));
        let queue = VecDeque::new();
        Ok(ChangeFeed { filter, limits, cursor, tables, spans, change, queue, searched, scan: None, newest })
    }

    pub fn cursor(&self) -> &FeedCursor {
        &self.cursor
    }

    /// Returns the tables that were selected by name and do not exist at the cursor.
    pub fn missing_tables(&self) -> Vec<String> {
        self.tables.missing(&self.filter)
    }

    /// Returns the next events. `find_indexed` asks the replica's [`WriteIndex`](rockpool_engine::WriteIndex).
    ///
    /// Fails with `72000` if garbage collection has passed the cursor. After any error this feed may have skipped
    /// events, so open a new one at the last cursor that was returned.
    pub fn read(
        &mut self,
        history: &History,
        find_indexed: impl FnOnce(&WriteQuery) -> Option<FoundWrites>,
    ) -> Result<FeedBatch, SqlError> {
        // A replica that recovers from a disk error applies its latest commits again.
        if history.last_commit() < self.newest {
            return Ok(FeedBatch { events: Vec::new(), cursor: self.cursor.clone(), status: FeedStatus::Waiting });
        }
        if self.cursor.oldest_needed() < history.safe_point() {
            return Err(history_error(TransactionError::TooOld));
        }
        self.newest = history.last_commit();
        let (mut batch, mut find_indexed) = (BatchBuilder::new(self.limits.batch_bytes), Some(find_indexed));
        let status = loop {
            if batch.is_full() {
                break FeedStatus::Behind;
            } else if self.is_inside_schema_change() {
                self.continue_schema_change(history, &mut batch)?;
            } else if let Some(write) = self.queue.pop_front() {
                self.pass_write(history, write, &mut batch)?;
            } else if self.searched == WritePosition::new(self.newest, None) {
                break FeedStatus::CaughtUp;
            } else {
                // One search for each batch bounds its work.
                let Some(find_indexed) = find_indexed.take() else { break FeedStatus::Behind };
                match self.search(history, find_indexed)? {
                    None => break FeedStatus::Behind,
                    Some(found) if found.covered == self.searched => break FeedStatus::Waiting,
                    Some(found) => (self.queue, self.searched) = (found.writes.into(), found.covered),
                }
            }
        };
        self.skip_to_next_write();
        Ok(FeedBatch { events: batch.events, cursor: self.cursor.clone(), status })
    }

    fn is_inside_schema_change(&self) -> bool {
        self.cursor.stage.is_some_and(|stage| stage != Stage::Changes)
    }

    /// Looks for the writes after `searched`. Returns `None` while a scan has not ended.
    fn search(
        &mut self,
        history: &History,
        find_indexed: impl FnOnce(&WriteQuery) -> Option<FoundWrites>,
    ) -> Result<Option<FoundWrites>, SqlError> {
        let mut scan = match self.scan.take() {
            Some(scan) => scan,
            None => {
                let query = WriteQuery::new(self.searched.clone(), Arc::clone(&self.spans));
                if let Some(found) = find_indexed(&query) {
                    return Ok(Some(found));
                }
                WriteScan::new(query, self.newest, self.limits.scan_keys_bytes)
            }
        };
        let found = scan.step(history, self.limits.scan_step_bytes).map_err(history_error)?;
        self.scan = found.is_none().then_some(scan);
        Ok(found)
    }

    /// Moves the cursor past the commits that are known to have no more events.
    fn skip_to_next_write(&mut self) {
        let passed = self.queue.front().map_or(self.searched.floor(), |next| Timestamp(next.timestamp.0 - 1));
        if !self.is_inside_schema_change() && self.cursor.timestamp <= passed {
            (self.cursor, self.change) = (FeedCursor::after(passed), SchemaChange::default());
        }
    }

    fn pass_write(&mut self, history: &History, write: CommittedKey, batch: &mut BatchBuilder) -> Result<(), SqlError> {
        let CommittedKey { timestamp, key, .. } = write;
        if key == CATALOG_VERSION_KEY {
            batch.charge(CATALOG_READ_BYTES);
            return self.start_schema_change(history, timestamp);
        }
        if self.cursor.timestamp != timestamp {
            self.change = SchemaChange::default();
        }
        batch.charge(0);
        self.cursor = FeedCursor::within_commit(timestamp, Stage::Changes, key);
        let key = &self.cursor.passed;
        let Some(table) = self.tables.of_key(key).filter(|table| !self.change.resets(table)) else { return Ok(()) };
        let row_at = |at: Timestamp| {
            history.value_at(key, at).map_err(history_error)?.map(|bytes| table.decode_row(&bytes)).transpose()
        };
        let (before, after) = (row_at(self.cursor.oldest_needed())?, row_at(timestamp)?);
        // A transaction that inserts a row and deletes it again may leave a tombstone.
        if before.is_some() || after.is_some() {
            batch.push(&self.cursor, table, FeedChange::Row { before, after });
        }
        Ok(())
    }

    fn start_schema_change(&mut self, history: &History, timestamp: Timestamp) -> Result<(), SqlError> {
        let tables = read_tables(history, &self.filter, timestamp)?;
        // Later commits were searched without the new keys. This commit needs no second search, because a table with
        // new keys is reset.
        if tables.has_keys_beyond(&self.tables) && timestamp < self.searched.timestamp {
            self.queue.retain(|write| write.timestamp == timestamp);
            self.searched = WritePosition::new(timestamp, None);
        }
        self.change = SchemaChange::between(&self.tables, &tables);
        (self.spans, self.tables) = (tables.spans(), tables);
        self.cursor = FeedCursor::within_commit(timestamp, Stage::Drops, Vec::new());
        Ok(())
    }

    /// Adds the next events of the cursor's stage, or else moves on to the next stage.
    fn continue_schema_change(&mut self, history: &History, batch: &mut BatchBuilder) -> Result<(), SqlError> {
        let (tables, next_stage) = match self.cursor.stage {
            Some(Stage::Drops) => (&self.change.dropped, Stage::Tables),
            Some(Stage::Tables) => (&self.change.defined, Stage::Rows),
            _ => return self.continue_reset_rows(history, batch),
        };
        let passed = tables.partition_point(|table| table.full_name().as_bytes() <= &self.cursor.passed[..]);
        let Some(table) = tables.get(passed) else {
            self.cursor.start_stage(next_stage);
            return Ok(());
        };
        let change = match next_stage {
            Stage::Tables => FeedChange::Dropped,
            _ => FeedChange::Defined { reset: self.change.resets(table) },
        };
        self.cursor.passed = table.full_name().as_bytes().to_vec();
        batch.push(&self.cursor, table, change);
        Ok(())
    }

    fn continue_reset_rows(&mut self, history: &History, batch: &mut BatchBuilder) -> Result<(), SqlError> {
        let timestamp = self.cursor.timestamp;
        let snapshot = Transaction::in_history(history, timestamp).map_err(history_error)?;
        let resume = [&self.cursor.passed[..], &[0]].concat();
        for (prefix, table) in &self.change.reset {
            let (start, end) = (prefix.max(&resume), prefix_end(prefix));
            if *start >= end {
                continue;
            }
            for pair in snapshot.peek_scan(start, &end, Direction::Forward) {
                let (key, bytes) = pair.map_err(history_error)?;
                self.cursor.passed = key;
                batch.push(
                    &self.cursor,
                    table,
                    FeedChange::Row { before: None, after: Some(table.decode_row(&bytes)?) },
                );
                if batch.is_full() {
                    return Ok(());
                }
            }
        }
        self.cursor = match self.cursor.in_snapshot {
            true => FeedCursor::after(timestamp),
            false => FeedCursor::within_commit(timestamp, Stage::Changes, CATALOG_VERSION_KEY.to_vec()),
        };
        Ok(())
    }
}
