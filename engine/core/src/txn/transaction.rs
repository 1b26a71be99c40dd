//! A transaction's local reads and buffered writes. Nothing here uses the network.
//!
//! Reads see the view at the read timestamp, overlaid with the transaction's own writes. Every key read is recorded,
//! even if absent, and at commit the leader checks that none has been written since. Reads take `&self`, so the read
//! set is in a `RefCell`: a transaction may move between threads but is not shared.
//!
//! A savepoint is a position in the undo log of writes.

mod advance;
mod spilling;

use super::gaps::Gaps;
use super::reads::{ReadSetBuilder, after};
use super::spill::SpillState;
use crate::codec::{StateKeys, StateMeta};
use crate::error::TransactionError;
use crate::kv::{Direction, Pair, StoreError, View};
use crate::request::{CommitRequest, LockTicket, Timestamp, TxnId, write_size_bytes};
use crate::state::{History, MvccScan, MvccView, with_published_writes};
use rockpool_proto::{ClusterVersion, GroupId, limits};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

/// A position in a transaction's writes that it can roll back to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Savepoint(pub usize);

/// A buffered write. `None` deletes the key.
type Write = Option<Vec<u8>>;

/// A callback that is notified of store errors and corruption.
type ErrorCallback = Arc<dyn Fn(&StoreError) + Send + Sync>;

/// The transaction's own writes within a scan's range, in scan order.
type OwnWrites<'a> = Box<dyn Iterator<Item = (&'a Vec<u8>, &'a Write)> + 'a>;

/// The pairs of the snapshot and the spilled writes within a scan's range, in scan order.
type StoredPairs<'a> = Box<dyn Iterator<Item = Result<Pair, TransactionError>> + 'a>;

/// Reads from one snapshot, and buffers writes until the commit.
pub struct Transaction {
    snapshot: MvccView,
    gaps: RefCell<Gaps>,
    group: GroupId,
    read_timestamp: Timestamp,
    reads: RefCell<ReadSetBuilder>,
    /// The reads of earlier statements, if they are tracked separately from the current one's.
    settled: ReadSetBuilder,
    ticket: Option<LockTicket>,
    writes: BTreeMap<Vec<u8>, Write>,
    /// The undo log: each written key with its previous entry in `writes`, if it had one.
    undo: Vec<(Vec<u8>, Option<Write>)>,
    /// True once a savepoint exists. Until then no undo log is recorded.
    marked: bool,
    writes_bytes: usize,
    on_error: Option<ErrorCallback>,
    /// The cluster version when the transaction began.
    version: ClusterVersion,
    /// The writes on disk, which are older than `writes`. `None` if the transaction cannot spill.
    spill: Option<Box<SpillState>>,
}

impl Transaction {
    /// Creates a transaction that reads at `read_timestamp`. `view` must be taken after
    /// [`Reply::Begun`](crate::Reply::Begun) returned the timestamp, so that it contains every commit up to it. Later
    /// commits are invisible.
    pub fn new(view: Arc<dyn View>, group: GroupId, read_timestamp: Timestamp) -> Result<Self, TransactionError> {
        let meta = StateMeta::read(&*view, group)?.ok_or(TransactionError::NoState(group))?;
        if read_timestamp < meta.safe_point || meta.last_commit < read_timestamp {
            return Err(TransactionError::TooOld);
        }
        let keys = StateKeys { group, generation: meta.generation };
        Ok(Transaction {
            snapshot: MvccView::new(with_published_writes(view, keys, &meta), keys, read_timestamp),
            gaps: RefCell::default(),
            group,
            read_timestamp,
            reads: RefCell::default(),
            settled: ReadSetBuilder::default(),
            ticket: None,
            writes: BTreeMap::new(),
            undo: Vec::new(),
            marked: false,
            writes_bytes: 0,
            on_error: None,
            version: meta.version,
            spill: None,
        })
    }

    /// Creates a transaction that reads a history at a timestamp.
    pub fn in_history(history: &History, at: Timestamp) -> Result<Self, TransactionError> {
        Transaction::new(Arc::clone(&history.stored), history.keys.group, at)
    }

    /// Sets a callback for store errors during reads. The reader also gets the error, but the callback lets the replica
    /// repair itself or stop.
    pub fn with_error_callback(mut self, on_error: impl Fn(&StoreError) + Send + Sync + 'static) -> Self {
        self.on_error = Some(Arc::new(on_error));
        self
    }

