//! The pool's epoch keys, and the entries that wait for a key.
//!
//! Entries are stored and forwarded as their authors encrypted them, so a device can relay what it cannot read. Our own
//! entries are encrypted with the newest key available.

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_proto::Epoch;
use rockpool_seal::Key;

use super::MessageLog;
use super::disk::EPOCH_KEY_PREFIX;
use crate::common::record::{Record, Table};
use crate::entry::{Body, EntryId, Kind, StoredEntry};

impl MessageLog {
    /// Returns the entry with its body decrypted, if the key is available.
    pub fn unseal(&self, mut entry: StoredEntry) -> StoredEntry {
        if let Some(opened) = self.unseal_with_retired_key(&entry) {
            return opened;
        }
        if let (Body::Sealed, Some(key)) = (&entry.body, self.keys.get(&Epoch(entry.header.group_epoch))) {
            entry.unseal(key);
        }
        entry
    }

    pub(super) fn track_if_key_missing(&mut self, entry: &StoredEntry) {
        let epoch = Epoch(entry.header.group_epoch);
        if epoch.0 > 0 && !entry.kind.is_control_entry() && !self.keys.contains_key(&epoch) {
            self.sealed.insert(entry.id, epoch);
        }
    }

    pub(crate) fn epoch_keys(&self) -> &BTreeMap<Epoch, Key> {
        &self.keys
    }

    /// Stores verified keys. Returns the entries that have become readable, in order.
    pub(crate) fn add_keys(&mut self, keys: Vec<(Epoch, Key)>) -> Vec<EntryId> {
        for (epoch, key) in keys {
            let value = Some(Bytes::copy_from_slice(key.as_bytes()));
            self.put_record(Record {
                table: Table::Ledger,
                key: [EPOCH_KEY_PREFIX, &epoch.0.to_be_bytes()].concat(),
                value,
            });
            self.keys.insert(epoch, key);
        }
        let opened = self.sealed.extract_if(.., |_, epoch| self.keys.contains_key(epoch));
        let mut opened: Vec<EntryId> = opened.map(|(id, _)| id).collect();
        opened.sort_by_key(|id| self.place(*id));
        for id in &opened {
            self.disk.delete_page_of(*id);
            self.strokes.mark_entry_changed(*id);
            if self.kind(*id) == Some(Kind::FileOffer)
                && let Some(entry) = self.entry(*id)
                && let Body::FileOffer(offer) = &entry.body
            {
                match offer.preview.is_some() && self.is_past_retention(*id) {
                    true => self.drop_body(*id),
                    false => self.index_offer(&entry, offer, None),
                }
            }
        }
        opened
    }
}
