//! Directory walk that expands the user's paths into the list of files to offer.
//!
//! Symbolic links are never followed, so that a link in a downloaded folder cannot cause `/etc` to be offered. Links,
//! sockets, devices, pipes and unreadable files are skipped with a warning; if the user named one explicitly, the offer
//! fails instead. This device's home folder, which holds its keys, and unfinished downloads are never offered.

use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rockpool_peer_core::FileName;
use rockpool_peer_core::manifest::MODE_MAX;
use rockpool_peer_core::names::sanitize_path;
use rockpool_proto::limits;

use super::filter::Filter;
use super::walk_error::WalkError;
use super::{PARTIAL_FILE_PREFIX, PARTIAL_FILE_SUFFIX};

/// Maximum number of warnings about skipped files; further ones are only counted.
const WARNINGS_MAX: usize = 20;

/// File metadata that detects a modified or replaced file without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStamp {
    pub size_bytes: u64,
    /// Modification time in nanoseconds since the Unix epoch.
    pub mtime_ns: i128,
    pub inode: u64,
    /// The id of the file system that holds the file.
    pub device: u64,
}

impl FileStamp {
    pub fn of(metadata: &Metadata) -> FileStamp {
        let (device, inode) = rockpool_os::file::device_and_inode(metadata);
        FileStamp { size_bytes: metadata.len(), mtime_ns: rockpool_os::file::modified_ns(metadata), inode, device }
    }
}

/// A file or a folder to offer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalkEntry {
    /// The path on the local disk.
    pub path: PathBuf,
    /// The path within the offer, as components.
    pub name: Vec<FileName>,
    /// The file's metadata; `None` for a folder.
    pub stamp: Option<FileStamp>,
    /// Unix permission bits.
    pub mode: u32,
}

/// The result of a directory walk.
#[derive(Debug, Default)]
pub struct Walk {
    /// The files and folders found, in no particular order.
    pub found: Vec<WalkEntry>,
    /// User-facing warnings about skipped files.
    pub warnings: Vec<String>,
    /// Number of further skipped files that have no warning.
    pub warnings_unsaid: usize,
    /// Device and inode of the home folder, which is never offered.
    home: Option<(u64, u64)>,
}

const HOME_NOT_OFFERED: &str = "it holds a device's keys and history, and is not offered";

/// Opens a regular file for reading. Rejects symbolic links, and does not block on pipes.
pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    let file = rockpool_os::file::open_without_following(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not an ordinary file"));
    }
    Ok(file)
}

/// Lists everything under `paths`, except the `home` folder and what `.rockpoolignore` files name. Blocking; stops when
/// `cancelled` is set.
pub fn walk(paths: &[PathBuf], home: &Path, cancelled: &AtomicBool) -> Result<Walk, WalkError> {
    walk_filtered(paths, home, &mut Filter::default(), cancelled)
}

pub(crate) fn walk_filtered(
    paths: &[PathBuf],
    home: &Path,
    filter: &mut Filter,
    cancelled: &AtomicBool,
) -> Result<Walk, WalkError> {
    let home = std::fs::metadata(home).ok().and_then(|found| rockpool_os::folder::identity(home, &found));
    let mut walk = Walk { home, ..Walk::default() };
    let mut named_before = BTreeSet::new();
    for path in paths {
        let unfit = |why: String| WalkError::Unfit { path: path.clone(), why };
        let metadata = std::fs::symlink_metadata(path).map_err(|error| unfit(error.to_string()))?;
        if !metadata.is_symlink() && path.canonicalize().is_ok_and(|path| !named_before.insert(path)) {
            continue; // Skip a path that was named twice.
        }
        if walk.is_home_folder(path, &metadata) {
            return Err(unfit(HOME_NOT_OFFERED.into()));
        }
        // `.` and `..` have no file name, so use the name of the folder that they resolve to.
        let named = match path.file_name() {
            Some(_) => path.clone(),
            None => path.canonicalize().map_err(|error| unfit(error.to_string()))?,
        };
        let name = named.file_name().ok_or_else(|| unfit("it has no name".into()))?;
        let name = FileName::from(name.as_encoded_bytes().to_vec());
        if filter.excludes(std::slice::from_ref(&name), metadata.is_dir()) {
            continue;
        }
        if metadata.is_file() {
            open_regular(path).map_err(|error| unfit(error.to_string()))?;
            walk.push_file(path.clone(), vec![name], &metadata)?;
        } else if metadata.is_dir() {
            walk.walk_folder(path, &metadata, &mut vec![name], filter, cancelled).map_err(|error| match error {
                FolderError::Unreadable(why) => unfit(why),
                FolderError::Ended(error) => error,
            })?;
        } else {
            return Err(unfit(format!("{} cannot be offered", file_type_name(&metadata))));
        }
    }
    Ok(walk)
}

