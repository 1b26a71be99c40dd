//! Opens and creates a download's folders one path component at a time, without following symbolic links.

use std::io;

use cap_std::fs::Dir;
use rockpool_peer_core::{FileName, Item};

use super::{Download, IfMissing, Result};
use crate::files::modes;

pub(super) const FOLDER_IS_NEEDED: &str = "a file exists where a folder is needed; move it away, or use another --to";

impl Download {
    /// Opens an item's parent folder, one component at a time from the download's root.
    pub(super) fn open_parent_folder(&self, item: &Item, missing: IfMissing) -> Result<Option<Dir>> {
        let mut folder = self.root.try_clone().map_err(|error| self.io_error(Some(item), error))?;
        for depth in 1..item.path.len() {
            match self.open_subfolder(&folder, &item.path[..depth], item, missing)? {
                Some(next) => folder = next,
                None => return Ok(None),
            }
        }
        Ok(Some(folder))
    }

    /// Opens the last component of `path` inside `folder`, without following symbolic links.
    pub(super) fn open_subfolder(
        &self,
        folder: &Dir,
        path: &[FileName],
        item: &Item,
        missing: IfMissing,
    ) -> Result<Option<Dir>> {
        let name = self.layout.local_name(path);
        match folder.symlink_metadata(name) {
            Ok(found) if found.is_dir() => {}
            Ok(found) if found.is_symlink() => {
                return Err(self.in_the_way(Some(item), "a symbolic link is in its path; it is not followed"));
            }
            Ok(_) => {
                return Err(self.in_the_way(Some(item), FOLDER_IS_NEEDED));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => match missing {
                IfMissing::Skip => return Ok(None),
                IfMissing::Make => {
                    self.create_subfolder(folder, path).map_err(|error| self.io_error(Some(item), error))?
                }
            },
            Err(error) => return Err(self.io_error(Some(item), error)),
        }
        folder.open_dir(name).map(Some).map_err(|error| self.io_error(Some(item), error))
    }

    /// Gives an abandoned download's folders their final modes.
    pub(super) fn end_folder_privacy(&self) {
        self.set_final_modes(
            self.made().into_iter().filter_map(|position| self.manifest.items().get(position as usize)),
        );
    }

    fn set_final_modes<'a>(&self, folders: impl Iterator<Item = &'a Item>) {
        for item in folders {
            if let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip)
                && let Ok(Some(folder)) = self.open_subfolder(&parent, &item.path, item, IfMissing::Skip)
            {
                let mode = modes::downloaded_folder_mode(item.mode());
                let _ = rockpool_os::folder::set_mode(&folder, mode);
            }
        }
    }

    /// Lets the owner change the folders that an earlier release made read-only because the sender's were.
    pub(crate) fn unlock_folders(&self) {
        let made = self.made().into_iter().filter_map(|position| self.manifest.items().get(position as usize));
        self.set_final_modes(made.filter(|item| item.mode() & 0o200 == 0));
    }

    fn create_subfolder(&self, folder: &Dir, path: &[FileName]) -> io::Result<()> {
        let position = self.manifest.items().binary_search_by(|item| item.path.as_slice().cmp(path)).ok();
        // A folder listed in the manifest stays private until it gets its final mode.
        match rockpool_os::folder::create(folder, self.layout.local_name(path), position.is_some()) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                let position = position.and_then(|position| u32::try_from(position).ok());
                self.state.lock().made.extend(position);
                Ok(())
            }
        }
    }
}
