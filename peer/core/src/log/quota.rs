//! Storage quota: limits how much of each device's log the other devices store.
//!
//! ```text
//!   a device's entries    |<----------- retained ----------->|                  up to 3/4 of its quota
//!   it keeps writing      |<------------------------------------------>|        at 7/8, its next entry is a checkpoint
//!                     archived |<---------- retained ----------------->|
//! ```
//!
//! Every member stores everything that any member writes, so a runaway client could fill all their disks. Each entry is
//! charged its size plus a fixed overhead, to its device and to its account. Entries beyond the quota are refused until
//! their author frees space with a checkpoint. Devices may compute slightly different totals, depending on which
//! retracted bodies they still hold. An honest device checkpoints long before any of them refuses it, so all store the
//! same entries.
//!
//! Earlier releases delete what a checkpoint leaves out, and refuse an author who writes none. This one keeps those
//! entries as the *archive*, which differs from the rest only in having a far larger limit.

use rockpool_proto::DeviceId;

use super::MessageLog;
use super::chain::{Chain, quota_cost};
use crate::entry::{Body, EntryId, StoredEntry};
use crate::roster::Directory;

/// After checkpoints have deleted this many of a device's entries, its references to unknown entries are pruned.
const PRUNE_AFTER_DELETED: usize = 1_024;

impl MessageLog {
    /// Returns the bytes charged to a device's quota.
    pub(crate) fn quota_bytes_used(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::quota_bytes)
    }

    /// Like [`MessageLog::quota_bytes_used`], with the archive.
    pub(crate) fn stored_bytes(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::stored_bytes)
    }

    fn stored_bytes_of_account(&self, directory: &Directory, device: DeviceId) -> u64 {
        siblings(directory, device).chain([device]).map(|device| self.stored_bytes(device)).sum()
    }

    /// Deletes the oldest archived entries of a device's account, a checkpoint at a time, while that is over its limit.
    pub(super) fn trim_archive(&mut self, directory: &Directory, device: DeviceId) {
        while self.stored_bytes_of_account(directory, device) > self.quota.archive_bytes {
            let starts = siblings(directory, device)
                .chain([device])
                .filter_map(|device| Some(EntryId { device, counter: self.chains.get(&device)?.next_start()? }));
            let Some(oldest) = starts.min_by_key(|id| self.place(*id)) else { return };
            self.remove_before(oldest.device, oldest.counter);
        }
    }

    /// Returns whether this entry, or its late-arriving body, fits in the device's and the account's quota.
    pub(super) fn fits_quota(&self, directory: &Directory, entry: &StoredEntry) -> bool {
        let device = entry.id.device;
        let bytes = u64::from(quota_cost(entry.wire_bytes()));
        self.quota_bytes_used(device) + bytes <= self.quota.device_bytes
            && self.stored_bytes_of_account(directory, device) + bytes
                <= self.quota.account_bytes + self.quota.archive_bytes
    }

    /// Counts entries deleted by a checkpoint, and periodically prunes the device's references to entries and devices
    /// that are not in the log. Otherwise a client could retract nonexistent entries, checkpoint, and so exhaust memory
    /// without exceeding its quota.
    pub(super) fn prune_dangling_references(&mut self, device: DeviceId, entries: usize) {
        let Some(chain) = self.chains.get_mut(&device) else { return };
        chain.forgotten += entries;
        if chain.forgotten < PRUNE_AFTER_DELETED {
            return;
        }
        chain.forgotten = 0;
        let chains = &self.chains;
        let is_here = |id: &EntryId| chains.get(&id.device).is_some_and(|chain| chain.summary_at(id.counter).is_some());
        self.ahead.retain(|(_, id)| is_here(id));
        self.withdrawn.retain(|id, _| id.device != device || is_here(id));
        self.endings.retain(|(id, by), _| id.device != device || is_here(&EntryId { counter: *by, ..*id }));
        self.retractions.retain(|id, by| {
            by.retain(|by| by.device != device || is_here(id));
            // One deleted retraction is as good as many.
            let mut deleted = 0;
            by.retain(|by| {
                let is_deleted = by.device == device && !is_here(by);
                deleted += usize::from(is_deleted);
                !is_deleted || deleted == 1
            });
            !by.is_empty()
        });
        self.vouched.retain(|_, by| {
            by.retain(|by, _| by.device != device || is_here(by));
            !by.is_empty()
        });
    }

    /// Call before appending. If our quota is nearly used up, makes the next entry a checkpoint that archives our oldest
    /// entries. Returns the bodies that must be rewritten to stay in effect.
    pub(crate) fn checkpoint_if_near_quota(&mut self, directory: &Directory) -> Vec<Body> {
        let beside = siblings(directory, self.me).map(|device| self.quota_bytes_used(device)).sum();
        let quota =
            self.quota.account_bytes.saturating_sub(beside).clamp(self.quota.device_bytes / 8, self.quota.device_bytes);
        let quota = quota.min(self.thresholds.own_bytes);
        let Some(chain) = self.chains.get(&self.me).filter(|chain| chain.quota_bytes() > quota / 8 * 7) else {
            return Vec::new();
        };
        self.keep_from = chain.first_counter_within(quota / 4 * 3);
        let going = chain.first_retained_counter().max(chain.deleted_up_to() + 1)..self.keep_from;
        let acts =
            going.filter(|counter| chain.summary_at(*counter).is_some_and(|known| known.kind.is_control_entry()));
        let acts = acts.filter_map(|counter| self.disk.read_entry(EntryId { device: self.me, counter }));
        // A control entry that targets our own chain need not be rewritten after the checkpoint: its target is earlier,
        // so the checkpoint deletes that too.
        let holds_on = |body: &Body| match body {
            Body::Retract(target) => target.device != self.me,
            Body::Vouch(_) => true,
            Body::RemoveMember(removal) => directory.pending_removals().any(|(account, _)| account == removal.account),
            _ => false,
        };
        acts.map(|entry| entry.body.clone())
            .filter(holds_on)
            .chain(self.erasures_to_rewrite(directory, self.keep_from))
            .chain(self.switch_to_rewrite(directory, self.keep_from))
            .collect()
    }
}

/// Returns the other devices of a device's account.
fn siblings(directory: &Directory, device: DeviceId) -> impl Iterator<Item = DeviceId> {
    let account = directory.member_of(device).into_iter().flat_map(|member| &member.devices);
    account.map(|other| other.key.device_id()).filter(move |other| *other != device)
}
