//! The trash: files that the program has replaced or removed, until newer ones push them out. Everything here blocks.
//!
//! ```text
//!   trash/17/about.json     where the files were, and why they went
//!   trash/17/files/...      the files, by their paths below that folder
//! ```
//!
//! Size and number bound it, not age, so a wrong clock deletes nothing.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cap_std::ambient_authority;
use cap_std::fs::{Dir, OpenOptions};
use rockpool_os::folder;
use rockpool_peer_core::EntryId;
use rockpool_peer_core::names::sanitize_path;
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

use super::layout::{RENAME_ATTEMPTS_MAX, numbered_name};
use super::receive::FREE_SPACE_RESERVE_BYTES;

/// An item is deleted once the newer ones of its kind exceed either limit. So the newest stays, whatever its size.
const NEWER_BYTES_MAX: u64 = 2 << 30;
const NEWER_ITEMS_MAX: usize = 1_000;
/// The space counted for each file besides its content.
const FILE_OVERHEAD_BYTES: u64 = 4_096;
const COPY_BLOCK_BYTES: u64 = 64 * 1024;

/// What an item held. Each kind has its own limits, so that a busy mirror pushes out none of the user's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TrashKind {
    /// Files of an earlier download.
    #[default]
    Replaced,
    /// Copies in the home: mirrored offers, and what was sent from a pipe or the page.
    Copy,
}

/// The files that one operation has removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TrashItem {
    pub(crate) number: u64,
    pub(crate) kind: TrashKind,
    pub(crate) at_ms: u64,
    /// The folder that held the files; empty if that is unknown.
    pub(crate) from: String,
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    /// The path of one of the files, for display.
    pub(crate) first: String,
    /// The entry that offered a mirrored copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    offer: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Trash {
    folder: PathBuf,
}

/// An item that is being filled. It is created with its first file.
pub(crate) struct TrashBatch {
    trash: Trash,
    item: Option<TrashItem>,
}

impl Trash {
    pub(crate) fn of_home(home: &Path) -> Trash {
        Trash { folder: home.join("trash") }
    }

    pub(crate) fn batch(&self) -> TrashBatch {
        TrashBatch { trash: self.clone(), item: None }
    }

    /// Takes a whole folder of the home.
    pub(crate) fn take_copy(&self, folder: &Path) -> io::Result<()> {
        self.take_mirrored(folder, None, u64::MAX)
    }

    /// Like [`Trash::take_copy`], but returns whether any file went.
    pub(crate) fn take_any(&self, folder: &Path) -> io::Result<bool> {
        let has_files = !list_files(folder)?.is_empty();
        self.take_copy(folder).map(|()| has_files)
    }

    /// Takes a mirror's folder. Its earlier ones stay only within the mirror's own limit, which the user has fitted to the disk.
    pub(crate) fn take_mirrored(&self, folder: &Path, offer: Option<EntryId>, limit_bytes: u64) -> io::Result<()> {
        if list_files(folder)?.is_empty() {
            return remove_tree(folder);
        }
        let item = TrashItem { offer: offer.map(|id| id.to_string()), ..self.create_item(TrashKind::Copy, folder)? };
        if rockpool_os::rename(folder, self.files_path(item.number)).is_err() {
            // The folder is on another disk.
            move_tree(folder, &self.files_path(item.number), Moving::ByRename)?;
            remove_tree(folder)?;
        }
        self.finish_item(item)?;
        self.prune(limit_bytes, |item| Path::new(&item.from).parent() == folder.parent())
    }

    /// Returns the offers that came from this mirror, with their folders.
    pub(crate) fn mirrored_offers(&self, mirror: &Path) -> BTreeMap<EntryId, PathBuf> {
        let items =
            self.items().unwrap_or_default().into_iter().filter(|item| Path::new(&item.from).starts_with(mirror));
        items.filter_map(|item| Some((item.offer?.parse().ok()?, item.from.into()))).collect()
    }

    /// Returns the items, oldest first.
    pub(crate) fn items(&self) -> io::Result<Vec<TrashItem>> {
        let read = |number| {
            let stored = fs::read(self.item_path(number).join("about.json")).ok();
            let item =
                TrashItem { number, ..stored.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default() };
            // A crash may have come before the count, or may have damaged the description.
            if item.files == 0 { self.counted(item) } else { Ok(item) }
        };
        self.numbers()?.into_iter().map(read).filter(|item| !item.as_ref().is_ok_and(|it| it.files == 0)).collect()
    }

