//! The message log's storage layer: the record format, and a cache of pending writes.
//!
//! | table | key | value |
//! |---|---|---|
//! | `Entries` | device, counter | the body's location (1 byte; if separate, 4 more for its length), the encoded `Entry` |
//! | `Bodies` | device, counter | a separately stored body: user content, and kinds from later versions |
//! | `Bodies` | after all devices | one of our entries that waits to be written again: see `displaced` |
//! | `Bodies` | a prefix, device, counter | an entry far ahead of its chain: see `recent` |
//! | `Forks` | device | [`Fork`] |
//! | `Kept` | `gap/`, device, counter | nothing: the entries just before this one were skipped, not lost |
//!
//! So opening a pool reads little data, however long the messages are. A new or changed entry stays in memory until it
//! is durable, so a read always sees the latest write.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_seal::Key;

use super::fork::Fork;
use crate::common::record::{Record, Table, View};
use crate::compat::format_1;
use crate::entry::{EntryId, Format, Kind, StoredEntry};
use crate::network::frame::ENTRIES_FRAME_BYTES_MAX;

/// The most entries of one chain read at once.
const READ_ENTRIES_MAX: usize = 512;

/// The entries in one page of `stored_index`, and the prefix of the pages' keys.
pub(super) const PAGE_ENTRIES: u64 = 32;
const PAGE_KEY_PREFIX: &[u8] = b"index/";
const GAP_KEY_PREFIX: &[u8] = b"gap/";

/// The number of pending write batches at which the disk counts as lagging. A batch of received entries holds the
/// entries of one frame.
const PENDING_BATCHES_MAX: usize = 64;

/// The prefix of the record keys under which epoch encryption keys are stored. The epoch follows it.
pub(super) const EPOCH_KEY_PREFIX: &[u8] = b"k";

/// Where an entry's body is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyLocation {
    Inline,
    /// The body is in the `Bodies` table, and has this length. The length is 0 if an earlier version wrote the entry,
    /// since that version did not record it.
    Separate(u32),
    Dropped,
}

impl BodyLocation {
    fn encode(self) -> Vec<u8> {
        match self {
            BodyLocation::Inline => vec![0],
            BodyLocation::Dropped => vec![2],
            BodyLocation::Separate(bytes) => [&[3][..], &bytes.to_be_bytes()].concat(),
        }
    }

    /// Decodes a body's location from the start of a record's value, and returns it with the rest of the value.
    fn decode(value: &[u8]) -> Option<(BodyLocation, &[u8])> {
        let (place, rest) = value.split_first()?;
        match place {
            0 => Some((BodyLocation::Inline, rest)),
            1 => Some((BodyLocation::Separate(0), rest)),
            2 => Some((BodyLocation::Dropped, rest)),
            3 => {
                rest.split_first_chunk().map(|(bytes, rest)| (BodyLocation::Separate(u32::from_be_bytes(*bytes)), rest))
            }
            &format_1::STORED_ENTRY_FIRST_BYTE => Some((BodyLocation::Inline, value)),
            _ => None,
        }
    }
}

impl Record {
    /// Returns what a value of `Table::Entries` must become when its separate body is lost, so that this is requested again.
    #[doc(hidden)]
    pub fn entry_without_body(value: &[u8]) -> Option<Bytes> {
        let (BodyLocation::Separate(_), entry) = BodyLocation::decode(value)? else { return None };
        Some([&BodyLocation::Dropped.encode(), entry].concat().into())
    }
}

/// Returns the record that stores or deletes a whole entry outside its chain.
pub(super) fn loose_entry_record(table: Table, prefix: &[u8], id: EntryId, entry: Option<&StoredEntry>) -> Record {
    let key = [prefix, id.device.as_bytes(), &id.counter.to_be_bytes()].concat();
    Record { table, key, value: entry.map(|it| it.to_wire().encode_to_vec().into()) }
}

pub(super) fn load_loose_entries(
    pool: PoolId,
    view: &dyn View,
    table: Table,
    prefix: &[u8],
) -> BTreeMap<EntryId, StoredEntry> {
    let mut entries = BTreeMap::new();
    view.scan(table, prefix, &mut |key, value| {
        if !key.starts_with(prefix) {
            return false;
        }
        let entry = wire::Entry::decode(Bytes::copy_from_slice(value)).ok();
        entries.extend(entry.and_then(|it| StoredEntry::from_wire(pool, it).ok()).map(|it| (it.id, it)));
        true
    });
    entries
}

