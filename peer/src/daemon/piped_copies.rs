//! Removes the last copies that `get --to -` has kept, since the user has not chosen to keep them.

use rockpool_device::pool::Caller;
use rockpool_device::pool::transfers::parse_root;
use rockpool_peer_core::{Kind, Root};

use super::pool_daemon::PoolDaemon;
use crate::files::{Source, remove_tree};

impl PoolDaemon {
    /// Call when all of an offer's files have arrived, perhaps elsewhere.
    pub(super) fn remove_piped_copy(&self, root: Root, source: &Source) {
        let folder = self.home.pipes_path(&self.pool.to_string()).join(root.to_string());
        if source.files.iter().flatten().all(|it| !it.path.starts_with(&folder)) {
            self.storage.workers.in_order(move || drop(remove_tree(&folder)));
        }
    }

    /// Deletes the copies of the offers that have been retracted or have expired.
    pub(super) fn erase_piped_copies(&mut self) {
        for entry in self.home.pipes_path(&self.pool.to_string()).read_dir().into_iter().flatten().flatten() {
            let Ok(root) = parse_root(&entry.file_name().to_string_lossy()) else { continue };
            let (peer, manager) = (self.open.peer(), self.downloads.manager());
            let Some(record) = manager.record(root).filter(|_| manager.is_idle(root)) else { continue };
            let is_erased = |id| match peer.log().kind(id) {
                Some(Kind::Whisper) => {
                    peer.knows_departures() && peer.log().entry(id).is_some_and(|it| it.is_dropped())
                }
                _ => self.open.must_erase_copies_of(id, root),
            };
            if record.offer.is_some_and(is_erased) && peer.open_offers_of(root).next().is_none() {
                if record.destination.folder == entry.path() {
                    self.downloads.delete(&self.open, &root.to_string(), Caller::nobody());
                }
                self.storage.workers.in_order(move || drop(remove_tree(&entry.path())));
            }
        }
    }
}
