//! Queries on the message log: chain state for synchronization, and entries for display.

use std::ops::Bound;
use std::sync::Arc;

use rockpool_proto::{DeviceId, limits};

use super::chain::Chain;
use super::{Fork, MessageLog};
use crate::common::content::Root;
use crate::common::record::View;
use crate::entry::{Body, EntryId, FileOffer, Kind, OrderKey, StoredEntry};
use crate::roster::{Directory, RemovalClaim};

impl MessageLog {
    /// Returns the id of the local device.
    pub(crate) fn local_device_id(&self) -> DeviceId {
        self.me
    }

    /// Returns the store that the log reads from.
    pub(crate) fn store_view(&self) -> Arc<dyn View> {
        self.disk.view()
    }

    /// Returns the counter at which `device`'s chain was seen to fork.
    pub fn forked_at(&self, device: DeviceId) -> Option<u64> {
        self.fork(device).map(|fork| fork.at().counter)
    }

    /// Returns the proof that `device`'s chain has forked.
    pub fn fork(&self, device: DeviceId) -> Option<&Fork> {
        self.chains.get(&device)?.fork.as_deref()
    }

    /// Returns the highest counter for which a signed entry of `device` was seen, even if earlier entries are missing.
    pub(crate) fn highest_seen_counter(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::highest_seen_counter)
    }

    /// Returns the counter of the last local entry of a chain, durable or not.
    pub(crate) fn chain_length(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::last_counter)
    }

    /// Returns the counter up to which `device`'s entries may be advertised and sent to other devices.
    pub fn have_of(&self, device: DeviceId) -> u64 {
        match self.chains.get(&device) {
            None => 0,
            Some(chain) if chain.is_empty() => 0,
            Some(_) if device == self.me => self.own_durable,
            Some(chain) => chain.last_counter(),
        }
    }

    /// Returns the counter that may be advertised for each chain, omitting empty chains.
    pub fn have(&self) -> impl Iterator<Item = (DeviceId, u64)> {
        self.chains.keys().map(|device| (*device, self.have_of(*device))).filter(|(_, counter)| *counter > 0)
    }

    /// Returns the counter of a chain's last format-1 entry, or 0 if there is none.
    pub(crate) fn legacy_format_end(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::legacy_format_end)
    }

    /// Returns the counter from which our own entries exist in format 2, whose headers hold no text.
    pub(crate) fn first_sendable_counter(&self) -> u64 {
        self.chains.get(&self.me).map_or(0, |chain| chain.deleted_up_to().max(chain.legacy_format_end())) + 1
    }

    /// Returns about one frame of a chain's entries to send. If a checkpoint deleted the start of the range, the
    /// checkpoint's header comes first, as do the headers that replace an abandoned entry just before the range.
    pub(crate) fn read_entry_page(
        &self,
        device: DeviceId,
        first_counter: u64,
        last_counter: u64,
    ) -> Vec<Arc<StoredEntry>> {
        let Some(chain) = self.chains.get(&device) else { return Vec::new() };
        let Some(replacements) = self.replacements_before(device, first_counter) else { return Vec::new() };
        let (first, last) = (first_counter.max(chain.deleted_up_to() + 1), last_counter.min(self.have_of(device)));
        let checkpoint = chain.checkpoint_counter().filter(|counter| first_counter < first && *counter > first);
        let checkpoint = checkpoint.and_then(|counter| self.disk.read_entry(EntryId { device, counter }));
        let checkpoint = checkpoint.map(|entry| Arc::new(entry.without_body()));
        replacements.into_iter().chain(checkpoint).chain(self.disk.read_entry_page(device, first, last)).collect()
    }

    /// Like [`MessageLog::read_entry_page`], without the bodies that `reader` may not read.
    pub(crate) fn read_page_for(
        &self,
        directory: &Directory,
        reader: DeviceId,
        author: DeviceId,
        first: u64,
        last: u64,
    ) -> Vec<Arc<StoredEntry>> {
        let mut entries = self.read_entry_page(author, first, last);
        for entry in &mut entries {
            if !entry.kind.is_control_entry() && !directory.may_read(reader, author, entry.header.time.ms) {
                *entry = Arc::new(entry.without_body());
            }
        }
        entries
    }

    /// Returns whether an entry's body is here, and `reader` may read it.
    pub(crate) fn has_body_for(&self, directory: &Directory, reader: DeviceId, id: EntryId) -> bool {
        let known = self.chains.get(&id.device).and_then(|chain| chain.summary_at(id.counter));
        known.is_some_and(|known| known.has_body && directory.may_read(reader, id.device, known.time.ms))
    }

    pub(crate) fn missing_bodies(&self) -> impl DoubleEndedIterator<Item = EntryId> {
        self.missing_bodies.iter().copied()
    }

    /// Returns the first and last counter after `behind` among a chain's entries whose bodies are missing.
    pub(crate) fn missing_body_range(&self, device: DeviceId, behind: u64) -> Option<(u64, u64)> {
        let place = |counter| EntryId { device, counter };
        let mut missing_bodies =
            self.missing_bodies.range((Bound::Excluded(place(behind)), Bound::Included(place(u64::MAX))));
        let first = missing_bodies.next()?.counter;
        Some((first, missing_bodies.next_back().map_or(first, |last| last.counter)))
    }

    /// Like [`MessageLog::missing_body_range`], with the old offers that this neighbour was not asked for.
    pub(crate) fn body_range_to_request(
        &self,
        neighbour: DeviceId,
        device: DeviceId,
        behind: u64,
    ) -> Option<(u64, u64)> {
        let mut old = self.old_offers.unanswered(neighbour, device, behind);
        let (first, last) = self.missing_body_range(device, behind).unzip();
        let ends = [first, last, old.next(), old.next_back()].into_iter().flatten();
        ends.clone().min().zip(ends.max())
    }

    /// Returns the devices that have entries with missing bodies.
    pub(crate) fn devices_missing_bodies(&self) -> impl Iterator<Item = DeviceId> {
        let first_after = |end: Bound<EntryId>| {
            let sets = [&self.missing_bodies, &self.old_offers.ids].into_iter();
            sets.filter_map(|ids| ids.range((end, Bound::Unbounded)).next().copied()).min()
        };
        let next = move |last: &EntryId| first_after(Bound::Excluded(EntryId { counter: u64::MAX, ..*last }));
        std::iter::successors(first_after(Bound::Unbounded), next).map(|id| id.device)
    }

    /// Reads an entry, decrypted if the key is available.
    pub fn entry(&self, id: EntryId) -> Option<Arc<StoredEntry>> {
        self.kind(id)?;
        let entry = self.disk.read_entry(id)?;
        Some(if entry.body == Body::Sealed { Arc::new(self.unseal(Arc::unwrap_or_clone(entry))) } else { entry })
    }

    /// Returns an entry's kind, if the entry is in the log.
    pub fn kind(&self, id: EntryId) -> Option<Kind> {
        Some(self.chains.get(&id.device)?.summary_at(id.counter)?.kind)
    }

    /// Returns the devices that have retracted an entry, with or without permission.
    pub(super) fn retracting_devices(&self, id: EntryId) -> impl Iterator<Item = DeviceId> {
        self.retractions.get(&id).into_iter().flatten().filter(|by| !self.is_late(**by)).map(|by| by.device)
    }

    pub(super) fn has_withdrawal(&self, offer: EntryId) -> bool {
        self.withdrawn.get(&offer).is_some_and(|by| !self.is_late(*by))
    }

    /// Counts the entries of a kind, including retracted ones.
    pub fn count(&self, kind: Kind) -> usize {
        self.chains.values().map(|chain| chain.count_of_kind(kind)).sum()
    }

    /// Returns whether an entry was validly retracted: by its author's account, by a vote, or by a moderator.
    pub fn is_retracted(&self, directory: &Directory, id: EntryId) -> bool {
        self.is_retracted_by_author_or_vote(directory, id) || self.is_deleted_by_moderator(directory, id)
    }

    pub(crate) fn is_retracted_by_author_or_vote(&self, directory: &Directory, id: EntryId) -> bool {
        self.retracted_by_vote.contains(&id) || self.is_retracted_by_author(directory, id)
    }

    pub(crate) fn is_retracted_by_author(&self, directory: &Directory, id: EntryId) -> bool {
        self.retracting_devices(id).any(|device| directory.same_account(device, id.device))
    }

    /// Returns the entries that a retraction names, with or without permission, and whether one of ours does.
    pub(crate) fn retraction_targets(&self) -> impl Iterator<Item = (EntryId, bool)> {
        self.retractions.iter().map(|(id, by)| (*id, by.iter().any(|by| by.device == self.me)))
    }

    /// Returns whether an entry was validly retracted by a vote, or by another device than its own.
    #[doc(hidden)]
    pub fn is_retracted_by_others(&self, directory: &Directory, id: EntryId) -> bool {
        self.retracted_by_vote.contains(&id)
            || self.retracting_devices(id).any(|by| by != id.device && self.may_retract(directory, by, id))
    }

    /// Returns the offer that a withdrawal of `offer` at this counter marks as its next version.
    pub(crate) fn version_before(&self, offer: EntryId, withdrawal: u64) -> Option<EntryId> {
        let earlier = (offer.counter.checked_add(1)?..withdrawal).rev().map(|counter| EntryId { counter, ..offer });
        let is_withdrawal = |id: &EntryId| matches!(self.kind(*id), Some(Kind::FileWithdraw | Kind::Retract));
        let next = earlier.take(limits::OFFERS_PER_DEVICE_MAX).find(|id| !is_withdrawal(id))?;
        // A retracted whisper may be unreadable, so any that is not known to be a text can link two versions.
        let is_whispered = |id: EntryId| {
            self.kind(id) == Some(Kind::Whisper) && self.whisper_info(id).is_none_or(|it| it.files.is_some())
        };
        let is_same_kind = match (self.offer(offer), self.offer(next)) {
            _ if is_whispered(offer) || is_whispered(next) => is_whispered(offer) && is_whispered(next),
            (Some(old), Some(new)) => old.name == new.name,
            // The body of an offer, or its key, may come later or never.
            _ => [offer, next].into_iter().all(|id| {
                self.kind(id) == Some(Kind::FileOffer) && (self.has_body(id) || self.missing_bodies.contains(&id))
            }),
        };
        is_same_kind.then_some(next)
    }

    /// Returns whether a file offer is no longer open: withdrawn, retracted, expired, or removed from the log by a
    /// checkpoint.
    pub fn is_withdrawn(&self, directory: &Directory, id: EntryId) -> bool {
        let is_gone = match self.chains.get(&id.device).and_then(|chain| chain.summary_at(id.counter)) {
            Some(known) if known.kind == Kind::Whisper => self.offers.get(&id).is_none(),
            Some(known) => known.kind == Kind::FileOffer && !known.has_body && !self.missing_bodies.contains(&id),
            None => true,
        };
        is_gone || self.has_withdrawal(id) || self.is_retracted(directory, id)
    }

    /// Returns an entry's sort key in the log's order.
    pub fn place(&self, id: EntryId) -> Option<OrderKey> {
        Some(OrderKey { time: self.chains.get(&id.device)?.summary_at(id.counter)?.place, id })
    }

    /// Returns all entries before `place` (or all entries, for `None`), newest first.
    pub fn before(&self, place: Option<OrderKey>) -> impl Iterator<Item = EntryId> {
        let end = place.map_or(Bound::Unbounded, Bound::Excluded);
        self.order.range((Bound::Unbounded, end)).rev().map(|place| place.id)
    }

    /// Returns the entries from `place` on, oldest first.
    #[doc(hidden)]
    pub fn since(&self, place: OrderKey) -> impl Iterator<Item = EntryId> {
        self.order.range(place..).map(|place| place.id)
    }

    /// Returns all entries in display order, which is the same on every device.
    pub fn in_order(&self) -> impl DoubleEndedIterator<Item = EntryId> {
        self.order.iter().map(|place| place.id)
    }

    /// Returns the member removals stated in entries, valid or not.
    pub(crate) fn removal_claims(&self) -> impl Iterator<Item = RemovalClaim> {
        self.removal_claims.iter().filter(|(id, _)| !self.is_late(**id)).map(|(_, claim)| *claim)
    }

    /// Returns a file offer, even if it is withdrawn.
    pub fn offer(&self, id: EntryId) -> Option<&FileOffer> {
        self.offers.get(&id)
    }

    /// Returns the open file offers, oldest first.
    pub fn offers(&self, directory: &Directory) -> Vec<(EntryId, &FileOffer)> {
        let mut open = Vec::from_iter(self.offers.iter().filter(|(id, _)| !self.is_withdrawn(directory, *id)));
        open.sort_by_cached_key(|(id, _)| self.place(*id));
        open
    }

    /// Returns the offers of one content, open or not, by device and counter.
    #[doc(hidden)]
    pub fn offers_of(&self, root: Root) -> impl Iterator<Item = EntryId> {
        self.offers.of_root(root)
    }

    /// Counts the offers that have been erased since the log was opened.
    pub(crate) fn erased_offer_count(&self) -> u64 {
        self.offers.removed_count
    }
}
