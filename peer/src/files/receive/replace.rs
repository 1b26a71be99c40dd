//! Replaces the files of earlier downloads.
//!
//! A changed file is first finished like any other, as `name (1)`. When the whole download is durable, the old file goes
//! to the trash and the new one takes its name. An old file is touched only if it still has exactly the content that was
//! downloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use cap_std::fs::Dir;
use rockpool_os::file::{mode, set_mode};
use rockpool_os::folder::{exchange, file_number};
use rockpool_peer_core::names::collision_key;
use rockpool_peer_core::{FileName, Item, ItemKind, Root};

use super::folders::FOLDER_IS_NEEDED;
use super::rename::rename_no_replace;
use super::{Download, IfMissing, Result, indexed_files};
use crate::files::trash::TrashBatch;
use crate::files::walk::FileStamp;

impl Download {
    /// Replaces the unedited files that `old` created and that this finished download has changed. If `prunes`, also
    /// removes those that it lacks.
    pub(crate) fn replace_files_of(
        &self,
        old: &Download,
        was_created: impl Fn(u32, &OsStr) -> bool,
        prunes: bool,
        trash: &mut TrashBatch,
    ) -> Result<()> {
        if old.root_path != self.root_path {
            return Ok(());
        }
        let position_of = |item: &Item| self.manifest.items().binary_search_by(|it| it.path.cmp(&item.path)).ok();
        // Compare inodes as well as paths, since names that differ in the offer may be one name on this file system.
        let in_use: BTreeSet<PathBuf> = self.finished_paths().map(|(_, path)| path).collect();
        let inodes = BTreeSet::from_iter(in_use.iter().filter_map(|path| file_number(&self.root, path).ok()));
        let mut spellings = Spellings::new(&self.root, &in_use);
        for (old_position, old_item) in indexed_files(&old.manifest) {
            let position = position_of(old_item).map(|position| position as u32);
            let is_kept = match position {
                Some(at) => self.is_skipped(at) || self.manifest.file(at) == old.manifest.file(old_position),
                None => !prunes || !self.skipped.is_empty(),
            };
            let found =
                if is_kept { None } else { old.find_unedited(old_item, |name| was_created(old_position, name))? };
            let Some((parent, name, stamp)) = found else { continue };
            let folder = old.layout.local_path(&old_item.path[..old_item.path.len() - 1]);
            let finished = position.and_then(|position| self.finished_path(position));
            let new_name = finished.as_deref().filter(|path| path.parent() == Some(&folder)).and_then(Path::file_name);
            let failed = |error| self.io_error(Some(old_item), error);
            let is_new_file = file_number(&parent, name.as_ref()).is_ok_and(|inode| inodes.contains(&inode));
            let path = folder.join(&name);
            let mut discard = |name: &OsStr| trash.take(&parent, name, &self.root_path, &path);
            match position.zip(new_name) {
                _ if spellings.is_in_use(&path) || is_new_file => {}
                // The new file has the proper name already if the old one was stored as `name (1)`.
                Some((position, new_name)) if new_name != self.layout.local_name(&old_item.path) => {
                    keep_chosen_mode(&parent, new_name, &name, old.final_mode(old_item)).map_err(failed)?;
                    let is_replaced = replace_if_unedited(&parent, new_name, &name, stamp, discard).map_err(failed)?;
                    if is_replaced {
                        self.set_finished(position, &self.manifest.items()[position as usize], &name, None);
                    }
                }
                _ if stamp_of(&parent, &name).is_ok_and(|now| now == stamp) => discard(&name).map_err(failed)?,
                _ => {}
            }
        }
        old.remove_empty_folders(|item| prunes && position_of(item).is_none());
        Ok(())
    }

