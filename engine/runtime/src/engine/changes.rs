//! The engine's API for reading committed changes, for incremental backups.

use super::Engine;
use crate::change_capture::SafePointHold;
use crate::error::EngineError;
use rockpool_engine::{ChangeIndex, Changes, StateBounds, Timestamp};
use rockpool_os::memory::budgeted;

impl Engine {
    /// Returns the changes with `after < timestamp <= until`, where `until` is the read timestamp of a transaction on
    /// this node. Fails if `after` is before the safe point.
    ///
    /// The first call starts an index of this replica's writes, so that later calls which continue from `until` need
    /// not scan the state. There should be one reader at a time.
    pub fn changes(&self, after: Timestamp, until: Timestamp) -> Result<Changes, EngineError> {
        let bounds = self.state_bounds()?;
        self.shared.capture.index.lock().read(bounds, after, until).map_err(EngineError::Transaction)
    }

    /// Frees the index that [`Engine::changes`] started.
    pub fn stop_indexing_changes(&self) {
        let index = std::mem::replace(&mut *self.shared.capture.index.lock(), ChangeIndex::scaled(budgeted));
        drop(index);
    }

    /// Returns the timestamp after which this replica has every change.
    pub fn safe_point(&self) -> Result<Timestamp, EngineError> {
        Ok(self.state_bounds()?.safe_point())
    }

    /// Stops this node from advancing the safe point past `at`. Only the leader advances it, so a hold that must
    /// survive an election has to be taken on every node.
    pub fn hold_safe_point(&self, at: Timestamp) -> SafePointHold {
        self.shared.capture.hold_safe_point(at)
    }

    fn state_bounds(&self) -> Result<StateBounds, EngineError> {
        let store = self.shared.store.lock().clone().ok_or(EngineError::ShuttingDown)?;
        let view = store.view().map_err(|error| self.stop_on_store_error(&error))?;
        StateBounds::read(view, self.shared.group).map_err(|error| self.handle_begin_error(error))
    }
}
