//! Runs the pool's mirror, and moves the files of its evicted downloads to the trash.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use rockpool_device::pool::transfers::parse_root;
use rockpool_peer_core::Root;

use super::pool_daemon::PoolDaemon;

/// Returns the content that a subfolder of the mirror is named after.
fn root_of(folder: &Path) -> Option<Root> {
    parse_root(folder.file_name()?.to_str()?).ok()
}

impl PoolDaemon {
    pub(super) fn update_mirror(&mut self) {
        self.remove_unused_mirror_folders();
        self.downloads.update_mirror(&mut self.open);
    }

    /// Deletes the trash's copies of the offers that have been retracted or have expired since.
    pub(super) fn erase_trashed_offers(&mut self) {
        let erased = Vec::from_iter(self.trashed_offers.extract_if(.., |offer, folder| {
            root_of(folder).is_some_and(|root| self.open.must_erase_copies_of(*offer, root))
        }));
        erased.into_iter().for_each(|(_, folder)| self.delete_from_trash(folder));
    }

    pub(super) fn delete_from_trash(&self, folder: PathBuf) {
        let trash = self.home.trash();
        self.storage.workers.in_order(move || {
            if let Err(error) = trash.delete_from(&folder) {
                tracing::warn!(%error, "cannot delete the mirror's files from the trash");
            }
        });
    }

    /// Removes the subfolders that belong to no download, as after an eviction, a lost store, or a `get` into another
    /// folder.
    fn remove_unused_mirror_folders(&mut self) {
        let folder = self.home.mirror_path(&self.pool.to_string());
        let mut kept = BTreeSet::new();
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let root = root_of(&entry.path());
            if root.is_some_and(|root| !self.downloads.uses_mirror_folder(&self.open, root)) {
                let offer = root.and_then(|root| self.open.last_offer_of(root));
                self.trashed_offers.extend(offer.map(|offer| (offer, entry.path())));
                let limit = self.home.mirror_limit(self.pool).ok().flatten().map_or(u64::MAX, u64::from);
                let trash = self.home.trash();
                // In order, so that a later download of the same offer finds the folder gone.
                self.storage.workers.in_order(move || {
                    if let Err(error) = trash.take_mirrored(&entry.path(), offer, limit) {
                        tracing::warn!(%error, "cannot remove a folder of the mirror");
                    }
                });
            } else {
                kept.extend(root);
            }
        }
        self.open.set_mirror_folders(kept);
    }
}
