//! The data folder: its layout, its lock file, and atomic file writes.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rockpool_proto::NodeId;

use super::{ClusterId, Identity, permissions};
use crate::error::StartError;

/// Version of the data folder's layout.
const FOLDER_FORMAT_VERSION: u32 = 1;
/// The layout of a stateless node, which has no store. Earlier releases refuse it, and this one refuses a newer one.
const STATELESS_FORMAT_VERSION: u32 = 2;
/// The name of the marker file that shows that a data folder's restore from a backup has not finished.
const RESTORE_MARKER_FILE: &str = "RESTORING";
/// Maximum size of the small metadata files in a data folder.
const SMALL_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A data folder that this process has locked.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    /// Holds the advisory lock while it is open.
    _lock: File,
}

/// Whether the store has been opened under the folder's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreState {
    /// The node has an identity, but has not created its store yet.
    Absent,
    /// The store has been created, so from now on an empty store means data loss.
    Opened,
}

/// The contents of `identity.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRecord {
    pub identity: Identity,
    /// Whether the node's store has been created.
    pub store: StoreState,
}

impl DataFolder {
    /// Opens and locks the data folder, creating it if needed. Refuses a folder that other users can write to.
    pub fn open(path: &Path) -> Result<DataFolder, StartError> {
        make_folder(path)?;
        permissions::check_ownership(path)?;
        make_folder(&path.join("tls"))?;
        make_folder(&path.join("store"))?;
        permissions::protect_contents(path)?;
        let lock_path = path.join("LOCK");
        let mut options = permissions::no_follow_open_options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut lock = options.open(&lock_path).map_err(StartError::io("open", &lock_path))?;
        if let Err(error) = lock.try_lock() {
            return Err(match error {
                fs::TryLockError::WouldBlock => {
                    let mut text = String::new();
                    let _ = (&mut lock).take(32).read_to_string(&mut text);
                    StartError::Locked { path: path.to_owned(), process: text.trim().parse().ok() }
                }
                fs::TryLockError::Error(source) => StartError::Io { action: "lock", path: lock_path, source },
            });
        }
        // The process id only improves an error message, so a full disk must not stop the start here.
        let _ = lock.set_len(0).and_then(|()| lock.rewind()).and_then(|()| writeln!(lock, "{}", std::process::id()));
        Ok(DataFolder { path: path.to_owned(), _lock: lock })
    }

