//! Ownership, permission and symlink checks for the data folder.
//!
//! Anyone who can write to a node's folder can plant keys in it, or replace a file that the node is about to write with
//! a symlink. So such a folder is refused, as `ssh` does, and symlinks to files are not followed. The owner may symlink
//! folders, for example to put the store on another disk.
//!
//! Kubernetes mounts a volume as a folder of root that the pod's group, or everybody in the pod, can write to. No other
//! user reaches it, so it is accepted.

use std::fs::{self, Metadata, OpenOptions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, OFlags};

use crate::error::StartError;

const GROUP_WRITE_BIT: u32 = 0o020;
const OTHER_WRITE_BIT: u32 = 0o002;
const SETGID_BIT: u32 = 0o2000;
const STICKY_BIT: u32 = 0o1000;

/// Refuses a data folder that belongs to another user or is writable by others.
pub(super) fn check_ownership(folder: &Path) -> Result<(), StartError> {
    let found = fs::metadata(folder).map_err(StartError::io("look at", folder))?;
    let (own, shown) = (rustix::process::geteuid().as_raw(), folder.display());
    let is_lent_by_root = found.uid() == 0 && rustix::fs::access(folder, Access::WRITE_OK).is_ok();
    if found.uid() != own && !is_lent_by_root {
        return Err(StartError::Foreign(format!(
            "{shown} belongs to another user (uid {}), who could put other keys into it. Start the node as that user, or, if \
             you trust what lies in it, make it yours: chown -R {own} {shown}",
            found.uid()
        )));
    }
    check_writers(folder, own)
}

/// Refuses a folder that others can write to. It does not check the owner, so that an administrator can run commands
/// against another user's node.
pub fn check_not_writable_by_others(folder: &Path) -> Result<(), StartError> {
    check_writers(folder, fs::symlink_metadata(folder.join("LOCK")).map_or(0, |lock| lock.uid()))
}

fn check_writers(folder: &Path, node_user: u32) -> Result<(), StartError> {
    match fs::metadata(folder) {
        Ok(found) if has_other_writers(folder, &found, node_user) => {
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

fn has_other_writers(folder: &Path, found: &Metadata, node_user: u32) -> bool {
    if found.mode() & OTHER_WRITE_BIT != 0 {
        let is_mount_point = fs::metadata(folder.join("..")).is_ok_and(|parent| parent.dev() != found.dev());
        let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
        return !(is_in_pod && is_mount_point && found.uid() == 0 && found.mode() & STICKY_BIT == 0);
    }
    let is_own_group = || {
        let [users, groups] = ["/etc/passwd", "/etc/group"].map(|path| fs::read_to_string(path).unwrap_or_default());
        users_in_group(&users, &groups, found.gid()).iter().all(|user| [0, node_user].contains(user))
    };
    found.mode() & GROUP_WRITE_BIT != 0 && !(found.mode() & SETGID_BIT != 0 && is_own_group())
}

/// Lists a group's members, from the texts of `/etc/passwd` and `/etc/group`.
fn users_in_group(users: &str, groups: &str, group: u32) -> Vec<u32> {
    fn field(line: &str, at: usize) -> &str {
        line.split(':').nth(at).unwrap_or_default()
    }
    let lines = groups.lines().filter(|line| field(line, 2).parse() == Ok(group));
    let names: Vec<_> = lines.flat_map(|line| field(line, 3).split(',')).collect();
    let members = users.lines().filter(|line| field(line, 3).parse() == Ok(group) || names.contains(&field(line, 0)));
    members.filter_map(|line| field(line, 2).parse().ok()).collect()
}

/// Closes the store and the secrets to others, even inside a world-readable folder. Kubernetes opens them to the group at
/// each mount, and `psql` ignores such a `pgpass`.
pub(super) fn protect_contents(folder: &Path) -> Result<(), StartError> {
    let own = rustix::process::geteuid().as_raw();
    for name in ["store", "tls/ca.key", "pgpass"] {
        let path = folder.join(name);
        match fs::metadata(&path) {
            // The store may be a volume of its own.
            Ok(found) if found.is_dir() && found.uid() != own && own != 0 => check_ownership(&path)?,
            Ok(found)
                if found.mode() & 0o077 != 0 && (found.is_dir() || (found.uid() == own && !path.is_symlink())) =>
            {
                let private = fs::Permissions::from_mode(found.mode() & 0o700);
                fs::set_permissions(&path, private).map_err(StartError::io("protect", &path))?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Resolves the link `NAME -> ..data/NAME`, as which Kubernetes mounts each file of a Secret. Other paths are unchanged.
pub(super) fn resolve_mounted_secret(path: &Path) -> PathBuf {
    let target = Path::new("..data").join(path.file_name().unwrap_or_default());
    if fs::read_link(path).is_ok_and(|found| found == target) { path.with_file_name(target) } else { path.to_owned() }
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
    use std::os::unix::fs::symlink;

    #[test]
    fn primary_and_listed_members_of_a_group_are_found() {
        let (users, groups) = ("ann:x:1:50::/:\nbob:x:2:2::/:\ncy:x:3:3::/:\n\nodd", "staff:x:50:bob,gone\ncy:x:3:\n");
        assert_eq!([50, 3, 2_000].map(|group| users_in_group(users, groups, group)), [vec![1, 2], vec![3], vec![]]);
    }

    #[test]
    fn files_of_a_mounted_secret_are_read() {
        let secret = tempfile::tempdir().unwrap();
        let path = |name| secret.path().join(name);
        fs::create_dir(path("..2026")).unwrap();
        fs::write(path("..2026/pgpass"), "text").unwrap();
        symlink("..2026", path("..data")).unwrap();
        symlink("..data/pgpass", path("pgpass")).unwrap();
        assert_eq!(super::super::read_small_file(&path("pgpass")).unwrap().as_deref(), Some("text"));
    }

    #[test]
    fn folder_writable_by_others_is_refused_with_chmod_hint() {
        let parent = tempfile::tempdir().unwrap();
        for mode in [0o777, 0o770, 0o1777, 0o2777] {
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