#[derive(Debug)]
pub(super) struct LogStorage {
    pool: PoolId,
    view: Arc<dyn View>,
    batch: Vec<Record>,
    /// The entries in the current batch.
    entries: Vec<EntryId>,
    /// The sequence number of the current batch.
    number: u64,
    /// Entries whose latest state is not yet durable, with their batch's number.
    unwritten: BTreeMap<EntryId, (u64, Arc<StoredEntry>)>,
    /// Batches being written, with their entries.
    batches: VecDeque<(u64, Vec<EntryId>)>,
    /// The first entries of the index pages that are known not to be stored.
    pub(super) missing_pages: BTreeSet<EntryId>,
}

impl LogStorage {
    pub(super) fn new(pool: PoolId, view: Arc<dyn View>) -> LogStorage {
        LogStorage {
            pool,
            view,
            batch: Vec::new(),
            entries: Vec::new(),
            number: 1,
            unwritten: BTreeMap::new(),
            batches: VecDeque::new(),
            missing_pages: BTreeSet::new(),
        }
    }

    pub(super) fn view(&self) -> Arc<dyn View> {
        self.view.clone()
    }

    // ---- Writing -----------------------------------------------------------------------------------------------------

    /// Writes an entry, or rewrites it without its body.
    pub(super) fn put_entry(&mut self, entry: Arc<StoredEntry>) {
        let key = entry_key(entry.id);
        let mut wire = entry.to_wire();
        let is_separate = (entry.may_hold_user_content() || entry.kind == Kind::Later) && entry.format != Format::One;
        let place = match (entry.is_dropped(), is_separate) {
            (true, _) => BodyLocation::Dropped,
            (false, true) => BodyLocation::Separate(wire.body.len() as u32),
            (false, false) => BodyLocation::Inline,
        };
        if is_separate {
            let body = std::mem::take(&mut wire.body);
            self.batch.push(Record {
                table: Table::Bodies,
                key: key.clone(),
                value: (place != BodyLocation::Dropped).then_some(body),
            });
        }
        let mut value = place.encode();
        wire.encode(&mut value).expect("encoding into a Vec cannot fail");
        self.batch.push(Record { table: Table::Entries, key, value: Some(value.into()) });
        self.delete_page_of(entry.id);
        self.entries.push(entry.id);
        self.unwritten.insert(entry.id, (self.number, entry));
    }

    /// Deletes the index page of an entry that has changed, or has become readable.
    pub(super) fn delete_page_of(&mut self, id: EntryId) {
        if self.missing_pages.insert(page_start(id)) {
            self.batch.push(Record { table: Table::Kept, key: page_key(page_start(id)), value: None });
        }
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.batch.is_empty()
    }

    /// Adds another module's record to the batch.
    pub(super) fn put_record(&mut self, record: Record) {
        self.batch.push(record);
    }

    pub(super) fn put_gap_before(&mut self, id: EntryId) {
        self.batch.push(Record { table: Table::Kept, key: gap_key(id), value: Some(Bytes::new()) });
    }

    /// Stores the proof of a fork.
    pub(super) fn put_fork(&mut self, fork: &Fork) {
        let key = fork.at().device.as_bytes().to_vec();
        self.batch.push(Record { table: Table::Forks, key, value: Some(fork.to_bytes()) });
    }

    pub(super) fn remove_fork(&mut self, device: DeviceId) {
        self.batch.push(Record { table: Table::Forks, key: device.as_bytes().to_vec(), value: None });
    }

    /// Deletes a range of a chain's entries, all in the next batch.
    pub(super) fn remove_entries(&mut self, device: DeviceId, first: u64, last: u64) {
        self.batch.push(Record { table: Table::Kept, key: gap_key(EntryId { device, counter: first }), value: None });
        for counter in first..=last {
            let id = EntryId { device, counter };
            self.unwritten.remove(&id);
            self.delete_page_of(id);
            for table in [Table::Entries, Table::Bodies] {
                self.batch.push(Record { table, key: entry_key(id), value: None });
            }
        }
    }

    /// Takes all changes since the last batch, with the batch's sequence number.
    pub(super) fn take_batch(&mut self) -> Option<(u64, Vec<Record>)> {
        if self.batch.is_empty() {
            return None;
        }
        let number = self.number;
        self.number += 1;
        self.batches.push_back((number, std::mem::take(&mut self.entries)));
        Some((number, std::mem::take(&mut self.batch)))
    }

