//! Writes one download to disk: `.part` files next to their targets are filled in any order, then synced and renamed.
//!
//! ```text
//!   to/                            the chosen folder, opened once; nothing is written outside it
//!     photos/                      created when the manifest is known
//!       .rockpool-3f9a01bc-7.part  item 7: preallocated, with chunk groups written at their offsets
//!       a.jpg                      item 6, complete: synced, then renamed
//! ```
//!
//! **Names.** The core has validated the manifest's names, and [`super::layout`] maps them to local ones. Even so, each
//! path component is opened through a handle on its parent (`cap-std`, so no name can escape), and symbolic links are
//! rejected rather than followed.
//!
//! **Modes.** Incomplete files and folders are private to the owner. Before its rename, a file gets the sender's
//! permission bits, minus the umask and, unless allowed, the execute bits. New folders get their modes last.
//!
//! **Nothing is overwritten.** If the target exists with the same content, it stays and the `.part` file is removed. If
//! it differs, the new file is named `name (1).ext`. The rename never replaces, so a file created concurrently survives
//! too. Only unedited files of an earlier download are ever replaced, in `replace`.
//!
//! **Crashes.** [`Download::sync`] runs before a journal is stored, so a journal lists only durable data. Progress in a
//! `.part` file that is missing or short after a crash is dropped ([`Download::audit`] detects this). A file renamed
//! just before the crash is recognized by its content.

mod delete;
mod durability;
mod finished;
mod folders;
mod groups;
mod link;
mod moved;
mod read_back;
mod rename;
mod replace;
mod reuse;
mod write_behind;

