//! The devices that a new coordinator still awaits after a takeover.
//!
//! Seats are not stored, so the new roster fills as devices return. Without a list of the others, those that return
//! first would show them as having left.

use std::collections::BTreeSet;

use rockpool_proto::{DeviceId, PresenceEpoch};

use super::Coordinator;

impl<C: Clone + PartialEq> Coordinator<C> {
    /// Returns the devices that were present under the previous owner and may still return.
    ///
    /// The driver adds them, without a seat, to each whole roster that it sends. It must drain the outputs after every
    /// input. A device leaves this list by a `Joined` message or by a whole roster.
    pub fn awaited(&self) -> impl Iterator<Item = (DeviceId, PresenceEpoch)> {
        self.awaited.iter().filter(|_| self.lists_awaited).map(|(device, epoch)| (*device, *epoch))
    }

    /// Stops awaiting a device that has attached. The first claim of a seat starts the listing, so that a pool whose
    /// owner failed long ago shows no devices from then.
    pub(super) fn handle_return(&mut self, device: DeviceId, claims_seat: bool) {
        self.awaited.remove(&device);
        if claims_seat && !self.lists_awaited {
            self.lists_awaited = true;
            if !self.awaited.is_empty() && !self.connections.is_empty() {
                self.send_whole_roster();
            }
        }
    }

    /// Stops awaiting the devices whose presence in this pool has ended according to the database.
    pub(super) fn forget_ended_presences(&mut self) {
        let is_here = |device: &DeviceId| self.snapshot.presence.get(device).is_some_and(|fact| fact.here);
        let here: BTreeSet<DeviceId> = self.awaited.keys().copied().filter(is_here).collect();
        self.retain_awaited(|device, _| here.contains(&device));
    }

    pub(super) fn retain_awaited(&mut self, stays: impl Fn(DeviceId, PresenceEpoch) -> bool) {
        let before = self.awaited.len();
        self.awaited.retain(|device, epoch| stays(*device, *epoch));
        if self.lists_awaited && self.awaited.len() < before {
            self.send_whole_roster();
        }
    }
}
