//! Reuses the data of earlier downloads, and replaces their files.
//!
//! A changed file is first finished like any other, as `name (1)`. When the whole download is durable, it trades names
//! with the old file, which is then removed. So a crash leaves both versions, never neither. An old file is touched
//! only if it still has exactly the content that was downloaded.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cap_std::fs::Dir;
use rockpool_os::folder::{exchange, file_number};
use rockpool_peer_core::{FileName, Item, ItemKind};

use super::{Download, FREE_SPACE_RESERVE_BYTES, IfMissing, Result, indexed_files};
use crate::files::hash::hash_open_file;
use crate::files::walk::{FileStamp, open_regular};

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
            && matches!(self.open_parent_folder(item, IfMissing::Make), Ok(Some(to)) if from.rename(old_name, &to, name).is_ok())
    }

    /// Fills an item's `.part` file from a local file. Returns whether that had the item's content. The caller syncs.
    pub(crate) fn copy_local_file(&self, position: u32, path: &Path) -> bool {
        let item = &self.manifest.items()[position as usize];
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return false };
        // A copy would fill the holes of a sparse file.
        let source = open_regular(path).ok().filter(|_| item.stored_bytes() > size_bytes / 2);
        let Some(source) = source.filter(|file| file.metadata().is_ok_and(|it| it.len() == size_bytes)) else {
            return false;
        };
        let free_bytes = rockpool_os::folder::free_bytes(&self.root).unwrap_or(0);
        if free_bytes < size_bytes + FREE_SPACE_RESERVE_BYTES {
            return false;
        }
        let Ok(part) = self.open_partial_file(position, item) else { return false };
        let copied = io::copy(&mut source.take(size_bytes), &mut &*part).and_then(|_| part.set_len(size_bytes));
        let hashed = copied.and_then(|()| hash_open_file(&part, size_bytes, |_| true));
        let is_identical = matches!(hashed, Ok(Some(outboard)) if outboard.root() == root);
        if is_identical {
            self.state.lock().unsynced.insert(position);
        } else {
            self.remove_partial_file(position, item);
        }
        is_identical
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

    /// Replaces or removes the unedited files that `old` created and that this finished download has changed or lacks.
    pub(crate) fn replace_files_of(&self, old: &Download, was_created: impl Fn(u32) -> bool) -> Result<()> {
        if old.root_path != self.root_path {
            return Ok(());
        }
        let position_of = |item: &Item| self.manifest.items().binary_search_by(|it| it.path.cmp(&item.path)).ok();
        // Compare inodes as well as paths, since names that differ in the offer may be one name on this file system.
        let in_use: BTreeSet<PathBuf> = self.state.lock().finished.values().cloned().collect();
        let inodes = BTreeSet::from_iter(in_use.iter().filter_map(|path| file_number(&self.root, path).ok()));
        for (old_position, old_item) in indexed_files(&old.manifest).filter(|(position, _)| was_created(*position)) {
            let position = position_of(old_item).map(|position| position as u32);
            let is_kept = match position {
                Some(at) => self.is_skipped(at) || self.manifest.file(at) == old.manifest.file(old_position),
                None => !self.skipped.is_empty(),
            };
            let Some((parent, name, stamp)) = (if is_kept { None } else { old.find_unedited(old_item)? }) else {
                continue;
            };
            let folder = old.layout.local_path(&old_item.path[..old_item.path.len() - 1]);
            let finished = position.and_then(|position| self.state.lock().finished.get(&position).cloned());
            let new_name = finished.as_deref().filter(|path| path.parent() == Some(&folder)).and_then(Path::file_name);
            let failed = |error| self.io_error(Some(old_item), error);
            let is_new_file = file_number(&parent, name.as_ref()).is_ok_and(|inode| inodes.contains(&inode));
            match position.zip(new_name) {
                _ if in_use.contains(&folder.join(&name)) || is_new_file => {}
                // The new file has the proper name already if the old one was stored as `name (1)`.
                Some((position, new_name)) if new_name != self.layout.local_name(&old_item.path) => {
                    let is_replaced = replace_if_unedited(&parent, new_name, &name, stamp).map_err(failed)?;
                    if is_replaced {
                        self.set_finished(position, &self.manifest.items()[position as usize], &name, None);
                    }
                }
                _ if stamp_of(&parent, &name).is_ok_and(|now| now == stamp) => {
                    parent.remove_file(&name).map_err(failed)?
                }
                _ => {}
            }
        }
        old.remove_empty_folders(|item| position_of(item).is_none());
        Ok(())
    }

    /// Removes the unedited files and the folders that `old` created where this download needs the other kind. They
    /// cannot wait until the download is complete, since a folder has no numbered name.
    pub(crate) fn make_room_among(&self, old: &Download, was_created: impl Fn(u32) -> bool) -> Result<()> {
        if old.root_path != self.root_path {
            return Ok(());
        }
        let items = self.manifest.items();
        let is_wanted_as = |path: &[FileName], is_file: bool| {
            let position = items.binary_search_by(|it| it.path.as_slice().cmp(path));
            position.is_ok_and(|at| items[at].is_file() == is_file && !self.is_skipped(at as u32))
        };
        let is_in_the_way = |item: &Item| {
            is_wanted_as(&item.path, !item.is_file())
                || (1..item.path.len()).any(|depth| is_wanted_as(&item.path[..depth], true))
        };
        for (_, item) in indexed_files(&old.manifest).filter(|(at, item)| was_created(*at) && is_in_the_way(item)) {
            if let Some((parent, name, stamp)) = old.find_unedited(item)?
                && stamp_of(&parent, &name).is_ok_and(|now| now == stamp)
            {
                parent.remove_file(&name).map_err(|error| self.io_error(Some(item), error))?;
            }
        }
        old.remove_empty_folders(is_in_the_way);
        Ok(())
    }

    /// Removes the chosen folders that this download created, unless they hold anything.
    fn remove_empty_folders(&self, is_chosen: impl Fn(&Item) -> bool) {
        let made = self.made().into_iter().rev().filter_map(|position| self.manifest.items().get(position as usize));
        for item in made.filter(|item| is_chosen(item)) {
            if let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) {
                let _ = parent.remove_dir(self.layout.local_name(&item.path));
            }
        }
    }

    /// Finds an item's file if it still has the downloaded content. The metadata is from before it was hashed.
    fn find_unedited(&self, item: &Item) -> Result<Option<(Dir, OsString, FileStamp)>> {
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return Ok(None) };
        let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) else { return Ok(None) };
        let found = self.find_identical_file(&parent, item, size_bytes, root)?;
        Ok(found.map(|(name, _, stamp)| (parent, name, stamp)))
    }
}

