//! The files that this device can serve, by manifest.
//!
//! Every chunk group is verified as it is read, so a file is served whatever its metadata says. Changed metadata only
//! tells [`SourceFile::check`] to hash the file again.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::RwLock;
use rockpool_os::file::{PositionedIo, change_mark, is_link_error, next_data_offset};
use rockpool_peer_core::transfer::GROUP_BYTES;
use rockpool_peer_core::{Outboard, ReadFailure, ReadRange, Root, encode_range};

use super::hash::{OutboardFolder, hash_open_file};
use super::walk::{FileStamp, open_regular};

/// One file that can be served.
#[derive(Debug)]
pub struct SourceFile {
    pub path: PathBuf,
    /// The file's metadata at the time it was hashed.
    pub stamp: FileStamp,
    /// The BLAKE3 root of the file's content.
    pub root: Root,
    /// What [`SourceFile::read_change_mark`] gave before an offered file was hashed; otherwise 0.
    pub(crate) change_mark: i64,
    /// Stays empty for a file of one chunk group, which is verified against its root.
    outboard: OnceLock<Arc<Outboard>>,
    /// Set when a read finds other content, which an edit that preserves the metadata would otherwise hide.
    is_suspect: AtomicBool,
}

/// What a file's metadata says about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FileCheck {
    Unchanged,
    /// Only its change time differs: it has another mode or link, or a tool has written it and put its time back.
    Touched,
    /// The file must be hashed again, and now has this metadata.
    MayDiffer(FileStamp),
    /// The file is missing or cannot be read, for this reason.
    Unavailable(String),
}

impl SourceFile {
    /// Creates a source file whose hash tree is loaded or computed on first use.
    pub fn new(path: PathBuf, stamp: FileStamp, root: Root) -> SourceFile {
        SourceFile { path, stamp, root, change_mark: 0, outboard: OnceLock::new(), is_suspect: AtomicBool::new(false) }
    }

    /// Creates a source file with an already computed hash tree.
    pub fn hashed(path: PathBuf, stamp: FileStamp, outboard: Outboard) -> SourceFile {
        let root = outboard.root();
        let is_needed = outboard.size_bytes() > GROUP_BYTES as u64;
        let outboard = if is_needed { OnceLock::from(Arc::new(outboard)) } else { OnceLock::new() };
        SourceFile { outboard, ..SourceFile::new(path, stamp, root) }
    }

    pub(crate) fn read_change_mark(path: &Path) -> i64 {
        path.symlink_metadata().map_or(0, |found| change_mark(&found))
    }

    pub(crate) fn with_change_mark(self, change_mark: i64) -> SourceFile {
        SourceFile { change_mark, ..self }
    }

    /// Returns whether the file still exists with the same metadata.
    pub fn is_unchanged(&self) -> bool {
        std::fs::symlink_metadata(&self.path).is_ok_and(|found| found.is_file() && FileStamp::of(&found) == self.stamp)
    }

    pub(crate) fn check(&self) -> FileCheck {
        match std::fs::symlink_metadata(&self.path) {
            Ok(found) if !found.is_file() => FileCheck::Unavailable("is no longer an ordinary file".into()),
            Ok(found) if FileStamp::of(&found) == self.stamp && !self.is_suspect.load(Ordering::Relaxed) => {
                if change_mark(&found) == self.change_mark {
                    FileCheck::Unchanged
                } else {
                    FileCheck::Touched
                }
            }
            Ok(found) => FileCheck::MayDiffer(FileStamp::of(&found)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => FileCheck::Unavailable("is missing".into()),
            Err(error) => FileCheck::Unavailable(format!("cannot be read: {error}")),
        }
    }

    /// Returns a copy that shares the hash tree.
    pub(crate) fn duplicate(&self) -> SourceFile {
        SourceFile { outboard: self.outboard.clone(), ..SourceFile::new(self.path.clone(), self.stamp, self.root) }
            .with_change_mark(self.change_mark)
    }

    fn open(&self) -> Result<std::fs::File, ReadFailure> {
        open_regular(&self.path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidInput => ReadFailure::SourceChanged,
            // The file was replaced by a symbolic link.
            _ if is_link_error(&error) => ReadFailure::SourceChanged,
            _ => ReadFailure::Failed(error.to_string()),
        })
    }

    fn load_or_compute_outboard(&self, folder: &OutboardFolder) -> Result<&Outboard, ReadFailure> {
        if let Some(outboard) = self.outboard.get() {
            return Ok(outboard.as_ref());
        }
        let outboard = match folder.load(self.root, self.stamp.size_bytes) {
            Some(outboard) => outboard,
            None if self.is_suspect.load(Ordering::Relaxed) => return Err(ReadFailure::SourceChanged),
            None => {
                let hashed = hash_open_file(&self.open()?, self.stamp.size_bytes, |_| true).map_err(read_failure)?;
                let outboard = hashed.filter(|it| it.root() == self.root).ok_or(ReadFailure::SourceChanged)?;
                folder.keep(&outboard);
                outboard
            }
        };
        Ok(self.outboard.get_or_init(|| Arc::new(outboard)).as_ref())
    }
}