use std::collections::{BTreeSet, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cap_std::ambient_authority;
use cap_std::fs::Dir;
use parking_lot::Mutex;
use rockpool_os::file::{mode, set_mode};
use rockpool_os::folder::FileSystem;
use rockpool_peer_core::manifest;
use rockpool_peer_core::transfer::GROUP_BYTES;
use rockpool_peer_core::{
    FileName, Item, ItemKind, Manifest, Outboard, Root, StoreFailure, StorePiece, StoreRange, verify_piece,
};

use self::finished::Finished;
use self::groups::write_groups;
use self::rename::rename_no_replace;
use self::write_behind::WriteBehind;
use super::destination::{Destination, create_target_folder};
use super::error::DiskError;
use super::hash::hash_open_file;
use super::layout::{Layout, RENAME_ATTEMPTS_MAX, RenameReason, numbered_name};
use super::probe::NameRules;
use super::sources::SourceFile;
use super::walk::FileStamp;
use super::{PARTIAL_FILE_PREFIX, PARTIAL_FILE_SUFFIX, modes};

/// Maximum number of large `.part` files kept open between writes.
const OPEN_FILES_MAX: usize = 64;
/// Maximum number of paths listed in a reply.
const PATHS_SHOWN_MAX: usize = 1_000;
/// Disk space that downloads must leave free.
pub(super) const FREE_SPACE_RESERVE_BYTES: u64 = 16 * 1024 * 1024;

type Result<T> = std::result::Result<T, DiskError>;

/// A download's files on disk, shared between worker threads.
#[derive(Debug)]
pub struct Download {
    root: Dir,
    root_path: PathBuf,
    /// Opened with the download, so that its syncs report every error since then.
    file_system: Option<FileSystem>,
    manifest: Arc<Manifest>,
    destination: Destination,
    layout: Layout,
    /// The file system's maximum name length.
    name_bytes_max: usize,
    /// A prefix of the manifest's root hash, used in `.part` file names.
    tag: String,
    write_behind: WriteBehind,
    /// Manifest positions of the items that the user has left out.
    skipped: BTreeSet<u32>,
    state: Mutex<State>,
}

// Earlier releases had it automatically.
impl std::panic::UnwindSafe for Download {}

#[derive(Debug, Default)]
struct State {
    /// Open `.part` files of large items, by manifest position.
    open: HashMap<u32, Arc<File>>,
    /// Unfinished items whose `.part` files have been seen, and must therefore still exist.
    begun: BTreeSet<u32>,
    /// Items written since the last sync.
    unsynced: BTreeSet<u32>,
    /// Complete items whose `finish` is queued.
    expected: Vec<u32>,
    /// The received chunk group hashes of multi-group files, retained for seeding.
    hashes: HashMap<u32, Vec<u8>>,
    finished: Finished,
    /// Folders with entries created or renamed since their last sync, including their ancestors.
    folders: BTreeSet<Vec<FileName>>,
    /// Folders that this download created, and whose modes it therefore sets.
    made: BTreeSet<u32>,
    /// Set once the download is discarded, so that writes in flight create no new `.part` files.
    discarded: bool,
    /// The message of the sync that failed.
    sync_failure: Option<String>,
}

impl Download {
    /// Opens the download's folder, creating it if needed, and probes its naming rules. Leaves no files in it yet.
    pub fn open(to: &Path, manifest: Arc<Manifest>, destination: Destination) -> Result<Download> {
        let root_path = create_target_folder(&destination.target_folder(to))?;
        let root = Dir::open_ambient_dir(&root_path, ambient_authority())
            .map_err(|error| DiskError::from_io(root_path.display().to_string(), error))?;
        let tag = manifest.root().to_string()[..8].to_owned();
        let rules =
            NameRules::probe(&root, &format!("{PARTIAL_FILE_PREFIX}{tag}-names{PARTIAL_FILE_SUFFIX}"), &manifest);
        let rules = NameRules { hidden: destination.hidden, ..rules };
        let layout = Layout::new(&manifest, &rules);
        let name_bytes_max = rules.bytes_max;
        let (write_behind, state) = Default::default();
        let file_system = FileSystem::of(&root);
        Ok(Download {
            root,
            root_path,
            file_system,
            manifest,
            destination,
            layout,
            name_bytes_max,
            tag,
            write_behind,
            skipped: BTreeSet::new(),
            state,
        })
    }

    /// Leaves these items out: they are neither examined nor created.
    pub(crate) fn skipping(self, skipped: BTreeSet<u32>) -> Download {
        Download { skipped, ..self }
    }

    /// Registers the folders that this download created before it was resumed.
    pub fn remember_made(&self, folders: impl IntoIterator<Item = u32>) {
        self.state.lock().made.extend(folders);
    }

    /// Returns the manifest positions of the folders that this download has created.
    pub fn made(&self) -> Vec<u32> {
        self.state.lock().made.iter().copied().collect()
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Checks free space, then creates the folders and preallocates the `.part` files, before any data is requested.
    /// Existing partial data is preserved.
    pub fn prepare(&self) -> Result<()> {
        let mut needed_bytes = 0u64;
        for (position, item) in indexed_files(&self.manifest) {
            if !self.is_wanted(position) {
                continue;
            }
            let allocated = match self.open_parent_folder(item, IfMissing::Skip)? {
                Some(parent) => self.allocated_bytes(&parent, position),
                None => 0,
            };
            needed_bytes = needed_bytes.saturating_add(item.stored_bytes().saturating_sub(allocated));
        }
        let free_bytes = rockpool_os::folder::free_bytes(&self.root).map_err(|error| self.io_error(None, error))?;
        if needed_bytes > 0 && needed_bytes.saturating_add(FREE_SPACE_RESERVE_BYTES) > free_bytes {
            let (folder, reserve_bytes) = (self.root_path.clone(), FREE_SPACE_RESERVE_BYTES);
            return Err(DiskError::Full { folder, needed_bytes, free_bytes, reserve_bytes });
        }
        for (_, item) in
            (0..).zip(self.manifest.items()).filter(|(at, item)| !item.is_file() && !self.skipped.contains(at))
        {
            let parent = self.open_parent_folder(item, IfMissing::Make)?.expect("missing folders are made");
            self.open_subfolder(&parent, &item.path, item, IfMissing::Make)?;
        }
        for (position, item) in indexed_files(&self.manifest) {
            let size_bytes = item.size_bytes();
            // Small files are created when their data arrives, to avoid thousands of empty `.part` files.
            if size_bytes <= GROUP_BYTES as u64 || !self.is_wanted(position) {
                continue;
            }
            let part = self.open_partial_file(position, item)?;
            preallocate(&part, item).map_err(|error| self.io_error(Some(item), error))?;
        }
        Ok(())
    }

    /// Checks one item against the disk: it is complete (`Finished`), has its `.part` file (`Kept`), or has neither
    /// (`Lost`). Hashes complete files in full.
    pub fn audit(&self, position: u32) -> Result<ItemDiskState> {
        let item = self.manifest.items().get(position as usize).filter(|_| !self.skipped.contains(&position));
        let Some(item) = item else { return Ok(ItemDiskState::Lost) };
        let ItemKind::File { size_bytes, root, .. } = item.kind else { return Ok(ItemDiskState::Lost) };
        self.state.lock().begun.remove(&position);
        let Some(parent) = self.open_parent_folder(item, IfMissing::Skip)? else { return Ok(ItemDiskState::Lost) };
        if let Ok(found) = parent.symlink_metadata(self.partial_file_name(position)) {
            return Ok(if found.is_file() && found.len() == size_bytes {
                self.state.lock().begun.insert(position);
                ItemDiskState::Kept
            } else {
                ItemDiskState::Lost
            });
        }
        match self.find_identical_file(&parent, item, size_bytes, root)? {
            Some((name, hashes, _)) => {
                self.add_execute_bits(&parent, &name, item)?;
                self.set_finished(position, item, &name, hashes);
                Ok(ItemDiskState::Finished)
            }
            None => Ok(ItemDiskState::Lost),
        }
    }

    /// Verifies chunk groups and writes them. The error distinguishes bad data from disk failures.
    pub fn store(&self, range: &StoreRange) -> std::result::Result<(), StoreFailure> {
        for piece in &range.pieces {
            let (size_bytes, _) =
                self.manifest.file(piece.file).ok_or_else(|| StoreFailure::Disk("no such file".into()))?;
            verify_piece(piece, size_bytes)?;
        }
        for piece in &range.pieces {
            self.write_piece(piece).map_err(|error| StoreFailure::Disk(error.to_string()))?;
        }
        Ok(())
    }

    fn write_piece(&self, piece: &StorePiece) -> Result<()> {
        self.check_no_sync_failed()?;
        let item = &self.manifest.items()[piece.file as usize];
        let part = self.open_partial_file(piece.file, item)?;
        let offset = piece.range.first * GROUP_BYTES as u64;
        write_groups(&part, offset, &piece.data).map_err(|error| self.io_error(Some(item), error))?;
        if item.size_bytes() >= write_behind::FILE_BYTES_MIN {
            self.write_behind.record_write(&part, offset, piece.data.iter().map(|data| data.len() as u64).sum());
        }
        let mut state = self.state.lock();
        state.unsynced.insert(piece.file);
        if item.size_bytes() > GROUP_BYTES as u64 {
            let length = usize::try_from(item.size_bytes().div_ceil(GROUP_BYTES as u64) * 32).unwrap_or(usize::MAX);
            let kept = state.hashes.entry(piece.file).or_insert_with(|| vec![0; length]);
            let at = usize::try_from(piece.range.first * 32).unwrap_or(usize::MAX);
            for (slot, hash) in kept[at.min(length)..].chunks_exact_mut(32).zip(&piece.hashes) {
                slot.copy_from_slice(hash);
            }
        }
        Ok(())
    }

    /// Syncs complete files and renames them into place; also creates folders and empty files. If the sync fails,
    /// returns only that error.
    pub fn finish(&self, positions: &[u32]) -> Vec<(u32, Result<()>)> {
        self.finish_with_times(positions, &[])
    }

    /// Like [`Download::finish`]. `modified_ns` has a modification time for each position, or 0 if it is unknown.
    pub(crate) fn finish_with_times(&self, positions: &[u32], modified_ns: &[i64]) -> Vec<(u32, Result<()>)> {
        let unsynced: BTreeSet<u32> = {
            let mut state = self.state.lock();
            let expected = std::mem::take(&mut state.expected).into_iter();
            expected.chain(positions.iter().copied()).filter(|position| state.unsynced.remove(position)).collect()
        };
        // Sync the files even if a progress checkpoint did so earlier: a rename must never become durable before the
        // file's data.
        if let Err(error) = self.sync_partial_files(&unsynced) {
            let first = positions.first().copied().unwrap_or_default();
            return vec![(first, Err(error))];
        }
        let times = modified_ns.iter().copied().chain(std::iter::repeat(0));
        positions.iter().zip(times).map(|(position, time)| (*position, self.finish_item(*position, time))).collect()
    }

    fn finish_item(&self, position: u32, modified_ns: i64) -> Result<()> {
        let Some(item) = self.manifest.items().get(position as usize) else {
            return Err(self.in_the_way(None, "no such item in the manifest"));
        };
        if !self.is_wanted(position) {
            return Ok(());
        }
        let parent = self.open_folder_for_writing(position, item)?;
        let name = self.layout.local_name(&item.path);
        let ItemKind::File { size_bytes, root, .. } = item.kind else {
            self.open_subfolder(&parent, &item.path, item, IfMissing::Make)?;
            self.set_finished(position, item, name, None);
            return Ok(());
        };
        let part = self.open_partial_file(position, item)?;
        part.set_len(size_bytes).map_err(|error| self.io_error(Some(item), error))?;
        if let Some((existing, hashes, _)) = self.find_identical_file(&parent, item, size_bytes, root)? {
            parent.remove_file(self.partial_file_name(position)).map_err(|error| self.io_error(Some(item), error))?;
            self.add_execute_bits(&parent, &existing, item)?;
            self.set_finished(position, item, &existing, hashes);
            return Ok(());
        }
        set_mode(&part, self.final_mode(item)).map_err(|error| self.io_error(Some(item), error))?;
        self.mark_as_downloaded(&parent, position).map_err(|error| self.io_error(Some(item), error))?;
        modes::set_modified(&part, modified_ns);
        drop(part);
        let part_name = self.partial_file_name(position);
        for attempt in 0..=RENAME_ATTEMPTS_MAX {
            let name = numbered_name(name, attempt, self.name_bytes_max);
            match rename_no_replace(&parent, part_name.as_ref(), &name) {
                Ok(()) => {
                    self.set_finished(position, item, &name, None);
                    return Ok(());
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(self.io_error(Some(item), error)),
            }
        }
        Err(self.in_the_way(Some(item), "it exists, with other content, under every name that was tried"))
    }

    /// Returns the final permission bits for a downloaded file.
    fn final_mode(&self, item: &Item) -> u32 {
        let taken = if self.destination.executable { 0 } else { 0o111 };
        modes::downloaded_file_mode(item.mode() & !taken)
    }

    /// Has a system without execute bits ask before it runs the file, unless `--executable` was given.
    fn mark_as_downloaded(&self, parent: &Dir, position: u32) -> io::Result<()> {
        match self.destination.executable {
            true => Ok(()),
            false => rockpool_os::folder::mark_as_downloaded(parent, self.partial_file_name(position).as_ref()),
        }
    }

    /// Adds execute bits to an identical existing file if `--executable` was given. Existing files otherwise keep their
    /// mode.
    fn add_execute_bits(&self, parent: &Dir, name: &OsStr, item: &Item) -> Result<()> {
        if !self.destination.executable || !item.is_executable() {
            return Ok(());
        }
        let set = || {
            let file = parent.open(name)?.into_std();
            let (is, wanted) = (mode(&file.metadata()?), self.final_mode(item) & 0o111);
            if is & wanted == wanted { Ok(()) } else { set_mode(&file, is | wanted) }
        };
        set().map_err(|error| self.io_error(Some(item), error))
    }

    /// Sets the modes of the folders that this download created, deepest first, since a parent's mode may block access
    /// to its children.
    pub fn set_folder_modes(&self) -> Result<()> {
        for position in self.made().into_iter().rev() {
            let Some(item) = self.manifest.items().get(position as usize) else { continue };
            let Some(parent) = self.open_parent_folder(item, IfMissing::Skip)? else { continue };
            let Some(folder) = self.open_subfolder(&parent, &item.path, item, IfMissing::Skip)? else { continue };
            let set = rockpool_os::folder::set_mode(&folder, modes::downloaded_folder_mode(item.mode()));
            set.map_err(|error| self.io_error(Some(item), error))?;
        }
        Ok(())
    }

    /// Removes the `.part` files of an abandoned download. Finished files stay.
    pub fn discard(&self) {
        {
            let mut state = self.state.lock();
            state.open.clear();
            state.begun.clear();
            state.discarded = true;
        }
        for (position, item) in indexed_files(&self.manifest) {
            if let Ok(Some(parent)) = self.open_parent_folder(item, IfMissing::Skip) {
                let _ = parent.remove_file(self.partial_file_name(position));
            }
        }
        self.end_folder_privacy();
        if self.destination.folder.is_some() {
            // Remove the download's own subfolder too, if it is empty.
            let _ = std::fs::remove_dir(&self.root_path);
        }
    }

    /// Returns a complete download's files for seeding, or `None` if one is missing or has the wrong size.
    pub fn sources(&self) -> Option<Vec<Option<SourceFile>>> {
        let mut hashes = std::mem::take(&mut self.state.lock().hashes);
        let mut files = Vec::with_capacity(self.manifest.items().len());
        for (position, item) in self.manifest.items().iter().enumerate() {
            let position = u32::try_from(position).expect("manifests bound their items");
            let ItemKind::File { size_bytes, root, .. } = item.kind else {
                files.push(None);
                continue;
            };
            // The copy has no spare capacity.
            let path = self.root_path.join(self.finished_path(position)?).as_path().to_owned();
            let stamp = FileStamp::of(&std::fs::symlink_metadata(&path).ok()?);
            if stamp.size_bytes != size_bytes {
                return None;
            }
            let outboard =
                hashes.remove(&position).and_then(|hashes| Outboard::new(size_bytes, root, hashes.into()).ok());
            files.push(Some(match outboard {
                Some(outboard) => SourceFile::hashed(path, stamp, outboard),
                None => SourceFile::new(path, stamp, root),
            }));
        }
        Some(files)
    }

    /// Like [`Download::sources`], for an unfinished download. A file that it lacks gets a path that does not exist.
    pub(crate) fn sources_so_far(&self) -> Vec<Option<SourceFile>> {
        let file = |(position, _)| {
            let (size_bytes, root) = self.manifest.file(position)?;
            let path = self.root_path.join(self.finished_path(position).unwrap_or_else(|| ".missing".into()));
            let unknown = FileStamp { size_bytes, mtime_ns: 0, inode: 0, device: 0 };
            let stamp = path.symlink_metadata().map_or(unknown, |it| FileStamp::of(&it));
            Some(SourceFile::new(path, stamp, root))
        };
        (0..).zip(self.manifest.items()).map(file).collect()
    }

    /// Returns the download's top-level paths on disk, up to `PATHS_SHOWN_MAX`.
    pub fn top_paths(&self) -> Vec<PathBuf> {
        if self.destination.folder.is_some() {
            return vec![PathBuf::from(self.root_path.to_string_lossy().into_owned())];
        }
        let mut tops = BTreeSet::new();
        for (_, path) in self.finished_paths() {
            tops.extend(path.iter().next().map(|top| self.display_path(Path::new(top))));
        }
        tops.into_iter().take(PATHS_SHOWN_MAX).collect()
    }

    /// Returns the renamed items: the local path, the offered path for display, and the reason.
    pub fn renamed(&self) -> Vec<(PathBuf, String, RenameReason)> {
        let changed = self.layout.renamed_paths().map(|(path, why)| (self.layout.local_path(path), path, why));
        let taken = self.finished_paths().filter_map(|(position, stored)| {
            let item = self.manifest.items().get(position as usize)?;
            (self.layout.local_path(&item.path) != stored).then_some((
                stored,
                item.path.as_slice(),
                RenameReason::Taken,
            ))
        });
        let renamed = changed.chain(taken).take(PATHS_SHOWN_MAX);
        renamed.map(|(stored, path, why)| (self.display_path(&stored), manifest::format_path(path), why)).collect()
    }

    /// Returns the absolute form of a path in the download's folder, converted lossily to UTF-8 for replies.
    fn display_path(&self, path: &Path) -> PathBuf {
        PathBuf::from(self.root_path.join(path).to_string_lossy().into_owned())
    }

    fn is_wanted(&self, position: u32) -> bool {
        !self.skipped.contains(&position) && !self.is_finished(position)
    }

    fn partial_file_name(&self, position: u32) -> String {
        format!("{PARTIAL_FILE_PREFIX}{}-{position}{PARTIAL_FILE_SUFFIX}", self.tag)
    }

    /// Opens or creates an item's `.part` file.
    fn open_partial_file(&self, position: u32, item: &Item) -> Result<Arc<File>> {
        if let Some(open) = self.state.lock().open.get(&position) {
            return Ok(open.clone());
        }
        let parent = self.open_folder_for_writing(position, item)?;
        let name = self.partial_file_name(position);
        if parent.symlink_metadata(&name).is_ok_and(|found| !found.is_file()) {
            return Err(self.in_the_way(Some(item), "its .part path is not a regular file"));
        }
        let part = rockpool_os::folder::open_or_create_file(&parent, name.as_ref());
        let part = Arc::new(part.map_err(|error| self.io_error(Some(item), error))?);
        if self.state.lock().discarded {
            let _ = parent.remove_file(&name);
            return Err(self.in_the_way(Some(item), "the download was discarded"));
        }
        self.state.lock().begun.insert(position);
        if item.size_bytes() > GROUP_BYTES as u64 {
            let mut state = self.state.lock();
            if state.open.len() >= OPEN_FILES_MAX {
                state.open.clear();
            }
            state.open.insert(position, part.clone());
        }
        Ok(part)
    }

    /// Returns the disk space already allocated to a `.part` file.
    fn allocated_bytes(&self, parent: &Dir, position: u32) -> u64 {
        rockpool_os::folder::allocated_bytes(parent, self.partial_file_name(position).as_ref()).unwrap_or(0)
    }

    /// Finds an existing file with this content under the item's name or a numbered variant. Returns its name, its hash
    /// tree, and its metadata from before the hashing.
    fn find_identical_file(
        &self,
        parent: &Dir,
        item: &Item,
        size_bytes: u64,
        root: Root,
    ) -> Result<Option<(OsString, Option<Outboard>, FileStamp)>> {
        self.find_identical_among(self.possible_names(item), parent, item, (size_bytes, root))
    }

    /// Returns the item's name, followed by its numbered variants.
    fn possible_names(&self, item: &Item) -> impl Iterator<Item = OsString> {
        (0..=RENAME_ATTEMPTS_MAX)
            .map(|attempt| numbered_name(self.layout.local_name(&item.path), attempt, self.name_bytes_max))
    }

    /// Like [`Download::find_identical_file`], for these names up to the first that is free.
    fn find_identical_among(
        &self,
        names: impl IntoIterator<Item = OsString>,
        parent: &Dir,
        item: &Item,
        (size_bytes, root): (u64, Root),
    ) -> Result<Option<(OsString, Option<Outboard>, FileStamp)>> {
        for name in names {
            match parent.symlink_metadata(&name) {
                Ok(found) if found.is_file() && found.len() == size_bytes => {
                    let file = parent.open(&name).map_err(|error| self.io_error(Some(item), error))?;
                    let file = file.into_std();
                    let stamp = FileStamp::of(&file.metadata().map_err(|error| self.io_error(Some(item), error))?);
                    let outboard = hash_open_file(&file, size_bytes, |_| true);
                    match outboard.map_err(|error| self.io_error(Some(item), error))? {
                        Some(outboard) if outboard.root() == root && stamp.size_bytes == size_bytes => {
                            return Ok(Some((name, Some(outboard), stamp)));
                        }
                        _ => {}
                    }
                }
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(self.io_error(Some(item), error)),
            }
        }
        Ok(None)
    }

    fn io_error(&self, item: Option<&Item>, error: io::Error) -> DiskError {
        match error.kind() {
            io::ErrorKind::NotFound => self.moved_error(item),
            _ => DiskError::from_io(self.item_path_for_error(item), error),
        }
    }

    fn in_the_way(&self, item: Option<&Item>, why: &str) -> DiskError {
        DiskError::InTheWay { path: self.item_path_for_error(item), why: why.into() }
    }

    fn item_path_for_error(&self, item: Option<&Item>) -> String {
        item.map_or_else(|| self.root_path.display().to_string(), Item::display_path)
    }
}

/// The on-disk state of one file of a resumed download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemDiskState {
    /// The file is complete and has its final name.
    Finished,
    /// The file's `.part` file exists with the right size.
    Kept,
    /// Neither the file nor its `.part` file exists.
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Make,
    Skip,
}

fn indexed_files(manifest: &Manifest) -> impl Iterator<Item = (u32, &Item)> {
    let numbered = (0u32..).zip(manifest.items());
    numbered.filter(|(_, item)| matches!(item.kind, ItemKind::File { .. }))
}

/// Preallocates the whole file. For a sparse file, or without `fallocate` support, only sets the length, so a full disk
/// is detected later.
fn preallocate(part: &File, item: &Item) -> io::Result<()> {
    let size_bytes = item.size_bytes();
    if part.metadata()?.len() == size_bytes {
        return Ok(());
    }
    if item.stored_bytes() < size_bytes {
        return part.set_len(size_bytes);
    }
    rockpool_os::file::preallocate(part, size_bytes)
}
