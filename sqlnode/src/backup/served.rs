//! The latest backups that this node has sent, noted in its folder. Not in the store: a backup must not need a write, and a
//! restored cluster has had none.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::cluster::ServedBackup;
use crate::identity::{read_small, write_whole};

/// Backups that are remembered.
const NOTED_MAX: usize = 20;

pub(crate) struct Served {
    /// Locked while it is written, which keeps no reader waiting.
    path: Mutex<PathBuf>,
    latest: Mutex<Vec<ServedBackup>>,
}

impl Served {
    /// What the folder remembers. A file that can't be read remembers nothing.
    pub(crate) fn open(folder: &Path) -> Served {
        let path = folder.join("backups.json");
        let latest = read_small(&path).ok().flatten().and_then(|text| serde_json::from_str(&text).ok());
        Served { path: Mutex::new(path), latest: Mutex::new(latest.unwrap_or_default()) }
    }

    /// The oldest first.
    pub(crate) fn latest(&self) -> Vec<ServedBackup> {
        self.latest.lock().clone()
    }

    /// Waits for the disk.
    pub(super) fn note(&self, backup: ServedBackup) {
        let path = self.path.lock();
        let mut latest = self.latest();
        latest.push(backup);
        if latest.len() > NOTED_MAX {
            // However many break off, the last whole one is not forgotten.
            let last_whole = latest.iter().rposition(|backup| backup.fingerprint.is_some());
            latest.remove(usize::from(last_whole == Some(0)));
        }
        let text = serde_json::json!(latest).to_string();
        *self.latest.lock() = latest;
        if let Err(error) = write_whole(&path, text.as_bytes(), 0o600) {
            tracing::warn!(%error, "the console will not list this backup after a restart");
        }
    }
}
