//! The message log of one pool: every device's hash chain, merged into one order.
//!
//! ```text
//!   chain of ann:  1 <- 2 <- 3 <- 4            have() = {ann: 4, bob: 2}
//!   chain of bob:  1 <- 2    [4 waits: 3 is missing]
//!   order:         by (plausible hybrid time, device, counter), the same on every device
//! ```
//!
//! * An entry is accepted if its signature verifies, it follows the last entry of its chain (counter, hash, clock), and
//!   its author is or was a member. Bodies are on disk; memory holds hashes, times and derived state.
//! * A revocation or departure removes no entry. What first appears afterwards has no effect on others (`late_entries`).
//! * Out-of-order entries are buffered, within bounds, and duplicates are dropped. Two entries with one counter are
//!   evidence against their author: the first one seen stays, and both headers are stored as a [`Fork`]. An author
//!   whose store was copied or restored from a backup resolves its own fork (`branches`).
//! * Retractions and withdrawals are entries too. They take effect as soon as they are known, whether their target
//!   arrives before or after them. A retracted body is deleted here, and is not sent to devices that request the entry.
//! * An entry may arrive without its body. It is accepted, since only its author can have signed it. Unless it was
//!   validly retracted, the body is requested from other devices, so a relay cannot censor an author.
//! * A checkpoint lets devices delete the start of its author's chain, and skip what nobody has any more.
//! * Each device has a storage quota on the others (`quota`). Entries beyond it are refused, whoever relays them. An
//!   honest device first archives its oldest entries with a checkpoint.
//! * A pool and a device can each set an age at which message bodies are deleted (`retention`).
//! * Our own entries count in [`MessageLog::have`] only once durable. So a crash cannot lose an entry that others have
//!   seen, and no counter is ever reused.

pub(crate) mod absence;
mod arrivals;
mod board;
mod branches;
mod chain;
mod conversation;
mod conversation_index;
mod delivery;
mod disk;
mod displaced;
mod epoch_keys;
mod fork;
mod handovers;
mod late_entries;
mod moderation;
mod offer_index;
mod old_offers;
mod opening;
mod own_chain;
mod queries;
mod quota;
mod recent;
mod references;
mod renumbering;
mod retention;
mod retired_keys;
mod reused_ids;
mod rules;
mod stored_index;
mod stroke_index;
pub(crate) mod sync;
mod undo;
mod versions;
mod vouch;
pub(crate) mod whisper_keys;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_seal::Key;
use rockpool_trust::EntryPin;

pub use self::board::Board;
use self::chain::{Chain, ChainError, quota_cost};
pub use self::conversation::Message;
use self::conversation_index::ConversationIndex;
pub use self::conversation_index::WhisperInfo;
use self::disk::LogStorage;
use self::displaced::DisplacedQueue;
pub use self::fork::Fork;
pub use self::moderation::Ignore;
use self::moderation::Moderation;
pub(crate) use self::reused_ids::IdUse;
use self::rules::RetentionSweep;
pub(crate) use self::rules::{ClockDoubt, LogQuota, RetentionScope, Thresholds};
use self::stroke_index::StrokeIndex;
use crate::common::record::Record;
use crate::entry::clock::{AHEAD_MS_MAX, HybridClock, HybridTime};
use crate::entry::{
    Body, EntryHash, EntryId, EntryRange, Format, Header, Kind, LastEntry, Lineage, OrderKey, Removal, StoredEntry,
    WithdrawalCause,
};
use crate::roster::{Directory, RemovalClaim};
use rockpool_trust::identity::DeviceKeys;