    /// Gives finished files the names that unedited files of older versions hold. `left_at` returns the size and root that such
    /// a file was downloaded with. Returns the paths that have changed.
    pub(crate) fn replace_leftovers(
        &self,
        left_at: impl Fn(&Path) -> Option<(u64, Root)>,
        trash: &mut TrashBatch,
    ) -> Result<Vec<PathBuf>> {
        let in_use =
            std::cell::LazyCell::new(|| BTreeSet::from_iter(self.finished_paths().map(|(_, path)| folded(&path))));
        let mut replaced = Vec::new();
        for (position, item) in indexed_files(&self.manifest) {
            let proper = self.layout.local_path(&item.path);
            let finished = self.finished_path(position).filter(|it| *it != proper);
            if let Some(new_name) = finished.as_deref().and_then(Path::file_name)
                && let Some((size_bytes, root)) = left_at(&self.root_path.join(&proper))
                && !in_use.contains(&folded(&proper))
                && let Some(parent) = self.open_parent_folder(item, IfMissing::Skip)?
                && let Some((name, _, stamp)) = self.find_identical_file(&parent, item, size_bytes, root)?
                && name == self.layout.local_name(&item.path)
            {
                let discard = |name: &OsStr| trash.take(&parent, name, &self.root_path, &proper);
                let outcome = keep_chosen_mode(&parent, new_name, &name, self.final_mode(item))
                    .and_then(|()| replace_if_unedited(&parent, new_name, &name, stamp, discard));
                if outcome.map_err(|error| self.io_error(Some(item), error))? {
                    self.set_finished(position, item, &name, None);
                    replaced.push(self.root_path.join(proper));
                }
            }
        }
        Ok(replaced)
    }

    /// Puts each finished file in the place of whatever had taken its name. In a mirror's folder that is a damaged copy.
    pub(crate) fn replace_damaged_files(&self) -> Result<()> {
        let finished = BTreeMap::from_iter(self.finished_paths());
        let in_use = BTreeSet::from_iter(finished.values());
        for (position, item) in indexed_files(&self.manifest) {
            let proper = self.layout.local_path(&item.path);
            if let Some(path) = finished.get(&position).filter(|_| !in_use.contains(&proper))
                && self.root.symlink_metadata(&proper).is_ok_and(|it| it.is_file())
            {
                self.repair_in_place(&proper, path)
                    .or_else(|_| self.root.rename(path, &self.root, &proper))
                    .map_err(|error| self.io_error(Some(item), error))?;
                self.set_finished(position, item, self.layout.local_name(&item.path), None);
            }
        }
        Ok(())
    }

    /// Removes the unedited files and the folders that `earlier` downloads created where this one needs the other kind.
    /// They cannot wait until the download is complete, since a folder has no numbered name. A folder that also holds
    /// anything else stays whole.
    pub(crate) fn make_room_among<F: Fn(u32, &OsStr) -> bool>(
        &self,
        earlier: impl Iterator<Item = Result<(Download, F)>>,
        trash: &mut TrashBatch,
    ) -> Result<()> {
        // The files and folders that may go, by their paths. Only files have a stamp.
        let (mut removable, mut obstacles) = (BTreeMap::new(), BTreeSet::new());
        for opened in earlier {
            let (old, was_created) = opened?;
            if old.root_path != self.root_path {
                continue;
            }
            old.unlock_folders();
            let made = BTreeSet::from_iter(old.made());
            for (at, item) in (0..).zip(old.manifest.items()) {
                let Some(needed) = self.path_blocked_by(item) else { continue };
                obstacles.insert(old.layout.local_path(needed));
                let path = old.layout.local_path(&item.path);
                if made.contains(&at) && matches!(old.open_parent_folder(item, IfMissing::Skip), Ok(Some(_))) {
                    removable.entry(path).or_insert(None);
                } else if let Some((_, name, stamp)) = old.find_unedited(item, |name| was_created(at, name))? {
                    removable.insert(path.with_file_name(name), Some(stamp));
                }
            }
        }
        // A download that will be refused moves nothing.
        let mut needed = (0..).zip(self.manifest.items()).filter(|(at, item)| !item.is_file() && !self.is_skipped(*at));
        let is_blocked = |path: PathBuf| {
            !matches!(removable.get(&path), Some(Some(_)))
                && self.root.symlink_metadata(path).is_ok_and(|it| !it.is_dir())
        };
        if !obstacles.is_empty()
            && let Some((_, item)) = needed.find(|(_, item)| is_blocked(self.layout.local_path(&item.path)))
        {
            return Err(self.in_the_way(Some(item), FOLDER_IS_NEEDED));
        }
        let list = |folder: &Path| self.root.read_dir(folder).into_iter().flatten().flatten();
        for obstacle in obstacles.iter().filter(|path| removable.contains_key(*path)) {
            let tree = Vec::from_iter(removable.range(obstacle.clone()..).take_while(|it| it.0.starts_with(obstacle)));
            // Names are counted, since a file system may list them in another spelling.
            let folders = tree.iter().filter(|(_, stamp)| stamp.is_none());
            let ours = tree.iter().filter(|(path, _)| self.root.symlink_metadata(path).is_ok()).count();
            if folders.flat_map(|(path, _)| list(path)).count() >= ours {
                continue;
            }
            for (path, stamp) in tree.into_iter().rev() {
                self.remove_obstacle(path, *stamp, trash).map_err(|error| self.io_error(None, error))?;
            }
        }
        Ok(())
    }

