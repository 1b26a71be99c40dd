//! What survives a crash: records in tables, written in batches and read through a view.
//!
//! ```text
//!   Peer -- Persist{sequence, records} --> driver's store -- Persisted(sequence) --> Peer
//!                                               |
//!   Peer <----------- View::scan --------------'
//! ```
//!
//! The machine writes no file: a batch of records is an output, made durable as a whole and answered by an input. It
//! reads by plain calls on a view of what is durable, as engines read their store. What a record holds is the machine's
//! business: a driver keeps bytes in order of their keys, which a file, a browser's store and a simulator all can.

use std::fmt;

use bytes::Bytes;

/// Where a record belongs. The numbers and names are for stores, and never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// Entries of the message log, without the words of messages. Read whole when a pool is opened.
    Entries,
    /// The words of messages, under the same keys.
    Bodies,
    /// By device: whether messages of it may be missing.
    Marks,
    /// Proof that a device has signed two entries with one counter.
    Forks,
    /// The pool's commits, the keys of its epochs, and this device's state in its MLS group.
    Ledger,
    /// Which notices and announcements were read, and what the cluster has yet to hear.
    Kept,
}

impl Table {
    /// All tables.
    pub const ALL: [Table; 6] = [Table::Entries, Table::Bodies, Table::Marks, Table::Forks, Table::Ledger, Table::Kept];

    /// Its name in a store.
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

/// One record, new or changed, or gone.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    /// Where it belongs.
    pub table: Table,
    /// Its name there, within the pool.
    pub key: Vec<u8>,
    /// `None` removes it.
    pub value: Option<Bytes>,
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.value.as_ref().map(Bytes::len);
        write!(f, "{}/{:02x?}={bytes:?}", self.table.name(), &self.key[self.key.len().saturating_sub(2)..])
    }
}

/// What is durable of a pool, as of now: everything whose `Persisted` was handed in, and perhaps more.
///
/// A store that can't be read shows nothing, and its driver ends the pool: see there.
pub trait View: fmt::Debug + Send + Sync {
    /// Shows a table's records in order of their keys, from a key on, until `take` returns `false`.
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool);
}

/// Nothing is durable yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Empty;

impl View for Empty {
    fn scan(&self, _: Table, _: &[u8], _: &mut dyn FnMut(&[u8], &[u8]) -> bool) {}
}

#[cfg(test)]
pub(crate) mod memory {
    //! A store in memory.

    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Knows the batches that made it, so that it can be set back to an older state.
    #[derive(Debug, Default)]
    pub(crate) struct Memory {
        batches: Vec<Vec<Record>>,
        shown: Arc<Shown>,
    }

    #[derive(Debug, Default)]
    struct Shown(Mutex<BTreeMap<(Table, Vec<u8>), Bytes>>);

    impl View for Shown {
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
            self.shown.clone()
        }

        pub(crate) fn write(&mut self, batch: Vec<Record>) {
            let mut records = self.shown.0.lock().unwrap();
            for Record { table, key, value } in batch.iter().cloned() {
                match value {
                    Some(value) => drop(records.insert((table, key), value)),
                    None => drop(records.remove(&(table, key))),
                }
            }
            self.batches.push(batch);
        }

        /// How many batches have made it.
        pub(crate) fn len(&self) -> usize {
            self.batches.len()
        }

        /// The state after so many batches, apart from this one.
        pub(crate) fn after(&self, batches: usize) -> Memory {
            let mut copy = Memory::default();
            self.batches.iter().take(batches).cloned().for_each(|batch| copy.write(batch));
            copy
        }

        /// Whether these bytes are anywhere in it.
        pub(crate) fn holds(&self, bytes: &[u8]) -> bool {
            let records = self.shown.0.lock().unwrap();
            records.values().any(|value| value.windows(bytes.len()).any(|window| window == bytes))
        }
    }
}