/// The result of inserting an entry into the log.
#[derive(Debug)]
pub(crate) enum InsertOutcome {
    /// The entry was added, along with the buffered entries that waited for it.
    Entries(Vec<Arc<StoredEntry>>),
    /// The entry was already in the log.
    Known,
    /// The entry arrived out of order: earlier entries of its chain are missing.
    Early,
    /// The entry's device belongs to no known member. The member may become known later.
    UnknownAuthor,
    /// The author signed a different entry with this counter, or a different predecessor.
    Equivocation(EntryId),
    /// The entry replaces the last entry of its chain, which was therefore discarded from this id on.
    Replaced(EntryId),
    /// The entry is from a departed device, and would remove or take the place of trusted ones.
    TooLate,
    /// The author's device or account has used up its storage quota.
    Full,
    /// The signature is invalid.
    Forged,
    /// The entry is invalid, and its sender is at fault.
    Refused(&'static str),
}

/// The maximum number of future-dated entries whose sort times are recomputed in one call.
const RESORTS_PER_CALL: usize = 1_000;

/// All entries of a pool that this device knows.
#[derive(Debug)]
pub struct MessageLog {
    pool: PoolId,
    me: DeviceId,
    disk: LogStorage,
    chains: BTreeMap<DeviceId, Chain>,
    order: BTreeSet<OrderKey>,
    /// Entries dated implausibly far ahead, keyed by when to recompute their sort times.
    ahead: BTreeSet<(u64, EntryId)>,
    /// Those entries, each with the sort time that it must not precede.
    undated: BTreeMap<EntryId, HybridTime>,
    /// Entry -> its retractions. Their permission is checked on use.
    retractions: BTreeMap<EntryId, BTreeSet<EntryId>>,
    /// Offer -> its first withdrawal.
    withdrawn: BTreeMap<EntryId, EntryId>,
    endings: versions::Endings,
    /// Departed device -> vouching entry -> the last entry that it declares genuine.
    vouched: BTreeMap<DeviceId, BTreeMap<EntryId, LastEntry>>,
    late: late_entries::LateEntries,
    undo: undo::Undo,
    recent: recent::RecentEntries,
    /// Whether this log has only the recent entries of another.
    pub(crate) is_excerpt: bool,
    old_offers: old_offers::OldOffers,
    references: references::References,
    offers: offer_index::OfferIndex,
    conversation: ConversationIndex,
    /// While the log opens: the epochs and gists from which `conversation` is restored.
    gists: BTreeMap<EntryId, (u64, stored_index::Gist)>,
    /// While the log opens: the entries that follow skipped ones.
    after_gaps: BTreeSet<EntryId>,
    moderation: Moderation,
    strokes: StrokeIndex,
    /// Member removals stated in entries. Whether one is valid depends on its author.
    removal_claims: BTreeMap<EntryId, RemovalClaim>,
    /// Entries that arrived without their bodies and are not known to be retracted.
    missing_bodies: BTreeSet<EntryId>,
    /// The time from which this device may read other devices' entry bodies. Earlier bodies do not count as missing.
    reads_from_ms: u64,
    keys: BTreeMap<Epoch, Key>,
    retired_keys: Vec<(Epoch, Key)>,
    /// Encrypted entries that wait for the key of an epoch.
    sealed: BTreeMap<EntryId, Epoch>,
    /// Entries retracted by a vote.
    /// The entries that votes have named, and their ids in this log.
    voted_pins: BTreeSet<EntryPin>,
    retracted_by_vote: BTreeSet<EntryId>,
    sweeps: BTreeMap<RetentionScope, RetentionSweep>,
    clock: HybridClock,
    pub(crate) clock_doubt: ClockDoubt,
    /// The latest date that any entry has.
    pub(crate) latest_date_ms: u64,
    /// Our own entries up to this counter are durable.
    own_durable: u64,
    pub(crate) quota: LogQuota,
    pub(crate) thresholds: Thresholds,
    /// The checkpoint to put in our next entry, which archives entries before this counter; 0 if there is no new one.
    keep_from: u64,
    /// The chains whose oldest entries were deleted, until the user has been told.
    pub(crate) shortened_chains: BTreeSet<DeviceId>,
    /// Likewise, those in which entries were skipped.
    pub(crate) gapped_chains: BTreeSet<DeviceId>,
    displaced: DisplacedQueue,
    reused_ids: BTreeMap<EntryId, reused_ids::ReusedId>,
    /// The counter from which our own entries were displaced, until the peer has taken note.
    rewound_to: Option<u64>,
    rewind_count: u32,
}

impl MessageLog {
    /// Appends an entry to this device's chain. It is shown and sent once durable.
    pub(crate) fn append(
        &mut self,
        keys: &DeviceKeys,
        directory: &Directory,
        wall_ms: u64,
        body: Body,
    ) -> Arc<StoredEntry> {
        self.append_content(keys, directory, wall_ms, body, None, None)
    }

