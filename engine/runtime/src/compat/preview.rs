//! Checks a stopped engine's folder without writing to it.

use crate::dry_run::{CheckedStores, check_stores};
use crate::error::EngineError;
use crate::failure::open_error;
use rockpool_engine::{Config, NodeId, Preview, StartMode, VersionRange};
use std::path::Path;

/// Returns a stopped engine's data for inspection without changing any file, or `None` if there is none. Fails if the
/// stores are damaged or this build does not support the cluster version.
pub fn preview(folder: &Path) -> Result<Option<Preview>, EngineError> {
    // The checks do not depend on the node's id.
    let CheckedStores { state, logs, .. } = check_stores(folder, Config::new(NodeId(1), StartMode::Join, 0))?;
    let preview = Preview::of_state(state, Config::FIRST_GROUP);
    let Some(mut preview) = preview.map_err(|error| open_error(folder, "the state", &error))? else { return Ok(None) };
    preview.add_log(logs);
    VersionRange::KNOWN.check(preview.version()).map_err(EngineError::Version)?;
    Ok(Some(preview))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::{LOG_SUBFOLDER, STATE_SUBFOLDER};
    use rockpool_engine::kv::LogStore;
    use rockpool_engine::{ClusterVersion, Node};
    use rockpool_rocks::{RocksLog, RocksState, SegmentLog, StateOptions};
    use std::collections::BTreeMap;
    use std::path::PathBuf;
    use std::sync::Arc;

    /// Creates the data folder of a cluster bootstrapped at `version`.
    fn folder_of_version(version: u64) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let state = RocksState::open(&folder.path().join(STATE_SUBFOLDER), StateOptions::default()).unwrap();
        let mut log: Box<dyn LogStore> = match version {
            1 => Box::new(RocksLog::open(&folder.path().join(LOG_SUBFOLDER)).unwrap()),
            _ => Box::new(SegmentLog::open(&folder.path().join(LOG_SUBFOLDER)).unwrap()),
        };
        let mut config = Config::new(NodeId(1), StartMode::Bootstrap, 1);
        config.versions.newest = ClusterVersion(version);
        Node::start(config, Arc::new(state), &mut *log, crate::clock::now()).unwrap();
        folder
    }

    fn read_store_files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = [STATE_SUBFOLDER, LOG_SUBFOLDER]
            .into_iter()
            .flat_map(|store| std::fs::read_dir(folder.join(store)).unwrap());
        paths.map(|entry| entry.unwrap().path()).map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
    }

    #[test]
    fn a_later_version_is_refused_and_no_preview_changes_a_file() {
        let later = VersionRange::KNOWN.newest.0 + 1;
        for version in 1..=later {
            let folder = folder_of_version(version);
            let before = read_store_files(folder.path());
            match preview(folder.path()) {
                Ok(seen) => assert!(version < later && seen.unwrap().version().0 == version),
                Err(error) => assert!(version == later && matches!(error, EngineError::Version(_)), "{error}"),
            }
            assert!(read_store_files(folder.path()) == before, "version {version}");
        }
    }
}
