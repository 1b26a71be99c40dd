//! History of the backups that this node has sent. It is a file in the data folder, not in the store, because a backup
//! must not need a write, and a restored cluster must start with no history.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rockpool_cluster::cluster::ServedBackup;
use rockpool_cluster::identity::{read_small_file, write_atomically};
use rockpool_database::log_target;

/// Maximum number of backups in the history.
const HISTORY_MAX: usize = 20;

pub struct BackupHistory {
    /// Path of the history file. Its mutex serializes writes without blocking readers of `latest`.
    path: Mutex<PathBuf>,
    latest: Mutex<Vec<ServedBackup>>,
}

impl BackupHistory {
    /// Loads the backup history from the data folder. No backup depends on it, so an unreadable file is only reported.
    pub fn open(folder: &Path) -> BackupHistory {
        let path = folder.join("backups.json");
        let text = read_small_file(&path).map_err(|error| error.to_string());
        let latest = text
            .and_then(|text| serde_json::from_str(text.as_deref().unwrap_or("[]")).map_err(|error| error.to_string()));
        if let Err(error) = &latest {
            tracing::warn!(target: log_target!(), error, "backups.json can't be read, so the console lacks earlier backups");
        }
        BackupHistory { path: Mutex::new(path), latest: Mutex::new(latest.unwrap_or_default()) }
    }

    /// Returns the recent backups, oldest first.
    pub fn recent_backups(&self) -> Vec<ServedBackup> {
        self.latest.lock().clone()
    }

    /// Adds a backup to the history. Blocks on disk I/O.
    pub(super) fn record(&self, backup: ServedBackup) {
        self.update(|latest| {
            latest.push(backup);
            if latest.len() > HISTORY_MAX {
                // Never evict the last complete backup, however many later ones were aborted.
                let last_whole = latest.iter().rposition(|backup| backup.fingerprint.is_some());
                latest.remove(usize::from(last_whole == Some(0)));
            }
        });
    }

    /// Marks a backup as aborted, because its receiver could not store it. Blocks on disk I/O.
    pub(super) fn discard(&self, taken_at_us: i64) {
        self.update(|latest| {
            latest.iter_mut().filter(|it| it.taken_at_us == taken_at_us).for_each(|it| it.fingerprint = None);
        });
    }

    fn update(&self, change: impl FnOnce(&mut Vec<ServedBackup>)) {
        let path = self.path.lock();
        let mut latest = self.recent_backups();
        change(&mut latest);
        let text = serde_json::json!(latest).to_string();
        *self.latest.lock() = latest;
        if let Err(error) = write_atomically(&path, text.as_bytes(), 0o600) {
            tracing::warn!(target: log_target!(), %error, "the console will not list this backup after a restart");
        }
    }
}
