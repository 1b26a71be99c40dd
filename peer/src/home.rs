//! The device's home folder: keys, login session, server address, caches and the store.
//!
//! ```text
//!   ~/.rockpool              $ROCKPOOL_HOME or --home; mode 0700
//!     device.key             the device's secret keys, 0600; enough to impersonate it
//!     account.key            the account's id and secret, 0600; enough to add devices to the account
//!     revoked.json           replaces both keys once the device is revoked; enough to read its history, 0600
//!     deleted.json           records that the account was deleted
//!     authorities.json       fingerprints of the cluster's other CAs, once it has rotated one
//!     server.json            addresses of the cluster's nodes and the CA certificate to trust
//!     session.json           account, device, tokens, 0600
//!     session.lock           held while refreshing tokens, since a refresh token is single-use
//!     pools.json             the cached pool list, for when the cluster is unreachable
//!     contacts.json, .lock   the keys of other pool members, and which are verified
//!     blocked.json           the people whom this device has blocked or muted
//!     retention.json         this device's message retention in seconds, by pool
//!     POOL.commits           the cached copy of a pool's ledger
//!     POOL.marks             which of a pool's messages are late, for the list of saved messages
//!     resync.json, POOL.fork the session ticket, and a pool's fork, for a restore of the cluster
//!     unsigned-pools.json    pools from before ledgers, with their owners' devices
//!     format                 the home's format version; absent until this release has seen its store
//!     store.redb             message log, offers, downloads
//!     store.checked          when a large store was last verified
//!     outboards/             hash trees of offered files
//!     pipes/POOL/            the downloads of `get --to -`
//!     spool/POOL/            copies of files dropped on the web page, while they are offered
//!     mirrors.json, mirror/  the disk limits of mirrored pools, and their offers' files
//!     POOL.checked           how far the weekly reading of a mirror has come
//!     devices/POOL/          the home of a further device that mirrors that pool
//!     following.json         the offers whose changes go out unasked
//!     trash/                 files that were replaced or removed
//!     daemon.lock            held by the process that has a pool open
//!     daemon.sock            that process's local API (see `api`)
//!     daemon.log             the log of `open --detach`
//!     daemon.ended           why the last open pool ended
//!     warnings.json, .lock   warnings that nobody has read
//!     own-devices.json       the account's devices that need no warning
//!     web.lock, .url, .html  the web server's lock, and the login URL for the next browser, 0600
//!     web.unsent/POOL/       the web page's drafts, and its unsent messages and files
//! ```
//!
//! Files are replaced atomically by writing a temporary file and renaming it. A home that other users could modify is
//! rejected (`guard`).

mod ending;
mod file_store;
mod guard;

use std::fs::{self, File};
use std::io::Write;
use std::ops::Deref;
use std::path::{Path, PathBuf};

pub use rockpool_device::home::{DeviceSecret, Home, KnownPool, LoginSession, Server, contacts, random};

use rockpool_device::home::FileStore as _;
use rockpool_os::local_socket::PATH_BYTES_MAX as SOCKET_PATH_BYTES_MAX;
use rockpool_os::machine::USER_FOLDER_VARIABLE;

use crate::api::{ApiError, ErrorCode};
use crate::files::Trash;
use crate::private_file;
pub(crate) use ending::Ending;
use file_store::FolderFileStore;
use guard::{check_folder_permissions, io_error};

/// A [`Home`] backed by a folder on disk.
#[derive(Clone, Debug)]
pub struct HomeFolder {
    root: PathBuf,
    home: Home,
}

impl Deref for HomeFolder {
    type Target = Home;

    fn deref(&self) -> &Home {
        &self.home
    }
}

