//! Vouching: a member names the last entry that it had from a device before that was revoked or its owner left.
//!
//! The highest counter wins, so a device that lacks part of the history does no harm. Entries beyond it are late
//! (`late_entries`). A statement that is itself late does not count, since it may be a thief's.

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::entry::{EntryId, LastEntry, StoredEntry};
use crate::roster::Directory;

impl MessageLog {
    /// Returns the statements about a device that count, with their authors.
    fn vouches_for(&self, device: DeviceId) -> impl Iterator<Item = (DeviceId, LastEntry)> {
        let all = self.vouched.get(&device).into_iter().flatten();
        all.filter(move |(by, _)| by.device != device && !self.is_late(**by)).map(|(by, last)| (by.device, *last))
    }

    /// Returns the highest counter that is vouched for, disregarding statements about another branch.
    pub(crate) fn vouched_counter(&self, device: DeviceId) -> u64 {
        self.counter_vouched_by(device, |_| true)
    }

    fn counter_vouched_by(&self, device: DeviceId, counts: impl Fn(DeviceId) -> bool) -> u64 {
        let fits = |last: &LastEntry| {
            self.hash_of(EntryId { device, counter: last.counter }).is_none_or(|hash| Some(hash) == last.hash)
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
