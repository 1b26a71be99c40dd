//! Vouching: an owner marks the last genuine entry of a revoked device, and later entries are invalid.
//!
//! ```text
//!   stolen device:    1 <- 2 <- 3 <- 4          revoked at 16:38
//!   another device:   7: vouches for 3          so 4 is invalid, although it is dated 16:37 and a member relayed it
//! ```
//!
//! A thief who holds a revoked device's key can backdate what it signs. So the account's other devices state the last
//! entry they know, as soon as they learn of the revocation and have caught up. Until one has done so, an entry's own
//! timestamp decides. If several vouch, the highest counter wins. A device that was itself revoked earlier cannot
//! vouch, since it may be the thief's.
//!
//! Until the owner vouches, other members' statements bound the chain instead. They only keep further entries out, and
//! never remove one, so a member cannot erase another's history by naming an early entry.

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::entry::{LastEntry, StoredEntry};
use crate::roster::Directory;

impl MessageLog {
    /// Returns the last genuine entry of a revoked device, if its owner has vouched for one.
    pub(crate) fn vouched_last_entry(&self, directory: &Directory, device: DeviceId) -> Option<LastEntry> {
        let by = self.vouched.get(&device)?;
        let revoked_at_ms = |device| directory.device(device).and_then(|device| device.revoked_at_ms);
        let revoked = revoked_at_ms(device)?;
        let may = |by: DeviceId| {
            by != device && directory.same_account(by, device) && revoked_at_ms(by).is_none_or(|at_ms| at_ms > revoked)
        };
        let said = by.iter().filter(|(by, _)| may(**by)).map(|(_, last)| *last);
        said.max_by_key(|last| (last.counter, last.hash))
    }

    /// Returns the highest counter of a revoked device that a device of another account has vouched for.
    pub(crate) fn witnessed_counter(&self, directory: &Directory, device: DeviceId) -> Option<u64> {
        let by = self.vouched.get(&device)?;
        directory.device(device)?.revoked_at_ms?;
        by.iter().filter(|(by, _)| !directory.same_account(**by, device)).map(|(_, last)| last.counter).max()
    }

    /// Returns the counter beyond which a revoked device's entries are refused. The owner's devices disregard other
    /// members' statements, so that those cannot lower what the owner vouches for.
    pub(crate) fn last_acceptable_counter(&self, directory: &Directory, device: DeviceId) -> Option<u64> {
        let witnessed =
            || self.witnessed_counter(directory, device).filter(|_| !directory.same_account(self.me, device));
        self.vouched_last_entry(directory, device).map(|last| last.counter).or_else(witnessed)
    }

    /// Records a statement by device `by`. A later one can raise its counter, but not lower it.
    pub(super) fn record_vouch(&mut self, by: DeviceId, last: LastEntry) {
        let known = self.vouched.entry(last.device).or_default().entry(by).or_insert(last);
        if last.counter > known.counter {
            *known = last;
        }
    }

    /// Returns whether an entry of a revoked device follows, or conflicts with, the last one that is vouched for.
    pub(super) fn is_beyond_vouched(&self, directory: &Directory, entry: &StoredEntry) -> bool {
        let (device, counter) = (entry.id.device, entry.id.counter);
        let conflicts = |last: LastEntry| counter == last.counter && last.hash != Some(entry.hash());
        self.last_acceptable_counter(directory, device).is_some_and(|last| counter > last)
            || self.vouched_last_entry(directory, device).is_some_and(conflicts)
    }

    /// Returns the counter up to which a device's local entries are valid, according to its owner's vouching.
    pub(super) fn last_entry_before_revocation(&self, directory: &Directory, device: DeviceId) -> u64 {
        let Some(last) = self.vouched_last_entry(directory, device) else { return u64::MAX };
        let known = self.chains.get(&device).and_then(|chain| chain.summary_at(last.counter));
        // If the local entry at that counter is a different one, exclude it: the genuine one has yet to arrive.
        let is_other = known.is_some_and(|known| Some(known.hash) != last.hash);
        last.counter - u64::from(is_other)
    }

    /// Returns the last local entry of a device, to vouch for.
    pub(crate) fn last_entry_of_device(&self, device: DeviceId) -> LastEntry {
        let last = self.chains.get(&device).and_then(|chain| Some((chain.last_counter(), chain.last()?.hash)));
        LastEntry { device, counter: last.map_or(0, |(counter, _)| counter), hash: last.map(|(_, hash)| hash) }
    }
}