/// The exclusive lock on a home folder, held by the process that has a pool open.
#[derive(Debug)]
pub struct DaemonLock(#[allow(dead_code)] File);

impl HomeFolder {
    /// Opens the home folder, creating it if needed: `--home`, else `$ROCKPOOL_HOME`, else `~/.rockpool`.
    pub fn open(explicit: Option<&Path>) -> Result<HomeFolder, ApiError> {
        let root = match explicit {
            Some(path) => path.to_path_buf(),
            None => default_root()?,
        };
        rockpool_os::private::create_home(&root).map_err(|error| io_error(&root, "make", error))?;
        let root = rockpool_os::name::canonicalize(&root).map_err(|error| io_error(&root, "open", error))?;
        check_folder_permissions(&root)?;
        Ok(HomeFolder { home: Home::new(FolderFileStore { root: root.clone() }), root })
    }

    /// Returns the folder into which `get --to -` downloads a pool's offers.
    pub(crate) fn pipes_path(&self, pool: &str) -> PathBuf {
        FolderFileStore { root: self.root.clone() }.pipes_path(pool)
    }

    /// Returns the folder for the homes of `mirror --own-device`.
    pub(crate) fn further_devices_path(&self) -> PathBuf {
        self.root.join("devices")
    }

    /// Returns the home that has linked this one with `mirror --own-device`.
    pub(crate) fn main_home(&self) -> Option<HomeFolder> {
        let root = self.root.parent()?.parent()?.to_owned();
        let main = HomeFolder { home: Home::new(FolderFileStore { root: root.clone() }), root };
        (self.root.starts_with(main.further_devices_path()) && check_folder_permissions(&main.root).is_ok())
            .then_some(main)
    }

    /// Returns the home folder's path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Replaces a small file of the home durably.
    pub(crate) fn replace_file(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError> {
        FolderFileStore { root: self.root.clone() }.replace(name, bytes)
    }

    /// Returns the path of the redb database.
    pub fn store_path(&self) -> PathBuf {
        self.root.join("store.redb")
    }

    /// Returns the path of the file into which the open pool's process copies the store for another process.
    pub(crate) fn snapshot_path(&self, number: u32) -> PathBuf {
        self.root.join(format!("store.{number}.snapshot"))
    }

    /// Returns the folder that caches the hash trees of offered files.
    pub fn outboards_path(&self) -> PathBuf {
        self.root.join("outboards")
    }

    /// Returns the folder for the offers that this device mirrors for a pool.
    pub(crate) fn mirror_path(&self, pool: &str) -> PathBuf {
        FolderFileStore { root: self.root.clone() }.mirror_path(pool)
    }

    /// Returns the folder for a pool's spooled copies of files dropped on the web page.
    pub fn spools_path(&self, pool: &str) -> PathBuf {
        FolderFileStore { root: self.root.clone() }.spools_path(pool)
    }

    pub(crate) fn trash(&self) -> Trash {
        Trash::of_home(&self.root)
    }

    /// Returns the path of a detached daemon's log.
    pub fn daemon_log_path(&self) -> PathBuf {
        self.root.join("daemon.log")
    }

    /// Returns the local API socket's path. If the home's path is too long for a socket address, the socket is in the
    /// temporary folder, named by a hash of that path.
    pub fn socket_path(&self) -> PathBuf {
        let path = self.root.join("daemon.sock");
        if path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX {
            return path;
        }
        let hash = blake3::hash(self.root.as_os_str().as_encoded_bytes());
        std::env::temp_dir().join(format!("rockpool-{}.sock", &hash.to_hex()[..32]))
    }

    /// Takes the daemon lock, or fails with the pid of its holder.
    pub fn lock_daemon(&self) -> Result<DaemonLock, ApiError> {
        let path = self.root.join("daemon.lock");
        let mut file = private_file::open(&path).map_err(|error| io_error(&path, "open", error))?;
        match file.try_lock() {
            Ok(()) => {
                let _ = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
                Ok(DaemonLock(file))
            }
            Err(fs::TryLockError::WouldBlock) => {
                // Windows lets nobody read a locked file.
                let pid = fs::read_to_string(&path).unwrap_or_else(|_| "unknown".into());
                Err(ApiError::new(
                    ErrorCode::Denied,
                    format!(
                        "another rockpool process (pid {}) has a pool open in {}. A device can be in one place at a time: \
                         use that one, or give this one another --home",
                        pid.trim(),
                        self.root.display()
                    ),
                ))
            }
            Err(fs::TryLockError::Error(error)) => Err(io_error(&path, "lock", error)),
        }
    }
}

pub(crate) fn default_root() -> Result<PathBuf, ApiError> {
    if let Some(home) = std::env::var_os("ROCKPOOL_HOME").filter(|home| !home.is_empty()) {
        return Ok(PathBuf::from(home));
    }
    match std::env::var_os(USER_FOLDER_VARIABLE).filter(|home| !home.is_empty()) {
        Some(home) => Ok(Path::new(&home).join(".rockpool")),
        None => Err(ApiError::new(
            ErrorCode::Invalid,
            format!(
                "neither $ROCKPOOL_HOME nor ${USER_FOLDER_VARIABLE} is set, so there is no folder to keep keys in. \
                 Give one with --home"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home() -> (tempfile::TempDir, HomeFolder) {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        (folder, home)
    }

    #[cfg(unix)]
    #[test]
    fn device_keys_are_generated_once_and_owner_only() {
        use std::os::unix::fs::PermissionsExt;
        let (_folder, home) = home();
        let first = home.device_secret().unwrap();
        let second = home.device_secret().unwrap();
        assert_eq!(first.signing, second.signing);
        assert_ne!(first.signing, first.exchange);
        let mode = fs::metadata(home.root().join("device.key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::metadata(home.root()).unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn damaged_home_files_are_reported_and_not_modified() {
        let (_folder, home) = home();
        fs::write(home.root().join("session.json"), b"{").unwrap();
        let error = home.session().unwrap_err();
        assert!(error.message.contains("session.json is damaged"), "{error}");
        assert_eq!(fs::read(home.root().join("session.json")).unwrap(), b"{");
        fs::write(home.root().join("device.key"), [1; 63]).unwrap();
        assert!(home.device_secret().is_err());
    }

    #[cfg(unix)]
    #[test]
    fn lock_error_names_the_holders_pid() {
        let (_folder, home) = home();
        let held = home.lock_daemon().unwrap();
        let error = home.lock_daemon().unwrap_err();
        assert!(error.message.contains(&format!("pid {}", std::process::id())), "{error}");
        drop(held);
        home.lock_daemon().unwrap();
    }

    #[test]
    fn socket_path_fits_for_a_long_home_path() {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("x".repeat(120)))).unwrap();
        assert!(home.socket_path().as_os_str().len() <= SOCKET_PATH_BYTES_MAX);
    }
}
