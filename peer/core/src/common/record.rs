//! Durable state: records in tables, written in batches and read through a view.
//!
//! ```text
//!   Peer -- Persist{sequence, records} --> driver's store -- Persisted(sequence) --> Peer
//!                                               |
//!   Peer <----------- View::scan --------------'
//! ```
//!
//! The state machine writes no files. A batch of records is an output, which the driver writes atomically and
//! acknowledges with an input. Reads are plain calls on a view of the durable state. Records are opaque to the driver,
//! which only needs an ordered key-value store: a file, a browser's database or a simulator's memory.

use std::fmt;

use bytes::Bytes;

#[doc(hidden)]
pub use crate::aliases::record::*;

/// The table that a record belongs to. Stores depend on the numbers and names, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// Message log entries, without user content.
    Entries,
    /// Message bodies, under the same keys as their entries.
    Bodies,
    /// One flag per device, which says whether messages from that device may have been missed.
    Marks,
    /// Proof that a device has signed two entries with one counter.
    Forks,
    /// The pool's commits, the keys of its epochs, and this device's state in its MLS group.
    Ledger,
    /// The read state of notices and announcements, and pending requests to the cluster.
    Kept,
}

impl Table {
    pub const ALL: [Table; 6] = [Table::Entries, Table::Bodies, Table::Marks, Table::Forks, Table::Ledger, Table::Kept];

    /// Returns the table's name in a store.
    pub fn name(self) -> &'static str {
        match self {
            Table::Entries => "entries",
            Table::Bodies => "bodies",
            Table::Marks => "marks",
            Table::Forks => "forks",
            Table::Ledger => "ledger",
            Table::Kept => "kept",
        }
    }
}

/// An insert, update or deletion of one record.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    pub table: Table,
    /// The record's key within the table and pool.
    pub key: Vec<u8>,
    /// The new value; `None` deletes the record.
    pub value: Option<Bytes>,
}

impl Record {
    /// Returns the record that marks a pool's store as restored from a backup. Before such a device writes, it waits
    /// briefly for the present devices to return its newer entries. The peer deletes the mark.
    pub fn restored_mark() -> Record {
        Record { table: Table::Kept, key: b"restored".to_vec(), value: Some(Bytes::from_static(&[1])) }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.value.as_ref().map(Bytes::len);
        write!(f, "{}/{:02x?}={bytes:?}", self.table.name(), &self.key[self.key.len().saturating_sub(2)..])
    }
}

/// Read access to a pool's durable records. It shows at least every batch acknowledged with `Persisted`.
///
/// If the store cannot be read, the view shows nothing and the driver closes the pool.
pub trait View: fmt::Debug + Send + Sync {
    /// Visits a table's records in key order, starting at `from`, until `take` returns `false`.
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool);
}

/// A view with no records.
#[derive(Clone, Copy, Debug, Default)]
pub struct EmptyView;

impl View for EmptyView {
    fn scan(&self, _: Table, _: &[u8], _: &mut dyn FnMut(&[u8], &[u8]) -> bool) {}
}

#[cfg(test)]
pub(crate) mod memory {
    //! An in-memory store for tests.

    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use super::*;

    /// An in-memory store that retains its batches, so that it can be rolled back.
    #[derive(Debug, Default)]
    pub(crate) struct Memory {
        batches: Vec<Vec<Record>>,
        records_view: Arc<MemoryView>,
    }

    #[derive(Debug, Default)]
    struct MemoryView(Mutex<BTreeMap<(Table, Vec<u8>), Bytes>>);

    impl View for MemoryView {
        fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
            let records = self.0.lock().unwrap();
            for ((at, key), value) in records.range((table, from.to_vec())..) {
                if *at != table || !take(key, value) {
                    return;
                }
            }
        }
    }

    impl Memory {
        pub(crate) fn view(&self) -> Arc<dyn View> {
            self.records_view.clone()
        }

        pub(crate) fn write(&mut self, batch: Vec<Record>) {
            let mut records = self.records_view.0.lock().unwrap();
            for Record { table, key, value } in batch.iter().cloned() {
                match value {
                    Some(value) => drop(records.insert((table, key), value)),
                    None => drop(records.remove(&(table, key))),
                }
            }
            self.batches.push(batch);
        }

        /// Returns the number of batches written.
        pub(crate) fn batch_count(&self) -> usize {
            self.batches.len()
        }

        /// Returns an independent copy with only the first `batches` batches applied.
        pub(crate) fn copy_after_batches(&self, batches: usize) -> Memory {
            let mut copy = Memory::default();
            self.batches.iter().take(batches).cloned().for_each(|batch| copy.write(batch));
            copy
        }

        /// Returns whether any record's value contains `bytes`.
        pub(crate) fn contains_bytes(&self, bytes: &[u8]) -> bool {
            let records = self.records_view.0.lock().unwrap();
            records.values().any(|value| value.windows(bytes.len()).any(|window| window == bytes))
        }
    }
}
