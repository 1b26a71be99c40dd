//! Deletes only the files that a download created. Symbolic links are never followed.

use std::path::Path;

use super::{Download, IfMissing, Result};
use crate::files::walk::FileStamp;
use rockpool_peer_core::ItemKind;

impl Download {
    /// Deletes a downloaded file if it is unmoved and still has the offered content, and returns whether it did. `put`
    /// is its recorded path and metadata, if any. Hashes the whole file.
    pub fn delete_file(&self, position: u32, put: Option<(&Path, FileStamp)>) -> Result<bool> {
        let Some(item) = self.manifest.items().get(position as usize) else { return Ok(false) };
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return Ok(false) };
        let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) else { return Ok(false) };
        let found = match put {
            Some((path, _)) => {
                self.find_identical_among(path.file_name().map(Into::into), &parent, item, (size_bytes, root))?
            }
            None => self.find_identical_file(&parent, item, size_bytes, root)?,
        };
        let Some((name, ..)) = found else { return Ok(false) };
        let failed = |error| self.io_error(Some(item), error);
        if let Some((_, stamp)) = put {
            let now = FileStamp::of(&parent.open(&name).and_then(|file| file.into_std().metadata()).map_err(failed)?);
            // Ignore device and inode numbers, which some systems reassign at every boot.
            if now.mtime_ns != stamp.mtime_ns {
                return Ok(false);
            }
        }
        parent.remove_file(&name).map_err(failed)?;
        Ok(true)
    }

    /// Removes the `.part` files, and any empty folders that this download created.
    pub fn delete_rest(&self) {
        self.discard();
        for item in self.made().into_iter().rev().filter_map(|position| self.manifest.items().get(position as usize)) {
            if let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) {
                let _ = parent.remove_dir(self.layout.local_name(&item.path));
            }
        }
        if self.destination.folder.is_some() {
            let _ = std::fs::remove_dir(&self.root_path);
        }
    }
}
