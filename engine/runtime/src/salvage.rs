//! Opens a data folder for offline recovery. It takes no lock and changes no file, so a node may be running there.

use crate::folder::{LOG_SUBFOLDER, STATE_SUBFOLDER};
use rockpool_engine::{Config, Salvage, SalvageError};
use rockpool_rocks::{salvage_log, salvage_state};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// How often the stores are read before a result is accepted that a running node may have disturbed.
const READS_MAX: usize = 5;

/// Reads what is left of the engine's data in `folder`. With `committed_only`, it leaves out the log entries that the
/// replica does not know to be committed.
pub fn salvage(folder: &Path, committed_only: bool) -> Result<Salvage, SalvageError> {
    let (state_folder, group) = (folder.join(STATE_SUBFOLDER), Config::FIRST_GROUP);
    let mut reads = 0;
    loop {
        let files_before = list_files(&state_folder);
        // The state is opened first, because a running node's log then reaches at least as far.
        let state = salvage_state(&state_folder).map_err(|error| error.to_string());
        let log = salvage_log(&folder.join(LOG_SUBFOLDER), group);
        reads += 1;
        // A concurrent compaction, truncation or append looks like damage.
        if reads == READS_MAX || (log.damage.is_empty() && files_before == list_files(&state_folder)) {
            let state = state.and_then(|state| state.ok_or_else(|| "its files are missing".to_owned()));
            return Salvage::new(group, state, log, committed_only);
        }
    }
}

fn list_files(folder: &Path) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(list_files(&entry.path()));
        }
        files.insert(entry.path());
    }
    files
}
