//! Reading what is to be offered: each file once, on all cores, into its hash tree.
//!
//! Files are hashed side by side, and so are the parts of a large one: a group's hash depends on its bytes and its place alone.
//!
//! A hash tree that was computed before is used again while size, time and inode are the same. What is cached is not
//! believed: group hashes that do not lead to the remembered root are computed anew, and the sender compares every group
//! with its hash once more when it sends.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use rayon::prelude::*;
use rockpool_peer_core::transfer::GROUP_BYTES;
use rockpool_peer_core::{Outboard, OutboardBuilder, Root};
use rustix::fs::SeekFrom;

use super::walk::{FileStamp, Found, WalkError, open_regular};

/// Bytes read at a time: whole groups, and few enough to be hashed while they are in the processor's cache.
const READ_BYTES: usize = 256 * 1024;
/// Bytes that one core hashes in a row: whole groups, and enough that a turning disk reads more than it seeks.
const PART_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that the cores share at a time, so that they read near each other.
const STRIPE_BYTES: usize = 16 * PART_BYTES;
/// Files smaller than this have no outboard on disk: hashing them is as fast as reading it.
const KEPT_SIZE_BYTES_MIN: u64 = 1024 * 1024;

/// How far hashing is. Shared with whoever shows it.
#[derive(Debug, Default)]
pub struct HashProgress {
    /// Set to stop.
    pub cancelled: AtomicBool,
    /// Bytes read.
    pub done_bytes: AtomicU64,
    /// Files read.
    pub done_files: AtomicU64,
}

/// Remembers the roots of files seen before.
pub trait RootCache: Sync {
    /// The root of the file at `path` when it looked like `stamp`, and its bytes in groups of zeros.
    fn root(&self, path: &Path, stamp: &FileStamp) -> Option<(Root, u64)>;
}

/// A file with its hash tree.
#[derive(Debug)]
pub struct Hashed {
    /// The file as the walk found it.
    pub found: Found,
    /// `None` for a folder.
    pub outboard: Option<Outboard>,
    /// Bytes of it in groups that are all zeros.
    pub zero_bytes: u64,
}

/// The folder of outboards.
#[derive(Clone, Debug)]
pub struct OutboardFolder {
    path: PathBuf,
}

impl OutboardFolder {
    /// Makes the folder if need be.
    pub fn open(path: PathBuf) -> io::Result<OutboardFolder> {
        fs::create_dir_all(&path)?;
        Ok(OutboardFolder { path })
    }

    /// The outboard of a file with this root, if there is a sound one.
    pub fn load(&self, root: Root, size_bytes: u64) -> Option<Outboard> {
        let hashes = fs::read(self.path.join(root.to_string())).ok()?;
        Outboard::new(size_bytes, root, Bytes::from(hashes)).ok()
    }

    /// Keeps an outboard. It need not survive a crash: what is missing or damaged is computed again.
    pub fn keep(&self, outboard: &Outboard) {
        if outboard.size_bytes() < KEPT_SIZE_BYTES_MIN {
            return;
        }
        let path = self.path.join(outboard.root().to_string());
        let neighbour = path.with_extension("new");
        let kept = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&neighbour)
            .and_then(|mut file| file.write_all(outboard.group_hashes()))
            .and_then(|()| fs::rename(&neighbour, &path));
        if let Err(error) = kept {
            tracing::warn!(%error, path = %path.display(), "an outboard could not be kept; the file will be read again");
        }
    }
}

/// Hashes files, several at a time. The order stays.
pub fn hash_files(
    found: Vec<Found>,
    cache: &dyn RootCache,
    folder: &OutboardFolder,
    progress: &HashProgress,
) -> Result<Vec<Hashed>, WalkError> {
    let hashed = found.into_par_iter().map(|found| {
        let Some(stamp) = found.stamp else {
            return Ok(Hashed { found, outboard: None, zero_bytes: 0 });
        };
        let known = cache.root(&found.path, &stamp);
        let known = known.and_then(|(root, zeros)| Some((folder.load(root, stamp.size_bytes)?, zeros)));
        let (outboard, zero_bytes) = match known {
            Some(known) => {
                progress.done_bytes.fetch_add(stamp.size_bytes, Ordering::Relaxed);
                known
            }
            None => {
                let outboard = hash_file(&found.path, &stamp, progress)?;
                folder.keep(&outboard);
                let zero_bytes = outboard.zero_bytes();
                (outboard, zero_bytes)
            }
        };
        progress.done_files.fetch_add(1, Ordering::Relaxed);
        Ok(Hashed { found, outboard: Some(outboard), zero_bytes })
    });
    // A single file would be hashed on the caller's thread.
    rayon::scope(|_| hashed.collect())
}

