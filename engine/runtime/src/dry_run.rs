//! A dry run of a start on read-only stores.
//!
//! Opening the stores for writing creates what is missing and deletes what looks obsolete. If a file is lost or damaged,
//! that destroys data. So the node's own recovery first runs on the files as they are, with its writes discarded.

use crate::clock;
use crate::error::EngineError;
use crate::failure::open_error;
use crate::folder::{LOG_SUBFOLDER, STATE_SUBFOLDER};
use rockpool_engine::kv::{Direction, LogImage, Scan, StateStore, StoreError, View, WriteBatch};
use rockpool_engine::{Config, Fatal, Node, applied_position, stored_version};
use rockpool_rocks::{FlushedState, read_log_after, read_state, repair_current_files};
use std::path::Path;
use std::sync::Arc;

/// The content of stores on which a node can start.
pub(crate) struct CheckedStores {
    pub(crate) state: Arc<dyn View>,
    pub(crate) flushed: FlushedState,
    pub(crate) logs: Vec<LogImage>,
}

/// Fails as a start in `folder` would, but changes no file.
pub(crate) fn check_stores(folder: &Path, config: Config) -> Result<CheckedStores, EngineError> {
    let state_error = |error| open_error(folder, "the state", &error);
    let state = read_state(&folder.join(STATE_SUBFOLDER)).map_err(state_error)?.unwrap_or_else(|| Arc::new(EmptyView));
    let (store, group) = (Arc::new(DiscardingStore(state.clone())), Config::FIRST_GROUP);
    // Check the version before reading the log, since a later log format would look like corruption.
    if let Some(version) = stored_version(&*store, group).map_err(state_error)? {
        config.versions.check(version).map_err(EngineError::Version)?;
    }
    // A log is no longer than this unless it was retained for a follower.
    let keep_bytes = config.limits.log_flush_bytes.saturating_add(config.limits.log_keep_bytes);
    let applied = applied_position(&*state, group).map_err(state_error)?;
    let flushed = FlushedState::new(applied.map(|position| (group, position)), keep_bytes as u64);
    let logs = read_log_after(&folder.join(LOG_SUBFOLDER), &flushed);
    let logs = logs.map_err(|error| open_error(folder, "the Raft log", &error))?;
    Node::open(config, store, logs.clone(), clock::now()).map_err(|error| start_error(folder, error))?;
    Ok(CheckedStores { state, flushed, logs })
}

/// Writes a lost or malformed `CURRENT` file of RocksDB again, where its content is certain. The engine in `folder` must
/// be stopped.
pub fn repair_stores(folder: &Path) -> Result<(), EngineError> {
    let repaired = repair_current_files(&folder.join(STATE_SUBFOLDER), &folder.join(LOG_SUBFOLDER));
    for store in repaired.map_err(|error| open_error(folder, "the store", &error))? {
        tracing::warn!(store = %store.display(), "the file CURRENT was missing or damaged, and was written again");
    }
    Ok(())
}

/// Converts an error from opening a node on the stores in `folder`.
pub(crate) fn start_error(folder: &Path, error: Fatal) -> EngineError {
    match error {
        Fatal::Version(unknown) => EngineError::Version(unknown),
        Fatal::LogLost { group, what } => EngineError::LogLost {
            folder: folder.join(LOG_SUBFOLDER),
            why: format!("the Raft log of {group} does not fit this node's state: {what}"),
        },
        Fatal::Store(error) => open_error(folder, "the store", &error),
        Fatal::Log { what, .. } => EngineError::Damaged {
            folder: folder.to_owned(),
            why: format!("the state or the Raft log in {} is damaged: {what}", folder.display()),
        },
        other => EngineError::Damaged { folder: folder.to_owned(), why: other.to_string() },
    }
}

/// A state store that ignores all writes.
struct DiscardingStore(Arc<dyn View>);

impl StateStore for DiscardingStore {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        Ok(self.0.clone())
    }

    fn write(&self, _: &WriteBatch) -> Result<(), StoreError> {
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key)
    }
}

struct EmptyView;

impl View for EmptyView {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    fn scan<'a>(&'a self, _: &[u8], _: &[u8], _: Direction) -> Scan<'a> {
        Box::new(std::iter::empty())
    }
}