    pub fn read_timestamp(&self) -> Timestamp {
        self.read_timestamp
    }

    /// Estimates the stored size of the keys with `start <= key < end`, including old versions. It reads at most
    /// 64 KiB, adds nothing to the read set, and may miss recent writes beyond that size.
    pub fn estimate_bytes(&self, start: &[u8], end: &[u8]) -> Result<u64, crate::kv::StoreError> {
        self.snapshot.estimate_bytes(start, end)
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn lock_ticket(&self) -> Option<LockTicket> {
        self.ticket
    }

    /// Returns true if the transaction has no writes so far.
    pub fn is_read_only(&self) -> bool {
        self.writes.is_empty() && !self.is_spilled()
    }

    /// Reads `key`, including the transaction's own writes, and adds it to the read set.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TransactionError> {
        if let Some(written) = self.own_write(key)? {
            return Ok(written);
        }
        self.record_read(key);
        self.stored_value(key)
    }

    /// Reads `key` without adding it to the read set. Use [`Transaction::note_read`] to add it later.
    pub fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TransactionError> {
        match self.own_write(key)? {
            Some(written) => Ok(written),
            None => self.stored_value(key),
        }
    }

    fn stored_value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TransactionError> {
        self.gaps.borrow_mut().get(&self.snapshot, key).map_err(|error| report_read_error(&self.on_error, error))
    }

    fn own_write(&self, key: &[u8]) -> Result<Option<Write>, TransactionError> {
        // A bulk load mostly asks for keys after all that it has written.
        let may_be_buffered = self.writes.last_key_value().is_some_and(|(last, _)| key <= last.as_slice());
        match may_be_buffered.then(|| self.writes.get(key)).flatten() {
            Some(written) => Ok(Some(written.clone())),
            None => self.spilled_write(key),
        }
    }

    /// Adds `key` to the read set without reading it.
    pub fn note_read(&self, key: &[u8]) {
        if !self.writes.contains_key(key) {
            self.record_read(key);
        }
    }

    /// Adds `start <= key < end` to the read set without reading it.
    pub fn note_span(&self, start: &[u8], end: &[u8]) {
        self.reads.borrow_mut().span(start.to_vec(), end.to_vec());
    }

    /// Returns a transaction that reads what this one reads now, including its writes, and has an empty read set. It
    /// must not be committed.
    pub fn fork(&self) -> Transaction {
        Transaction {
            snapshot: self.snapshot.clone(),
            gaps: RefCell::default(),
            reads: RefCell::default(),
            settled: ReadSetBuilder::default(),
            ticket: None,
            writes: self.writes.clone(),
            undo: Vec::new(),
            on_error: self.on_error.clone(),
            spill: self.spill.as_ref().map(|spill| Box::new(SpillState::new(spill.runs.clone()))),
            ..*self
        }
    }

    /// Removes and returns the reads since the last call, for the transaction from which this one was forked.
    pub fn take_reads(&self) -> crate::ReadSet {
        self.reads.take().into_set()
    }

    /// Returns the size of the writes that are held in memory.
    pub fn buffered_writes_bytes(&self) -> usize {
        self.writes_bytes
    }

    /// Returns the size of the read and write sets. While it is zero, the transaction can safely move to a later
    /// timestamp.
    pub fn touched(&self) -> usize {
        let spilled = self.spilled_runs().map_or(0, |runs| runs.count());
        self.writes.len() + spilled + self.reads.borrow().count() + self.settled.count()
    }

