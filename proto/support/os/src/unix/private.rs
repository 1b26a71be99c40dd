//! Files and folders that only their owner can use.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use rustix::fs::OFlags;

use crate::exposure::Exposure;

const GROUP_OTHER_WRITE_BITS: u32 = 0o022;

/// Creates a folder for secrets, with its parents, unless it exists. Call [`exposure`] before using it.
pub fn create_home(folder: &Path) -> io::Result<()> {
    folder_builder().recursive(true).create(folder)
}

/// Returns how other users can reach the private files in a home, if they can.
pub fn exposure(folder: &Path) -> io::Result<Option<Exposure>> {
    let found = std::fs::metadata(folder)?;
    if found.uid() != rustix::process::geteuid().as_raw() {
        return Ok(Some(Exposure::OtherOwner { owner: format!("uid {}", found.uid()) }));
    }
    let is_writable = found.mode() & GROUP_OTHER_WRITE_BITS != 0;
    Ok(is_writable.then(|| Exposure::Writable { fix: format!("chmod go-w {}", folder.display()) }))
}

/// Returns a builder of private folders within a home.
pub fn folder_builder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Returns options that create private files within a home.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Like [`options`], but a symbolic link is not followed.
pub fn options_without_following() -> OpenOptions {
    let mut options = options();
    options.custom_flags(OFlags::NOFOLLOW.bits() as i32);
    options
}

/// Makes an existing file within a home private.
pub fn restrict(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(0o600))
}

/// Creates a private file for writing, in any folder. Fails if it exists.
pub fn create_new(path: &Path) -> io::Result<File> {
    options_without_following().write(true).create_new(true).open(path)
}
