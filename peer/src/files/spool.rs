//! Spooled copies of files uploaded from the web page. A browser provides only names and bytes, but an offer needs
//! files.
//!
//! Each upload has a folder, which its writer keeps locked until it is offered. A folder that is neither locked nor
//! offered is garbage, even after a crash, and [`Spool::sweep`] removes it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use cap_std::fs::{Dir, OpenOptions};
use rockpool_os::name::component;
use rockpool_peer_core::names::check_component;
use rockpool_proto::limits::FILE_DEPTH_MAX;

use super::receive::FREE_SPACE_RESERVE_BYTES;

/// Default modes for spooled files and folders. Modes are part of an offer's root hash, and browsers provide none.
const FILE_MODE: u32 = 0o644;
const FOLDER_MODE: u32 = 0o755;

/// The spool folder of one upload. It is removed on drop unless [`Spool::keep`] was called. All methods block.
#[derive(Debug)]
pub struct Spool {
    path: PathBuf,
    /// The spool's open folder, whose handle holds the lock that protects it from removal.
    folder: Dir,
    kept: bool,
}

impl Spool {
    /// Creates the folder `name` in `spools`, if the disk has `needed_bytes` free.
    pub fn make(spools: &Path, name: &str, needed_bytes: u64) -> io::Result<Spool> {
        rockpool_os::private::folder_builder().recursive(true).create(spools)?;
        // Lock the parent folder, so that no cleanup of unlocked spools runs between creating this spool's folder and
        // locking it.
        let _all = rockpool_os::folder::lock(spools)?;
        let free_bytes = rockpool_os::folder::free_bytes_at(spools)?.saturating_sub(FREE_SPACE_RESERVE_BYTES);
        if needed_bytes > free_bytes {
            let why = format!("a copy needs {needed_bytes} bytes, and {free_bytes} are free");
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        let path = spools.join(name);
        fs::create_dir(&path)?;
        Ok(Spool { folder: rockpool_os::folder::open_in_use(&path)?, path, kept: false })
    }

    /// Points the path of a spooled file at this home's copy of it, if the home has been moved or copied.
    pub(crate) fn relocate(spools: &Path, file: &mut PathBuf) {
        if let Some(own) = path_within(spools, file).map(|it| spools.join(it)).filter(|it| it != file && it.is_file()) {
            *file = own;
        }
    }

    /// Creates a folder in the spool. Its parent must exist.
    pub fn folder(&self, names: &[String]) -> io::Result<()> {
        let path = validate_relative_path(names)?;
        self.folder.create_dir(&path)?;
        rockpool_os::folder::set_mode(&self.folder.open_dir(&path)?, FOLDER_MODE)
    }

    /// Creates a file in the spool. Its parent must exist.
    pub fn file(&self, names: &[String]) -> io::Result<File> {
        let file =
            self.folder.open_with(validate_relative_path(names)?, OpenOptions::new().write(true).create_new(true))?;
        let file = file.into_std();
        rockpool_os::file::set_mode(&file, FILE_MODE)?;
        Ok(file)
    }

    /// Returns the spool's top-level paths, which make up the offer.
    pub fn tops(&self) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(&self.path)?.map(|entry| Ok(entry?.path())).collect()
    }

    /// Keeps the folder on disk, once its files have been offered.
    pub fn keep(mut self) {
        self.kept = true;
    }

    /// Removes the folders in `spools` that are unlocked and contain none of the `offered` files.
    pub fn sweep(spools: &Path, offered: &[PathBuf]) {
        let (Ok(all), Ok(entries)) = (rockpool_os::folder::lock(spools), fs::read_dir(spools)) else { return };
        let in_use = std::collections::HashSet::<_>::from_iter(
            offered.iter().filter_map(|file| path_within(spools, file)?.iter().next()),
        );
        let is_garbage = |spool: &PathBuf| {
            !in_use.contains(spool.file_name().unwrap_or_default()) && rockpool_os::folder::is_unused(spool)
        };
        let garbage: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).filter(is_garbage).collect();
        drop(all);
        garbage.iter().for_each(|spool| remove_spool(spool));
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if !self.kept {
            remove_spool(&self.path);
        }
    }
}

/// Returns a file's path below `spools`. Only `spool/POOL` is compared, since the home may have had another path.
fn path_within<'a>(spools: &Path, file: &'a Path) -> Option<&'a Path> {
    file.strip_prefix(file.ancestors().find(|it| it.iter().rev().take(2).eq(spools.iter().rev().take(2)))?).ok()
}

fn remove_spool(spool: &Path) {
    if let Err(error) = fs::remove_dir_all(spool) {
        tracing::warn!(%error, spool = %spool.display(), "a copy of dropped files cannot be removed");
    }
}

fn validate_relative_path(names: &[String]) -> io::Result<PathBuf> {
    let unfit = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    if !(1..=FILE_DEPTH_MAX).contains(&names.len()) {
        return Err(unfit(format!("a path has 1 to {FILE_DEPTH_MAX} names")));
    }
    names.iter().try_for_each(|name| check_component(name.as_bytes())).map_err(|why| unfit(why.to_string()))?;
    Ok(names.iter().map(|name| component(name.as_bytes())).collect())
}