    /// Iterates lazily over the pairs with `start <= key < end`, including the transaction's own writes. When the scan
    /// is dropped, the range up to the last key returned joins the read set. If the scan was exhausted, the whole range
    /// does.
    pub fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> TransactionScan<'a> {
        self.scan_with_read_tracking(start, end, direction, Some(&self.reads))
    }

    /// Scans like [`Transaction::scan`], without adding to the read set.
    pub fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> TransactionScan<'a> {
        self.scan_with_read_tracking(start, end, direction, None)
    }

    fn scan_with_read_tracking<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
        reads: Option<&'a RefCell<ReadSetBuilder>>,
    ) -> TransactionScan<'a> {
        let range = self.writes.range::<[u8], _>((Bound::Included(start), Bound::Excluded(end.max(start))));
        let source = if range.clone().next().is_none() && !self.is_spilled() {
            ScanSource::Snapshot(Box::new(self.snapshot.scan(start, end, direction)), &self.on_error)
        } else {
            let own: OwnWrites<'a> = match direction {
                Direction::Forward => Box::new(range),
                Direction::Backward => Box::new(range.rev()),
            };
            let stored = self.scan_stored(start, end, direction).peekable();
            ScanSource::Merged(MergedPairs { direction, stored, own: own.peekable() }, Pair::default())
        };
        let (start, end) = (start.to_vec(), end.to_vec());
        TransactionScan { reads, direction, start, end, source, progress: ScanProgress::Untouched }
    }

    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), TransactionError> {
        if value.len() > limits::VALUE_BYTES_MAX {
            return Err(TransactionError::ValueTooLong { bytes: value.len(), max: limits::VALUE_BYTES_MAX });
        }
        self.write(key, Some(value))
    }

    /// Deletes `key`. A missing key is not an error.
    pub fn delete(&mut self, key: Vec<u8>) -> Result<(), TransactionError> {
        self.write(key, None)
    }

    /// Creates a savepoint for [`Transaction::rollback_to`].
    pub fn savepoint(&mut self) -> Savepoint {
        self.marked = true;
        Savepoint(self.undo_start() + self.undo.len())
    }

    /// Undoes the writes made since `savepoint`, which stays valid. Reads remain in the read set.
    pub fn rollback_to(&mut self, savepoint: Savepoint) {
        let savepoint = self.roll_back_spilled(savepoint);
        while self.undo.len() > savepoint.0 {
            let Some((key, before)) = self.undo.pop() else { return };
            self.writes_bytes -= self.buffered_bytes(&key);
            match before {
                Some(before) => {
                    self.writes_bytes += write_size_bytes(&key, before.as_ref());
                    self.writes.insert(key, before);
                }
                None => {
                    self.writes.remove(&key);
                    if self.has_dropped_reads() {
                        self.reads.get_mut().key(&key);
                    }
                }
            }
        }
    }

    /// Converts the transaction into the request for [`Input::Commit`](crate::Input::Commit).
    ///
    /// # Panics
    ///
    /// If the transaction [is spilled](Self::is_spilled), since one request cannot hold its writes.
    pub fn into_commit(mut self, txn: TxnId) -> CommitRequest {
        assert!(!self.is_spilled(), "a spilled transaction needs a staged commit");
        self.settle_reads();
        CommitRequest {
            group: self.group,
            txn,
            read_timestamp: self.read_timestamp,
            reads: self.settled.into_set(),
            ticket: self.ticket,
            writes: self.writes,
        }
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TransactionError> {
        if key.len() > limits::KEY_BYTES_MAX {
            return Err(TransactionError::KeyTooLong { bytes: key.len(), max: limits::KEY_BYTES_MAX });
        }
        self.make_room_for(&key, &value)?;
        let entry = self.writes.entry(key);
        let replaced_bytes = match &entry {
            Entry::Occupied(entry) => write_size_bytes(entry.key(), entry.get().as_ref()),
            Entry::Vacant(_) => 0,
        };
        let bytes = self.writes_bytes - replaced_bytes + write_size_bytes(entry.key(), value.as_ref());
        if bytes > limits::TRANSACTION_WRITES_BYTES_MAX {
            return Err(TransactionError::TooLarge { max: limits::TRANSACTION_WRITES_BYTES_MAX });
        }
        self.writes_bytes = bytes;
        // A bulk load writes each key right after checking that it is unused. That read need not be kept.
        if self.spill.as_ref().is_some_and(|spill| spill.dropped_reads.get()) {
            self.reads.get_mut().remove_key(entry.key());
        }
        let undo_key = self.marked.then(|| entry.key().clone());
        let before = match entry {
            Entry::Occupied(mut entry) => Some(entry.insert(value)),
            Entry::Vacant(entry) => {
                entry.insert(value);
                None
            }
        };
        self.undo.extend(undo_key.map(|key| (key, before)));
        Ok(())
    }

    /// Returns the size currently charged for the buffered write to `key`.
    fn buffered_bytes(&self, key: &[u8]) -> usize {
        self.writes.get(key).map_or(0, |value| write_size_bytes(key, value.as_ref()))
    }
}

