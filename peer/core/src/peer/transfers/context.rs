//! The state that file transfer borrows from the rest of the peer.

use rockpool_proto::DeviceId;

use crate::common::time::Time;
use crate::entry::{EntryId, FileOffer, Kind};
use crate::log::MessageLog;
use crate::network::capabilities::Features;
use crate::network::frame::Frame;
use crate::peer::sender::Sender;
use crate::peer::write_queue::WriteQueue;
use crate::roster::Directory;
use crate::transfer::Root;

/// The log that holds the file offers, the queue that writes them, and the links that carry the files.
pub(crate) struct TransferContext<'a> {
    pub(in crate::peer) now: Time,
    pub(in crate::peer) directory: &'a Directory,
    pub(in crate::peer) log: &'a MessageLog,
    pub(in crate::peer) write_queue: &'a mut WriteQueue,
    pub(in crate::peer) sender: Sender<'a>,
}

impl<'a> TransferContext<'a> {
    pub(super) fn me(&self) -> DeviceId {
        self.log.local_device_id()
    }

    pub(super) fn open_offers(&self) -> Vec<(EntryId, &'a FileOffer)> {
        self.log.offers(self.directory)
    }

    pub(super) fn is_withdrawn(&self, offer: EntryId) -> bool {
        self.log.is_withdrawn(self.directory, offer)
    }

    /// Returns `offer`, or if it has ended, an open one that gives the whole pool the same content.
    pub(super) fn open_equivalent(&self, offer: EntryId) -> EntryId {
        let Some(ended) = self.log.offer(offer).filter(|_| self.is_public(offer) && self.is_withdrawn(offer)) else {
            return offer;
        };
        self.open_offers_of(ended.manifest_root).find(|id| self.is_public(*id)).unwrap_or(offer)
    }

    pub(super) fn open_offers_of(&self, root: Root) -> impl Iterator<Item = EntryId> {
        self.log.offers_of(root).filter(|id| !self.is_withdrawn(*id))
    }

    /// Sends a frame that needs [`Features::FILE_DETAILS`], if the device has that feature.
    pub(super) fn send_detail(&mut self, device: DeviceId, frame: Frame) {
        let links = &self.sender.links;
        if links.linked_with(Features::FILE_DETAILS).any(|it| it == device) || links.tunnels.is_open(device) {
            self.sender.send(device, frame);
        }
    }

    /// Returns whether an offer is known to be for the whole pool.
    pub(super) fn is_public(&self, offer: EntryId) -> bool {
        self.log.kind(offer) == Some(Kind::FileOffer)
    }

    pub(super) fn roots_readable_by(&self, device: DeviceId, mut roots: Vec<Root>) -> Vec<Root> {
        roots.retain(|root| may_learn_of(self.log, self.directory, device, *root));
        roots
    }

    /// Returns whether a device is linked, and understands the frames of swarms and relays.
    pub(super) fn shares_ranges(&self, device: DeviceId) -> bool {
        self.sender.links.capabilities(device).is_some_and(|agreed| agreed.features.contains(Features::SHARED_RANGES))
    }

    pub(super) fn sharing_devices(&self) -> Vec<DeviceId> {
        self.sender.links.linked().filter(|device| self.shares_ranges(*device)).collect()
    }
}

/// Returns whether public content is offered in the history that a device may read. A device cannot request content
/// whose root it does not know.
pub(super) fn may_learn_of(log: &MessageLog, directory: &Directory, device: DeviceId, root: Root) -> bool {
    let may_read =
        |id: EntryId| log.place(id).is_some_and(|place| directory.may_read(device, id.device, place.time.ms));
    directory.reads_from_ms(device) == 0
        || log.offers_of(root).any(|id| !log.is_withdrawn(directory, id) && may_read(id))
}