    /// Like [`MessageLog::append`], with what a body cannot hold.
    pub(crate) fn append_content(
        &mut self,
        keys: &DeviceKeys,
        directory: &Directory,
        wall_ms: u64,
        body: Body,
        handover: Option<bytes::Bytes>,
        cause: Option<WithdrawalCause>,
    ) -> Arc<StoredEntry> {
        let ClockDoubt { agreed_ms, true_ms, earliest_ms, .. } = self.clock_doubt;
        let better_ms = agreed_ms.or(true_ms.filter(|_| self.has_retention()));
        let wall_ms = better_ms
            .filter(|ms| self.may_backdate_by(wall_ms.saturating_sub(*ms)))
            .unwrap_or(wall_ms)
            .max(earliest_ms);
        let chain = self.chains.entry(self.me).or_default();
        let counter = chain.last_counter() + 1;
        // Use a zero hash if our previous entry's hash is unknown, which happens only if no device returned the end of
        // our chain after a checkpoint. Other devices will then refuse the new entry.
        let lost = (counter > 1).then_some(EntryHash([0; 32]));
        let previous = chain.last().map(|last| last.hash).or(lost);
        let follows_format_1 = chain.ends_in_format_1();
        // The first format-2 entry of a chain uses its checkpoint to mark the end of format 1, so a checkpoint that
        // deletes entries waits for the next entry.
        let first_kept = if follows_format_1 { 0 } else { std::mem::take(&mut self.keep_from) };
        let (time, heard) = (self.clock.next_timestamp(wall_ms), self.clock.newest_observed());
        let (group_epoch, key) = self.keys.last_key_value().map_or((0, None), |(epoch, key)| (epoch.0, Some(key)));
        let header = Header { previous, time, wall_ms, heard, first_kept, group_epoch, ..Header::default() };
        let lineage = Lineage {
            follows_format_1,
            replaces: Vec::new(),
            target_hash: self.target_hash_for(&body),
            handover,
            ending: cause.map(|cause| self.ending_for(cause)),
        };
        let entry = StoredEntry::write_sealed(keys, self.pool, counter, header, body, key, lineage);
        self.push(directory, entry, wall_ms)
    }

    /// Records that our own entries up to `counter` are durable.
    pub(crate) fn set_durable(&mut self, counter: u64) {
        self.own_durable = self.own_durable.max(counter.min(self.chain_length(self.me)));
    }

    /// Adds another module's record to the next write batch.
    pub(crate) fn put_record(&mut self, record: Record) {
        self.disk.put_record(record);
    }

    /// Retracts an entry by a vote of the members. Returns its id, unless that names an entry of another branch here.
    pub(crate) fn retract_by_vote(&mut self, pin: EntryPin) -> Option<EntryId> {
        self.voted_pins.insert(pin);
        let id = self.find_pinned(pin).or(self.kind(pin.into()).is_none().then_some(pin.into()))?;
        self.retracted_by_vote.insert(id);
        self.recent.handle_retraction(id);
        self.delete_body_and_edits(id);
        Some(id)
    }

    /// Takes all changes since the last batch, with the batch's sequence number.
    pub(crate) fn take_batch(&mut self) -> Option<(u64, Vec<Record>)> {
        self.write_missing_pages();
        self.disk.take_batch()
    }

    /// Records that the batches up to `number` are durable.
    pub(crate) fn handle_written(&mut self, number: u64) {
        self.disk.handle_written(number);
    }

    /// Returns whether so many writes are pending that no more entries should be requested.
    pub(crate) fn is_disk_behind(&self) -> bool {
        self.disk.has_write_backlog()
    }

    /// Validates and inserts an entry from another device.
    pub(crate) fn insert(&mut self, directory: &Directory, entry: StoredEntry, wall_ms: u64) -> InsertOutcome {
        self.insert_or_skip(directory, entry, wall_ms, false)
    }

