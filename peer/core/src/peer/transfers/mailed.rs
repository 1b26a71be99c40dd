//! The mailbox as one more seeder.

use std::collections::{BTreeSet, VecDeque};

use rockpool_proto::DeviceId;
use rockpool_proto::limits::RELAYS_PER_ROUTE_MAX;

use crate::entry::{EntryId, Kind};
use crate::log::MessageLog;
use crate::network::frame::Frame;
use crate::transfer::Root;
use crate::transfer::download::request::Holding;

/// The id under which downloads know the mailbox. A device's id is a hash, so none has it.
pub(in crate::peer) const MAILBOX: DeviceId = DeviceId([0; DeviceId::LENGTH]);
/// Like a relay, the mailbox is silent until it has a whole piece, so it gets the longest timeout.
pub(super) const HOLDING: Holding = Holding::Relayed(RELAYS_PER_ROUTE_MAX as u32);

#[derive(Debug, Default)]
pub(crate) struct MailedFiles {
    /// The offers whose files the mailbox holds for this device.
    pub(in crate::peer) offers: BTreeSet<EntryId>,
    /// What downloads have sent to the mailbox.
    pub(in crate::peer) frames: VecDeque<Frame>,
}

impl MailedFiles {
    /// Whispered files serve only their own offer. Otherwise whoever knows their root could offer it, and fetch the copy.
    pub(in crate::peer) fn serves(&self, log: &MessageLog, offer: EntryId, root: Root) -> bool {
        let is_public = |id| log.kind(id) == Some(Kind::FileOffer);
        log.offers_of(root).any(|id| self.offers.contains(&id) && (id == offer || (is_public(id) && is_public(offer))))
    }
}
