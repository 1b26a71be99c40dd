//! Taking back what a download brought, and nothing else. As on the way in, no symbolic link is followed.

use std::path::Path;

use super::{Download, Missing, Result};
use crate::files::walk::FileStamp;
use rockpool_peer_core::ItemKind;

impl Download {
    /// Removes a complete file if it lies where it was put and still has the offered content; says whether it did. `put` is its
    /// path and what it looked like, where that was noted. Reads the file whole.
    pub fn delete_file(&self, position: u32, put: Option<(&Path, FileStamp)>) -> Result<bool> {
        let Some(item) = self.manifest.items().get(position as usize) else { return Ok(false) };
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return Ok(false) };
        let Ok(Some(parent)) = self.parent(item, Missing::Skip) else { return Ok(false) };
        let Some((name, _)) = self.identical(&parent, item, size_bytes, root)? else { return Ok(false) };
        let failed = |error| self.io(Some(item), error);
        if let Some((path, stamp)) = put {
            let now = FileStamp::of(&parent.open(&name).and_then(|file| file.into_std().metadata()).map_err(failed)?);
            // Not the numbers of disk and inode, which some systems give anew at each start.
            if path.file_name() != Some(&name) || now.mtime_ns != stamp.mtime_ns {
                return Ok(false);
            }
        }
        parent.remove_file(&name).map_err(failed)?;
        Ok(true)
    }

    /// Removes the `.part` files, and the folders that were made here unless something is left in them.
    pub fn delete_rest(&self) {
        self.discard();
        for item in self.made().into_iter().rev().filter_map(|position| self.manifest.items().get(position as usize)) {
            if let Ok(Some(parent)) = self.parent(item, Missing::Skip) {
                let _ = parent.remove_dir(self.layout.name(&item.path));
            }
        }
        if self.landing.folder.is_some() {
            let _ = std::fs::remove_dir(&self.root_path);
        }
    }
}
