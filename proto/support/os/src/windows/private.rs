//! Files and folders that only their owner can use. Everything in a home inherits the home's access control list.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

use super::acl;
use super::win32::{
    FILE_FLAG_OPEN_REPARSE_POINT, FILE_READ_ATTRIBUTES, FILE_SHARE_DELETE, GENERIC_WRITE, WRITE_DAC, is_unsupported,
};
use crate::exposure::Exposure;

/// Creates a folder for secrets, or closes an empty one of this user to others. Call [`exposure`] before using it.
pub fn create_home(folder: &Path) -> io::Result<()> {
    let is_new = !folder.exists();
    fs::create_dir_all(folder)?;
    if is_new || (fs::read_dir(folder)?.next().is_none() && acl::folder_access(folder)?.owner == Some(acl::own_sid()?))
    {
        acl::restrict_folder(folder).or_else(unless_unsupported)?;
    }
    Ok(())
}

fn unless_unsupported(error: io::Error) -> io::Result<()> {
    if is_unsupported(&error) { Ok(()) } else { Err(error) }
}

/// Returns how other users can reach the files in a home. Unlike on Unix, the right to read counts too.
pub fn exposure(folder: &Path) -> io::Result<Option<Exposure>> {
    let (own, access) = (acl::own_sid()?, acl::folder_access(folder)?);
    let (Some(owner), Some(admitted)) = (access.owner, access.admitted) else {
        return Ok(Some(Exposure::NoAccessControl));
    };
    if !acl::is_trusted(&owner, &own) {
        return Ok(Some(Exposure::OtherOwner { owner }));
    }
    let shown = folder.display();
    Ok(admitted.iter().any(|sid| !acl::is_trusted(sid, &own)).then(|| Exposure::Shared {
        fix: format!(
            "icacls \"{shown}\" /reset   and then   icacls \"{shown}\" /inheritance:r /grant \"*{own}:(OI)(CI)F\""
        ),
    }))
}

/// Returns a builder of folders within a home.
pub fn folder_builder() -> DirBuilder {
    DirBuilder::new()
}

/// Returns options for files within a home.
pub fn options() -> OpenOptions {
    OpenOptions::new()
}

/// Like [`options`], but a symbolic link is opened as the empty file that it is.
pub fn options_without_following() -> OpenOptions {
    let mut options = options();
    options.custom_flags(FILE_FLAG_OPEN_REPARSE_POINT);
    options
}

/// Does nothing, since a file within a home inherits its list.
pub fn restrict(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Creates a private file for writing, in any folder. Nobody can open it for reading before it has its list.
pub fn create_new(path: &Path) -> io::Result<File> {
    let mut options = options_without_following();
    options.access_mode(GENERIC_WRITE | FILE_READ_ATTRIBUTES | WRITE_DAC).share_mode(FILE_SHARE_DELETE);
    let mut file = options.write(true).create_new(true).open(path)?;
    acl::restrict_file(&mut file).or_else(unless_unsupported).inspect_err(|_| drop(fs::remove_file(path)))?;
    Ok(file)
}
