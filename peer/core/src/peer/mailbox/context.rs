//! The state that the exchange with the mailbox borrows.

use rockpool_proto::DeviceId;

use crate::api::outbox::Outbox;
use crate::common::local_device::LocalDevice;
use crate::common::time::Now;
use crate::entry::EntryId;
use crate::log::MessageLog;
use crate::peer::membership::Membership;
use crate::peer::replication::Replication;

pub(in crate::peer) struct MailboxContext<'a> {
    pub(in crate::peer) now: Now,
    pub(in crate::peer) local: &'a LocalDevice,
    /// Mutable because an upload may start a key rotation, and a reply may bring keys.
    pub(in crate::peer) membership: &'a mut Membership,
    pub(in crate::peer) log: &'a mut MessageLog,
    pub(in crate::peer) replication: &'a mut Replication,
    /// Whether everything in the log is on the disk.
    pub(in crate::peer) is_durable: bool,
    pub(in crate::peer) outbox: &'a mut Outbox,
}

impl MailboxContext<'_> {
    /// Returns whether an offer is known to have ended. One that has not arrived, or cannot be read yet, has not.
    pub(super) fn is_ended(&self, offer: EntryId) -> bool {
        match self.log.offer(offer) {
            Some(_) => self.log.is_withdrawn(self.membership.directory(), offer),
            None => self.log.is_retracted(self.membership.directory(), offer) || self.log.is_past_retention(offer),
        }
    }

    pub(super) fn own_counter(&self) -> u64 {
        self.log.have_of(self.local.id)
    }
}

pub(super) fn device_id(bytes: &[u8]) -> Option<DeviceId> {
    DeviceId::try_from(bytes).ok()
}