    /// Like [`MessageLog::insert`]. `is_next` says that the sender was asked for what continues our copy of the chain, so
    /// that a checkpoint beyond its end means that the sender has deleted the entries between.
    pub(crate) fn insert_or_skip(
        &mut self,
        directory: &Directory,
        entry: StoredEntry,
        wall_ms: u64,
        is_next: bool,
    ) -> InsertOutcome {
        let id = entry.id;
        let Some(author) = directory.device(id.device) else { return InsertOutcome::UnknownAuthor };
        let removes_entries = self.chains.get(&id.device).map_or(entry.header.first_kept > 1, |chain| {
            entry.header.first_kept > chain.first_retained_counter() || chain.abandoned_from(&entry).is_some()
        });
        if (removes_entries && self.stays_late(id, entry.header.time.ms))
            || self.contradicts_its_owner(directory, &entry)
        {
            return InsertOutcome::TooLate;
        }
        if !self.contains(&entry) && self.is_abandoned(&entry) {
            return InsertOutcome::Known;
        }
        let is_wanted = self.missing_bodies.contains(&id) || self.old_offers.ids.contains(&id);
        let brings_body = !entry.is_dropped() && is_wanted && !self.is_expired(&self.unseal(entry.clone()), wall_ms);
        let chain = self.chains.entry(id.device).or_default();
        if id.counter <= chain.deleted_up_to() && !chain.contains(id.counter, entry.hash()) {
            return InsertOutcome::Known;
        }
        let known = chain.summary_at(id.counter).map(|known| known.hash);
        if known == Some(entry.hash()) && !brings_body {
            return InsertOutcome::Known;
        }
        if entry.verify(&author.key).is_err() {
            return InsertOutcome::Forged;
        }
        if let Some(first) = chain.abandoned_from(&entry).filter(|_| id.device != self.me) {
            self.discard_branch(directory, id.device, first);
            self.forget_recent_up_to(EntryId { counter: u64::MAX, ..id });
            return InsertOutcome::Replaced(EntryId { counter: first, ..id });
        }
        match known {
            Some(hash) if hash == entry.hash() => return self.fill_body(directory, self.unseal(entry)),
            Some(_) => return self.record_fork(id, &entry),
            None => {}
        }
        // The checkpoint in a chain's first format-2 entry applies only to members who may not read the history, since
        // only they are not sent the format-1 entries before it.
        let is_checkpoint = entry.format != Format::FirstOfTwo || self.reads_from_ms > 0;
        // Skipping past a fork would hide it, and its author would never merge our branch.
        let may_skip = (is_next && chain.fork.is_none()) || entry.format == Format::FirstOfTwo;
        if is_checkpoint && may_skip && entry.header.first_kept > chain.last_counter() + 1 {
            // The author's checkpoint says that the missing earlier entries are deleted.
            let first_kept = entry.header.first_kept;
            if id.device == self.me {
                // Our entries that are newer than the checkpoint cannot be among those that it deletes.
                let first = chain.first_counter_since(entry.header.time);
                self.displace_own_entries(directory, first);
            }
            self.skip_to(EntryId { counter: first_kept, ..id });
        }
        let chain = self.chains.entry(id.device).or_default();
        if id.counter > chain.last_counter() + 1 {
            self.hold_if_recent(&entry);
            if !entry.is_dropped() {
                self.chains.entry(id.device).or_default().buffer_out_of_order(entry);
            }
            return InsertOutcome::Early;
        }
        if entry.is_dropped() && entry.kind.is_control_entry() {
            return InsertOutcome::Refused("it came without what it does");
        }
        match chain.check_next(&entry) {
            Ok(()) => {}
            Err(ChainError::Link) => return self.record_fork(EntryId { counter: id.counter - 1, ..id }, &entry),
            Err(ChainError::Clock) => return InsertOutcome::Refused("its clock went back along its chain"),
            Err(ChainError::Format) => {
                return InsertOutcome::Refused("its format is older than that of the entry before");
            }
        }
        if !self.fits_quota(directory, &entry) {
            return InsertOutcome::Full;
        }
        self.record_arrival(id, wall_ms);
        let mut entered = vec![self.push(directory, self.unseal(entry), wall_ms)];
        while let Some(next) = self.take_successor(id.device) {
            if !self.fits_quota(directory, &next) {
                break;
            }
            entered.push(self.push(directory, self.unseal(next), wall_ms));
        }
        InsertOutcome::Entries(entered)
    }

