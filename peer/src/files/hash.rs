//! Parallel hashing of offered files into Merkle trees, reading each file once.
//!
//! Files are hashed concurrently, and so are the parts of a large file, since a chunk group's hash depends only on its
//! bytes and position.
//!
//! A cached tree is reused while the file's size, times and inode are unchanged. The cache is not trusted: group hashes
//! that do not produce the recorded root are recomputed, and the sender verifies every group again when sending it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use rayon::prelude::*;
use rockpool_os::file::{PositionedIo, next_data_offset};
use rockpool_peer_core::transfer::GROUP_BYTES;
use rockpool_peer_core::{Outboard, OutboardBuilder, Root};

use super::walk::{FileStamp, WalkEntry, open_regular};
use super::walk_error::WalkError;

/// Read size: a whole number of chunk groups, small enough to stay in the CPU cache while being hashed.
const READ_BUFFER_BYTES: usize = 256 * 1024;
/// The number of bytes that one core hashes sequentially. It is a whole number of chunk groups, and large enough that a
/// spinning disk reads more than it seeks.
const PER_CORE_PART_BYTES: usize = 4 * 1024 * 1024;
/// Size of the region that all cores hash at a time, which keeps their reads close together.
const PARALLEL_REGION_BYTES: usize = 16 * PER_CORE_PART_BYTES;
/// The minimum file size for caching a hash tree on disk. Rehashing a smaller file is as fast as loading its tree.
const CACHED_SIZE_BYTES_MIN: u64 = 1024 * 1024;

/// Hashing progress, shared with the task that reports it.
#[derive(Debug, Default)]
pub struct HashProgress {
    /// Set to cancel hashing.
    pub cancelled: AtomicBool,
    pub done_bytes: AtomicU64,
    pub done_files: AtomicU64,
}

/// A cache of the root hashes of previously hashed files.
pub trait RootCache: Sync {
    /// Returns the cached root of the file at `path` with this `stamp`, and its number of bytes in all-zero chunk
    /// groups.
    fn root(&self, path: &Path, stamp: &FileStamp) -> Option<(Root, u64)>;
}

/// A file with its hash tree.
#[derive(Debug)]
pub struct HashedFile {
    /// The file's entry from the directory walk.
    pub found: WalkEntry,
    /// The file's hash tree; `None` for a folder.
    pub outboard: Option<Outboard>,
    /// Number of bytes in all-zero chunk groups.
    pub zero_bytes: u64,
}

/// An on-disk cache of outboards (hash trees stored apart from their files).
#[derive(Clone, Debug)]
pub struct OutboardFolder {
    path: PathBuf,
}

impl OutboardFolder {
    /// Opens the cache folder, creating it if needed.
    pub fn open(path: PathBuf) -> io::Result<OutboardFolder> {
        fs::create_dir_all(&path)?;
        Ok(OutboardFolder { path })
    }

    /// Loads the cached hash tree for this root, if it exists and is valid.
    pub fn load(&self, root: Root, size_bytes: u64) -> Option<Outboard> {
        let hashes = fs::read(self.path.join(root.to_string())).ok()?;
        Outboard::new(size_bytes, root, Bytes::from(hashes)).ok()
    }

    /// Caches a hash tree without fsync, since a missing or damaged one is recomputed.
    pub fn keep(&self, outboard: &Outboard) {
        if outboard.size_bytes() < CACHED_SIZE_BYTES_MIN {
            return;
        }
        let path = self.path.join(outboard.root().to_string());
        let temporary = path.with_extension("new");
        let kept = rockpool_os::private::options()
            .write(true)
            .create(true)
            .truncate(true)
            .open(&temporary)
            .and_then(|mut file| file.write_all(outboard.group_hashes()))
            .and_then(|()| rockpool_os::rename(&temporary, &path));
        if let Err(error) = kept {
            tracing::warn!(%error, path = %path.display(), "cannot cache a hash tree; the file will be read again");
        }
    }
}

