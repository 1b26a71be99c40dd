//! Entries that first appear after their device was revoked or their author left.
//!
//! ```text
//!   a stolen device:   1 <- 2 <- 3 <- 4     a member had 1 to 3 before the revocation, so 4 is late whatever its date
//! ```
//!
//! A late entry is stored, passed on, and shown with a mark, but it changes no other entry. It stops being late when any
//! member vouches for it (`vouch`). So no device needs to know the whole history, and none can erase it.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `late/`, device | the last trusted counter; then the time of leaving, unless the device was revoked |

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::DeviceId;

use super::MessageLog;
use super::arrivals::Arrivals;
use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, Kind, StoredEntry};
use crate::roster::Directory;

const CUTOFF_PREFIX: &[u8] = b"late/";

/// Where the trusted part of a departed device's chain ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cutoff {
    counter: u64,
    /// The part that rests on no vouch received without the cluster, whose author may turn out to be revoked. Only this is stored.
    confirmed: u64,
    /// A further part that is trusted until a vouched entry arrives, and settles it. It is not stored.
    presumed: u64,
    /// Entries dated up to this time are trusted too. `None` for a revoked device, whose thief could backdate them.
    left_ms: Option<u64>,
}

impl Cutoff {
    fn excludes(self, counter: u64, dated_ms: u64) -> bool {
        counter > self.counter.max(self.presumed) && self.left_ms.is_none_or(|left_ms| dated_ms > left_ms)
    }
}

#[derive(Debug, Default)]
pub(super) struct LateEntries {
    cutoffs: BTreeMap<DeviceId, Cutoff>,
    pub(super) arrivals: Arrivals,
    /// Stored entries that the mailbox or a witness has confirmed, and whose effects are not applied yet.
    confirmed: Vec<EntryId>,
    /// For each chain, the last entry from a neighbour that has it up to a vouched entry.
    presumed: BTreeMap<DeviceId, u64>,
    revision: u64,
}

impl LateEntries {
    pub(super) fn load(view: &dyn View) -> LateEntries {
        let number = |bytes: &[u8]| bytes.first_chunk().copied().map(u64::from_be_bytes);
        let mut late = LateEntries { arrivals: Arrivals::load(view), ..LateEntries::default() };
        view.scan(Table::Kept, CUTOFF_PREFIX, &mut |key, value| {
            let Some(device) = key.strip_prefix(CUTOFF_PREFIX) else { return false };
            let cutoff = number(value).map(|counter| Cutoff {
                counter,
                confirmed: counter,
                presumed: 0,
                left_ms: number(&value[8..]),
            });
            late.cutoffs.extend(DeviceId::try_from(device).ok().zip(cutoff));
            true
        });
        late
    }

    pub(super) fn with_cutoffs_only(&self) -> LateEntries {
        LateEntries { cutoffs: self.cutoffs.clone(), ..LateEntries::default() }
    }

    /// Returns whether an entry with this id and date is late. It need not be in the log.
    pub(super) fn includes(&self, id: EntryId, dated_ms: u64) -> bool {
        self.cutoffs.get(&id.device).is_some_and(|cutoff| cutoff.excludes(id.counter, dated_ms))
    }
}

impl MessageLog {
    /// Returns whether no member is known to have had an entry before its device was revoked or its author left.
    #[doc(hidden)]
    pub fn is_late(&self, id: EntryId) -> bool {
        let known = self.chains.get(&id.device).and_then(|chain| chain.summary_at(id.counter));
        known.is_some_and(|known| self.late.includes(id, known.time.ms))
    }