    /// Returns the path at which an earlier download's item, or a folder above it, is of the wrong kind for this one.
    fn path_blocked_by<'a>(&self, item: &'a Item) -> Option<&'a [FileName]> {
        let items = self.manifest.items();
        (1..=item.path.len()).map(|depth| &item.path[..depth]).find(|path| {
            let is_file = item.is_file() && path.len() == item.path.len();
            let position = items.binary_search_by(|it| it.path.as_slice().cmp(path));
            position.is_ok_and(|at| items[at].is_file() != is_file && !self.is_skipped(at as u32))
        })
    }

    /// Moves a file that still has `stamp` to the trash, or removes an empty folder.
    fn remove_obstacle(&self, path: &Path, stamp: Option<FileStamp>, trash: &mut TrashBatch) -> io::Result<()> {
        let Some(((stamp, folder), name)) = stamp.zip(path.parent()).zip(path.file_name()) else {
            let _ = self.root.remove_dir(path);
            return Ok(());
        };
        match self.root.open_dir(Path::new(".").join(folder)) {
            Ok(parent) if stamp_of(&parent, name).is_ok_and(|now| now == stamp) => {
                trash.take(&parent, name, &self.root_path, path)
            }
            _ => Ok(()),
        }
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
    fn find_unedited(
        &self,
        item: &Item,
        was_created: impl Fn(&OsStr) -> bool,
    ) -> Result<Option<(Dir, OsString, FileStamp)>> {
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return Ok(None) };
        let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) else { return Ok(None) };
        let names = self.possible_names(item).filter(|name| was_created(name));
        let found = self.find_identical_among(names, &parent, item, (size_bytes, root))?;
        Ok(found.map(|(name, _, stamp)| (parent, name, stamp)))
    }
}

fn stamp_of(folder: &Dir, name: &OsStr) -> io::Result<FileStamp> {
    Ok(FileStamp::of(&folder.open(name)?.into_std().metadata()?))
}

/// Gives `new` the name `old` if that file still has `stamp`, and passes the old file to `discard`. Returns whether it did.
fn replace_if_unedited(
    folder: &Dir,
    new: &OsStr,
    old: &OsStr,
    stamp: FileStamp,
    mut discard: impl FnMut(&OsStr) -> io::Result<()>,
) -> io::Result<bool> {
    let is_unedited = |name| stamp_of(folder, name).is_ok_and(|now| now == stamp);
    if !is_unedited(old) {
        return Ok(false);
    }
    if !exchange(folder, new, old)? {
        return discard(old).and_then(|()| rename_no_replace(folder, new, old)).map(|()| true);
    }
    // An editor may have saved between the check and the exchange.
    match is_unedited(new).then(|| discard(new)) {
        Some(Ok(())) => Ok(true),
        failed => exchange(folder, new, old).and(failed.transpose()).map(|_| false),
    }
}

