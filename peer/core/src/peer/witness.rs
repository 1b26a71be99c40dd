//! Marks the end of a revoked device's chain when no device of its owner does, as after a revocation from a
//! password-only login.
//!
//! A few present devices write a `Vouch` entry for the last entry that they have, and from then on all refuse later
//! entries, however they are dated. A device that already holds more raises the mark, so no genuine entry is lost.

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;

use super::membership::Membership;
use super::replication::Replication;
use crate::entry::{Body, LastEntry};
use crate::log::MessageLog;

/// The number of present devices that write the first mark. More than one, because earlier releases write none.
const FIRST_WITNESSES: usize = 3;
/// The most devices that one entry vouches for.
const DEVICES_PER_ENTRY_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Witness {
    /// Other accounts' revoked devices for which the owner has not vouched, each with the counter that we last queued.
    /// `None` if the list must be rebuilt.
    unvouched: Option<BTreeMap<DeviceId, Option<u64>>>,
}

impl Witness {
    pub(super) fn handle_member_change(&mut self) {
        self.unvouched = None;
    }

    /// Returns the entry that we should write, if any. A first mark is written only once every device
    /// that was present while we were offline has sent its chain heads.
    pub(super) fn poll_vouch(
        &mut self,
        membership: &Membership,
        log: &MessageLog,
        replication: &Replication,
    ) -> Option<Body> {
        let directory = membership.directory();
        let unvouched = self.unvouched.get_or_insert_with(|| {
            let devices = directory.members().flat_map(|member| &member.devices);
            let revoked = devices.filter(|it| it.revoked_at_ms.is_some()).map(|it| it.key.device_id());
            revoked.filter(|device| !membership.is_own_account(*device)).map(|device| (device, None)).collect()
        });
        unvouched.retain(|device, _| log.vouched_last_entry(directory, *device).is_none());
        if unvouched.is_empty() || !membership.is_attached() || !membership.is_active() {
            return None;
        }
        let present = || membership.roster().nodes().map(|node| node.device).filter(|it| !membership.is_excluded(*it));
        let writes_first_mark = |device| {
            replication.missed.has_all_recent_heads()
                && replication.sync.has_caught_up(device, log)
                && present().filter(|other| *other < membership.me()).nth(FIRST_WITNESSES - 1).is_none()
                && !present().any(|other| directory.same_account(other, device))
        };
        let due = unvouched.iter_mut().filter_map(|(device, queued)| {
            let last = log.last_entry_of_device(*device);
            let is_due = match log.witnessed_counter(directory, *device).max(*queued) {
                Some(marked) => last.counter > marked,
                None => writes_first_mark(*device),
            };
            is_due.then(|| {
                *queued = Some(last.counter);
                last
            })
        });
        let due: Vec<LastEntry> = due.take(DEVICES_PER_ENTRY_MAX).collect();
        (!due.is_empty()).then_some(Body::Vouch(due))
    }
}