    /// Returns what to add to the author's name if an entry may come from a thief or a former member. Every front end shows
    /// that name, and a program that compares it is not misled.
    #[doc(hidden)]
    pub fn author_mark(&self, directory: &Directory, id: EntryId) -> &'static str {
        // Only a ledger's replies tell the cluster's time. Without it, a member vouches for all that it got before it heard of the removal.
        let is_dated_after = |since_ms| {
            !self.clock_doubt.has_ledger && self.entry(id).is_some_and(|entry| entry.header.wall_ms > since_ms)
        };
        match directory.device(id.device).and_then(|device| device.revoked_at_ms) {
            _ if !self.is_late(id) && !directory.invalid_since_ms(id.device).is_some_and(is_dated_after) => "",
            None if directory.invalid_since_ms(id.device).is_some() => " [former member]",
            _ => " [revoked device]",
        }
    }

    /// Returns the first late entry of each chain that has any, with the chain's last counter.
    #[doc(hidden)]
    pub fn late_ranges(&self) -> impl Iterator<Item = (EntryId, u64)> {
        self.late.cutoffs.iter().filter_map(|(&device, cutoff)| {
            let last = self.chains.get(&device)?.last_counter();
            let ids = (cutoff.counter..=last).rev().map(|counter| EntryId { device, counter });
            Some((ids.take_while(|id| self.is_late(*id)).last()?, last))
        })
    }

    /// Returns a number that changes when entries of the log become late, or cease to be.
    #[doc(hidden)]
    pub fn late_revision(&self) -> u64 {
        self.late.revision
    }

    /// Returns the last trusted entry of each departed device, where its date alone would not convince others.
    pub(super) fn entries_needing_a_witness(&self) -> impl Iterator<Item = EntryId> {
        self.late.cutoffs.iter().filter_map(|(&device, cutoff)| {
            let chain = self.chains.get(&device)?;
            let counter = cutoff.confirmed.min(chain.last_counter());
            let dated_ms = chain.summary_at(counter)?.time.ms;
            Cutoff { counter: 0, presumed: 0, ..*cutoff }
                .excludes(counter, dated_ms)
                .then_some(EntryId { device, counter })
        })
    }

    pub(crate) fn compare_clocks(&mut self, wall_ms: u64, cluster_ms: u64) {
        if let Some(record) = self.late.arrivals.compare_clocks(wall_ms, cluster_ms) {
            self.put_record(record);
        }
    }

    pub(super) fn record_arrival(&mut self, id: EntryId, wall_ms: u64) {
        if let Some(record) = self.late.arrivals.add(id, wall_ms, self.clock_doubt.cluster_ms) {
            self.put_record(record);
        }
    }

    /// Trusts the next entry of a chain because the mailbox holds it, which takes none from a departed device.
    pub(crate) fn trust_mailed_entry(&mut self, directory: &Directory, entry: &StoredEntry) {
        let EntryId { device, counter } = entry.id;
        if let Some(cutoff) = self.late.cutoffs.get(&device).copied()
            && counter > cutoff.counter
            && counter == self.last_trusted_counter(device) + 1
            // A restored cluster may have forgotten the revocation.
            && directory.invalid_since_ms(device).is_some()
            && (counter == self.chain_length(device) + 1 || self.contains(entry))
            && directory.device(device).is_some_and(|author| entry.verify(&author.key).is_ok())
        {
            self.store_cutoff(device, Some(Cutoff { counter, confirmed: counter, ..cutoff }));
            self.late.confirmed.extend(self.contains(entry).then_some(entry.id));
        }
    }

    /// Judges a late entry that a neighbour has just sent. `has` is how much of its chain that neighbour claims.
    pub(crate) fn weigh_late_entry(&mut self, id: EntryId, from: DeviceId, has: u64) {
        let Some(cutoff) = self.late.cutoffs.get(&id.device).copied().filter(|_| self.is_late(id)) else { return };
        if self.stated_by(from, id.device) >= id.counter {
            self.late.confirmed.extend(
                (self.last_trusted_counter(id.device) + 1..=id.counter).map(|counter| EntryId { counter, ..id }),
            );
            self.store_cutoff(id.device, Some(Cutoff { counter: id.counter, ..cutoff }));
        } else if self.awaited_vouch(id.device).is_some_and(|counter| counter <= has) {
            self.late.presumed.insert(id.device, id.counter);
        }
    }

    /// Returns whether [`MessageLog::update_late_entries`] is due after entries have arrived.
    pub(crate) fn has_presumed_entries(&self) -> bool {
        !self.late.presumed.is_empty()
    }

    pub(super) fn has_departed(&self, device: DeviceId) -> bool {
        self.late.cutoffs.contains_key(&device)
    }

    /// Returns the late entries, by author, that precede a statement by `witness`, and so may be on its branch too.
    pub(super) fn late_ranges_vouched_by(&self, witness: DeviceId) -> impl Iterator<Item = (DeviceId, u64, u64)> {
        self.late.cutoffs.keys().filter_map(move |&device| {
            let last = self.stated_by(witness, device).min(self.chain_length(device));
            self.is_late(EntryId { device, counter: last })
                .then(|| (device, self.last_trusted_counter(device) + 1, last))
        })
    }

    /// Returns whether the mailbox or a witness has confirmed late entries since the last [`MessageLog::update_late_entries`].
    pub(crate) fn has_confirmed_entries(&self) -> bool {
        !self.late.confirmed.is_empty()
    }

    /// Returns the chain heads to report to the mailbox. They leave out late entries, so that it confirms those that it holds.
    pub(crate) fn mailbox_heads(&self, directory: &Directory) -> impl Iterator<Item = (DeviceId, u64)> {
        self.have().map(|(device, last)| match directory.invalid_since_ms(device) {
            Some(_) => (device, last.min(self.last_trusted_counter(device))),
            None => (device, last),
        })
    }

    /// Applies the revocations, departures and vouches that are known now. Returns the entries that are no longer late.
    pub(crate) fn update_late_entries(&mut self, directory: &Directory, is_attached: bool) -> Vec<EntryId> {
        let devices =
            Vec::from_iter(directory.members().flat_map(|member| &member.devices).map(|it| it.key.device_id()));
        devices.iter().for_each(|device| self.late.arrivals.forget_old(*device, self.clock_doubt.cluster_ms));
        let has_just_departed = |device: &DeviceId| {
            let known = self.late.cutoffs.get(device).map(|it| it.left_ms);
            *device != self.me
                && self.cutoff_for(directory, *device, is_attached).is_some_and(|it| Some(it.left_ms) != known)
        };
        // After a departure the first round counts no vouches, or two thieves could keep each other trusted.
        let mut counts_vouches = !devices.iter().any(has_just_departed);
        let (mut released, mut has_changed) = (std::mem::take(&mut self.late.confirmed), true);
        for device in BTreeSet::from_iter(released.iter().map(|id| id.device)) {
            self.reapply_entries_of(directory, device);
        }
        // A released entry may vouch for others.
        while std::mem::take(&mut has_changed) {
            for &device in &devices {
                let cutoff = self.cutoff_for(directory, device, is_attached).filter(|_| device != self.me);
                let cutoff = cutoff.map(|it| match counts_vouches {
                    true => Cutoff { counter: it.counter.max(self.vouched_counter(device)), ..it },
                    false => Cutoff { counter: it.confirmed, ..it },
                });
                let is_open =
                    counts_vouches && self.awaited_vouch(device).is_some() && self.forked_at(device).is_none();
                let presumed = self.late.presumed.get(&device).copied().filter(|_| is_open).unwrap_or(0);
                let cutoff = cutoff.map(|it| Cutoff { presumed, ..it });
                if cutoff == self.late.cutoffs.get(&device).copied() {
                    continue;
                }
                let before = self.last_trusted_counter(device);
                self.store_cutoff(device, cutoff);
                let after = self.last_trusted_counter(device);
                if before != after {
                    released.extend((before + 1..=after).map(|counter| EntryId { device, counter }));
                    self.reapply_entries_of(directory, device);
                    has_changed = true;
                }
            }
            has_changed |= !std::mem::replace(&mut counts_vouches, true);
        }
        self.late.presumed.retain(|device, _| self.late.cutoffs.get(device).is_some_and(|it| it.presumed > 0));
        self.late.arrivals.set_detached(!is_attached).into_iter().for_each(|record| self.put_record(record));
        if is_attached {
            for (device, cutoff) in self.late.cutoffs.clone().into_iter().filter(|(_, it)| it.confirmed < it.counter) {
                self.store_cutoff(device, Some(Cutoff { confirmed: cutoff.counter, ..cutoff }));
            }
            self.confirm_deletions();
        }
        released
    }

    fn cutoff_for(&self, directory: &Directory, device: DeviceId, is_attached: bool) -> Option<Cutoff> {
        let known = self.late.cutoffs.get(&device).copied();
        let Some(since_ms) = directory.invalid_since_ms(device) else {
            // After a crash or a restore, the list of members may be older than the cutoff.
            return known.filter(|cutoff| cutoff.left_ms.is_none() && !is_attached);
        };
        let left_ms = directory.device(device)?.revoked_at_ms.is_none().then_some(since_ms);
        if known.is_some_and(|known| known.left_ms == left_ms) {
            return known;
        }
        // What was trusted after a leaving stays so, if it arrived before the revocation.
        let since_ms = known.and(directory.device(device)?.revoked_at_ms).unwrap_or(since_ms);
        let in_time =
            self.late.arrivals.first_after(device, since_ms).map_or(u64::MAX, |first| first.saturating_sub(1));
        let counter = self.last_trusted_counter(device).min(in_time);
        Some(Cutoff { counter, confirmed: counter, presumed: 0, left_ms })
    }

    fn last_trusted_counter(&self, device: DeviceId) -> u64 {
        let mut counters = (1..=self.chain_length(device)).rev();
        counters.find(|&counter| !self.is_late(EntryId { device, counter })).unwrap_or(0)
    }

    fn store_cutoff(&mut self, device: DeviceId, cutoff: Option<Cutoff>) {
        self.late.cutoffs.remove(&device);
        self.late.cutoffs.extend(cutoff.map(|cutoff| (device, cutoff)));
        let value = cutoff.map(|it| [it.confirmed].into_iter().chain(it.left_ms).flat_map(u64::to_be_bytes).collect());
        self.put_record(Record { table: Table::Kept, key: [CUTOFF_PREFIX, device.as_bytes()].concat(), value });
    }

    /// Updates the effects that are not checked on use. Bodies that a late entry has deleted are put back or requested.
    fn reapply_entries_of(&mut self, directory: &Directory, device: DeviceId) {
        self.late.revision += 1;
        let targets = self.retractions.iter().filter(|(_, by)| by.iter().any(|by| by.device == device));
        for target in Vec::from_iter(targets.map(|(target, _)| *target)) {
            self.strokes.mark_entry_changed(target);
            if self.is_retracted(directory, target) {
                self.delete_body_and_edits(target);
            } else {
                let deleted = self
                    .amendments(target, Kind::Edit)
                    .chain([target])
                    .filter(|id| self.kind(*id).is_some() && !self.has_body(*id) && !self.is_retracted(directory, *id));
                self.missing_bodies.extend(Vec::from_iter(deleted));
            }
        }
        let trusted = (1..=self.last_trusted_counter(device)).rev().map(|counter| EntryId { device, counter });
        let mut kinds = trusted.map_while(|id| Some((id, self.kind(id)?)));
        if let Some((id, kind)) = kinds.find(|(_, kind)| matches!(kind, Kind::Moderation(_))) {
            self.moderation.index_header(id, kind);
        }
        self.reindex_strokes(directory, device);
        self.undo_deletions(directory);
    }
}
