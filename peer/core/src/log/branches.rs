//! Resolves a fork of a chain, which a device causes when its store is restored, copied or lost and it then writes.
//!
//! ```text
//!   another device has   1 <- 2 <- 3 <- 4
//!   the author has       1 <- 2 <- 3'                 written after a rollback to entry 2
//!   the author adopts    1 <- 2 <- 3 <- 4 <- 5        5 has the content and time of 3', and names it as replaced
//! ```
//!
//! Only the author resolves a fork, and it always adopts the other branch. Each entry of its own branch gets a
//! replacement, in order. A device that had received the abandoned branch discards it when it sees the replacement of
//! its last entry, which proves that nothing is lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_proto::limits::ENTRIES_REPLACED_MAX;
use rockpool_proto::{DeviceId, Epoch};
use rockpool_trust::EntryPin;
use rockpool_trust::identity::DeviceKeys;

use super::MessageLog;
use super::displaced::DisplacedEntry;
use super::renumbering::Renumbering;
use crate::common::record::Record;
use crate::entry::clock::successor;
use crate::entry::{
    Body, EntryHash, EntryId, Format, Header, Kind, Lineage, OrderKey, Replaced, StoredEntry, Stroke, Whisper,
};
use crate::roster::Directory;

/// The strokes that snapshots on abandoned branches hold, by branch and counter.
type CompactedStrokes = BTreeMap<(u32, u64), Stroke>;

impl MessageLog {
    // ---- Any chain ---------------------------------------------------------------------------------------------------

    /// Returns whether exactly this entry is in the log.
    pub(crate) fn contains(&self, entry: &StoredEntry) -> bool {
        self.chains.get(&entry.id.device).is_some_and(|chain| chain.contains(entry.id.counter, entry.hash()))
    }

    /// Returns whether an entry is on a branch that its author is known to have abandoned.
    pub(crate) fn is_abandoned(&self, entry: &StoredEntry) -> bool {
        self.current_id(entry.pin()) != entry.id || self.displaced.contains(entry.hash())
    }

    /// Returns the id of a pinned entry's replacement, or its own id if it has none.
    pub(crate) fn current_id(&self, pin: EntryPin) -> EntryId {
        let by = self.chains.get(&pin.device).and_then(|chain| chain.replacement_of(pin.counter, EntryHash(pin.hash)));
        EntryId { device: pin.device, counter: by.unwrap_or(pin.counter) }
    }

    /// Returns a reference to an entry that survives its renumbering.
    #[doc(hidden)]
    pub fn pin_of(&self, id: EntryId) -> Option<EntryPin> {
        Some(EntryPin { device: id.device, counter: id.counter, hash: self.hash_of(id)?.0 })
    }

    /// Returns the id of a pinned entry or of its replacement, if the log has either.
    #[doc(hidden)]
    pub fn find_pinned(&self, pin: EntryPin) -> Option<EntryId> {
        let id = self.current_id(pin);
        (id.counter != pin.counter || self.hash_of(id) == Some(EntryHash(pin.hash))).then_some(id)
    }

    /// Returns whether the log has another entry under a pinned id, and no replacement of the pinned one.
    pub(crate) fn has_other_entry_at(&self, pin: EntryPin) -> bool {
        self.kind(pin.into()).is_some() && self.find_pinned(pin).is_none()
    }

    /// Returns the headers to send before a chain's entries from `first` on, in case the requester holds an abandoned
    /// branch. `None` means that no entries may be sent yet, since they could look like equivocation.
    pub(super) fn replacements_before(&self, device: DeviceId, first: u64) -> Option<Vec<Arc<StoredEntry>>> {
        let chain = self.chains.get(&device)?;
        let counters: Vec<u64> = chain.replacements_at(first.saturating_sub(1)).take(ENTRIES_REPLACED_MAX).collect();
        let is_undurable = counters.iter().any(|counter| *counter > self.have_of(device));
        if is_undurable || (device == self.me && self.has_displaced()) {
            return None;
        }
        let later = counters.into_iter().filter(|counter| *counter > first);
        let entries = later.filter_map(|counter| self.disk.read_entry(EntryId { device, counter }));
        Some(entries.map(|it| if it.kind.is_control_entry() { it } else { Arc::new(it.without_body()) }).collect())
    }