enum FolderError {
    Unreadable(String),
    Ended(WalkError),
}

impl Walk {
    fn walk_folder(
        &mut self,
        path: &Path,
        metadata: &Metadata,
        name: &mut Vec<FileName>,
        filter: &mut Filter,
        cancelled: &AtomicBool,
    ) -> Result<(), FolderError> {
        if name.len() > limits::FILE_DEPTH_MAX {
            return Err(FolderError::Unreadable(format!("more than {} folders deep", limits::FILE_DEPTH_MAX)));
        }
        let entries = std::fs::read_dir(path).map_err(|error| FolderError::Unreadable(error.to_string()))?;
        self.push(WalkEntry { path: path.to_owned(), name: name.clone(), stamp: None, mode: mode_of(metadata) })
            .map_err(FolderError::Ended)?;
        let entries =
            entries.collect::<io::Result<Vec<_>>>().map_err(|error| FolderError::Unreadable(error.to_string()))?;
        filter.enter_folder(path, name.len()).map_err(FolderError::Ended)?;
        for entry in entries {
            if cancelled.load(Ordering::Relaxed) {
                return Err(FolderError::Ended(WalkError::Cancelled));
            }
            let path = entry.path();
            let metadata = match entry.metadata() {
                Ok(metadata) => metadata,
                Err(error) => {
                    self.warn_skipped(&path, &error.to_string());
                    continue;
                }
            };
            let component = entry.file_name().into_encoded_bytes();
            if component.starts_with(PARTIAL_FILE_PREFIX.as_bytes())
                && component.ends_with(PARTIAL_FILE_SUFFIX.as_bytes())
            {
                self.warn_skipped(&path, "an unfinished download is not offered");
                continue;
            }
            name.push(component.into());
            if filter.excludes(name, metadata.is_dir()) {
                name.pop();
                continue;
            }
            if self.is_home_folder(&path, &metadata) {
                self.warn_skipped(&path, HOME_NOT_OFFERED);
            } else if metadata.is_dir() {
                match self.walk_folder(&path, &metadata, name, filter, cancelled) {
                    Ok(()) => {}
                    Err(FolderError::Unreadable(why)) => self.warn_skipped(&path, &why),
                    Err(ended) => return Err(ended),
                }
            } else if !metadata.is_file() {
                self.warn_skipped(&path, &format!("{} is not offered", file_type_name(&metadata)));
            } else if let Err(error) = open_regular(&path) {
                self.warn_skipped(&path, &error.to_string());
            } else {
                self.push_file(path, name.clone(), &metadata).map_err(FolderError::Ended)?;
            }
            name.pop();
        }
        filter.leave_folder(name.len());
        Ok(())
    }

    fn is_home_folder(&self, path: &Path, metadata: &Metadata) -> bool {
        // A copy of the home, or another device's, has keys too.
        let has = |name: &str| path.join(name).is_file();
        let looks_like_one = || metadata.is_dir() && has("device.key") && (has("server.json") || has("store.redb"));
        self.home.is_some() && (self.home == rockpool_os::folder::identity(path, metadata) || looks_like_one())
    }

    fn push_file(&mut self, path: PathBuf, name: Vec<FileName>, metadata: &Metadata) -> Result<(), WalkError> {
        self.push(WalkEntry { path, name, stamp: Some(FileStamp::of(metadata)), mode: mode_of(metadata) })
    }

    fn push(&mut self, found: WalkEntry) -> Result<(), WalkError> {
        if self.found.len() == limits::FILES_PER_OFFER_MAX {
            return Err(WalkError::TooMany);
        }
        self.found.push(found);
        Ok(())
    }

    fn warn_skipped(&mut self, path: &Path, why: &str) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.push(format!("{}: {why}", sanitize_path(path.as_os_str().as_encoded_bytes())));
        } else {
            self.warnings_unsaid += 1;
        }
    }
}

