//! The sender's view of its offers: who fetches them, who is done, and which are paused.

use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{EntryId, FileOffer, Root, Upload, UploadState};

use super::open::OpenPool;
use super::{offer_versions, view};
use crate::api::{ReceiverState, ReceiverView, UploadView};

impl OpenPool {
    /// Records why this device cannot serve its offer of `root`, or with `None` that it can. Returns the earlier reason.
    pub fn set_offer_paused(&mut self, root: Root, reason: Option<String>) -> Option<String> {
        match reason {
            Some(reason) => self.paused_offers.insert(root, reason),
            None => self.paused_offers.remove(&root),
        }
    }

    /// Returns the content of this device's paused offers.
    #[doc(hidden)]
    pub fn paused_roots(&self) -> impl ExactSizeIterator<Item = Root> {
        self.paused_offers.keys().copied()
    }

    /// Returns this device's open offers, then the downloads that it has served to others.
    pub(super) fn upload_views(&self, only_active: bool) -> Vec<UploadView> {
        let peer = self.peer();
        let mut uploads = peer.uploads(self.machine.time());
        uploads.retain(|(_, it)| !only_active || it.state == UploadState::Fetching);
        uploads.sort_by_key(|(root, _)| *root);
        let mut listed: Vec<(EntryId, &FileOffer)> = if only_active { Vec::new() } else { view::open_offers(peer) };
        listed.retain(|(id, _)| id.device == peer.device_id());
        let mut roots = std::collections::BTreeSet::from_iter(listed.iter().map(|(_, offer)| offer.manifest_root));
        for (root, _) in uploads.iter().filter(|(_, it)| it.sent_bytes > 0 || it.state == UploadState::Fetching) {
            if roots.insert(*root) {
                let id = peer.log().offers_of(*root).find(|id| offer_versions::is_shown(peer, *id));
                listed.extend(id.and_then(|id| Some((id, peer.log().offer(id)?))));
            }
        }
        let followed = self.followed_offers().filter(|id| !listed.is_empty() && self.following(*id).is_some());
        let followed = Vec::from_iter(followed.filter_map(|id| Some(peer.log().offer(id)?.manifest_root)));
        let uploads_of =
            |root| uploads[uploads.partition_point(|it| it.0 < root)..].iter().take_while(move |it| it.0 == root);
        let receiver = |(_, upload): &(Root, Upload)| ReceiverView {
            device: view::device_view(peer, upload.device),
            state: match upload.state {
                UploadState::Fetching => ReceiverState::Fetching,
                UploadState::Done => ReceiverState::Done,
                _ => ReceiverState::Interrupted,
            },
            sent_bytes: upload.sent_bytes,
            relay: upload.is_relay,
            partial: upload.is_partial,
        };
        let upload_view = |(id, offer): (EntryId, &FileOffer)| UploadView {
            offer: offer.manifest_root.to_string(),
            name: sanitize_file_name(offer.name.as_bytes()),
            bytes: offer.size_bytes,
            followed: followed.contains(&offer.manifest_root),
            paused: self.paused_offers.get(&offer.manifest_root).cloned().or_else(|| {
                let is_lost = id.device == peer.device_id() && !peer.serves(offer.manifest_root);
                is_lost
                    .then(|| "this device has no record of its files; send them again, or get them from another".into())
            }),
            receivers: uploads_of(offer.manifest_root).map(receiver).collect(),
        };
        listed.into_iter().map(upload_view).collect()
    }
}
