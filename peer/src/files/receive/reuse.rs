//! Reuses data that is on this device already.

use std::io::{self, Read};
use std::path::Path;

use rockpool_peer_core::transfer::{GroupHash, group_count};
use rockpool_peer_core::{Item, Outboard, Root};

use super::{Download, FREE_SPACE_RESERVE_BYTES, IfMissing, indexed_files, preallocate};
use crate::files::hash::hash_open_file;
use crate::files::walk::open_regular;

impl Download {
    pub(crate) fn is_skipped(&self, position: u32) -> bool {
        self.skipped.contains(&position)
    }

    /// Takes over the `.part` file of an earlier download's item with the same content. Returns whether it did.
    pub(crate) fn adopt_partial_file(&self, position: u32, old: &Download, old_position: u32) -> bool {
        let (item, old_item) =
            (&self.manifest.items()[position as usize], &old.manifest.items()[old_position as usize]);
        let (name, old_name) = (self.partial_file_name(position), old.partial_file_name(old_position));
        let Ok(Some(from)) = old.open_parent_folder(old_item, IfMissing::Skip) else { return false };
        from.symlink_metadata(&old_name).is_ok_and(|found| found.is_file() && found.len() == item.size_bytes())
            && matches!(self.open_parent_folder(item, IfMissing::Make), Ok(Some(to))
                if rockpool_os::retry_while_held(|| from.rename(&old_name, &to, &name)).is_ok())
    }

    /// Fills an item's `.part` file from a local file, if that has this size and root: the item's own, or those of an
    /// earlier version. Returns its hash tree. The caller syncs.
    pub(crate) fn copy_local_file(
        &self,
        position: u32,
        path: &Path,
        (size_bytes, root): (u64, Root),
    ) -> Option<Outboard> {
        let item = &self.manifest.items()[position as usize];
        // A copy would fill the holes of a sparse file.
        let source = open_regular(path).ok().filter(|_| item.stored_bytes() > item.size_bytes() / 2);
        let source = source.filter(|file| file.metadata().is_ok_and(|it| it.len() == size_bytes))?;
        let needed_bytes = size_bytes.max(item.size_bytes()) + FREE_SPACE_RESERVE_BYTES;
        rockpool_os::folder::free_bytes(&self.root).ok().filter(|free_bytes| *free_bytes >= needed_bytes)?;
        let part = self.open_partial_file(position, item).ok()?;
        let copied = io::copy(&mut source.take(size_bytes), &mut &*part).and_then(|_| part.set_len(size_bytes));
        let hashed = copied.and_then(|()| hash_open_file(&part, size_bytes, |_| true)).ok().flatten();
        let Some(outboard) = hashed.filter(|it| it.root() == root && preallocate(&part, item).is_ok()) else {
            self.remove_partial_file(position, item);
            return None;
        };
        let (mut state, groups) = (self.state.lock(), group_count(item.size_bytes()) as usize);
        state.unsynced.insert(position);
        if groups > 1 {
            let mut hashes = outboard.group_hashes().to_vec();
            hashes.resize(groups * size_of::<GroupHash>(), 0);
            state.hashes.insert(position, hashes);
        }
        Some(outboard)
    }

    /// Removes the `.part` files that items had before they were left out.
    pub(crate) fn remove_skipped_partial_files(&self) {
        for (position, item) in indexed_files(&self.manifest).filter(|(position, _)| self.is_skipped(*position)) {
            self.remove_partial_file(position, item);
        }
    }

    fn remove_partial_file(&self, position: u32, item: &Item) {
        self.state.lock().open.remove(&position);
        self.state.lock().begun.remove(&position);
        if let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) {
            let _ = parent.remove_file(self.partial_file_name(position));
        }
    }
}
