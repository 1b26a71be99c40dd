//! Ownership and permission checks for the home folder.
//!
//! A user who can write to a home can replace its keys, or swap its files for symbolic links. Such a home is rejected,
//! as `ssh` does for its own folder, and no file in it is opened through a link ([`crate::private_file`]).

use crate::api::{ApiError, ErrorCode};
use rockpool_os::Exposure;
use std::io::{Error, ErrorKind};
use std::path::Path;

/// Rejects a folder that another user owns or can write to.
pub(super) fn check_folder_permissions(folder: &Path) -> Result<(), ApiError> {
    let shown = folder.display();
    let text = match rockpool_os::private::exposure(folder).map_err(|error| io_error(folder, "inspect", error))? {
        None => return Ok(()),
        Some(Exposure::OtherOwner { owner }) => format!(
            "{shown} belongs to another user ({owner}), who could read this device's keys and put others in their place. \
             Nothing in it was touched. Use a folder of your own: --home ~/NAME"
        ),
        Some(Exposure::Writable { fix }) => format!(
            "others can write into {shown}, so they could put other keys in the place of this device's. Nothing in it was \
             touched. If what lies in it is yours, close it: {fix}"
        ),
        Some(Exposure::Shared { fix }) => format!(
            "others can read or change the files in {shown}, which would hold this device's keys. Nothing in it was \
             touched. If what lies in it is yours, close it: {fix}"
        ),
        Some(Exposure::NoAccessControl) => format!(
            "{shown} has no access rights, so anybody could read this device's keys. Nothing in it was touched. Use a \
             folder on an NTFS drive: --home ~/NAME"
        ),
    };
    Err(ApiError::new(ErrorCode::Denied, text))
}

/// Converts an I/O error on a home file into a user-facing API error.
pub(super) fn io_error(path: &Path, verb: &str, error: Error) -> ApiError {
    let is_link = rockpool_os::file::is_link_error(&error);
    let code = match error.kind() {
        ErrorKind::PermissionDenied => ErrorCode::Denied,
        _ if is_link => ErrorCode::Denied,
        _ => ErrorCode::Disk,
    };
    let why = match is_link {
        true => "it is a symbolic link, and those are not followed here. Put the file itself in its place".to_owned(),
        false => error.to_string(),
    };
    ApiError::new(code, format!("cannot {verb} {}: {why}", path.display()))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::super::HomeFolder;
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn rejects_a_home_writable_by_others_and_suggests_chmod() {
        let folder = tempfile::tempdir().unwrap();
        for mode in [0o777, 0o770, 0o702, 0o1777] {
            fs::set_permissions(folder.path(), Permissions::from_mode(mode)).unwrap();
            let error = HomeFolder::open(Some(folder.path())).unwrap_err();
            assert_eq!(error.code, ErrorCode::Denied, "{mode:o}");
            assert!(error.message.ends_with(&format!("chmod go-w {}", folder.path().display())), "{error}");
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "nothing in it was touched");
        }
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        HomeFolder::open(Some(folder.path())).unwrap();
    }

    #[test]
    fn a_home_of_another_user_is_refused() {
        // Use a folder that root owns, or, when running as root, one given to another user.
        let folder = tempfile::tempdir().unwrap();
        let other = match rustix::process::geteuid().is_root() {
            true => {
                std::os::unix::fs::chown(folder.path(), Some(65_534), None).unwrap();
                folder.path()
            }
            false => Path::new("/"),
        };
        let error = HomeFolder::open(Some(other)).unwrap_err();
        assert!(error.message.contains("belongs to another user") && error.message.contains("--home"), "{error}");
    }

    #[test]
    fn symlinks_in_the_home_are_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let victim = folder.path().join("victim");
        fs::write(&victim, "precious").unwrap();
        for name in ["daemon.lock", "session.lock", "device.key", "session.json", "store.redb"] {
            symlink(&victim, home.root().join(name)).unwrap();
        }
        for error in [
            home.lock_daemon().unwrap_err(),
            rockpool_device::home::FileStore::lock(
                &crate::home::FolderFileStore { root: home.root().into() },
                "session.lock",
            )
            .err()
            .unwrap(),
            home.device_secret().err().unwrap(),
            home.session().unwrap_err(),
        ] {
            assert!(error.message.contains("symbolic link"), "{error}");
        }
        assert!(crate::store::Store::open(&home.store_path()).is_err());
        assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    }
}
