//! The keys of whispers: those that other devices have handed over, and those that this device could hand over.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `whisper-key/`, author, check value, kind | the device that handed it over, then a `WhisperKey` |

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::{DeviceId, Epoch};
use rockpool_seal::Key;

use crate::common::record::{Record, Table, View};
use crate::entry::envelope::Envelope;
use crate::entry::whisper::{OpenedWhisper, WhisperKey, WhisperKeyId};
use crate::entry::{EntryId, HybridTime, Recipient, StoredEntry};

const KEY_PREFIX: &[u8] = b"whisper-key/";

/// A key that has opened a whisper in the log.
#[derive(Debug)]
pub(crate) struct UsedKey {
    pub(crate) key: WhisperKey,
    pub(crate) to: Recipient,
    /// The devices that have slots; empty if the whisper does not say.
    pub(crate) readers: Vec<DeviceId>,
    /// The epoch of the first whisper that it opens, and the time of the last.
    pub(crate) since: Epoch,
    pub(crate) until: HybridTime,
}

#[derive(Debug, Default)]
pub(crate) struct WhisperKeys {
    given_thread_keys: BTreeMap<WhisperKeyId, Key>,
    given_content_keys: BTreeMap<WhisperKeyId, Key>,
    given_counts: BTreeMap<DeviceId, usize>,
    pub(crate) used: BTreeMap<WhisperKeyId, UsedKey>,
    /// The epoch of each device's first whisper, to whomever. Every member knows these.
    pub(crate) first_epochs: BTreeMap<DeviceId, Epoch>,
    /// The keys of the whispers that this device wrote.
    pub(super) of_own_whispers: BTreeMap<EntryId, WhisperKeyId>,
    /// The opened whispers that have no slot for this device.
    pub(super) without_slot: BTreeSet<EntryId>,
}

impl WhisperKeys {
    pub(super) fn load(&mut self, view: &dyn View) {
        view.scan(Table::Kept, KEY_PREFIX, &mut |name, value| {
            let is_key = name.starts_with(KEY_PREFIX);
            if let Some((by, key)) = value.split_first_chunk().filter(|_| is_key)
                && let Some(key) = wire::WhisperKey::decode(key).ok().as_ref().and_then(WhisperKey::from_wire)
            {
                self.add_given(DeviceId(*by), &key);
            }
            is_key
        });
    }

    pub(super) fn count_given_by(&self, device: DeviceId) -> usize {
        self.given_counts.get(&device).copied().unwrap_or(0)
    }

    /// Returns the record to store if the key is new. A checkpoint may delete the entry that brought it.
    pub(super) fn add_given(&mut self, by: DeviceId, key: &WhisperKey) -> Option<Record> {
        let known = if key.is_thread_key { &mut self.given_thread_keys } else { &mut self.given_content_keys };
        known.insert(key.id(), key.key.clone()).is_none().then(|| {
            *self.given_counts.entry(by).or_default() += 1;
            Record {
                table: Table::Kept,
                key: [KEY_PREFIX, &key.author.0, &key.key.check(), &[key.is_thread_key.into()]].concat(),
                value: Some([&by.0[..], &key.to_wire().encode_to_vec()].concat().into()),
            }
        })
    }

    /// Returns an envelope's content key, if it follows from a key that was handed over.
    pub(crate) fn find_given(&self, author: DeviceId, envelope: &Envelope) -> Option<Key> {
        let mut threads = self.given_thread_keys.range((author, [0; 32])..=(author, [u8::MAX; 32]));
        let single = self.given_content_keys.get(&(author, envelope.key_check()?)).cloned();
        single.or_else(|| threads.find_map(|(_, key)| envelope.key_in_thread(key)))
    }

    pub(super) fn record_whisper(&mut self, entry: &StoredEntry) {
        self.first_epochs.entry(entry.id.device).or_insert(Epoch(entry.header.group_epoch));
    }

    pub(super) fn record_use(&mut self, me: DeviceId, entry: &StoredEntry, opened: &OpenedWhisper, has_slot: bool) {
        let (id, since, until) = (opened.key.id(), Epoch(entry.header.group_epoch), entry.header.time);
        let new = || UsedKey {
            key: opened.key.clone(),
            to: opened.whisper.to,
            readers: opened.readers.clone(),
            since,
            until,
        };
        self.used.entry(id).or_insert_with(new);
        self.record_further_use(me, entry, id, has_slot);
    }

    /// Returns `None` if the key has not been used yet.
    pub(super) fn record_further_use(
        &mut self,
        me: DeviceId,
        entry: &StoredEntry,
        id: WhisperKeyId,
        has_slot: bool,
    ) -> Option<()> {
        let used = self.used.get_mut(&id)?;
        (used.since, used.until) = (used.since.min(Epoch(entry.header.group_epoch)), used.until.max(entry.header.time));
        self.of_own_whispers.extend((entry.id.device == me).then_some((entry.id, id)));
        self.without_slot.extend((!has_slot).then_some(entry.id));
        Some(())
    }

    pub(super) fn forget(&mut self, id: EntryId) {
        self.of_own_whispers.remove(&id);
        self.without_slot.remove(&id);
    }
}
