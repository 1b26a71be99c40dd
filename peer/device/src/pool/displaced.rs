//! Finished downloads whose record has passed to another folder, such as the mirror's, or to a part of the files.
//! They can still be served, and a new version still replaces their files.

use std::collections::BTreeMap;
use std::path::Path;

use rockpool_peer_core::Root;
use rockpool_peer_core::downloads::DownloadRecord;

/// Beyond this the oldest are forgotten, and their new versions are stored beside them.
const RECORDS_MAX: usize = 4_096;

/// A sequence number and the content.
pub(super) type Key = (u64, Root);

#[derive(Default)]
pub(super) struct Displaced {
    records: BTreeMap<Key, DownloadRecord>,
    unsaved: Vec<Key>,
}

impl Displaced {
    pub(super) fn new(records: BTreeMap<Key, DownloadRecord>) -> Displaced {
        Displaced { records, unsaved: Vec::new() }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = (Root, &DownloadRecord)> {
        self.records.iter().map(|((_, root), record)| (*root, record))
    }

    pub(super) fn add(&mut self, root: Root, record: &DownloadRecord) {
        if self.records().any(|known| known == (root, record)) {
            return;
        }
        let key = (self.records.last_key_value().map_or(0, |((number, _), _)| number.saturating_add(1)), root);
        self.records.insert(key, record.clone());
        self.unsaved.push(key);
        if self.records.len() > RECORDS_MAX {
            self.unsaved.extend(self.records.pop_first().map(|(key, _)| key));
        }
    }

    pub(super) fn remove(&mut self, root: Root, folder: &Path) {
        let removed = self.records.extract_if(.., |key, record| key.1 == root && record.destination.folder == folder);
        self.unsaved.extend(removed.map(|(key, _)| key));
    }

    pub(super) fn poll_change(&mut self) -> Option<(Key, Option<DownloadRecord>)> {
        self.unsaved.pop().map(|key| (key, self.records.get(&key).cloned()))
    }
}
