//! A download's destination folder and safety options.
//!
//! A download must be harmless whatever its sender chose:
//!
//! * An offer with several top-level items gets a new folder of its own, so that it does not mix with existing files.
//!   So does a folder that would add hidden files to an existing folder of the same name.
//! * A top-level name with a leading dot is escaped (`.profile` becomes `%2Eprofile`), since such files are invisible
//!   and programs read them automatically.
//! * Downloaded files are not executable.
//!
//! The user can override the last two. These choices are stored with the download, so that it resumes with the same
//! ones.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use rockpool_peer_core::Manifest;
use rockpool_peer_core::names::{FileName, folder_name};
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;

use super::error::DiskError;
use super::layout::{RENAME_ATTEMPTS_MAX, numbered_name};

/// A download's subfolder and its options for hidden names and execute bits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    /// The offer's own subfolder inside the chosen folder, if it needs one.
    pub folder: Option<OsString>,
    /// Whether top-level names may keep a leading dot.
    pub hidden: bool,
    /// Whether files keep the sender's execute bits.
    pub executable: bool,
}

impl Destination {
    /// Chooses the destination for an offer called `name`, creating a uniquely named subfolder if needed.
    pub fn make(
        to: &Path,
        manifest: &Manifest,
        name: &str,
        hidden: bool,
        executable: bool,
    ) -> Result<Destination, DiskError> {
        let is_apart =
            manifest.top_level_items().count() > 1 || !hidden && adds_hidden_to_existing_folder(to, manifest);
        let folder = if is_apart {
            Some(create_uniquely_named_folder(&create_target_folder(to)?, &folder_name(name))?)
        } else {
            None
        };
        Ok(Destination { folder, hidden, executable })
    }

    /// Returns the folder that receives the offer's top-level items.
    pub(super) fn target_folder(&self, to: &Path) -> PathBuf {
        self.folder.as_ref().map_or_else(|| to.to_owned(), |folder| to.join(folder))
    }
}

/// Returns whether the offer would add hidden files to an existing folder, such as a file in a project's `.git`.
fn adds_hidden_to_existing_folder(to: &Path, manifest: &Manifest) -> bool {
    let is_there = |path: &[FileName]| {
        let path: PathBuf = path.iter().map(|name| rockpool_os::name::component(name.as_bytes())).collect();
        to.join(path).symlink_metadata().is_ok()
    };
    let mut hidden = manifest.items().iter().filter(|item| item.path[1..].iter().any(FileName::is_hidden));
    hidden.any(|item| is_there(&item.path[..1]) && !is_there(&item.path))
}

fn create_uniquely_named_folder(to: &Path, wanted: &str) -> Result<OsString, DiskError> {
    for attempt in 0..=RENAME_ATTEMPTS_MAX {
        let name = numbered_name(OsStr::new(wanted), attempt, FILE_NAME_BYTES_MAX);
        match std::fs::create_dir(to.join(&name)) {
            Ok(()) => return Ok(name),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(DiskError::from_io(to.join(&name).display().to_string(), error)),
        }
    }
    let why = "it exists under every name that was tried; choose another folder, or move some of them away".into();
    Err(DiskError::InTheWay { path: to.join(wanted).display().to_string(), why })
}

/// Creates the chosen download folder if needed, and returns its canonical path.
pub(super) fn create_target_folder(to: &Path) -> Result<PathBuf, DiskError> {
    let outside = |error| DiskError::from_io(to.display().to_string(), error);
    if std::fs::metadata(to).is_ok_and(|found| !found.is_dir()) {
        let why = "it is a file; a download needs a folder".into();
        return Err(DiskError::InTheWay { path: to.display().to_string(), why });
    }
    std::fs::create_dir_all(to).map_err(outside)?;
    rockpool_os::name::canonicalize(to).map_err(outside)
}