    /// Returns a chain's next entry if it has come early, or is one of ours that a lost one had cut off on the disk.
    fn take_successor(&mut self, device: DeviceId) -> Option<StoredEntry> {
        let chain = self.chains.get_mut(&device)?;
        chain.take_next_buffered().or_else(|| {
            let id = EntryId { device, counter: chain.last_counter() + 1 };
            let stored = (device == self.me && self.rewind_count == 0).then(|| self.disk.read_entry(id))??;
            chain.check_next(&stored).is_ok().then(|| Arc::unwrap_or_clone(stored))
        })
    }

    /// Adds the body of an entry that first arrived without one.
    fn fill_body(&mut self, directory: &Directory, entry: StoredEntry) -> InsertOutcome {
        let id = entry.id;
        if !self.fits_quota(directory, &entry) {
            return InsertOutcome::Full;
        }
        self.old_offers.ids.remove(&id);
        self.missing_bodies.remove(&id);
        self.track_if_key_missing(&entry);
        self.strokes.mark_entry_changed(id);
        if let Some(chain) = self.chains.get_mut(&id.device) {
            chain.set_body_presence(id.counter, true, quota_cost(entry.wire_bytes()));
        }
        if let Body::FileOffer(offer) = &entry.body {
            self.index_offer(&entry, offer, None);
        }
        let entry = Arc::new(entry);
        self.disk.put_entry(entry.clone());
        InsertOutcome::Entries(vec![entry])
    }

    fn record_fork(&mut self, at: EntryId, second: &StoredEntry) -> InsertOutcome {
        let first = self.disk.read_entry(at);
        let chain = self.chains.entry(at.device).or_default();
        if let Some(first) = first.filter(|_| chain.fork.is_none() && at.device != self.me) {
            let fork = Fork::new(&first, second);
            self.disk.put_fork(&fork);
            chain.fork = Some(Box::new(fork));
        }
        InsertOutcome::Equivocation(at)
    }

    fn push(&mut self, directory: &Directory, mut entry: StoredEntry, wall_ms: u64) -> Arc<StoredEntry> {
        if self.chains.get(&entry.id.device).is_some_and(|chain| chain.has_gap() && chain.is_empty()) {
            self.disk.put_gap_before(entry.id);
        }
        self.claim_references(&entry);
        let replaced = entry.replaces.iter().map(|it| EntryPin { counter: it.counter, hash: it.hash.0, ..entry.pin() });
        match replaced.chain([entry.pin()]).any(|pin| self.voted_pins.contains(&pin)) {
            true => self.retracted_by_vote.insert(entry.id),
            false => self.retracted_by_vote.remove(&entry.id),
        };
        let is_retracted = (self.is_retracted(directory, entry.id) && !entry.kind.is_control_entry())
            || self.is_moderated(directory, entry.id, entry.kind);
        let is_unwanted = is_retracted || self.is_expired(&entry, wall_ms);
        if is_unwanted && !is_retracted && entry.kind == Kind::FileOffer && entry.is_dropped() {
            self.old_offers.ids.insert(entry.id);
        }
        if is_unwanted {
            entry = entry.without_body();
        }
        self.index(&entry, !entry.is_dropped(), quota_cost(entry.wire_bytes()), wall_ms);
        self.order.extend(self.place(entry.id));
        if is_unwanted {
            self.missing_bodies.remove(&entry.id);
        }
        self.forget_recent_up_to(entry.id);
        self.trim_archive(directory, entry.id.device);
        self.forget_resolved_fork(&entry);
        let entry = Arc::new(entry);
        self.disk.put_entry(entry.clone());
        self.undo.is_recording = self.late.arrivals.is_detached() && entry.id.device != self.me;
        self.drop_obsolete_bodies();
        if let Some(target) = self.retracted_by(directory, &entry) {
            self.delete_body_and_edits(target);
        }
        self.undo.is_recording = false;
        entry
    }