    /// Removes a chain's entries from `first` on. What they did to earlier entries stays in effect, since their
    /// replacements do the same.
    pub(super) fn discard_branch(&mut self, directory: &Directory, device: DeviceId, first: u64) {
        self.remember_reused_ids(device, first);
        let Some(chain) = self.chains.get_mut(&device) else { return };
        let discarded = chain.truncate_after(first - 1);
        if chain.fork.take_if(|fork| fork.at().counter >= first).is_some() {
            self.disk.remove_fork(device);
        }
        for (counter, known) in &discarded {
            let id = EntryId { device, counter: *counter };
            self.order.remove(&OrderKey { time: known.place, id });
            self.conversation.forget(id);
            self.references.forget(id);
            self.offers.remove(&id);
            self.withdrawn.remove(&id);
            self.removal_claims.remove(&id);
            self.sealed.remove(&id);
            self.undated.remove(&id);
            self.old_offers.ids.remove(&id);
            self.missing_bodies.remove(&id);
            if let Some(retracted_by) = self.retractions.get_mut(&id) {
                retracted_by.retain(|by| by.device != device);
            }
        }
        if let Some((last, _)) = discarded.last() {
            self.endings.retain(|(offer, by), _| offer.device != device || *by < first);
            self.disk.remove_entries(device, first, *last);
            self.reindex_strokes(directory, device);
        }
    }

    /// Deletes the proof of a fork whose other branch `entry` replaces.
    pub(super) fn forget_resolved_fork(&mut self, entry: &StoredEntry) {
        let Some(chain) = self.chains.get_mut(&entry.id.device) else { return };
        if chain.fork.take_if(|fork| entry.replaces.iter().any(|it| it.hash == fork.second.hash())).is_some() {
            self.disk.remove_fork(entry.id.device);
        }
    }

    // ---- Our own chain -----------------------------------------------------------------------------------------------

    /// Returns the counter up to which a checkpoint has deleted our entries.
    pub(super) fn own_deleted_up_to(&self) -> u64 {
        self.chains.get(&self.me).map_or(0, |chain| chain.deleted_up_to())
    }

    /// Returns whether the store has the mark of a restored backup.
    pub(crate) fn is_marked_restored(&self) -> bool {
        let mark = Record::restored_mark();
        self.disk.get(mark.table, &mark.key).is_some()
    }

    /// Returns whether entries of ours wait for [`MessageLog::replace_displaced`]. Nothing else may be appended before.
    pub(crate) fn has_displaced(&self) -> bool {
        !self.displaced.is_empty()
    }

    /// Returns whether an entry of ours that had this id waits to be written again.
    #[doc(hidden)]
    pub fn is_displaced(&self, id: EntryId) -> bool {
        self.displaced.has_id(id)
    }

    /// Returns how often our chain was cut back since startup. Each time, its counters are used again.
    pub(crate) fn rewind_count(&self) -> u32 {
        self.rewind_count
    }

    /// Returns the first id of ours that has changed its meaning since the last call.
    pub(crate) fn take_rewind(&mut self) -> Option<EntryId> {
        self.rewound_to.take().map(|counter| EntryId { device: self.me, counter })
    }

    /// Returns whether `theirs` is the first entry of another branch of our chain.
    pub(crate) fn begins_own_branch(&self, theirs: &StoredEntry) -> bool {
        let (Some(chain), first) = (self.chains.get(&self.me), theirs.id.counter) else { return false };
        chain.summary_at(first).is_some_and(|ours| ours.hash != theirs.hash())
            && chain.summary_at(first - 1).is_none_or(|shared| theirs.header.previous == Some(shared.hash))
            && !(theirs.is_dropped() && theirs.kind.is_control_entry())
    }

    /// Abandons our own branch for the one that begins with `theirs`, whose signature the caller has verified.
    pub(crate) fn adopt_own_branch(
        &mut self,
        directory: &Directory,
        theirs: StoredEntry,
        wall_ms: u64,
    ) -> Arc<StoredEntry> {
        self.displace_own_entries(directory, theirs.id.counter);
        self.push(directory, self.unseal(theirs), wall_ms)
    }

    /// Moves our entries from `first` on to the queue of displaced entries.
    pub(super) fn displace_own_entries(&mut self, directory: &Directory, first: u64) {
        let ids = (first..=self.chain_length(self.me)).map(|counter| EntryId { device: self.me, counter });
        let entries: Vec<_> = ids.filter_map(|id| self.disk.read_entry(id)).map(Arc::unwrap_or_clone).collect();
        if entries.is_empty() {
            return;
        }
        self.displaced.push_branch(first, entries).into_iter().for_each(|record| self.disk.put_record(record));
        self.discard_branch(directory, self.me, first);
        self.own_durable = self.own_durable.min(first - 1);
        self.rewound_to = Some(self.rewound_to.map_or(first, |earlier| earlier.min(first)));
        self.rewind_count += 1;
    }