/// Hashes files in parallel, preserving their order.
pub fn hash_files(
    found: Vec<WalkEntry>,
    cache: &dyn RootCache,
    folder: &OutboardFolder,
    progress: &HashProgress,
) -> Result<Vec<HashedFile>, WalkError> {
    let hashed = found.into_par_iter().map(|found| {
        let Some(stamp) = found.stamp else {
            return Ok(HashedFile { found, outboard: None, zero_bytes: 0 });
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
        Ok(HashedFile { found, outboard: Some(outboard), zero_bytes })
    });
    // Enter the rayon pool explicitly, or a single file would be hashed on the caller's thread.
    rayon::scope(|_| hashed.collect())
}

/// Hashes one file. Fails if it no longer matches `stamp` afterwards.
pub fn hash_file(path: &Path, stamp: &FileStamp, progress: &HashProgress) -> Result<Outboard, WalkError> {
    let unfit = |why: String| WalkError::Unfit { path: path.to_owned(), why };
    let failed = |error: io::Error| unfit(error.to_string());
    let changed = || unfit("it is being changed while it is read; offer it when it is complete".into());
    let file = open_regular(path).map_err(failed)?;
    let outboard = hash_open_file(&file, stamp.size_bytes, |bytes| {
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

/// Computes an open file's hash tree, without reading large holes. `go_on` receives the number of bytes just hashed; if
/// it returns false, the result is `None`.
///
/// All cores are used only when this is called on a rayon thread. Any other thread hashes sequentially: in the rayon
/// pool its job would wait until a whole offer is hashed, and so would the downloads that it serves.
pub(super) fn hash_open_file(
    file: &File,
    size_bytes: u64,
    go_on: impl Fn(u64) -> bool + Sync,
) -> io::Result<Option<Outboard>> {
    let hash = |buffer: &mut Vec<u8>, start: u64| {
        let end = size_bytes.min(start + PER_CORE_PART_BYTES as u64);
        hash_part(file, start, end, buffer).map(|part| go_on(end - start).then_some(part))
    };
    let (mut whole, mut buffer) = (OutboardBuilder::new(), Vec::new());
    for stripe in (0..size_bytes).step_by(PARALLEL_REGION_BYTES) {
        let starts = Vec::from_iter(
            (stripe..size_bytes.min(stripe + PARALLEL_REGION_BYTES as u64)).step_by(PER_CORE_PART_BYTES),
        );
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
    let data = next_data_offset(file, start).min(end);
    part.update_zeros(data - start);
    for at in (data..end).step_by(READ_BUFFER_BYTES) {
        buffer.resize((end - at).min(READ_BUFFER_BYTES as u64) as usize, 0);
        file.read_exact_at(buffer, at)?;
        part.update(buffer);
    }
    Ok(part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    struct FakeCache(HashMap<PathBuf, (FileStamp, Root)>);

    impl RootCache for FakeCache {
        fn root(&self, path: &Path, stamp: &FileStamp) -> Option<(Root, u64)> {
            self.0.get(path).filter(|(known, _)| known == stamp).map(|(_, root)| (*root, 0))
        }
    }

    fn walk_entry(path: &Path) -> WalkEntry {
        let stamp = FileStamp::of(&fs::metadata(path).unwrap());
        WalkEntry { path: path.to_owned(), name: vec!["f".into()], stamp: Some(stamp), mode: 0o644 }
    }

    #[test]
    fn roots_are_blake3_and_cached_hash_trees_are_validated() {
        let folder = tempfile::tempdir().unwrap();
        let outboards = OutboardFolder::open(folder.path().join("outboards")).unwrap();
        let path = folder.path().join("f");
        let content: Vec<u8> = (0..3_000_001u32).map(|at| (at % 251) as u8).collect();
        fs::write(&path, &content).unwrap();
        let root = Root::of(&content);
        let mut cache = FakeCache(HashMap::new());
        let hash = |cache: &FakeCache| {
            let progress = HashProgress::default();
            hash_files(vec![walk_entry(&path)], cache, &outboards, &progress).unwrap().pop().unwrap().outboard.unwrap()
        };
        assert_eq!(hash(&cache).root(), root);

        // A cached root is used without reading the file. Prove it by caching another file's valid hash tree.
        let other = folder.path().join("other");
        fs::write(&other, vec![7; content.len()]).unwrap();
        let other = hash_file(&other, &walk_entry(&other).stamp.unwrap(), &HashProgress::default()).unwrap();
        outboards.keep(&other);
        cache.0.insert(path.clone(), (walk_entry(&path).stamp.unwrap(), other.root()));
        assert_eq!(hash(&cache).root(), other.root());

        // A damaged cached hash tree is ignored.
        let kept = folder.path().join("outboards").join(other.root().to_string());
        let mut bytes = fs::read(&kept).unwrap();
        bytes[40] ^= 1;
        fs::write(&kept, bytes).unwrap();
        assert_eq!(hash(&cache).root(), root);
    }

    #[test]
    fn sparse_file_holes_hash_as_zeros() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        let size = 9 * (1 << 20) + 77;
        // Three sparse files: one with data only in the middle, one whose data begins and ends inside a chunk group,
        // and one without data.
        for pieces in [&[(3 << 20, 1 << 20)][..], &[(0, 100), (5_000_001, 70_000), (size - 5, 5)], &[]] {
            let file = fs::File::create(&path).unwrap();
            file.set_len(size).unwrap();
            for (at, length) in pieces {
                file.write_all_at(&vec![7; *length as usize], *at).unwrap();
            }
            let outboard = hash_file(&path, &walk_entry(&path).stamp.unwrap(), &HashProgress::default()).unwrap();
            assert_eq!(outboard.root(), Root::of(&fs::read(&path).unwrap()));
            let data: u64 = pieces.iter().map(|(_, length)| length).sum();
            assert!(outboard.zero_bytes() <= size - data && outboard.zero_bytes() + data + 8 * 16_384 > size);
        }
    }

    #[test]
    fn parallel_hashing_matches_the_whole_file_hash() {
        let mut content = vec![0; PARALLEL_REGION_BYTES + PER_CORE_PART_BYTES + 1];
        blake3::Hasher::new().finalize_xof().fill(&mut content);
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&content, 0).unwrap();
        for edge in
            [1, GROUP_BYTES, PER_CORE_PART_BYTES, PARALLEL_REGION_BYTES, PARALLEL_REGION_BYTES + PER_CORE_PART_BYTES]
        {
            for size in edge - 1..=edge + 1 {
                let told = AtomicU64::new(0);
                let count = |bytes| {
                    told.fetch_add(bytes, Ordering::Relaxed);
                    true
                };
                let hash = || hash_open_file(&file, size as u64, count).unwrap().unwrap().root();
                assert_eq!([hash(), rayon::scope(|_| hash())], [Root::of(&content[..size]); 2]);
                assert_eq!(told.into_inner(), 2 * size as u64);
            }
        }
        assert!(rayon::scope(|_| hash_open_file(&file, content.len() as u64, |_| false)).unwrap().is_none());
    }

    #[test]
    fn rejects_a_file_modified_during_hashing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        fs::write(&path, b"before").unwrap();
        let stamp = walk_entry(&path).stamp.unwrap();
        fs::write(&path, b"longer than before").unwrap();
        let error = hash_file(&path, &stamp, &HashProgress::default()).unwrap_err();
        assert!(error.to_string().contains("being changed"), "{error}");
    }
}
