//! The data folder: its exclusive lock and disk usage.

use crate::error::EngineError;
use std::fs::{DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The subfolder of the data folder that holds the state store.
pub(crate) const STATE_SUBFOLDER: &str = "state";
/// The subfolder of the Raft log.
pub(crate) const LOG_SUBFOLDER: &str = "log";

/// An exclusively locked data folder. The operating system releases the lock when the process exits, even on a crash.
pub(crate) struct Folder {
    path: PathBuf,
    _lock: File,
}

impl Folder {
    /// Creates the folder if needed, and locks it.
    pub(crate) fn open(path: &Path) -> Result<Folder, EngineError> {
        let fail = |error: io::Error| EngineError::Open { folder: path.to_owned(), why: error.to_string() };
        create_folder_durably(path, 0o777).map_err(fail)?;
        let lock =
            File::options().create(true).truncate(false).write(true).open(path.join("engine.lock")).map_err(fail)?;
        match lock.try_lock() {
            Ok(()) => Ok(Folder { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(EngineError::InUse(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(fail(error)),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn state_path(&self) -> PathBuf {
        self.path.join(STATE_SUBFOLDER)
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path.join(LOG_SUBFOLDER)
    }

    /// Returns the folders of the state and the log.
    pub(crate) fn store_paths(&self) -> Vec<PathBuf> {
        vec![self.state_path(), self.log_path()]
    }
}

/// Creates a folder and its missing parents, and syncs each into its parent. Otherwise a power loss could take the
/// folder with all its synced files. A folder whose sync failed is removed, since a second sync would prove nothing.
pub fn create_folder_durably(path: &Path, mode: u32) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.is_dir()).collect();
    for folder in missing.into_iter().rev() {
        DirBuilder::new().recursive(true).mode(mode).create(folder)?;
        match File::open(folder.join("..")).and_then(|parent| parent.sync_all()) {
            // A parent that this user may write to but not list can't be synced.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced.inspect_err(|_| drop(std::fs::remove_dir(folder)))?,
        }
    }
    Ok(())
}

/// Returns the total size of the files in the given folders, ignoring files deleted meanwhile.
pub(crate) fn size_bytes(stores: &[PathBuf]) -> u64 {
    let files = stores.iter().filter_map(|store| std::fs::read_dir(store).ok()).flatten().flatten();
    let found = files.filter_map(|file| Some((file.path(), file.metadata().ok()?)));
    found.map(|(path, file)| if file.is_dir() { size_bytes(&[path]) } else { file.len() }).sum()
}