    /// Adds the next entry of a chain to the in-memory indexes, except `order`.
    fn index(&mut self, entry: &StoredEntry, has_body: bool, bytes: u32, wall_ms: u64) {
        let wall_ms = wall_ms.max(self.clock_doubt.earliest_ms);
        self.latest_date_ms = self.latest_date_ms.max(entry.header.wall_ms);
        let id = entry.id;
        let floor = self.chains.entry(id.device).or_default().leaps.floor_for(entry.sort_time(u64::MAX).0);
        let place = self.choose_place(entry, floor, wall_ms);
        match id.device == self.me {
            true => self.clock.observe_own(entry.header.time),
            false => self.clock.observe(place, wall_ms),
        }
        match &entry.body {
            Body::Retract(target) => {
                self.references.insert(entry);
                if let Some(target) = self.resolve(entry, *target) {
                    self.retractions.entry(target).or_default().insert(id);
                    self.recent.handle_retraction(target);
                }
            }
            Body::FileWithdraw { counter } => {
                // The first withdrawal counts, unless it was on a branch that its author has abandoned since.
                let offer = EntryId { counter: *counter, ..id };
                let first = self.withdrawn.get(&offer).filter(|first| first.counter < id.counter);
                if first.is_none_or(|first| {
                    self.entry(*first).is_some_and(|it| it.body != Body::FileWithdraw { counter: *counter })
                }) {
                    self.withdrawn.insert(offer, id);
                }
                self.endings.extend(entry.ending().map(|ending| ((offer, id.counter), ending)));
            }
            Body::FileOffer(offer) => {
                self.index_offer(entry, offer, None);
            }
            // Whispers, edits and reactions are indexed when they are reported, which may be much later if their keys
            // arrive late.
            Body::Envelope(_) | Body::Whisper(_) | Body::Edit(_) | Body::Reaction(_) => {}
            Body::Vouch(devices) => {
                devices.iter().for_each(|last| _ = self.vouched.entry(last.device).or_default().insert(id, *last))
            }
            Body::RemoveMember(Removal { account, since_change }) => {
                let (account, since_change, since_ms) = (*account, *since_change, entry.header.time.ms);
                self.removal_claims.insert(id, RemovalClaim { by: id.device, account, since_change, since_ms });
            }
            // Whiteboard entries are indexed from their headers alone, so their bodies are not needed here.
            Body::Stroke(_) | Body::Erasure(_) | Body::Snapshot(_) => {}
            Body::Text(_) | Body::Moderation(_) | Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed => {}
        }
        if !self.late.includes(id, entry.header.time.ms) {
            self.strokes.index_header(id, entry.kind, &entry.header.spans);
            self.moderation.index_header(id, entry.kind);
        }
        if has_body {
            self.track_if_key_missing(entry);
        }
        if !has_body
            && !matches!(entry.kind, Kind::Erasure | Kind::Moderation(_))
            && entry.header.time.ms >= self.reads_from_ms
        {
            self.missing_bodies.insert(id);
        }
        let chain = self.chains.entry(id.device).or_default();
        chain.push(entry, place, has_body, bytes);
    }

    /// Returns an entry's sort time for now, and plans to look at it again if its date is in the future.
    fn choose_place(&mut self, entry: &StoredEntry, floor: HybridTime, wall_ms: u64) -> HybridTime {
        let (place, again_at) = entry.sort_time(wall_ms);
        let Some(again_at) = again_at else { return place };
        let floor_from = Some(floor.ms.saturating_sub(AHEAD_MS_MAX)).filter(|at| *at > wall_ms);
        self.undated.insert(entry.id, floor);
        self.ahead.insert((again_at.min(floor_from.unwrap_or(u64::MAX)), entry.id));
        if floor_from.is_some() { place } else { place.max(floor) }
    }

    /// Advances the wall clock, and re-sorts entries whose future timestamps have become plausible.
    pub(crate) fn set_time(&mut self, wall_ms: u64) {
        let wall_ms = wall_ms.max(self.clock_doubt.earliest_ms);
        for _ in 0..RESORTS_PER_CALL {
            let Some((at, id)) = self.ahead.first().copied().filter(|(at, _)| *at <= wall_ms) else { return };
            self.ahead.remove(&(at, id));
            let Some((floor, entry)) = self.undated.remove(&id).zip(self.entry(id)) else { continue };
            let place = self.choose_place(&entry, floor, wall_ms);
            let before = self.chains.get_mut(&id.device).and_then(|chain| chain.set_sort_time(id.counter, place));
            if let Some(time) = before {
                self.strokes.mark_entry_changed(id);
                self.order.remove(&OrderKey { time, id });
                self.order.insert(OrderKey { time: place, id });
            }
            if id.device != self.me {
                self.clock.observe(place, wall_ms);
            }
        }
    }

