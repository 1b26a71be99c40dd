//! Which finished downloads may be served, when the user has got the same content several times.

use std::path::Path;

use rockpool_peer_core::downloads::DownloadRecord;
use rockpool_peer_core::{Command, EntryId, Root, TransferCommand};

use super::Downloads;
use crate::pool::{Caller, OpenPool};

impl Downloads {
    /// Returns the downloads that have all their files. An earlier one stands in for a later one that has not.
    #[doc(hidden)]
    pub fn whole_copies(&self) -> impl Iterator<Item = (Root, &DownloadRecord)> {
        let is_needed = |root| self.manager.record(root).is_none_or(|it| it.whole_copy().is_none());
        let earlier = self.displaced.records().filter(move |(root, _)| is_needed(*root));
        self.manager.records().chain(earlier).filter(|(_, record)| record.whole_copy().is_some())
    }

    /// Returns the whole downloads of this content that a later one has displaced.
    #[doc(hidden)]
    pub fn earlier_copies(&self, root: Root) -> impl Iterator<Item = &DownloadRecord> {
        self.displaced.records().filter(move |(its, it)| *its == root && it.whole_copy().is_some()).map(|(_, it)| it)
    }

    /// Returns the copies that may be served in place of the listed one. The mirror must notice the loss of its own.
    #[doc(hidden)]
    pub fn spare_copies(&self, root: Root, mirror: &Path) -> impl Iterator<Item = &DownloadRecord> {
        let listed = self.manager.record(root).filter(|it| it.whole_copy().is_some());
        self.earlier_copies(root).filter(move |spare| {
            listed.is_none_or(|it| it.whispered == spare.whispered && !it.destination.folder.starts_with(mirror))
        })
    }

    /// Lets a download begin without a seeder if the same offer was downloaded before.
    pub(super) fn recall_manifest(&self, open: &mut OpenPool, offer: EntryId, root: Root) {
        let is_same = |it: &&DownloadRecord| !it.whispered || it.offer == Some(offer);
        let earlier = self.earlier_copies(root).chain(self.manager.record(root)).filter(is_same);
        let is_public = open.peer().log().whisper_info(offer).is_none();
        let mirrored = open.mirror.as_ref().filter(|_| is_public).and_then(|it| it.manifests.get(&root));
        if let Some(manifest) = earlier.filter_map(DownloadRecord::whole_copy).last().or(mirrored).cloned() {
            open.submit(Command::Transfer(TransferCommand::RecallManifest(offer, manifest)), Caller::nobody());
        }
    }
}

impl OpenPool {
    /// Serves a spare copy, unless its offers have ended. Returns whether it is served.
    #[doc(hidden)]
    pub fn serve_spare_copy(&mut self, record: &DownloadRecord) -> bool {
        let Some((offer, manifest)) = record.offer.zip(record.whole_copy().cloned()) else { return false };
        let root = manifest.root();
        let command = match (self.peer().serves(root), record.whispered) {
            _ if self.peer().open_offers_of(root).next().is_none() => return false,
            (true, _) => TransferCommand::Announce(root),
            (false, true) => TransferCommand::ServeWhispered(offer, manifest),
            (false, false) => TransferCommand::ServeDownload(manifest),
        };
        self.submit(Command::Transfer(command), Caller::nobody());
        true
    }
}
