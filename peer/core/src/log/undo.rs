//! Bodies that another device deleted while the cluster was unreachable.
//!
//! That device may have been revoked without our knowing. So the bodies are set aside, neither shown nor sent, until the
//! cluster answers. If the deletion turns out to be late, they return.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `undo/`, device, counter | the encoded `Entry` |

use std::collections::BTreeMap;

use rockpool_proto::PoolId;

use super::{InsertOutcome, MessageLog, disk};
use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, StoredEntry};
use crate::roster::Directory;

const KEY_PREFIX: &[u8] = b"undo/";
/// Deleted bodies count against no quota. Beyond this size they can only be fetched again from others.
const BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Undo {
    entries: BTreeMap<EntryId, StoredEntry>,
    bytes: usize,
    /// Whether the bodies that are being deleted are set aside.
    pub(super) is_recording: bool,
}

impl Undo {
    pub(super) fn load(pool: PoolId, view: &dyn View) -> Undo {
        let entries = disk::load_loose_entries(pool, view, Table::Kept, KEY_PREFIX);
        Undo { bytes: entries.values().map(StoredEntry::wire_bytes).sum(), entries, is_recording: false }
    }
}

fn record(id: EntryId, entry: Option<&StoredEntry>) -> Record {
    disk::loose_entry_record(Table::Kept, KEY_PREFIX, id, entry)
}

impl MessageLog {
    pub(super) fn set_aside(&mut self, entry: &StoredEntry) {
        self.take_set_aside(entry.id);
        if self.undo.is_recording && self.undo.bytes + entry.wire_bytes() <= BYTES_MAX {
            self.undo.bytes += entry.wire_bytes();
            self.undo.entries.insert(entry.id, entry.clone());
            self.put_record(record(entry.id, Some(entry)));
        }
    }

    pub(super) fn take_set_aside(&mut self, id: EntryId) -> Option<StoredEntry> {
        let entry = self.undo.entries.remove(&id)?;
        self.undo.bytes -= entry.wire_bytes();
        self.put_record(record(id, None));
        Some(entry)
    }

    /// Puts back the bodies that count as missing again.
    pub(super) fn undo_deletions(&mut self, directory: &Directory) {
        let missing = self.undo.entries.values().filter(|it| self.missing_bodies.contains(&it.id) && self.contains(it));
        for entry in Vec::from_iter(missing.cloned()) {
            let entry = self.unseal(entry);
            if let InsertOutcome::Entries(_) = self.fill_body(directory, entry.clone()) {
                self.take_set_aside(entry.id);
                // This deletes an edit again if its message is still retracted, which may yet be undone too.
                self.undo.is_recording = true;
                self.index_conversation(directory, &entry);
                self.undo.is_recording = false;
            }
        }
    }

    pub(super) fn confirm_deletions(&mut self) {
        std::mem::take(&mut self.undo).entries.into_keys().for_each(|id| self.put_record(record(id, None)));
    }
}
