//! Ownership, permission and symlink checks for the data folder.
//!
//! Anyone who can write to a node's folder can plant keys in it, or replace a file that the node is about to write with
//! a symlink. So such a folder is refused, as `ssh` does, and symlinks to files are not followed. The owner may symlink
//! folders, for example to put the store on another disk.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::OFlags;

use crate::error::StartError;

/// The group and other write bits of a file mode.
const GROUP_OTHER_WRITE_BITS: u32 = 0o022;

/// Refuses a data folder that belongs to another user or is writable by others.
pub(super) fn check_ownership(folder: &Path) -> Result<(), StartError> {
    let found = fs::metadata(folder).map_err(StartError::io("look at", folder))?;
    let (own, shown) = (rustix::process::geteuid().as_raw(), folder.display());
    if found.uid() != own {
        return Err(StartError::Foreign(format!(
            "{shown} belongs to another user (uid {}), who could put other keys into it. Start the node as that user, or, if \
             you trust what lies in it, make it yours: chown -R {own} {shown}",
            found.uid()
        )));
    }
    check_not_writable_by_others(folder)
}

/// Refuses a folder that others can write to. It does not check the owner, so that an administrator can run commands
/// against another user's node.
pub fn check_not_writable_by_others(folder: &Path) -> Result<(), StartError> {
    match fs::metadata(folder) {
        Ok(found) if found.mode() & GROUP_OTHER_WRITE_BITS != 0 => {
            let shown = folder.display();
            Err(StartError::Foreign(format!(
                "others can write into {shown}, so they could put other keys into it. If you trust what lies in it, close it: \
                 chmod go-w {shown}"
            )))
        }
        // A missing data folder passes the check, since it has nothing to protect yet.
        _ => Ok(()),
    }
}

/// Returns open options that do not follow symlinks, for files in the data folder.
pub(super) fn no_follow_open_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.custom_flags(OFlags::NOFOLLOW.bits() as i32);
    options
}

#[cfg(test)]
mod tests {
    use super::super::{DataFolder, read_identity};
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn folder_writable_by_others_is_refused_with_chmod_hint() {
        let parent = tempfile::tempdir().unwrap();
        for mode in [0o777, 0o770, 0o1777] {
            fs::set_permissions(parent.path(), fs::Permissions::from_mode(mode)).unwrap();
            let error = DataFolder::open(parent.path()).unwrap_err();
            assert_eq!(error.exit_code(), 3);
            assert!(error.to_string().ends_with(&format!("chmod go-w {}", parent.path().display())), "{error}");
            assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0, "nothing in it was touched");
        }
        fs::set_permissions(parent.path(), fs::Permissions::from_mode(0o755)).unwrap();
        DataFolder::open(parent.path()).unwrap();
    }

    #[test]
    fn a_data_folder_of_another_user_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let given = std::os::unix::fs::chown(parent.path(), Some(65_534), None).is_ok();
        // Without the privilege to `chown`, use a folder that root owns.
        let folder = if given { parent.path() } else { Path::new("/") };
        let error = DataFolder::open(folder).unwrap_err();
        assert!(error.to_string().contains("belongs to another user") && error.exit_code() == 3, "{error}");
    }

    #[test]
    fn symlinks_in_data_folder_are_not_followed() {
        let parent = tempfile::tempdir().unwrap();
        let (folder, victim) = (parent.path().join("data"), parent.path().join("victim"));
        fs::write(&victim, "precious").unwrap();
        fs::create_dir(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).unwrap();
        for name in ["LOCK", "identity.toml"] {
            symlink(&victim, folder.join(name)).unwrap();
        }
        assert!(DataFolder::open(&folder).unwrap_err().to_string().contains("symbolic link"));
        assert!(read_identity(&folder).unwrap_err().to_string().contains("symbolic link"));
        assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    }
}