    /// Runs a check of an existing folder while no node can start on it, without creating the lock file. A folder
    /// that is missing or in use is not checked: [`DataFolder::open`] deals with both.
    #[doc(hidden)]
    pub fn inspect_while_locked(path: &Path, check: impl FnOnce() -> Result<(), StartError>) -> Result<(), StartError> {
        if !path.is_dir() {
            return Ok(());
        }
        permissions::check_ownership(path)?;
        // A copied folder may lack the lock file.
        let Ok(lock) = permissions::no_follow_open_options().read(true).open(path.join("LOCK")) else { return check() };
        if lock.try_lock().is_err() {
            return Ok(());
        }
        let checked = check();
        // Unlock explicitly: closing would not release the lock while a forked child still holds the descriptor.
        lock.unlock().map_err(StartError::io("unlock", path))?;
        checked
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the subfolder that holds the engine's store.
    pub fn store_path(&self) -> PathBuf {
        self.path.join("store")
    }

    /// Reads the node's identity, or `None` if the folder has none yet.
    pub fn read_identity(&self) -> Result<Option<IdentityRecord>, StartError> {
        read_identity(&self.path)
    }

    /// Atomically writes the node's identity to `identity.toml`.
    pub fn write_identity(&self, record: &IdentityRecord) -> Result<(), StartError> {
        self.write_identity_as(record, false)
    }

    /// Like [`DataFolder::write_identity`], and records whether the node is stateless.
    #[doc(hidden)]
    pub fn write_identity_as(&self, record: &IdentityRecord, is_stateless: bool) -> Result<(), StartError> {
        let format = if is_stateless { STATELESS_FORMAT_VERSION } else { FOLDER_FORMAT_VERSION };
        let store = match record.store {
            StoreState::Absent => "absent",
            StoreState::Opened => "opened",
        };
        let text = format!(
            "# This folder belongs to one node of one cluster. Written by rockpool-node; do not edit, do not copy.\n\
             format = {format}\ncluster = \"{}\"\nnode = {}\nstore = \"{store}\"\n",
            record.identity.cluster_id, record.identity.node_id.0
        );
        write_atomically(&self.path.join("identity.toml"), text.as_bytes(), 0o644)
    }

    /// Marks the folder as being restored, so that no node starts on it. Refuses a folder that belongs to a node, and
    /// discards the remains of an earlier restore.
    #[doc(hidden)]
    pub fn begin_restore(&self) -> Result<(), StartError> {
        let (mark, store) = (self.path.join(RESTORE_MARKER_FILE), self.store_path());
        if read_small_file(&mark)?.is_none() {
            let remains = ["identity.toml", "nodes.toml", "pgpass", "ca.crt", "tls/ca.key"];
            if remains.iter().any(|name| self.path.join(name).exists()) || contains_store_files(&store) {
                return Err(StartError::Foreign(format!(
                    "{} belongs to a node, and a restore overwrites nothing: it makes a new cluster. Choose an empty \
                     folder with --data",
                    self.path.display()
                )));
            }
            return write_atomically(&mark, b"A restore into this folder has not finished.\n", 0o644);
        }
        // Discard an unfinished restore. The store may be a symlink to another disk, so only clear its subfolders. They
        // were empty when the restore marker was written.
        let clear =
            |entry: fs::DirEntry| if holds_store_files(&entry) { fs::remove_dir_all(entry.path()) } else { Ok(()) };
        let cleared = fs::read_dir(&store).and_then(|mut entries| entries.try_for_each(|entry| clear(entry?)));
        cleared.map_err(StartError::io("empty", &store))
    }

    /// Finishes a restore: writes the node's identity and removes the restore mark.
    #[doc(hidden)]
    pub fn end_restore(&self, record: &IdentityRecord) -> Result<(), StartError> {
        self.write_identity(record)?;
        let mark = self.path.join(RESTORE_MARKER_FILE);
        let removed = fs::remove_file(&mark).and_then(|()| File::open(&self.path)?.sync_all());
        removed.map_err(StartError::io("remove", &mark))
    }

    /// Refuses a folder whose store is empty although its identity has used it, since the node would have lost
    /// acknowledged data.
    pub fn check_store(&self, record: &IdentityRecord) -> Result<(), StartError> {
        check_store_exists(&self.path, record)?;
        if record.store == StoreState::Absent && contains_store_files(&self.store_path()) {
            // The process died after creating the store but before recording that in `identity.toml`. Trust the store.
            return self.write_identity(&IdentityRecord { store: StoreState::Opened, ..record.clone() });
        }
        Ok(())
    }
}

/// Refuses a folder whose store is empty although its identity has used it.
pub fn check_store_exists(folder: &Path, record: &IdentityRecord) -> Result<(), StartError> {
    if record.store == StoreState::Absent || contains_store_files(&folder.join("store")) {
        return Ok(());
    }
    let Identity { node_id, cluster_id } = record.identity;
    let advice = match count_members(folder) {
        Some(1) => "Otherwise restore a backup into an empty folder with `rockpool-node restore`",
        _ => {
            "Otherwise move this folder away and join again with a new token (`rockpool-node token` on another member), \
             since a node that forgot its votes must not come back under its old number"
        }
    };
    let reason = format!(
        "this was node {node_id} of cluster {cluster_id}, but its store is gone. If that is on another disk, mount it. \
         {advice}"
    );
    Err(StartError::Damaged { path: folder.to_owned(), reason })
}

/// Returns the error for a damaged file at `path`: what is wrong, and how to get the data of the node in `folder` back.
pub fn damage_error(folder: &Path, path: &Path, what: &str) -> StartError {
    let replace = "Remove this node from the cluster, and let it join again with an empty folder and a new token";
    let data = folder.display().to_string();
    let data = if data.chars().all(|letter| letter.is_alphanumeric() || "_-./".contains(letter)) {
        data
    } else {
        format!("'{}'", data.replace('\'', r"'\''"))
    };
    let rescue = format!(
        "save what it holds with `rockpool-node backup --local --data {data} --to BACKUP`, then run `rockpool-node restore \
         --from BACKUP --data NEW` with an empty folder. If too little can be read, restore your latest backup instead"
    );
    let advice = match count_members(folder) {
        _ if is_stateless(folder) => {
            "The cluster's data is in its database: start a node with an empty folder, and a token or --ca-from"
                .to_owned()
        }
        Some(1) => format!("This is the cluster's only node. If the folder can't be repaired, keep it and {rescue}"),
        Some(_) => format!("If the folder can't be repaired, the other nodes have its data. {replace}"),
        None => format!("{replace}. If the cluster has no other node, keep the folder and {rescue}"),
    };
    StartError::Damaged { path: path.to_owned(), reason: format!("{what}. {advice}") }
}

/// Returns the number of members that the folder's node last knew, if its list can be read.
fn count_members(folder: &Path) -> Option<usize> {
    let members: toml::Table = read_small_file(&folder.join("nodes.toml")).ok()??.parse().ok()?;
    Some(members.get("node")?.as_array()?.len())
}

/// Returns whether any subfolder of the store contains a file. Top-level files, such as locks, are not data.
fn contains_store_files(store: &Path) -> bool {
    fs::read_dir(store).into_iter().flatten().flatten().any(|entry| holds_store_files(&entry))
}

fn holds_store_files(entry: &fs::DirEntry) -> bool {
    entry.file_name() != "lost+found" && fs::read_dir(entry.path()).is_ok_and(|mut entries| entries.next().is_some())
}

/// Returns true if a restore into the folder has not finished.
pub fn is_being_restored(folder: &Path) -> bool {
    folder.join(RESTORE_MARKER_FILE).exists()
}

/// Returns true if the folder belongs to a stateless node, whose cluster stores its data in an external database.
pub fn is_stateless(folder: &Path) -> bool {
    let format = |text: String| text.parse::<toml::Table>().ok()?.get("format")?.as_integer();
    read_small_file(&folder.join("identity.toml")).ok().flatten().and_then(format)
        == Some(i64::from(STATELESS_FORMAT_VERSION))
}

/// Reads a folder's `identity.toml` without locking, so it works while a node runs there.
pub fn read_identity(folder: &Path) -> Result<Option<IdentityRecord>, StartError> {
    if read_small_file(&folder.join(RESTORE_MARKER_FILE))?.is_some() {
        let reason = "a restore into this folder has not finished; run `rockpool-node restore` again".to_owned();
        return Err(StartError::Damaged { path: folder.to_owned(), reason });
    }
    let path = folder.join("identity.toml");
    let Some(text) = read_small_file(&path)? else {
        // The member list is first written after the identity, so even without a store it shows that a node has run here.
        if contains_store_files(&folder.join("store")) || folder.join("nodes.toml").exists() {
            let what = "a node has run here, but there is no identity.toml; put that file back if you have a copy";
            return Err(damage_error(folder, folder, what));
        }
        return Ok(None);
    };
    let damaged = |what: &str| damage_error(folder, &path, &format!("{what}; put the file back if you have a copy"));
    let table: toml::Table = text.parse().map_err(|_| damaged("it can't be read"))?;
    let format = table.get("format").and_then(toml::Value::as_integer);
    if let Some(format) = format.filter(|format| *format > i64::from(STATELESS_FORMAT_VERSION)) {
        let reason = format!(
            "it has format {format}, which this program does not know. A later release wrote it: start the node with \
             that release. Nothing in the folder was changed"
        );
        return Err(StartError::Damaged { path, reason });
    }
    if format.is_none_or(|format| format < i64::from(FOLDER_FORMAT_VERSION)) {
        return Err(damaged("it names no known format"));
    }
    let cluster = table.get("cluster").and_then(toml::Value::as_str).and_then(|text| hex::decode(text).ok());
    let cluster_id = cluster.and_then(|bytes| ClusterId::try_from(&bytes[..]).ok());
    let node = table.get("node").and_then(toml::Value::as_integer).and_then(|id| u64::try_from(id).ok());
    let node_id = node.filter(|id| *id > 0).map(NodeId);
    let store = match table.get("store").and_then(toml::Value::as_str) {
        Some("absent") => Some(StoreState::Absent),
        Some("opened") => Some(StoreState::Opened),
        _ => None,
    };
    match (cluster_id, node_id, store) {
        (Some(cluster_id), Some(node_id), Some(store)) => {
            Ok(Some(IdentityRecord { identity: Identity { cluster_id, node_id }, store }))
        }
        _ => Err(damaged("it is incomplete")),
    }
}

/// Reads a small text file, or returns `None` if it does not exist. Bytes that are not text are replaced, so that the
/// caller reports them like any other damage.
pub fn read_small_file(path: &Path) -> Result<Option<String>, StartError> {
    let file = match permissions::no_follow_open_options().read(true).open(permissions::resolve_mounted_secret(path)) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(StartError::Io { action: "read", path: path.to_owned(), source }),
    };
    let mut bytes = Vec::new();
    file.take(SMALL_FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(StartError::io("read", path))?;
    Ok(Some(std::mem::take(&mut *rockpool_text::decode_lossy(&zeroize::Zeroizing::new(bytes)))))
}

/// Replaces a file atomically: a crash leaves either the old contents or the new.
pub fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StartError> {
    let temporary = path.with_extension("new");
    let failed = || StartError::io("write", path);
    let _ = fs::remove_file(&temporary);
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(mode).open(&temporary).map_err(failed())?;
    file.write_all(bytes).and_then(|()| file.sync_all()).map_err(failed())?;
    fs::rename(&temporary, path).map_err(failed())?;
    let folder = path.parent().unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed())
}