/// Reports a failed read to the callback and converts the error.
fn report_read_error(on_error: &Option<ErrorCallback>, error: StoreError) -> TransactionError {
    if let Some(on_error) = on_error {
        on_error(&error);
    }
    error.into()
}

/// How far a scan got.
enum ScanProgress {
    /// The scan has not been polled.
    Untouched,
    /// The scan has returned the pair at its position.
    Taken,
    /// The scan reached its end or failed. After a failure the transaction will not commit.
    Exhausted,
}

/// An iterator that merges a transaction's writes with the stored pairs.
pub struct TransactionScan<'a> {
    /// The read set that receives the scanned range, or `None` for an untracked scan.
    reads: Option<&'a RefCell<ReadSetBuilder>>,
    direction: Direction,
    start: Vec<u8>,
    end: Vec<u8>,
    source: ScanSource<'a>,
    progress: ScanProgress,
}

enum ScanSource<'a> {
    /// The transaction has written nothing in the range.
    Snapshot(Box<MvccScan<'a>>, &'a Option<ErrorCallback>),
    /// The merged pairs, and the one that was returned last.
    Merged(MergedPairs<'a>, Pair),
}

struct MergedPairs<'a> {
    direction: Direction,
    stored: Peekable<StoredPairs<'a>>,
    own: Peekable<OwnWrites<'a>>,
}

impl MergedPairs<'_> {
    fn step(&mut self) -> Option<Result<Pair, TransactionError>> {
        loop {
            let stored = match self.stored.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(_)) => return self.stored.next(),
                None => None,
            };
            let own_first = match (stored, self.own.peek()) {
                (None, None) => return None,
                (Some(_), None) => false,
                (None, Some(_)) => true,
                (Some(stored), Some((own, _))) if stored == *own => {
                    // The transaction's own write shadows the stored value.
                    self.stored.next();
                    continue;
                }
                (Some(stored), Some((own, _))) => (*own < stored) == (self.direction == Direction::Forward),
            };
            if !own_first {
                return self.stored.next();
            }
            if let Some((key, Some(value))) = self.own.next() {
                return Some(Ok((key.clone(), value.clone())));
            }
        }
    }
}

impl TransactionScan<'_> {
    /// Like [`Iterator::next`], but lends the value and leaves the key undecoded.
    #[inline]
    pub fn next_value(&mut self) -> Result<Option<&[u8]>, TransactionError> {
        self.progress = ScanProgress::Exhausted;
        let value = match &mut self.source {
            ScanSource::Snapshot(scan, on_error) => {
                if !scan.advance().map_err(|error| report_read_error(on_error, error))? {
                    return Ok(None);
                }
                scan.value()
            }
            ScanSource::Merged(pairs, last) => {
                let Some(pair) = pairs.step() else { return Ok(None) };
                *last = pair?;
                &last.1
            }
        };
        self.progress = ScanProgress::Taken;
        Ok(Some(value))
    }

    fn last_key(&self) -> Result<Vec<u8>, TransactionError> {
        match &self.source {
            ScanSource::Snapshot(scan, on_error) => scan.key().map_err(|error| report_read_error(on_error, error)),
            ScanSource::Merged(_, (key, _)) => Ok(key.clone()),
        }
    }
}

impl Iterator for TransactionScan<'_> {
    type Item = Result<Pair, TransactionError>;

    fn next(&mut self) -> Option<Self::Item> {
        let value = self.next_value().transpose()?.map(<[u8]>::to_vec);
        Some(value.and_then(|value| Ok((self.last_key()?, value))))
    }
}

impl Drop for TransactionScan<'_> {
    fn drop(&mut self) {
        let Some(reads) = self.reads else { return };
        let last = match self.progress {
            ScanProgress::Untouched => return,
            ScanProgress::Taken => self.last_key().ok(),
            ScanProgress::Exhausted => None,
        };
        let (start, end) = (std::mem::take(&mut self.start), std::mem::take(&mut self.end));
        let (start, end) = match (&last, self.direction) {
            (None, _) => (start, end),
            (Some(last), Direction::Forward) => (start, after(last)),
            (Some(last), Direction::Backward) => (last.clone(), end),
        };
        reads.borrow_mut().span(start, end);
    }
}
