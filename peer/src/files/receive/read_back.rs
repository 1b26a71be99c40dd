//! Reads what an unfinished download has stored, to serve it to other devices.

use std::ffi::OsString;
use std::io;

use rockpool_os::file::PositionedIo;
use rockpool_os::folder::open_without_following;

use super::{Download, IfMissing, Result};

impl Download {
    /// Fills `buffer` from an item's `.part` file, or from the file that it has become. The caller verifies the bytes.
    pub(crate) fn read_stored(&self, position: u32, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let Some(item) = self.manifest.items().get(position as usize) else {
            return Err(self.in_the_way(None, "no such item in the manifest"));
        };
        let failed = |error| self.io_error(Some(item), error);
        let parent = self.open_parent_folder(item, IfMissing::Skip)?;
        let parent = parent.ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let file = open_without_following(&parent, self.partial_file_name(position).as_ref()).or_else(|_| {
            // The final name is recorded just after the rename, so until then the usual name is tried.
            let recorded = self.finished_path(position).and_then(|path| path.file_name().map(OsString::from));
            open_without_following(&parent, recorded.as_deref().unwrap_or(self.layout.local_name(&item.path)))
        });
        file.and_then(|file| file.read_exact_at(buffer, offset)).map_err(failed)
    }
}