    /// Records that the batches up to `number` are durable.
    pub(super) fn handle_written(&mut self, number: u64) {
        while self.batches.front().is_some_and(|(first, _)| *first <= number) {
            let (_, entries) = self.batches.pop_front().expect("the queue is not empty");
            for id in entries {
                // An entry that has changed again stays cached until its later batch is written.
                if self.unwritten.get(&id).is_some_and(|(batch, _)| *batch <= number) {
                    self.unwritten.remove(&id);
                }
            }
        }
    }

    /// Returns the number of the batch that holds the latest change.
    pub(super) fn newest_batch(&self) -> u64 {
        self.number - u64::from(self.batch.is_empty())
    }

    pub(super) fn is_written(&self, batch: u64) -> bool {
        batch < self.number && self.batches.front().is_none_or(|(first, _)| *first > batch)
    }

    pub(super) fn has_write_backlog(&self) -> bool {
        self.batches.len() >= PENDING_BATCHES_MAX
    }

    // ---- Reading -----------------------------------------------------------------------------------------------------

    /// Visits the durable entries from `from` on, without separately stored bodies. Stops at the next one that starts an index
    /// page, and returns its id.
    pub(super) fn visit_until_next_page(
        &self,
        from: Option<EntryId>,
        mut take: impl FnMut(StoredEntry, BodyLocation),
    ) -> Option<EntryId> {
        let mut next = None;
        self.view.scan(Table::Entries, &from.map(entry_key).unwrap_or_default(), &mut |key, value| {
            // A corrupt entry leaves a gap in its chain, and is requested again.
            match self.decode_header(value) {
                Some((StoredEntry { id, .. }, _))
                    if page_start(id) == id && Some(id) > from && entry_key(id) == key =>
                {
                    next = Some(id)
                }
                Some((entry, place)) => take(entry, place),
                None => {}
            }
            next.is_none()
        });
        next
    }

    /// Reads a durable entry without a separately stored body.
    pub(super) fn read_header(&self, id: EntryId) -> Option<(StoredEntry, BodyLocation)> {
        self.decode_header(&self.get(Table::Entries, &entry_key(id))?)
    }

    fn decode_header(&self, value: &[u8]) -> Option<(StoredEntry, BodyLocation)> {
        let (wire, place) = decode_entry_record(value)?;
        Some((self.assemble_entry(wire, place)?, place))
    }

    /// Returns the entries that follow skipped ones.
    pub(super) fn load_gaps(&self) -> BTreeSet<EntryId> {
        let mut ids = BTreeSet::new();
        self.view.scan(Table::Kept, GAP_KEY_PREFIX, &mut |key, _| {
            let Some(key) = key.strip_prefix(GAP_KEY_PREFIX) else { return false };
            let device = key.first_chunk().copied().map(DeviceId);
            ids.extend(device.and_then(|device| Some(EntryId { device, counter: counter_from_key(key, device)? })));
            true
        });
        ids
    }

    pub(super) fn load_forks(&self) -> Vec<Fork> {
        let mut forks = Vec::new();
        self.view.scan(Table::Forks, &[], &mut |_, value| {
            forks.extend(Fork::from_bytes(self.pool, Bytes::copy_from_slice(value)));
            true
        });
        forks
    }

    /// Reads one entry, with its body unless that was deleted.
    pub(super) fn read_entry(&self, id: EntryId) -> Option<Arc<StoredEntry>> {
        if let Some((_, entry)) = self.unwritten.get(&id) {
            return Some(entry.clone());
        }
        let key = entry_key(id);
        let (mut wire, place) = decode_entry_record(&self.get(Table::Entries, &key)?)?;
        if matches!(place, BodyLocation::Separate(_)) {
            wire.body = self.get(Table::Bodies, &key)?;
        }
        self.assemble_entry(wire, place).map(Arc::new)
    }

    fn assemble_entry(&self, wire: wire::Entry, place: BodyLocation) -> Option<StoredEntry> {
        let entry = StoredEntry::from_wire(self.pool, wire).ok()?;
        // A format-1 entry always decodes with its body, so remove the body if it is marked as deleted.
        Some(if place == BodyLocation::Dropped && !entry.is_dropped() { entry.without_body() } else { entry })
    }

    pub(super) fn get(&self, table: Table, key: &[u8]) -> Option<Bytes> {
        let mut found = None;
        self.view.scan(table, key, &mut |at, value| {
            found = (at == key).then(|| Bytes::copy_from_slice(value));
            false
        });
        found
    }

