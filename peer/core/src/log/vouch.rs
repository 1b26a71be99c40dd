//! Vouching: a member names the last entry that it had from a device before that was revoked or its owner left.
//!
//! The highest counter wins, so a device that lacks part of the history does no harm. Entries beyond it are late
//! (`late_entries`). A statement that is itself late does not count, since it may be a thief's.
//!
//! A thief can write another branch, so a statement proves nothing of other entries until the named one has arrived. Before
//! that, an entry is trusted if the witness itself sends it, and presumed timely if its sender claims the named one too.

use rockpool_proto::DeviceId;
use rockpool_trust::EntryPin;

use super::MessageLog;
use crate::entry::{EntryId, LastEntry, StoredEntry};
use crate::roster::Directory;

impl MessageLog {
    /// Returns the statements about a device that count, with their authors.
    fn vouches_for(&self, device: DeviceId) -> impl Iterator<Item = (DeviceId, LastEntry)> {
        let all = self.vouched.get(&device).into_iter().flatten();
        all.filter(move |(by, _)| by.device != device && !self.is_late(**by)).map(|(by, last)| (by.device, *last))
    }

    /// Returns the highest counter that is vouched for on our branch.
    pub(crate) fn vouched_counter(&self, device: DeviceId) -> u64 {
        self.counter_vouched_by(device, |_| true)
    }

    /// Returns whether an entry is late but has been vouched for, as when it has just arrived.
    pub(crate) fn is_due_for_release(&self, id: EntryId) -> bool {
        self.is_late(id) && id.counter <= self.vouched_counter(id.device)
    }

    /// Returns the highest counter of a device that one witness has vouched for, on any branch.
    pub(super) fn stated_by(&self, witness: DeviceId, device: DeviceId) -> u64 {
        self.vouches_for(device).filter(|(by, _)| *by == witness).map(|(_, last)| last.counter).max().unwrap_or(0)
    }

    /// Returns the counter of the first vouched entry that is still to arrive.
    pub(super) fn awaited_vouch(&self, device: DeviceId) -> Option<u64> {
        self.vouches_for(device).map(|(_, last)| last.counter).filter(|it| *it > self.chain_length(device)).min()
    }

    /// Returns whether an entry with this id and date is late, and not before a vouched entry that is still to arrive.
    pub(super) fn stays_late(&self, id: EntryId, dated_ms: u64) -> bool {
        let is_awaited = |last: LastEntry| last.counter >= id.counter && last.counter > self.chain_length(id.device);
        self.late.includes(id, dated_ms) && !self.vouches_for(id.device).any(|(_, last)| is_awaited(last))
    }

    /// Returns our entries in whose place a member has vouched for another. Their author is gone, and cannot merge the branches.
    pub(crate) fn disputed_entries(&self) -> impl Iterator<Item = EntryId> {
        let statements = self.vouched.keys().flat_map(|device| self.vouches_for(*device));
        statements.filter_map(|(_, LastEntry { device, counter, hash })| {
            let pin = EntryPin { device, counter, hash: hash?.0 };
            self.has_other_entry_at(pin).then_some(pin.into())
        })
    }

    fn counter_vouched_by(&self, device: DeviceId, counts: impl Fn(DeviceId) -> bool) -> u64 {
        let fits = |last: &LastEntry| {
            let hash = self.hash_of(EntryId { device, counter: last.counter });
            hash.map_or(last.counter <= self.chain_length(device), |hash| Some(hash) == last.hash)
        };
        self.vouches_for(device)
            .filter(|(by, last)| counts(*by) && fits(last))
            .map(|(_, last)| last.counter)
            .max()
            .unwrap_or(0)
    }

    /// Returns whether a revoked device's owner has vouched only for other entries with this one's counter.
    pub(super) fn contradicts_its_owner(&self, directory: &Directory, entry: &StoredEntry) -> bool {
        let EntryId { device, counter } = entry.id;
        let said = || self.vouches_for(device).filter(|(_, last)| last.counter == counter);
        said().any(|(by, _)| directory.same_account(by, device))
            && said().all(|(_, last)| last.hash != Some(entry.hash()))
            && directory.device(device).is_some_and(|it| it.revoked_at_ms.is_some())
    }

    /// Returns the entries that we trust and should vouch for.
    pub(crate) fn due_vouches(&self, directory: &Directory) -> impl Iterator<Item = LastEntry> {
        let is_due = move |id: &EntryId| {
            // Earlier releases erase what lies beyond the owner's highest statement, and fetch it again once that is raised.
            let by_owner = self.vouches_for(id.device).filter(|(by, _)| directory.same_account(*by, id.device));
            let ours =
                by_owner.map(|(_, last)| last.counter).max().filter(|_| directory.same_account(self.me, id.device));
            // A departed witness's statement may be on a branch that others lack, and that nobody can merge.
            let vouched = self.counter_vouched_by(id.device, |by| directory.invalid_since_ms(by).is_none());
            id.counter > vouched.min(ours.unwrap_or(u64::MAX))
        };
        let due = self.entries_needing_a_witness().filter(is_due);
        due.map(|id| LastEntry { device: id.device, counter: id.counter, hash: self.hash_of(id) })
    }
}
