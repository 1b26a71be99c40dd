//! The keys of a pool's epochs, and entries that wait for one.
//!
//! Entries are stored and passed on as their authors sealed them, so a device relays what it can't read. Own entries are sealed
//! under the newest key that is here.

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_proto::Epoch;
use rockpool_seal::Key;

use super::MessageLog;
use crate::entry::{Body, EntryId, Kind, StoredEntry};
use crate::record::{Record, Table, View};

/// In front of the epoch, in the names of keys' records.
const KEY: &[u8] = b"k";

pub(super) fn stored_keys(view: &dyn View) -> BTreeMap<Epoch, Key> {
    let mut keys = BTreeMap::new();
    view.scan(Table::Ledger, KEY, &mut |name, value| {
        let Some(epoch) = name.strip_prefix(KEY) else { return false };
        if let (Ok(epoch), Ok(key)) = (epoch.try_into(), value.try_into()) {
            keys.insert(Epoch(u64::from_be_bytes(epoch)), Key::new(key));
        }
        true
    });
    keys
}

impl MessageLog {
    /// The same entry with its body read, if the key is here.
    pub fn unseal(&self, mut entry: StoredEntry) -> StoredEntry {
        if let (Body::Sealed, Some(key)) = (&entry.body, self.keys.get(&Epoch(entry.header.group_epoch))) {
            entry.unseal(key);
        }
        entry
    }

    pub(super) fn note_sealed(&mut self, entry: &StoredEntry) {
        let epoch = Epoch(entry.header.group_epoch);
        if epoch.0 > 0 && !entry.kind.is_act() && !self.keys.contains_key(&epoch) {
            self.sealed.insert(entry.id, epoch);
        }
    }

    pub(crate) fn keys(&self) -> &BTreeMap<Epoch, Key> {
        &self.keys
    }

    /// Keeps keys that were checked. Returns the entries that can be read now, in order.
    pub(crate) fn add_keys(&mut self, keys: Vec<(Epoch, Key)>) -> Vec<EntryId> {
        for (epoch, key) in keys {
            let value = Some(Bytes::copy_from_slice(key.as_bytes()));
            self.put_record(Record { table: Table::Ledger, key: [KEY, &epoch.0.to_be_bytes()].concat(), value });
            self.keys.insert(epoch, key);
        }
        let opened = self.sealed.extract_if(.., |_, epoch| self.keys.contains_key(epoch));
        let mut opened: Vec<EntryId> = opened.map(|(id, _)| id).collect();
        opened.sort_by_key(|id| self.place(*id));
        for id in &opened {
            self.strokes.touch_entry(*id);
            if self.kind(*id) == Some(Kind::FileOffer)
                && let Some(entry) = self.entry(*id)
                && let Body::FileOffer(offer) = &entry.body
            {
                self.note_offer(*id, offer);
            }
        }
        opened
    }
}