    /// Returns an item's files with their sizes.
    pub(crate) fn files(&self, number: u64) -> io::Result<Vec<(PathBuf, u64)>> {
        list_files(&self.files_path(number))
    }

    /// Moves an item's files into `to`, under numbered names where others are in the way. Returns their paths.
    pub(crate) fn restore(&self, number: u64, to: &Path) -> io::Result<Vec<PathBuf>> {
        // A mirror's file may be a link to one that it still holds, which the user's edits must not reach.
        let is_users =
            self.items()?.iter().any(|it| it.number == number && it.kind == TrashKind::Replaced && !it.from.is_empty());
        let restored =
            move_tree(&self.files_path(number), to, if is_users { Moving::ByRename } else { Moving::ByCopy })?;
        self.delete(number).map(|()| restored)
    }

    pub(crate) fn delete(&self, number: u64) -> io::Result<()> {
        // The newest item's folder stays, so that its number never names other files.
        if self.numbers()?.last() == Some(&number) {
            remove_tree(&self.files_path(number))?;
            return fs::write(self.item_path(number).join("about.json"), "{}");
        }
        remove_tree(&self.item_path(number))
    }

    /// Deletes the items that came from `folder` or from below it.
    pub(crate) fn delete_from(&self, folder: &Path) -> io::Result<()> {
        self.items_from(folder)?.try_for_each(|item| self.delete(item.number))
    }

    pub(crate) fn items_from(&self, folder: &Path) -> io::Result<impl Iterator<Item = TrashItem>> {
        Ok(self.items()?.into_iter().filter(move |item| Path::new(&item.from).starts_with(folder)))
    }

    fn item_path(&self, number: u64) -> PathBuf {
        self.folder.join(number.to_string())
    }

    fn files_path(&self, number: u64) -> PathBuf {
        self.item_path(number).join("files")
    }

    fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers =
            Vec::from_iter(entries(&self.folder)?.iter().filter_map(|it| it.file_name().to_str()?.parse::<u64>().ok()));
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn create_item(&self, kind: TrashKind, from: &Path) -> io::Result<TrashItem> {
        rockpool_os::private::folder_builder().recursive(true).create(&self.folder)?;
        let _turn = folder::lock(&self.folder)?;
        let last = self.numbers()?.pop().unwrap_or(0);
        let at_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
        let (number, from) = (last.saturating_add(1), from.to_str().unwrap_or_default().to_owned());
        let item = TrashItem { number, kind, at_ms, from, ..TrashItem::default() };
        fs::create_dir(self.item_path(number))?;
        if fs::read(self.item_path(last).join("about.json")).is_ok_and(|about| about == b"{}") {
            self.delete(last)?;
        }
        self.describe(&item)?;
        folder::sync_path(&self.folder).map(|()| item)
    }

    fn describe(&self, item: &TrashItem) -> io::Result<()> {
        let path = self.item_path(item.number);
        let mut file = File::create(path.join("about.new"))?;
        file.write_all(&serde_json::to_vec(item)?).and_then(|()| file.sync_all())?;
        rockpool_os::rename(path.join("about.new"), path.join("about.json")).and_then(|()| folder::sync_path(&path))
    }

    fn counted(&self, item: TrashItem) -> io::Result<TrashItem> {
        let files = self.files(item.number)?;
        let first =
            files.first().map(|(path, _)| sanitize_path(path.as_os_str().as_encoded_bytes())).unwrap_or_default();
        Ok(TrashItem { files: files.len() as u64, bytes: files.iter().map(|(_, bytes)| bytes).sum(), first, ..item })
    }

    /// Records an item's size, and deletes the older items that it pushes out.
    fn finish_item(&self, item: TrashItem) -> io::Result<TrashItem> {
        let item = self.counted(item)?;
        if item.files == 0 {
            return self.delete(item.number).map(|()| item);
        }
        self.describe(&item)?;
        self.prune(NEWER_BYTES_MAX, |old| old.kind == item.kind)?;
        Ok(item)
    }

    fn prune(&self, newer_bytes_max: u64, counts: impl Fn(&&TrashItem) -> bool) -> io::Result<()> {
        let mut newer_bytes = 0u64;
        for (newer_items, old) in self.items()?.iter().rev().filter(counts).enumerate() {
            if newer_items >= NEWER_ITEMS_MAX || newer_bytes > newer_bytes_max {
                self.delete(old.number)?;
            }
            newer_bytes =
                newer_bytes.saturating_add(old.bytes).saturating_add(old.files.saturating_mul(FILE_OVERHEAD_BYTES));
        }
        Ok(())
    }
}