    /// Reads consecutive entries of one chain with their bodies, about as many as fit in a frame.
    pub(super) fn read_entry_page(&self, device: DeviceId, first: u64, last: u64) -> Vec<Arc<StoredEntry>> {
        let from = entry_key(EntryId { device, counter: first });
        let mut stored: BTreeMap<u64, (wire::Entry, BodyLocation)> = BTreeMap::new();
        let mut stored_bytes = 0;
        self.view.scan(Table::Entries, &from, &mut |key, value| {
            let Some(counter) = counter_from_key(key, device).filter(|counter| *counter <= last) else { return false };
            stored.extend(decode_entry_record(value).map(|entry| (counter, entry)));
            stored_bytes += value.len();
            stored.len() < READ_ENTRIES_MAX && stored_bytes < 2 * ENTRIES_FRAME_BYTES_MAX
        });
        let (mut bodies, mut bytes) = (BTreeMap::new(), 0);
        self.view.scan(Table::Bodies, &from, &mut |key, value| {
            let Some(counter) = counter_from_key(key, device).filter(|counter| *counter <= last) else { return false };
            bodies.insert(counter, Bytes::copy_from_slice(value));
            bytes += value.len();
            bytes < ENTRIES_FRAME_BYTES_MAX && bodies.len() < READ_ENTRIES_MAX
        });
        let mut page = Vec::new();
        let mut bytes = 0;
        for counter in first..=last {
            let entry = match (self.unwritten.get(&EntryId { device, counter }), stored.remove(&counter)) {
                (Some((_, entry)), _) => entry.clone(),
                (None, Some((mut wire, place))) => {
                    if matches!(place, BodyLocation::Separate(_)) {
                        let Some(body) = bodies.remove(&counter) else { break };
                        wire.body = body;
                    }
                    let Some(entry) = self.assemble_entry(wire, place) else { break };
                    Arc::new(entry)
                }
                (None, None) => break,
            };
            bytes += entry.wire_bytes();
            page.push(entry);
            if bytes >= ENTRIES_FRAME_BYTES_MAX {
                break;
            }
        }
        page
    }
}

fn entry_key(id: EntryId) -> Vec<u8> {
    [&id.device.as_bytes()[..], &id.counter.to_be_bytes()].concat()
}

fn gap_key(id: EntryId) -> Vec<u8> {
    [GAP_KEY_PREFIX, &entry_key(id)].concat()
}

fn page_start(id: EntryId) -> EntryId {
    EntryId { counter: id.counter - id.counter.saturating_sub(1) % PAGE_ENTRIES, ..id }
}

pub(super) fn page_key(first: EntryId) -> Vec<u8> {
    [PAGE_KEY_PREFIX, &entry_key(first)].concat()
}

/// Returns the counter in `key`, if the key belongs to `device`'s chain.
fn counter_from_key(key: &[u8], device: DeviceId) -> Option<u64> {
    let counter = key.strip_prefix(device.as_bytes().as_slice())?;
    Some(u64::from_be_bytes(counter.try_into().ok()?))
}

fn decode_entry_record(value: &[u8]) -> Option<(wire::Entry, BodyLocation)> {
    let (place, entry) = BodyLocation::decode(value)?;
    Some((wire::Entry::decode(Bytes::copy_from_slice(entry)).ok()?, place))
}

/// Loads the keys of abandoned ledger branches, whose record names have a suffix after the epoch.
pub(super) fn retired_keys(view: &dyn View) -> Vec<(Epoch, Key)> {
    let mut keys = Vec::new();
    view.scan(Table::Ledger, EPOCH_KEY_PREFIX, &mut |name, value| {
        let Some(name) = name.strip_prefix(EPOCH_KEY_PREFIX) else { return false };
        if let (Some((epoch, [_, ..])), Ok(key)) = (name.split_first_chunk(), value.try_into()) {
            keys.push((Epoch(u64::from_be_bytes(*epoch)), Key::new(key)));
        }
        true
    });
    keys
}

/// Loads the pool's epoch keys.
pub(super) fn stored_keys(view: &dyn View) -> BTreeMap<Epoch, Key> {
    let mut keys = BTreeMap::new();
    view.scan(Table::Ledger, EPOCH_KEY_PREFIX, &mut |name, value| {
        let Some(epoch) = name.strip_prefix(EPOCH_KEY_PREFIX) else { return false };
        if let (Ok(epoch), Ok(key)) = (epoch.try_into(), value.try_into()) {
            keys.insert(Epoch(u64::from_be_bytes(epoch)), Key::new(key));
        }
        true
    });
    keys
}
