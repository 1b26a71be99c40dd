//! The handovers that this device can decrypt, and the whispers that they open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_trust::identity::DeviceKeys;

use super::MessageLog;
use super::conversation_index::IndexedHandover;
use super::whisper_keys::WhisperKeys;
use crate::entry::envelope::Envelope;
use crate::entry::handover::Handover;
use crate::entry::whisper::WhisperKey;
use crate::entry::{Body, EntryId, EntryRange, Kind, StoredEntry};
use crate::roster::Directory;

/// The most keys that are taken from a device of another account. Each is tried on its author's whispers.
const FOREIGN_KEYS_MAX: usize = 1_024;

impl MessageLog {
    pub(crate) fn append_handover(
        &mut self,
        keys: &DeviceKeys,
        directory: &Directory,
        wall_ms: u64,
        envelope: Bytes,
    ) -> Arc<StoredEntry> {
        let entry = self.append_content(keys, directory, wall_ms, Body::Later, Some(envelope), None);
        self.index_handover(directory, &entry);
        entry
    }

    /// Indexes an entry if it is a handover for this device. Returns the whispers that it makes readable, in order.
    pub(crate) fn index_handover(&mut self, directory: &Directory, entry: &StoredEntry) -> Vec<EntryId> {
        let Some((Handover { keys, settings, read_positions }, readers)) = self.open_handover(entry) else {
            return Vec::new();
        };
        let by = entry.id.device;
        let is_own = directory.same_account(by, self.me);
        let mut authors = BTreeSet::new();
        for key in keys.iter().filter(|_| by != self.me) {
            let known = &mut self.conversation.keys;
            if (is_own || known.count_given_by(by) < FOREIGN_KEYS_MAX)
                && let Some(record) = known.add_given(by, key)
            {
                self.disk.put_record(record);
                authors.insert(key.author);
            }
        }
        let (settings, read_positions) = if is_own { (settings, read_positions) } else { Default::default() };
        let keys = keys.iter().map(WhisperKey::id).collect();
        self.conversation.handovers.insert(entry.id, IndexedHandover { readers, keys, settings, read_positions });
        self.conversation.handover_revision += 1;

        let chain_of = |device| self.retained_counters(device).map(move |counter| EntryId { device, counter });
        let mut opened = Vec::from_iter(authors.into_iter().flat_map(chain_of).filter(|id| self.has_new_key(*id)));
        opened.iter().for_each(|id| self.disk.delete_page_of(*id));
        opened.sort_by_key(|id| self.place(*id));
        opened
    }

    fn open_handover(&self, entry: &StoredEntry) -> Option<(Handover, Vec<DeviceId>)> {
        let envelope =
            Envelope::decode(self.pool, entry.id, entry.handover.as_ref().filter(|_| self.contains(entry))?)?;
        Handover::open(&envelope, self.conversation.secret.as_ref()?)
    }

    fn has_new_key(&self, id: EntryId) -> bool {
        let is_closed = self.kind(id) == Some(Kind::Whisper) && !self.is_opened_whisper(id);
        let Some(entry) = is_closed.then(|| self.entry(id)).flatten() else { return false };
        let Body::Envelope(sealed) = &entry.body else { return false };
        Envelope::decode(self.pool, id, sealed)
            .and_then(|it| self.conversation.keys.find_given(id.device, &it))
            .is_some()
    }

    pub(crate) fn whisper_keys(&self) -> &WhisperKeys {
        &self.conversation.keys
    }

    pub(crate) fn handovers(&self) -> &BTreeMap<EntryId, IndexedHandover> {
        &self.conversation.handovers
    }

    /// Returns a number that changes with the handovers, or with the trust in them.
    pub(crate) fn handover_revision(&self) -> u64 {
        self.conversation.handover_revision + self.late_revision()
    }

    /// Returns the counter of a device's last handover that this one has decrypted, before any that it still awaits.
    pub(crate) fn last_handover_of(&self, device: DeviceId) -> Option<u64> {
        let chain = EntryRange::whole(device);
        let last = self.handovers().range(chain.ids()).next_back()?.0.counter;
        let awaited = self.sealed.range(chain.ids()).map(|(id, _)| id).chain(self.missing_bodies.range(chain.ids()));
        let is_readable = |id: &EntryId| self.place(*id).is_some_and(|it| it.time.ms >= self.reads_from_ms);
        let awaited = awaited.filter(|id| self.kind(**id) == Some(Kind::Later) && is_readable(id));
        Some(awaited.map(|id| id.counter - 1).fold(last, u64::min))
    }

    /// Returns whether our handovers up to the counter `last` give `reader` the key of a whisper of ours.
    pub(crate) fn has_handed_over(&self, whisper: EntryId, reader: DeviceId, last: u64) -> bool {
        let mut own = self.handovers().range(EntryId { counter: 0, ..whisper }..=EntryId { counter: last, ..whisper });
        let key = self.conversation.keys.of_own_whispers.get(&whisper);
        key.is_some_and(|key| own.any(|(_, it)| it.readers.contains(&reader) && it.keys.contains(key)))
    }

    /// Returns whether this device has decrypted a whisper without the help of a handover.
    pub(crate) fn has_slot_in(&self, id: EntryId) -> bool {
        self.is_opened_whisper(id) && !self.conversation.keys.without_slot.contains(&id)
    }
}
