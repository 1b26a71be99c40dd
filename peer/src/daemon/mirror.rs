//! Runs the pool's mirror, and moves the files of its evicted downloads to the trash.

use std::fs;

use rockpool_device::pool::transfers::parse_root;

use super::pool_daemon::PoolDaemon;

impl PoolDaemon {
    pub(super) fn update_mirror(&mut self) {
        self.remove_unused_mirror_folders();
        self.downloads.update_mirror(&mut self.open);
    }

    /// Removes the subfolders that belong to no download, as after an eviction, a lost store, or a `get` into another
    /// folder.
    fn remove_unused_mirror_folders(&self) {
        let folder = self.home.mirror_path(&self.pool.to_string());
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let root = entry.file_name().to_str().and_then(|name| parse_root(name).ok());
            if root.is_some_and(|root| !self.downloads.uses_mirror_folder(&self.open, root)) {
                let trash = self.home.trash();
                // In order, so that a later download of the same offer finds the folder gone.
                self.storage.workers.in_order(move || {
                    if let Err(error) = trash.take_copy(&entry.path()) {
                        tracing::warn!(%error, "cannot remove a folder of the mirror");
                    }
                });
            }
        }
    }
}