fn make_folder(path: &Path) -> Result<(), StartError> {
    rockpool_runtime::create_folder_durably(path, 0o700).map_err(StartError::io("make the folder", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(store: StoreState) -> IdentityRecord {
        IdentityRecord { identity: Identity { cluster_id: ClusterId([7; 16]), node_id: NodeId(3) }, store }
    }

    #[test]
    fn locked_folder_is_refused_with_the_holders_pid() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let held = DataFolder::open(&path).unwrap();
        let error = DataFolder::open(&path).unwrap_err();
        assert!(matches!(&error, StartError::Locked { process: Some(id), .. } if *id == std::process::id()), "{error}");
        drop(held);
        DataFolder::open(&path).unwrap();
    }

    #[test]
    fn identity_round_trips_and_corrupt_file_is_rejected() {
        let parent = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(parent.path()).unwrap();
        assert_eq!(folder.read_identity().unwrap(), None);
        folder.write_identity(&record(StoreState::Opened)).unwrap();
        assert_eq!(folder.read_identity().unwrap(), Some(record(StoreState::Opened)));
        assert!(!is_stateless(parent.path()));
        folder.write_identity_as(&record(StoreState::Opened), true).unwrap();
        assert!(is_stateless(parent.path()) && folder.read_identity().unwrap() == Some(record(StoreState::Opened)));
        for text in ["", "format = 3\n", "format = 1\ncluster = \"07\"\nnode = 3\nstore = \"opened\"\n", "\0"] {
            fs::write(parent.path().join("identity.toml"), text).unwrap();
            assert!(matches!(folder.read_identity(), Err(StartError::Damaged { .. })), "{text:?}");
        }
    }

    #[test]
    fn an_old_identity_does_not_start_on_an_empty_store() {
        let parent = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(parent.path()).unwrap();
        folder.check_store(&record(StoreState::Absent)).unwrap();
        assert!(folder.check_store(&record(StoreState::Opened)).unwrap_err().to_string().contains("join again"));
        fs::create_dir_all(folder.store_path().join("log")).unwrap();
        fs::write(folder.store_path().join("lock"), "").unwrap();
        assert!(folder.check_store(&record(StoreState::Opened)).is_err());
        fs::write(folder.store_path().join("log/1"), "x").unwrap();
        folder.check_store(&record(StoreState::Opened)).unwrap();
        assert!(folder.read_identity().unwrap_err().to_string().contains("no identity.toml"));
    }
}