/// Gives `new` the permissions that the user has set on `old`, which was downloaded with the mode `given`.
fn keep_chosen_mode(folder: &Dir, new: &OsStr, old: &OsStr, given: u32) -> io::Result<()> {
    let (chosen, new) = (mode(&folder.open(old)?.into_std().metadata()?) & 0o777, folder.open(new)?.into_std());
    // New content becomes executable only by the download's own option.
    if chosen == given { Ok(()) } else { set_mode(&new, chosen & (mode(&new.metadata()?) | 0o666)) }
}

/// Tells whether a path is one of a download's files under another spelling, which inode numbers do not show everywhere.
struct Spellings<'a> {
    root: &'a Dir,
    in_use: BTreeMap<Vec<u8>, Vec<&'a Path>>,
    listings: BTreeMap<PathBuf, BTreeSet<OsString>>,
}

impl<'a> Spellings<'a> {
    fn new(root: &'a Dir, paths: &'a BTreeSet<PathBuf>) -> Spellings<'a> {
        let mut in_use = BTreeMap::<_, Vec<&Path>>::new();
        paths.iter().for_each(|path| in_use.entry(folded(path)).or_default().push(path));
        Spellings { root, in_use, listings: BTreeMap::new() }
    }

    /// Two spellings are two files only if their folders list both.
    fn is_in_use(&mut self, path: &Path) -> bool {
        let similar = self.in_use.get(&folded(path)).cloned().unwrap_or_default();
        similar.into_iter().any(|other| other == path || !(self.is_listed(other) && self.is_listed(path)))
    }

    fn is_listed(&mut self, path: &Path) -> bool {
        path.ancestors().filter_map(|it| it.parent().zip(it.file_name())).all(|(parent, name)| {
            let read = || {
                self.root
                    .read_dir(Path::new(".").join(parent))
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|entry| entry.file_name())
                    .collect()
            };
            self.listings.entry(parent.to_owned()).or_insert_with(read).contains(name)
        })
    }
}

fn folded(path: &Path) -> Vec<u8> {
    collision_key(&FileName::from(path.as_os_str().as_encoded_bytes().to_vec())).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spelling_is_the_same_file_unless_both_are_listed() {
        let folder = tempfile::tempdir().unwrap();
        let root = Dir::open_ambient_dir(folder.path(), cap_std::ambient_authority()).unwrap();
        let in_use = BTreeSet::from([PathBuf::from("foo.txt")]);
        root.write("FOO.txt", "").unwrap();
        assert!(Spellings::new(&root, &in_use).is_in_use("FOO.txt".as_ref()));
        assert!(!Spellings::new(&root, &in_use).is_in_use("bar.txt".as_ref()));
        root.write("foo.txt", "").unwrap();
        let is_one_file = root.entries().unwrap().count() == 1;
        assert_eq!(Spellings::new(&root, &in_use).is_in_use("FOO.txt".as_ref()), is_one_file);
    }

    #[test]
    fn file_that_is_edited_after_it_was_hashed_is_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let dir = Dir::open_ambient_dir(folder.path(), cap_std::ambient_authority()).unwrap();
        dir.write("a", "old").and_then(|()| dir.write("a (1)", "new")).unwrap();
        let stamp = stamp_of(&dir, "a".as_ref()).unwrap();
        dir.write("a", "edited").unwrap();
        assert!(
            !replace_if_unedited(&dir, "a (1)".as_ref(), "a".as_ref(), stamp, |name| dir.remove_file(name)).unwrap()
        );
        assert_eq!(["a", "a (1)"].map(|name| dir.read_to_string(name).unwrap()), ["edited", "new"]);
    }
}
