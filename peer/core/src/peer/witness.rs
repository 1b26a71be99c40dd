//! Tells the pool which entries this device had from another before that was revoked or its owner left.
//!
//! Most devices had the same, so a few speak first, and the others only if that was not enough.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::membership::Membership;
use crate::common::time::Time;
use crate::entry::Body;
use crate::log::MessageLog;

/// The number of present devices that do not wait.
const FIRST_WITNESSES: usize = 3;
/// How long the other devices wait. They need no timer, since linked devices exchange chain heads regularly.
const WAIT: Duration = Duration::from_secs(10);
/// The most devices that one entry vouches for.
const DEVICES_PER_ENTRY_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Witness {
    /// Whether nothing was due when we last looked, and nothing has changed since.
    is_idle: bool,
    due_since: Option<Time>,
    /// The counters that we have queued.
    stated: BTreeMap<DeviceId, u64>,
}

impl Witness {
    /// Call when the members have changed, or entries have arrived.
    pub(super) fn invalidate(&mut self) {
        self.is_idle = false;
    }

    /// Returns the entry that we should write, if any. Call it once the neighbours' entries have arrived.
    pub(super) fn poll_vouch(&mut self, now: Time, membership: &Membership, log: &MessageLog) -> Option<Body> {
        if self.is_idle || !membership.is_active() {
            return None;
        }
        let due = log.due_vouches(membership.directory()).filter(|it| self.stated.get(&it.device) != Some(&it.counter));
        let due = Vec::from_iter(due.take(DEVICES_PER_ENTRY_MAX));
        if due.is_empty() {
            (self.is_idle, self.due_since) = (true, None);
            return None;
        }
        let before_us = membership.roster().nodes().filter(|node| node.device < membership.me());
        if before_us.count() >= FIRST_WITNESSES && now < self.due_since.get_or_insert(now).after(WAIT) {
            return None;
        }
        self.stated.extend(due.iter().map(|last| (last.device, last.counter)));
        Some(Body::Vouch(due))
    }
}
