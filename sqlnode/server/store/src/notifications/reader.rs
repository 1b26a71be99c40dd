//! Finds notifications in a replica's history, in commit order.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_engine::{CommittedKey, FoundWrites, History, Span, Timestamp, WritePosition, WriteQuery, WriteScan};
use rockpool_sql::{Notification, SqlError};

use crate::convert::store_error;

/// The size of the notifications that one scan of the state returns, and of the state that one of its steps reads.
const SCAN_BYTES_MAX: usize = 4 << 20;
/// The size of one commit's notifications among which duplicates are recognised.
const REMEMBERED_BYTES_MAX: usize = 16 << 20;
/// The memory of a notification besides its texts.
const OVERHEAD_BYTES: usize = 160;

/// A notification, and the commit that sent it.
#[derive(Clone, Debug)]
pub struct CommittedNotification {
    pub(super) timestamp: Timestamp,
    pub(super) notification: Arc<Notification>,
}

impl CommittedNotification {
    pub(super) fn memory_bytes(&self) -> usize {
        OVERHEAD_BYTES + self.notification.channel.len() + self.notification.payload.len()
    }
}

/// Reads each notification after a timestamp once. As in PostgreSQL, equal ones of one transaction count as one.
#[derive(Debug)]
pub struct NotificationReader {
    position: WritePosition,
    scan: Option<WriteScan>,
    commit: CurrentCommit,
}

#[derive(Debug, Default)]
struct CurrentCommit {
    timestamp: Timestamp,
    seen: BTreeSet<Arc<Notification>>,
    seen_bytes: usize,
}

impl NotificationReader {
    pub fn after(timestamp: Timestamp) -> NotificationReader {
        NotificationReader {
            position: WritePosition::new(timestamp, None),
            scan: None,
            commit: CurrentCommit::default(),
        }
    }

    /// Returns the timestamp up to which all notifications have been read.
    pub fn position(&self) -> Timestamp {
        self.position.floor()
    }

    /// Does a bounded amount of work, and returns what it found. Returns `None` if the history must grow first.
    /// `find_indexed` asks the replica's [`WriteIndex`](rockpool_engine::WriteIndex).
    pub fn read(
        &mut self,
        history: &History,
        find_indexed: impl FnOnce(&WriteQuery) -> Option<FoundWrites>,
    ) -> Result<Option<Vec<CommittedNotification>>, SqlError> {
        if history.last_commit() <= self.position() {
            return Ok(None);
        }
        let mut scan = match self.scan.take() {
            Some(scan) => scan,
            None => {
                let keys = Notification::key_range();
                let query =
                    WriteQuery::new(self.position.clone(), Arc::new([Span { start: keys.start, end: keys.end }]));
                if let Some(found) = find_indexed(&query) {
                    return Ok((found.covered != self.position).then(|| self.advance(found)));
                }
                WriteScan::new(query, history.last_commit(), SCAN_BYTES_MAX)
            }
        };
        let found = scan.step(history, SCAN_BYTES_MAX).map_err(store_error)?;
        self.scan = found.is_none().then_some(scan);
        Ok(Some(found.map(|found| self.advance(found)).unwrap_or_default()))
    }

    fn advance(&mut self, found: FoundWrites) -> Vec<CommittedNotification> {
        self.position = found.covered;
        found.writes.iter().filter_map(|write| self.decode_unless_duplicate(write)).collect()
    }

    fn decode_unless_duplicate(&mut self, write: &CommittedKey) -> Option<CommittedNotification> {
        let (timestamp, notification) = (write.timestamp, Arc::new(Notification::from_key(&write.key)?));
        if self.commit.timestamp != timestamp || self.commit.seen_bytes > REMEMBERED_BYTES_MAX {
            self.commit = CurrentCommit { timestamp, ..CurrentCommit::default() };
        }
        if !self.commit.seen.insert(Arc::clone(&notification)) {
            return None;
        }
        let committed = CommittedNotification { timestamp, notification };
        self.commit.seen_bytes += committed.memory_bytes();
        Some(committed)
    }
}