impl TrashBatch {
    /// Takes the file `name` in `parent`, to be restored as `path` below `root`. A batch has one root.
    pub(super) fn take(&mut self, parent: &Dir, name: &OsStr, root: &Path, path: &Path) -> io::Result<()> {
        let mut take = || {
            let number = match &self.item {
                Some(item) => item.number,
                None => self.item.insert(self.trash.create_item(TrashKind::Replaced, root)?).number,
            };
            move_file(parent, name, &self.trash.files_path(number).join(path), Moving::ByRename).map(drop)
        };
        take().map_err(|error: io::Error| {
            io::Error::other(format!(
                "the old file stays, as it cannot go to the trash: {error}. Free some space on the home's disk, \
                 or run: rockpool trash empty"
            ))
        })
    }

    /// Returns the sentence for the user, if any file was taken.
    pub(crate) fn finish(self) -> Option<String> {
        let item = self.item?;
        let (number, from) = (item.number, sanitize_path(item.from.as_bytes()));
        let what = match self.trash.finish_item(item) {
            Ok(TrashItem { files: 0, .. }) => return None,
            Ok(TrashItem { files: 1, first, .. }) => format!("the earlier {first}"),
            Ok(TrashItem { files, first, .. }) => format!("{files} earlier files, such as {first},"),
            Err(_) => "earlier files".into(),
        };
        Some(format!("{what} in {from} went to the trash. To restore: rockpool trash restore {number}"))
    }
}

/// Returns a folder's entries; none if it does not exist.
fn entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read?.collect(),
    }
}

