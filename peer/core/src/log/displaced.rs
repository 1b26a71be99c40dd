//! The durable queue of our own entries that another branch of our chain has displaced, until they are written again.
//!
//! The records are in `Table::Bodies`, since they hold message text, and sort after every device's bodies.
//!
//! | key | value |
//! |---|---|
//! | 24 bytes of 0xff, branch number (4 bytes), counter | version 1, the branch's first counter, the encoded `Entry` |

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::peer::v1 as wire;

use crate::common::record::{Record, Table, View};
use crate::entry::{EntryHash, StoredEntry};

const KEY_PREFIX: [u8; 24] = [0xff; 24];
const RECORD_VERSION: u8 = 1;

/// One of our entries on a branch that we have abandoned.
#[derive(Debug)]
pub(super) struct DisplacedEntry {
    /// Numbers the branches in the queue, in the order in which they were abandoned.
    pub(super) branch: u32,
    /// The counter at which the branch begins.
    pub(super) first: u64,
    pub(super) entry: StoredEntry,
}

impl DisplacedEntry {
    fn decode(pool: PoolId, key: &[u8], value: &[u8]) -> Option<DisplacedEntry> {
        let branch = u32::from_be_bytes(*key.strip_prefix(&KEY_PREFIX)?.first_chunk()?);
        let (first, entry) = value.strip_prefix(&[RECORD_VERSION])?.split_first_chunk()?;
        let entry = StoredEntry::from_wire(pool, wire::Entry::decode(Bytes::copy_from_slice(entry)).ok()?).ok()?;
        Some(DisplacedEntry { branch, first: u64::from_be_bytes(*first).clamp(1, entry.id.counter), entry })
    }

    fn record(&self) -> Record {
        let value = [&[RECORD_VERSION][..], &self.first.to_be_bytes(), &self.entry.to_wire().encode_to_vec()].concat();
        Record { value: Some(value.into()), ..self.deletion() }
    }

    /// Returns the record that removes the entry from the stored queue.
    pub(super) fn deletion(&self) -> Record {
        let key = [&KEY_PREFIX[..], &self.branch.to_be_bytes(), &self.entry.id.counter.to_be_bytes()].concat();
        Record { table: Table::Bodies, key, value: None }
    }
}

/// The displaced entries. Our storage quota bounds their size.
#[derive(Debug, Default)]
pub(super) struct DisplacedQueue {
    entries: Vec<DisplacedEntry>,
    hashes: BTreeSet<EntryHash>,
}

impl DisplacedQueue {
    pub(super) fn has_id(&self, id: crate::EntryId) -> bool {
        self.entries.iter().any(|it| it.entry.id == id)
    }

    pub(super) fn load(pool: PoolId, view: &dyn View) -> DisplacedQueue {
        let mut entries = Vec::new();
        view.scan(Table::Bodies, &KEY_PREFIX, &mut |key, value| {
            entries.extend(DisplacedEntry::decode(pool, key, value));
            true
        });
        DisplacedQueue { hashes: entries.iter().map(|it| it.entry.hash()).collect(), entries }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn contains(&self, hash: EntryHash) -> bool {
        self.hashes.contains(&hash)
    }

    /// Adds the entries of a branch that begins at counter `first`, and returns the records to store.
    pub(super) fn push_branch(&mut self, first: u64, entries: Vec<StoredEntry>) -> Vec<Record> {
        let branch = self.entries.last().map_or(0, |last| last.branch.saturating_add(1));
        let known = self.entries.len();
        self.hashes.extend(entries.iter().map(StoredEntry::hash));
        self.entries.extend(entries.into_iter().map(|entry| DisplacedEntry { branch, first, entry }));
        self.entries[known..].iter().map(DisplacedEntry::record).collect()
    }

    /// Takes all entries in the order to write them. A branch that was abandoned later comes first, since the entries
    /// of an earlier one may refer to it.
    pub(super) fn take(&mut self) -> Vec<DisplacedEntry> {
        let mut entries = std::mem::take(self).entries;
        entries.sort_by_key(|it| (Reverse(it.branch), it.entry.id.counter));
        entries
    }
}