/// The local files that serve one manifest.
#[derive(Debug)]
pub struct Source {
    /// The files in manifest order; `None` for folders.
    pub files: Vec<Option<SourceFile>>,
}

impl Source {
    /// Returns whether no file has changed since it was hashed.
    pub fn is_unchanged(&self) -> bool {
        self.files.iter().flatten().all(SourceFile::is_unchanged)
    }

    /// Returns the other paths under which `others` hold these files.
    pub(crate) fn hard_links_in<'a>(&self, others: impl Iterator<Item = &'a Source>) -> Vec<PathBuf> {
        let paths: HashMap<_, _> =
            self.files.iter().flatten().map(|it| ((it.stamp.device, it.stamp.inode), &it.path)).collect();
        let links = others.flat_map(|other| other.files.iter().flatten()).filter(|it| {
            let id = (it.stamp.device, it.stamp.inode);
            // A file that was replaced since has given up its number.
            id.1 != 0
                && paths.get(&id).is_some_and(|path| **path != it.path)
                && it.path.metadata().is_ok_and(|now| rockpool_os::file::device_and_inode(&now) == id)
        });
        links.filter_map(|it| rockpool_os::name::canonicalize(&it.path).ok()).collect()
    }
}

/// The registry of servable files, by manifest root.
#[derive(Debug)]
pub struct Sources {
    folder: OutboardFolder,
    known: RwLock<BTreeMap<Root, Arc<Source>>>,
}

impl Sources {
    pub fn new(folder: OutboardFolder) -> Sources {
        Sources { folder, known: RwLock::new(BTreeMap::new()) }
    }

    /// Returns the on-disk cache of hash trees.
    pub fn folder(&self) -> &OutboardFolder {
        &self.folder
    }

    /// Adds or replaces the files that serve a manifest.
    pub fn share(&self, manifest_root: Root, source: Arc<Source>) {
        self.known.write().insert(manifest_root, source);
    }

    /// Returns whether a manifest can be served.
    pub fn contains(&self, manifest_root: Root) -> bool {
        self.known.read().contains_key(&manifest_root)
    }

    pub(crate) fn get(&self, manifest_root: Root) -> Option<Arc<Source>> {
        self.known.read().get(&manifest_root).cloned()
    }

    pub(crate) fn next_after(&self, last: Option<Root>) -> Option<(Root, Arc<Source>)> {
        let later = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.known.read().range(later).next().map(|(root, source)| (*root, source.clone()))
    }

    pub(crate) fn is_served_from(&self, manifest_root: Root, source: &Arc<Source>) -> bool {
        self.known.read().get(&manifest_root).is_some_and(|it| Arc::ptr_eq(it, source))
    }

    /// Stops serving a manifest.
    pub fn remove(&self, manifest_root: Root) {
        self.known.write().remove(&manifest_root);
    }

    /// Reads a requested range and encodes it as frames. Blocking.
    pub fn read(&self, range: &ReadRange) -> Result<Vec<Bytes>, ReadFailure> {
        let source = self.known.read().get(&range.manifest_root).cloned().ok_or(ReadFailure::SourceChanged)?;
        let file = |position: u32| source.files.get(position as usize).and_then(Option::as_ref);
        // One open file suffices, since a range's pieces are ordered by file.
        let mut open: Option<(u32, std::fs::File)> = None;
        let (current, mut hashing_failure) = (Cell::new(None), None);
        let frames = encode_range(
            range,
            |position| {
                current.set(Some(position));
                file(position)?.load_or_compute_outboard(&self.folder).map_err(|it| hashing_failure = Some(it)).ok()
            },
            |position, offset, buffer| {
                current.set(Some(position));
                if open.as_ref().is_none_or(|(known, _)| *known != position) {
                    let file = file(position).ok_or_else(|| ReadFailure::Failed("no such file".into()))?;
                    open = Some((position, file.open()?));
                }
                let (_, file) = open.as_ref().expect("it was opened above");
                if next_data_offset(file, offset) >= offset.saturating_add(buffer.len() as u64) {
                    buffer.fill(0); // The range is a hole in a sparse file.
                    return Ok(());
                }
                file.read_exact_at(buffer, offset).map_err(read_failure)
            },
        );
        frames.map_err(|failure| hashing_failure.unwrap_or(failure)).inspect_err(|_| {
            current.get().and_then(file).inspect(|file| file.is_suspect.store(true, Ordering::Relaxed));
        })
    }
}

fn read_failure(error: io::Error) -> ReadFailure {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => ReadFailure::SourceChanged,
        _ => ReadFailure::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use rockpool_peer_core::OutboardBuilder;

    use super::*;

    #[test]
    fn only_a_file_of_several_groups_keeps_a_hash_tree() {
        for (size, is_kept) in [(0, false), (GROUP_BYTES, false), (GROUP_BYTES + 1, true)] {
            let mut builder = OutboardBuilder::new();
            builder.update(&vec![1; size]);
            let stamp = FileStamp { size_bytes: size as u64, mtime_ns: 0, inode: 0, device: 0 };
            let file = SourceFile::hashed("a".into(), stamp, builder.finish());
            assert_eq!((file.outboard.get().is_some(), file.root), (is_kept, Root::of(&vec![1; size])));
        }
    }
}
