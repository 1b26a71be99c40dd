//! Stores equal files once, as hard links. That suits only files that nobody edits.

use std::io;
use std::path::Path;

use cap_std::ambient_authority;
use cap_std::fs::{Dir, OpenOptions};
use rockpool_os::folder::file_number;

use super::{Download, IfMissing};
use crate::files::hash::hash_open_file;
use crate::files::walk::open_regular;
use crate::files::{PARTIAL_FILE_PREFIX, PARTIAL_FILE_SUFFIX};

impl Download {
    /// Moves the bytes of `intact` into `damaged`, which also repairs the other links to that.
    pub(super) fn repair_in_place(&self, damaged: &Path, intact: &Path) -> io::Result<()> {
        let mut source = self.root.open(intact)?.into_std();
        let before = source.metadata()?;
        // The sender's file may have been read-only.
        rockpool_os::file::set_mode(&self.root.open(damaged)?.into_std(), 0o600)?;
        let mut target = self.root.open_with(damaged, OpenOptions::new().write(true))?.into_std();
        io::copy(&mut source, &mut target).and_then(|length| target.set_len(length))?;
        let _ = target.set_modified(before.modified()?).and_then(|()| target.set_permissions(before.permissions()));
        drop(source);
        target.sync_all().and_then(|()| self.root.remove_file(intact))
    }

    /// Finishes an item as a link to `held`, if that has its content and the file system has links. Whatever had its name goes.
    pub(crate) fn link_to(&self, position: u32, held: &Path) -> Option<()> {
        let (item, (size_bytes, root)) = (self.manifest.items().get(position as usize)?, self.manifest.file(position)?);
        let (from, held_name) = (Dir::open_ambient_dir(held.parent()?, ambient_authority()).ok()?, held.file_name()?);
        let (parent, name) =
            (self.open_parent_folder(item, IfMissing::Make).ok()??, self.layout.local_name(&item.path));
        if file_number(&parent, name.as_ref()).ok() == Some(file_number(&from, held_name.as_ref()).ok()?) {
            return self.is_finished(position).then_some(());
        }
        let file = open_regular(held).ok().filter(|file| file.metadata().is_ok_and(|it| it.len() == size_bytes))?;
        let outboard = hash_open_file(&file, size_bytes, |_| true).ok()?.filter(|it| it.root() == root)?;
        // Not the item's `.part` file, into which a download would write after a crash.
        let link = format!("{PARTIAL_FILE_PREFIX}{}-link{PARTIAL_FILE_SUFFIX}", self.tag);
        let _ = parent.remove_file(&link);
        from.hard_link(held_name, &parent, &link).ok()?;
        parent.rename(&link, &parent, name).inspect_err(|_| drop(parent.remove_file(&link))).ok()?;
        self.set_finished(position, item, name, Some(outboard));
        Some(())
    }
}
