//! Notices that a running download's folder or `.part` file has been moved or deleted.
//!
//! Such a file must not be created again: it would have zeros in place of the data that counts as stored.

use std::io;

use cap_std::fs::Dir;
use rockpool_peer_core::Item;
use rockpool_peer_core::names::sanitize_path;

use super::{Download, IfMissing, Result};
use crate::files::error::DiskError;

impl Download {
    /// Opens or creates an item's parent folder. Fails if the item had a `.part` file that is no longer there.
    pub(super) fn open_folder_for_writing(&self, position: u32, item: &Item) -> Result<Dir> {
        let is_begun = self.state.lock().begun.contains(&position);
        let missing = if is_begun { IfMissing::Skip } else { IfMissing::Make };
        let parent = self.open_parent_folder(item, missing)?.ok_or_else(|| self.moved_error(Some(item)))?;
        if is_begun {
            let found = parent.symlink_metadata(self.partial_file_name(position));
            found.map_err(|error| self.io_error(Some(item), error))?;
        }
        Ok(parent)
    }

    /// Returns the error that names the download's outermost folder around `item`.
    pub(super) fn moved_error(&self, item: Option<&Item>) -> DiskError {
        let folder = match item.filter(|item| item.path.len() > 1 && self.destination.folder.is_none()) {
            Some(item) => self.root_path.join(self.layout.local_name(&item.path[..1])),
            None => self.root_path.clone(),
        };
        let text = "this folder, or something in it, was moved or deleted during the download. Move it back to keep \
                    what has arrived, then get it again";
        let path = sanitize_path(folder.as_os_str().as_encoded_bytes());
        DiskError::Io { path, error: io::Error::new(io::ErrorKind::NotFound, text) }
    }
}