/// Hashes one file, which must be what `stamp` says from the first byte to the last.
pub fn hash_file(path: &Path, stamp: &FileStamp, progress: &HashProgress) -> Result<Outboard, WalkError> {
    let unfit = |why: String| WalkError::Unfit { path: path.to_owned(), why };
    let failed = |error: io::Error| unfit(error.to_string());
    let changed = || unfit("it is being changed while it is read; offer it when it is complete".into());
    let file = open_regular(path).map_err(failed)?;
    let outboard = hash_open(&file, stamp.size_bytes, |bytes| {
        progress.done_bytes.fetch_add(bytes, Ordering::Relaxed);
        !progress.cancelled.load(Ordering::Relaxed)
    });
    let outboard = outboard.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => changed(),
        _ => failed(error),
    })?;
    if FileStamp::of(&file.metadata().map_err(failed)?) != *stamp {
        return Err(changed());
    }
    outboard.ok_or(WalkError::Cancelled)
}

/// The hash tree of an open file, of whose large holes nothing is read. `go_on` hears how many bytes were done, and says whether
/// to go on; `None` where it said no.
///
/// It takes all cores only when it is called on rayon's threads. Others hash by themselves: in that pool they would wait
/// behind a whole offer, and so would the downloads that they serve.
pub(super) fn hash_open(
    file: &File,
    size_bytes: u64,
    go_on: impl Fn(u64) -> bool + Sync,
) -> io::Result<Option<Outboard>> {
    let hash = |buffer: &mut Vec<u8>, start: u64| {
        let end = size_bytes.min(start + PART_BYTES as u64);
        hash_part(file, start, end, buffer).map(|part| go_on(end - start).then_some(part))
    };
    let (mut whole, mut buffer) = (OutboardBuilder::new(), Vec::new());
    for stripe in (0..size_bytes).step_by(STRIPE_BYTES) {
        let starts = Vec::from_iter((stripe..size_bytes.min(stripe + STRIPE_BYTES as u64)).step_by(PART_BYTES));
        let parts: io::Result<Option<Vec<_>>> = match rayon::current_thread_index() {
            Some(_) => starts.into_par_iter().map_init(Vec::new, hash).collect(),
            None => starts.into_iter().map(|start| hash(&mut buffer, start)).collect(),
        };
        let Some(parts) = parts? else { return Ok(None) };
        parts.into_iter().for_each(|part| whole.append(part));
    }
    Ok(Some(whole.finish()))
}

fn hash_part(file: &File, start: u64, end: u64, buffer: &mut Vec<u8>) -> io::Result<OutboardBuilder> {
    let mut part = OutboardBuilder::from_group(start / GROUP_BYTES as u64);
    let data = next_data(file, start).min(end);
    part.update_zeros(data - start);
    for at in (data..end).step_by(READ_BYTES) {
        buffer.resize((end - at).min(READ_BYTES as u64) as usize, 0);
        file.read_exact_at(buffer, at)?;
        part.update(buffer);
    }
    Ok(part)
}