/// Returns the relative paths and the sizes of the files below `root`, in order. Links are not followed.
fn list_files(root: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let (mut files, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(folder) = folders.pop() {
        for entry in entries(&root.join(&folder))? {
            match entry.metadata()? {
                found if found.is_dir() => folders.push(folder.join(entry.file_name())),
                found => files.push((folder.join(entry.file_name()), found.len())),
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Removes a folder of the home, if it exists.
pub(crate) fn remove_tree(root: &Path) -> io::Result<()> {
    match fs::remove_dir_all(root).or_else(|_| make_writable(root).and_then(|()| fs::remove_dir_all(root))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Earlier releases gave folders their sender's modes, which may forbid changes.
fn make_writable(root: &Path) -> io::Result<()> {
    // Some file systems have no modes.
    let _ = folder::set_mode(&Dir::open_ambient_dir(root, ambient_authority())?, 0o700);
    entries(root)?
        .iter()
        .filter(|it| it.file_type().is_ok_and(|it| it.is_dir()))
        .try_for_each(|it| make_writable(&it.path()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Moving {
    /// Copies only to another disk.
    ByRename,
    ByCopy,
}

fn move_tree(from: &Path, to: &Path, how: Moving) -> io::Result<Vec<PathBuf>> {
    make_writable(from)?;
    let source = Dir::open_ambient_dir(from, ambient_authority())?;
    list_files(from)?
        .iter()
        .map(|(path, _)| move_file(&source, path.as_os_str(), &around_files(to, path), how))
        .collect()
}

/// Joins `path` to `root`, with a numbered name for each folder whose place a file has taken.
fn around_files(root: &Path, path: &Path) -> PathBuf {
    let folder = path.parent().into_iter().flatten().fold(root.to_owned(), |above, name| {
        (0..=RENAME_ATTEMPTS_MAX)
            .map(|attempt| above.join(numbered_name(name, attempt, FILE_NAME_BYTES_MAX)))
            .find(|it| it.is_dir() || it.symlink_metadata().is_err())
            .unwrap_or_else(|| above.join(name))
    });
    folder.join(path.file_name().unwrap_or_default())
}

/// Moves a file to `target` or a numbered name beside it, also on another disk. Returns the new path.
fn move_file(from: &Dir, name: &OsStr, target: &Path, how: Moving) -> io::Result<PathBuf> {
    let (parent, wanted) = target.parent().zip(target.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(parent)?;
    let to = Dir::open_ambient_dir(parent, ambient_authority())?;
    for attempt in 0..=RENAME_ATTEMPTS_MAX {
        // An empty file claims the name, so that nothing is overwritten.
        let new_name = numbered_name(wanted, attempt, FILE_NAME_BYTES_MAX);
        match to.open_with(&new_name, OpenOptions::new().write(true).create_new(true)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            claimed => drop(claimed?),
        }
        if how == Moving::ByRename && rockpool_os::retry_while_held(|| from.rename(name, &to, &new_name)).is_ok() {
            return Ok(parent.join(new_name));
        }
        let moved = copy_durably(from, name, &to, &new_name).and_then(|()| from.remove_file(name));
        return moved.inspect_err(|_| drop(to.remove_file(&new_name))).map(|()| parent.join(new_name));
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

fn copy_durably(from: &Dir, name: &OsStr, to: &Dir, new_name: &OsStr) -> io::Result<()> {
    let mut source = from.open(name)?.into_std();
    let before = source.metadata()?;
    if folder::free_bytes(to)? < before.len().saturating_add(FREE_SPACE_RESERVE_BYTES) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let mut copy = to.open_with(new_name, OpenOptions::new().write(true))?.into_std();
    // Some file systems store no modes or times.
    let _ = copy.set_permissions(before.permissions());
    let mut block = Vec::new();
    while (&mut source).take(COPY_BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        // A sparse file stays sparse.
        if block.iter().all(|byte| *byte == 0) {
            copy.seek_relative(block.len() as i64)?
        } else {
            copy.write_all(&block)?
        }
        block.clear();
    }
    copy.set_len(before.len())?;
    let _ = before.modified().and_then(|time| copy.set_modified(time));
    copy.sync_all().and_then(|()| folder::sync(to))?;
    let after = from.open(name)?.into_std().metadata()?;
    match (after.len(), after.modified().ok()) == (before.len(), before.modified().ok()) {
        true => Ok(()),
        false => Err(io::Error::other("it was changed meanwhile")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Puts a sparse file into the trash as a download does.
    fn discard(trash: &Trash, folder: &Path, name: &str, bytes: u64) {
        File::create(folder.join(name)).unwrap().set_len(bytes).unwrap();
        let (mut batch, parent) = (trash.batch(), Dir::open_ambient_dir(folder, ambient_authority()).unwrap());
        batch.take(&parent, name.as_ref(), folder, name.as_ref()).unwrap();
        assert!(batch.finish().unwrap().contains(name) && !folder.join(name).exists());
    }

    fn names(trash: &Trash) -> Vec<String> {
        trash.items().unwrap().into_iter().map(|item| item.first).collect()
    }

    #[test]
    fn only_enough_newer_files_of_the_same_kind_push_an_item_out() {
        let home = tempfile::tempdir().unwrap();
        let (home, trash) = (home.path(), Trash::of_home(home.path()));
        discard(&trash, home, "old", 1);
        fs::create_dir(home.join("mirror")).unwrap();
        File::create(home.join("mirror/film")).unwrap().set_len(NEWER_BYTES_MAX).unwrap();
        trash.take_copy(&home.join("mirror")).unwrap();
        assert_eq!(names(&trash), ["old", "film"]);
        discard(&trash, home, "huge", NEWER_BYTES_MAX);
        discard(&trash, home, "small", 1);
        assert_eq!(names(&trash), ["film", "huge", "small"]);
    }

    #[test]
    fn mirror_fills_the_trash_only_to_its_own_limit() {
        let home = tempfile::tempdir().unwrap();
        let trash = Trash::of_home(home.path());
        for name in ["a", "b", "c"] {
            let folder = home.path().join("mirror").join(name);
            fs::create_dir_all(&folder).unwrap();
            File::create(folder.join(name)).unwrap().set_len(15_000_000).unwrap();
            trash.take_mirrored(&folder, None, 20_000_000).unwrap();
        }
        assert_eq!(names(&trash), ["b", "c"]);
    }

    #[test]
    fn restoring_overwrites_nothing_and_numbers_are_not_reused() {
        let home = tempfile::tempdir().unwrap();
        let (home, trash) = (home.path(), Trash::of_home(home.path()));
        discard(&trash, home, "a.txt", 3);
        fs::write(home.join("a.txt"), "newer").unwrap();
        fs::write(home.join("trash/1/about.json"), "damaged").unwrap();
        assert_eq!(names(&trash), ["a.txt"]);
        assert_eq!(trash.restore(1, home).unwrap(), [home.join("a (1).txt")]);
        assert_eq!((fs::read(home.join("a.txt")).unwrap(), names(&trash).len()), (b"newer".to_vec(), 0));
        discard(&trash, home, "b", 1);
        assert_eq!(trash.numbers().unwrap(), [2]);
    }
}
