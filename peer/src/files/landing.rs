//! Where a download lands in the chosen folder, and what of it its receiver let in.
//!
//! What comes may not surprise, whatever its sender chose:
//!
//! * An offer with several things at its top lies in a folder of its own, made for it: nothing mixes with what is there. So
//!   does a folder that would add hidden files to one of its name.
//! * A name at the top that begins with a dot is stored escaped, `.profile` as `%2Eprofile`: such files are not seen, and
//!   programs obey them unasked.
//! * Nobody may execute the files that come.
//!
//! The latter two, unless the receiver said otherwise. All of it is remembered with the download, which goes on as it began.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rockpool_peer_core::Manifest;
use rockpool_peer_core::names::{FileName, folder_name};
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;

use super::error::DiskError;
use super::layout::{RENAMES_MAX, numbered};

/// Where a download lands, and what of it was let in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Landing {
    /// The offer's own folder inside of the chosen one, where it needs one.
    pub folder: Option<OsString>,
    /// Whether names at the top may begin with a dot.
    pub hidden: bool,
    /// Whether files may be executed that their sender's system executes.
    pub executable: bool,
}

impl Landing {
    /// For an offer called `name`. Makes the folder that it needs, under a name that nothing has.
    pub fn make(
        to: &Path,
        manifest: &Manifest,
        name: &str,
        hidden: bool,
        executable: bool,
    ) -> Result<Landing, DiskError> {
        let is_apart = manifest.tops().count() > 1 || !hidden && hides_in_what_is_there(to, manifest);
        let folder = if is_apart { Some(make_folder(&open_chosen(to)?, &folder_name(name))?) } else { None };
        Ok(Landing { folder, hidden, executable })
    }

    /// Where the offer's names belong.
    pub(super) fn place(&self, to: &Path) -> PathBuf {
        self.folder.as_ref().map_or_else(|| to.to_owned(), |folder| to.join(folder))
    }
}

/// Whether something hidden would be added to a folder that is there, such as a file in a project's `.git`.
fn hides_in_what_is_there(to: &Path, manifest: &Manifest) -> bool {
    let is_there = |path: &[FileName]| {
        let path: PathBuf = path.iter().map(|name| OsStr::from_bytes(name.as_bytes())).collect();
        to.join(path).symlink_metadata().is_ok()
    };
    let mut hidden = manifest.items().iter().filter(|item| item.path[1..].iter().any(FileName::is_hidden));
    hidden.any(|item| is_there(&item.path[..1]) && !is_there(&item.path))
}

fn make_folder(to: &Path, wanted: &str) -> Result<OsString, DiskError> {
    for attempt in 0..=RENAMES_MAX {
        let name = numbered(OsStr::new(wanted), attempt, FILE_NAME_BYTES_MAX);
        match std::fs::create_dir(to.join(&name)) {
            Ok(()) => return Ok(name),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(DiskError::system(to.join(&name).display().to_string(), error)),
        }
    }
    let why = "it exists under every name that was tried; choose another folder, or move some of them away".into();
    Err(DiskError::InTheWay { path: to.join(wanted).display().to_string(), why })
}

/// The folder that a person chose, made where there is none, by its real path.
pub(super) fn open_chosen(to: &Path) -> Result<PathBuf, DiskError> {
    let outside = |error| DiskError::system(to.display().to_string(), error);
    if std::fs::metadata(to).is_ok_and(|found| !found.is_dir()) {
        let why = "it is a file; a download needs a folder".into();
        return Err(DiskError::InTheWay { path: to.display().to_string(), why });
    }
    std::fs::create_dir_all(to).map_err(outside)?;
    to.canonicalize().map_err(outside)
}
