//! Renames that never overwrite a file, on file systems with and without a call for that.

use std::ffi::OsStr;
use std::io;

use cap_std::fs::{Dir, OpenOptions};

/// Renames a file within a folder, failing if the target exists.
pub(super) fn rename_no_replace(folder: &Dir, from: &OsStr, to: &OsStr) -> io::Result<()> {
    if rockpool_os::folder::rename_without_replacing(folder, from, to)? {
        return Ok(());
    }
    // A hard link also fails if the target exists. FAT and many FUSE file systems have none.
    match folder.hard_link(from, folder, to) {
        Ok(()) => folder.remove_file(from),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(error),
        Err(_) => claim_and_rename(folder, from, to),
    }
}

/// Claims the name with an empty file, and renames over that.
fn claim_and_rename(folder: &Dir, from: &OsStr, to: &OsStr) -> io::Result<()> {
    folder.open_with(to, OpenOptions::new().write(true).create_new(true))?;
    rockpool_os::retry_while_held(|| folder.rename(from, folder, to)).inspect_err(|_| drop(folder.remove_file(to)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rename_without_links_or_flags_overwrites_nothing_and_leaves_no_empty_file() {
        let folder = tempfile::tempdir().unwrap();
        let dir = Dir::open_ambient_dir(folder.path(), cap_std::ambient_authority()).unwrap();
        dir.write("part", "new").and_then(|()| dir.write("taken", "old")).unwrap();
        let rename = |from: &str, to: &str| claim_and_rename(&dir, from.as_ref(), to.as_ref()).map_err(|it| it.kind());
        assert_eq!(rename("part", "taken"), Err(io::ErrorKind::AlreadyExists));
        assert_eq!(rename("absent", "free"), Err(io::ErrorKind::NotFound));
        assert_eq!(rename("part", "free"), Ok(()));
        assert_eq!(["free", "taken"].map(|name| dir.read_to_string(name).unwrap()), ["new", "old"]);
        assert_eq!(dir.entries().unwrap().count(), 2);
    }
}