fn mode_of(metadata: &Metadata) -> u32 {
    rockpool_os::file::mode(metadata) & MODE_MAX
}

fn file_type_name(metadata: &Metadata) -> &'static str {
    match metadata.is_symlink() {
        true => "a symbolic link (links are not followed)",
        false => rockpool_os::file::special_type_name(metadata),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const NONEXISTENT_HOME: &str = "/nowhere/at/all";

    fn names(walk: &Walk) -> Vec<String> {
        let mut names: Vec<String> =
            walk.found.iter().map(|found| rockpool_peer_core::manifest::format_path(&found.name)).collect();
        names.sort();
        names
    }

    #[cfg(unix)]
    #[test]
    fn symlinks_and_special_files_are_skipped_with_a_warning() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("share");
        fs::create_dir_all(root.join("sub/empty")).unwrap();
        fs::write(root.join("a.txt"), b"a").unwrap();
        fs::write(root.join("sub/b.txt"), b"b").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", root.join("link")).unwrap();
        std::os::unix::fs::symlink("/etc", root.join("sub/linked")).unwrap();
        fs::write(root.join(rockpool_os::name::component(b"\xff")), b"x").unwrap();
        rustix::fs::mknodat(rustix::fs::CWD, root.join("pipe"), rustix::fs::FileType::Fifo, 0o600.into(), 0).unwrap();
        let walk = walk(std::slice::from_ref(&root), NONEXISTENT_HOME.as_ref(), &AtomicBool::new(false)).unwrap();
        assert_eq!(
            names(&walk),
            ["share", "share/\\x{ff}", "share/a.txt", "share/sub", "share/sub/b.txt", "share/sub/empty"]
        );
        assert_eq!(walk.warnings.len(), 3, "{:?}", walk.warnings);
    }

    #[test]
    fn keys_and_unfinished_downloads_are_never_offered() {
        let folder = tempfile::tempdir().unwrap();
        let (root, home) = (folder.path().join("me"), folder.path().join("me/.rockpool"));
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join("device.key"), [1; 64]).unwrap();
        fs::write(root.join("a.txt"), b"a").unwrap();
        fs::write(root.join(".rockpool-3f9a01bc-7.part"), b"half").unwrap();
        let never = AtomicBool::new(false);
        let found = walk(std::slice::from_ref(&root), &home, &never).unwrap();
        assert_eq!(names(&found), ["me", "me/a.txt"]);
        assert_eq!(found.warnings.len(), 2, "{:?}", found.warnings);
        let error = walk(std::slice::from_ref(&home), &home, &never).unwrap_err();
        assert!(error.to_string().contains("a device's keys"), "{error}");
        // Seen from another device, this is a home that has never opened a pool.
        fs::write(home.join("server.json"), "{}").unwrap();
        let other = tempfile::tempdir().unwrap();
        assert_eq!(names(&walk(&[root], other.path(), &never).unwrap()), ["me", "me/a.txt"]);
    }

    #[test]
    fn a_path_that_is_named_twice_counts_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        fs::write(&path, b"a").unwrap();
        let paths = [path.clone(), folder.path().join("./a"), path];
        assert_eq!(names(&walk(&paths, NONEXISTENT_HOME.as_ref(), &AtomicBool::new(false)).unwrap()), ["a"]);
    }

    #[cfg(unix)]
    #[test]
    fn explicitly_named_symlinks_and_missing_paths_are_errors() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("link");
        std::os::unix::fs::symlink("/etc/passwd", &link).unwrap();
        let error = walk(&[link], NONEXISTENT_HOME.as_ref(), &AtomicBool::new(false)).unwrap_err();
        assert!(error.to_string().contains("symbolic link"), "{error}");
        let error =
            walk(&[folder.path().join("nothing")], NONEXISTENT_HOME.as_ref(), &AtomicBool::new(false)).unwrap_err();
        assert!(matches!(error, WalkError::Unfit { .. }));
    }

    #[test]
    fn a_walk_can_be_stopped() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a"), b"a").unwrap();
        let walked = walk(&[folder.path().to_owned()], NONEXISTENT_HOME.as_ref(), &AtomicBool::new(true));
        assert!(matches!(walked, Err(WalkError::Cancelled)));
    }
}