    fn skip_to(&mut self, next: EntryId) {
        let chain = self.chains.entry(next.device).or_default();
        self.gapped_chains.extend((!chain.is_empty()).then_some(next.device));
        chain.skip_to(next.counter);
    }

    /// Applies a checkpoint: deletes a chain's entries before `counter` from memory and disk.
    fn remove_before(&mut self, device: DeviceId, counter: u64) {
        for run in self.forget_before(device, counter).chunk_by(|earlier, later| earlier + 1 == *later) {
            self.disk.remove_entries(device, run[0], run[run.len() - 1]);
            self.shortened_chains.insert(device);
        }
    }

    /// Removes a chain's entries before `counter` from memory, and returns their counters.
    fn forget_before(&mut self, device: DeviceId, counter: u64) -> Vec<u64> {
        let going = self.chains.get_mut(&device).map(|chain| chain.truncate_before(counter)).unwrap_or_default();
        for (counter, known) in &going {
            self.undated.remove(&EntryId { device, counter: *counter });
            let id = EntryId { device, counter: *counter };
            self.order.remove(&OrderKey { time: known.place, id });
            self.conversation.forget(id);
            self.references.forget(id);
            self.offers.remove(&id);
            self.removal_claims.remove(&id);
            self.sealed.remove(&id);
            self.old_offers.ids.remove(&id);
            self.missing_bodies.remove(&id);
        }
        self.strokes.remove_entry_range(EntryRange { device, first: 0, last: counter.saturating_sub(1) });
        self.prune_dangling_references(device, going.len());
        going.into_iter().map(|(counter, _)| counter).collect()
    }

    /// Sets the time from which this device may read bodies. Newly readable bodies are requested; call
    /// [`MessageLog::drop_retracted`] afterwards.
    pub(crate) fn set_reads_from(&mut self, ms: u64) {
        let before = std::mem::replace(&mut self.reads_from_ms, ms);
        if ms > before {
            let chains = &self.chains;
            let summary = |id: &EntryId| chains.get(&id.device)?.summary_at(id.counter);
            self.missing_bodies.retain(|id| summary(id).is_some_and(|known| known.time.ms >= ms));
        }
        if ms < before {
            let bodiless = self.chains.iter().flat_map(|(device, chain)| {
                let bodiless = chain
                    .summaries()
                    .filter(move |(_, known)| !known.has_body && (ms..before).contains(&known.time.ms));
                bodiless.map(move |(counter, _)| EntryId { device: *device, counter })
            });
            self.missing_bodies.extend(bodiless);
        }
    }

    /// Deletes the bodies of all retracted entries, including those whose retraction could not be validated until its
    /// author was known.
    pub(crate) fn drop_retracted(&mut self, directory: &Directory) {
        let retracted =
            self.retractions.keys().chain(&self.retracted_by_vote).filter(|id| self.is_retracted(directory, **id));
        for id in retracted.copied().collect::<Vec<_>>() {
            self.delete_body_and_edits(id);
        }
    }

    fn drop_body(&mut self, id: EntryId) {
        self.old_offers.ids.remove(&id);
        self.missing_bodies.remove(&id);
        let Some(chain) = self.chains.get_mut(&id.device) else { return };
        let Some(known) = chain.summary_at(id.counter).filter(|known| known.has_body && !known.kind.is_control_entry())
        else {
            return;
        };
        self.offers.remove(&id);
        let whole = self.disk.read_entry(id);
        let entry = whole.as_ref().map(|entry| entry.without_body());
        let bytes = entry.as_ref().map_or(known.bytes, |entry| quota_cost(entry.wire_bytes()));
        chain.set_body_presence(id.counter, false, bytes);
        if let Some((whole, entry)) = whole.zip(entry) {
            self.set_aside(&whole);
            self.disk.put_entry(Arc::new(entry));
        }
    }
}

#[cfg(test)]
mod tests;
