//! The keys of an abandoned ledger branch. They encrypt nothing new, but the messages written under them stay readable.
//!
//! A record's name is that of an epoch key, followed by the key's check value, since an epoch may have several.

use bytes::Bytes;
use rockpool_proto::Epoch;

use super::MessageLog;
use super::disk::EPOCH_KEY_PREFIX;
use crate::common::record::{Record, Table};
use crate::entry::{Body, StoredEntry};

impl MessageLog {
    /// Retires the keys of an epoch and all later ones.
    pub(crate) fn retire_keys_from(&mut self, first: Epoch) {
        for (epoch, key) in self.keys.split_off(&first) {
            let name = [EPOCH_KEY_PREFIX, &epoch.0.to_be_bytes()].concat();
            let value = Some(Bytes::copy_from_slice(key.as_bytes()));
            self.put_record(Record { table: Table::Ledger, key: [&name[..], &key.check()].concat(), value });
            self.put_record(Record { table: Table::Ledger, key: name, value: None });
            self.retired_keys.push((epoch, key));
        }
    }

    /// Returns a sealed entry decrypted, if a retired key opens it.
    pub(super) fn unseal_with_retired_key(&self, entry: &StoredEntry) -> Option<StoredEntry> {
        let fits = |epoch: &Epoch| epoch.0 == entry.header.group_epoch && matches!(entry.body, Body::Sealed);
        self.retired_keys.iter().filter(|(epoch, _)| fits(epoch)).find_map(|(_, key)| {
            let mut opened = entry.clone();
            opened.unseal(key);
            (!matches!(opened.body, Body::Unfit(_))).then_some(opened)
        })
    }
}
