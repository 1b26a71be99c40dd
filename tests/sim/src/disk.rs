//! Fault injection for a node's stores: failed calls and bit flips on read.
//!
//! The engine may stop on such a fault, and is then restarted. It must never continue with corrupt data or after a lost
//! write.

use rockpool_engine::kv::{
    Direction, LogBatch, LogEntry, LogImage, LogReader, LogStore, Scan, StateStore, StoreError, View, WriteBatch,
};
use rockpool_engine::{GroupId, LogIndex, WriteIndex};
use rockpool_stores::{MemoryLog, MemoryState};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A one-time storage fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StorageFault {
    ReadError,
    BitFlip,
    /// A failed write, which leaves a multi-write task partly applied.
    WriteError,
    FlushError,
}

#[derive(Default)]
struct PendingFault {
    /// The pending fault, the number of calls that succeed before it, and the bit to flip.
    armed: Option<(StorageFault, u64, u64)>,
    fired: Option<StorageFault>,
}

/// A state store or view with fault injection. Clones share the pending fault.
#[derive(Clone)]
pub(crate) struct Disk<S = MemoryState> {
    inner: S,
    pending: Arc<Mutex<PendingFault>>,
    /// The change feed's index, which sees every write as it does in production.
    index: Arc<Mutex<WriteIndex>>,
}

impl<S> Disk<S> {
    pub(crate) fn new(inner: S) -> Self {
        Disk { inner, pending: Arc::default(), index: Arc::new(Mutex::new(WriteIndex::new(0))) }
    }

    pub(crate) fn write_index(&self) -> MutexGuard<'_, WriteIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn arm_fault(&self, storage_fault: StorageFault, good_calls: u64, bit: u64) {
        self.lock_pending_fault().armed = Some((storage_fault, good_calls, bit));
    }

    pub(crate) fn disarm(&self) {
        self.lock_pending_fault().armed = None;
    }

    /// Returns the fault that fired since the last call, if any.
    pub(crate) fn take_fired(&self) -> Option<StorageFault> {
        self.lock_pending_fault().fired.take()
    }

    fn lock_pending_fault(&self) -> MutexGuard<'_, PendingFault> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn try_fire(&self, storage_fault: StorageFault) -> Option<u64> {
        let mut pending = self.lock_pending_fault();
        let (_, good_calls, bit) = pending.armed.filter(|(armed, ..)| *armed == storage_fault)?;
        pending.armed = good_calls.checked_sub(1).map(|left| (storage_fault, left, bit));
        pending.armed.is_none().then(|| {
            pending.fired = Some(storage_fault);
            bit
        })
    }

    fn fail_if_fault_fires(&self, storage_fault: StorageFault) -> Result<(), StoreError> {
        self.try_fire(storage_fault)
            .map_or(Ok(()), |_| Err(StoreError::Io { text: format!("{storage_fault:?}"), full: false }))
    }

    fn read_with_faults(&self, value: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        self.fail_if_fault_fires(StorageFault::ReadError)?;
        Ok(match self.try_fire(StorageFault::BitFlip) {
            Some(bit) => with_bit_flipped(&value, bit),
            None => value,
        })
    }
}

/// Returns `bytes` with one bit flipped. The bit index wraps around.
pub(crate) fn with_bit_flipped(bytes: &[u8], bit: u64) -> Vec<u8> {
    let mut flipped = bytes.to_vec();
    if let Some(at) = (bit / 8).checked_rem(bytes.len() as u64) {
        flipped[at as usize] ^= 1 << (bit % 8);
    }
    flipped
}

impl StateStore for Disk {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        let (pending, index) = (Arc::clone(&self.pending), Arc::clone(&self.index));
        Ok(Arc::new(Disk { inner: self.inner.view()?, pending, index }))
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.write_index().observe(batch);
        self.fail_if_fault_fires(StorageFault::WriteError)?;
        self.inner.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.fail_if_fault_fires(StorageFault::FlushError)?;
        self.inner.flush()
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.get_durable(key)?.map(|value| self.read_with_faults(value)).transpose()
    }
}

impl View for Disk<Arc<dyn View>> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.get(key)?.map(|value| self.read_with_faults(value)).transpose()
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        let pairs = self.inner.scan(start, end, direction);
        if self.lock_pending_fault().armed.is_none() {
            return pairs;
        }
        Box::new(pairs.map(|pair| pair.and_then(|(key, value)| Ok((key, self.read_with_faults(value)?)))))
    }
}

/// A log store that flips a bit in one entry on load, after the store's own checksum check.
pub(crate) struct BitFlipLog {
    pub(crate) log: MemoryLog,
    pub(crate) bit: Option<u64>,
    /// Whether entries can be read back, which the log store of cluster version 1 does not support.
    pub(crate) has_reader: bool,
}

impl LogStore for BitFlipLog {
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        let mut logs = self.log.load()?;
        if let Some((entry, bit)) = logs.first_mut().and_then(|log| log.entries.last_mut()).zip(self.bit) {
            entry.data = with_bit_flipped(&entry.data, bit).into();
        }
        Ok(logs)
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.log.write(batches)
    }

    fn reader(&self) -> Option<Arc<dyn LogReader>> {
        self.has_reader.then(|| Arc::new(BitFlipReader(self.log.clone())) as _)
    }
}

/// A read of the log that starts at a multiple of this index returns a corrupt entry.
const CORRUPT_READ_PERIOD: u64 = 29;

/// A log reader that sometimes flips a bit, after the store's own checksum check.
#[derive(Debug)]
struct BitFlipReader(MemoryLog);

impl LogReader for BitFlipReader {
    fn read(
        &self,
        group: GroupId,
        indexes: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let (first, mut entries) = (indexes.start().0, self.0.read(group, indexes, bytes_max)?);
        if let Some(entry) = entries.last_mut().filter(|_| first.is_multiple_of(CORRUPT_READ_PERIOD)) {
            entry.data = with_bit_flipped(&entry.data, first).into();
        }
        Ok(entries)
    }
}