fn stamp_of(folder: &Dir, name: &OsStr) -> io::Result<FileStamp> {
    Ok(FileStamp::of(&folder.open(name)?.into_std().metadata()?))
}

/// Moves `new` onto `old` if that still has `stamp`. Returns whether it did.
fn replace_if_unedited(folder: &Dir, new: &OsStr, old: &OsStr, stamp: FileStamp) -> io::Result<bool> {
    let is_unedited = |name| stamp_of(folder, name).is_ok_and(|now| now == stamp);
    if !is_unedited(old) {
        return Ok(false);
    }
    if !exchange(folder, new, old)? {
        return folder.rename(new, folder, old).map(|()| true);
    }
    // An editor may have saved between the check and the exchange.
    if is_unedited(new) { folder.remove_file(new).map(|()| true) } else { exchange(folder, new, old).map(|_| false) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_is_edited_after_it_was_hashed_is_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let dir = Dir::open_ambient_dir(folder.path(), cap_std::ambient_authority()).unwrap();
        dir.write("a", "old").and_then(|()| dir.write("a (1)", "new")).unwrap();
        let stamp = stamp_of(&dir, "a".as_ref()).unwrap();
        dir.write("a", "edited").unwrap();
        assert!(!replace_if_unedited(&dir, "a (1)".as_ref(), "a".as_ref(), stamp).unwrap());
        assert_eq!(["a", "a (1)"].map(|name| dir.read_to_string(name).unwrap()), ["edited", "new"]);
    }
}
