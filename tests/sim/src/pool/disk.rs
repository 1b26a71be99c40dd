//! A device's in-memory log store. Writes still in flight at a crash are lost.

use bytes::Bytes;
use rockpool_peer_core::{Record, Table, View};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

type Records = BTreeMap<(Table, Vec<u8>), Bytes>;

/// The stored records of one pool. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    records: Arc<Mutex<Records>>,
}

impl Disk {
    /// Returns whether the entry with this signature is stored.
    pub(super) fn contains_entry(&self, signature: &[u8]) -> bool {
        let mut found = false;
        self.scan(Table::Entries, &[], &mut |_, value| {
            found = value.windows(signature.len()).any(|bytes| bytes == signature);
            !found
        });
        found
    }

    /// Returns a copy that shares nothing with this disk.
    pub(super) fn copy(&self) -> Disk {
        Disk { records: Arc::new(Mutex::new(self.records.lock().unwrap_or_else(PoisonError::into_inner).clone())) }
    }

    pub(super) fn write(&self, batch: Vec<Record>) {
        // Ignore poisoning: a panic ends the run and discards its disks.
        let mut records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        for Record { table, key, value } in batch {
            match value {
                Some(value) => drop(records.insert((table, key), value)),
                None => drop(records.remove(&(table, key))),
            }
        }
    }
}

impl View for Disk {
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        for ((at, key), value) in records.range((table, from.to_vec())..) {
            if *at != table || !take(key, value) {
                return;
            }
        }
    }
}