    /// Appends a replacement for each displaced entry, in one write batch. `encrypt` encrypts a whisper for our next
    /// entry.
    pub(crate) fn replace_displaced(
        &mut self,
        keys: &DeviceKeys,
        directory: &Directory,
        wall_ms: u64,
        encrypt: impl Fn(&MessageLog, Body) -> Option<Body>,
    ) -> (Vec<Arc<StoredEntry>>, Renumbering) {
        let displaced = self.displaced.take().into_iter();
        let displaced: Vec<_> = displaced.map(|it| DisplacedEntry { entry: self.unseal(it.entry), ..it }).collect();
        let strokes = compacted_strokes(&displaced);
        let (mut appended, mut renumbering) = (Vec::new(), Renumbering::new(self.me));
        for original in &displaced {
            self.disk.put_record(original.deletion());
            let (counter, hash) = (original.entry.id.counter, original.entry.hash());
            renumbering.first = original.first;
            // A copy of this device may have replaced the entry already.
            if let Some(copy) = self.own_copy_of(counter, hash) {
                renumbering.counters.insert(counter, copy);
                continue;
            }
            while self.chain_length(self.me) < counter {
                appended.push(self.append(keys, directory, wall_ms, Body::Later));
            }
            let copy = original.entry.replaces.iter().find_map(|it| self.own_copy_of(it.counter, it.hash));
            let content = self.content_of(directory, original, &strokes).filter(|_| copy.is_none());
            let content = content.and_then(|mut body| {
                renumbering.apply(&mut body);
                encrypt(self, body)
            });
            // An entry without content gets an empty replacement, for the devices whose branch ends with it.
            let entry = self.append_replacement(keys, directory, wall_ms, original, content.unwrap_or(Body::Later));
            self.index_conversation(directory, &entry);
            renumbering.counters.insert(counter, copy.unwrap_or(entry.id.counter));
            appended.push(entry);
        }
        (appended, renumbering)
    }

    /// Returns the counter at which our chain has this entry or its replacement.
    fn own_copy_of(&self, counter: u64, hash: EntryHash) -> Option<u64> {
        let chain = self.chains.get(&self.me)?;
        chain.contains(counter, hash).then_some(counter).or_else(|| chain.replacement_of(counter, hash))
    }

    /// Returns the plaintext body to write again; `None` if it was deleted or cannot be read.
    fn content_of(&self, directory: &Directory, original: &DisplacedEntry, strokes: &CompactedStrokes) -> Option<Body> {
        let entry = &original.entry;
        match (entry.kind, &entry.body) {
            (Kind::Erasure, _) => Some(Body::Erasure(entry.header.spans.clone())),
            (Kind::Moderation(on), _) => Some(Body::Moderation(on)),
            (Kind::Stroke, Body::Dropped) => {
                strokes.get(&(original.branch, entry.id.counter)).cloned().map(Body::Stroke)
            }
            (_, Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed) => None,
            _ => self.plaintext(directory, entry).map(|(said, to)| match to {
                Some(to) => Body::Whisper(Whisper { to, said: Box::new(said) }),
                None => said,
            }),
        }
    }

    /// Appends an entry with the original's times and key epoch, so that it keeps its place in the history and is
    /// readable by the same members.
    fn append_replacement(
        &mut self,
        keys: &DeviceKeys,
        directory: &Directory,
        wall_ms: u64,
        DisplacedEntry { first, entry: original, .. }: &DisplacedEntry,
        body: Body,
    ) -> Arc<StoredEntry> {
        let chain = self.chains.entry(self.me).or_default();
        let replaced = Replaced { first: *first, counter: original.id.counter, hash: original.hash() };
        let inherited = original.replaces.iter().copied().filter(|it| !chain.contains(it.counter, it.hash));
        let replaces = [replaced].into_iter().chain(inherited).take(ENTRIES_REPLACED_MAX).collect();
        let target_hash = original.target_hash.filter(|_| body != Body::Later);
        let lineage = Lineage {
            follows_format_1: chain.ends_in_format_1(),
            replaces,
            target_hash,
            handover: None,
            ending: original.ending().filter(|_| body != Body::Later),
        };
        let key = self.keys.get_key_value(&Epoch(original.header.group_epoch)).or(self.keys.last_key_value());
        let header = Header {
            previous: Some(chain.last().map_or(EntryHash([0; 32]), |last| last.hash)),
            time: chain.last().map_or(original.header.time, |last| original.header.time.max(successor(last.time))),
            wall_ms: original.header.wall_ms,
            heard: original.header.heard,
            // A checkpoint must not delete the adopted branch.
            first_kept: if original.format == Format::Two { original.header.first_kept.min(*first) } else { 0 },
            group_epoch: key.map_or(0, |(epoch, _)| epoch.0),
            ..Header::default()
        };
        let (counter, key) = (chain.last_counter() + 1, key.map(|(_, key)| key));
        let entry = StoredEntry::write_sealed(keys, self.pool, counter, header, body, key, lineage);
        self.push(directory, entry, wall_ms)
    }
}

fn compacted_strokes(displaced: &[DisplacedEntry]) -> CompactedStrokes {
    let mut strokes = CompactedStrokes::new();
    for DisplacedEntry { branch, entry, .. } in displaced {
        if let Body::Snapshot(snapshot) = &entry.body {
            strokes.extend(snapshot.0.iter().map(|(counter, stroke)| ((*branch, *counter), stroke.clone())));
        }
    }
    strokes
}