/// Where data begins at or after an offset; at it, on a file system that doesn't tell.
pub(super) fn next_data(file: &File, at: u64) -> u64 {
    match rustix::fs::seek(file, SeekFrom::Data(at)) {
        Ok(data) => data.max(at),
        // Nothing but a hole.
        Err(rustix::io::Errno::NXIO) => u64::MAX,
        Err(_) => at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    struct Known(HashMap<PathBuf, (FileStamp, Root)>);

    impl RootCache for Known {
        fn root(&self, path: &Path, stamp: &FileStamp) -> Option<(Root, u64)> {
            self.0.get(path).filter(|(known, _)| known == stamp).map(|(_, root)| (*root, 0))
        }
    }

    fn found(path: &Path) -> Found {
        let stamp = FileStamp::of(&fs::metadata(path).unwrap());
        Found { path: path.to_owned(), name: vec!["f".into()], stamp: Some(stamp), mode: 0o644 }
    }

    #[test]
    fn roots_are_blake3_and_cached_outboards_are_used_and_distrusted() {
        let folder = tempfile::tempdir().unwrap();
        let outboards = OutboardFolder::open(folder.path().join("outboards")).unwrap();
        let path = folder.path().join("f");
        let content: Vec<u8> = (0..3_000_001u32).map(|at| (at % 251) as u8).collect();
        fs::write(&path, &content).unwrap();
        let root = Root::of(&content);
        let mut cache = Known(HashMap::new());
        let hash = |cache: &Known| {
            let progress = HashProgress::default();
            hash_files(vec![found(&path)], cache, &outboards, &progress).unwrap().pop().unwrap().outboard.unwrap()
        };
        assert_eq!(hash(&cache).root(), root);

        // A cached root is taken for the file without reading it: shown by a cache that names another sound outboard.
        let other = folder.path().join("other");
        fs::write(&other, vec![7; content.len()]).unwrap();
        let other = hash_file(&other, &found(&other).stamp.unwrap(), &HashProgress::default()).unwrap();
        outboards.keep(&other);
        cache.0.insert(path.clone(), (found(&path).stamp.unwrap(), other.root()));
        assert_eq!(hash(&cache).root(), other.root());

        // A damaged one is not.
        let kept = folder.path().join("outboards").join(other.root().to_string());
        let mut bytes = fs::read(&kept).unwrap();
        bytes[40] ^= 1;
        fs::write(&kept, bytes).unwrap();
        assert_eq!(hash(&cache).root(), root);
    }

    #[test]
    fn holes_are_hashed_as_the_zeros_that_they_read_as() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        let size = 9 * (1 << 20) + 77;
        // Data in the middle and nothing at the ends; data that begins and ends within a group; nothing at all.
        for pieces in [&[(3 << 20, 1 << 20)][..], &[(0, 100), (5_000_001, 70_000), (size - 5, 5)], &[]] {
            let file = fs::File::create(&path).unwrap();
            file.set_len(size).unwrap();
            for (at, length) in pieces {
                file.write_all_at(&vec![7; *length as usize], *at).unwrap();
            }
            let outboard = hash_file(&path, &found(&path).stamp.unwrap(), &HashProgress::default()).unwrap();
            assert_eq!(outboard.root(), Root::of(&fs::read(&path).unwrap()));
            let data: u64 = pieces.iter().map(|(_, length)| length).sum();
            assert!(outboard.zero_bytes() <= size - data && outboard.zero_bytes() + data + 8 * 16_384 > size);
        }
    }

    #[test]
    fn a_file_hashed_in_parts_on_all_cores_has_the_root_of_the_whole() {
        let mut content = vec![0; STRIPE_BYTES + PART_BYTES + 1];
        blake3::Hasher::new().finalize_xof().fill(&mut content);
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&content, 0).unwrap();
        for edge in [1, GROUP_BYTES, PART_BYTES, STRIPE_BYTES, STRIPE_BYTES + PART_BYTES] {
            for size in edge - 1..=edge + 1 {
                let told = AtomicU64::new(0);
                let count = |bytes| {
                    told.fetch_add(bytes, Ordering::Relaxed);
                    true
                };
                let hash = || hash_open(&file, size as u64, count).unwrap().unwrap().root();
                assert_eq!([hash(), rayon::scope(|_| hash())], [Root::of(&content[..size]); 2]);
                assert_eq!(told.into_inner(), 2 * size as u64);
            }
        }
        assert!(rayon::scope(|_| hash_open(&file, content.len() as u64, |_| false)).unwrap().is_none());
    }

    #[test]
    fn a_file_that_changes_meanwhile_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        fs::write(&path, b"before").unwrap();
        let stamp = found(&path).stamp.unwrap();
        fs::write(&path, b"longer than before").unwrap();
        let error = hash_file(&path, &stamp, &HashProgress::default()).unwrap_err();
        assert!(error.to_string().contains("being changed"), "{error}");
    }
}
