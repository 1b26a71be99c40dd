//! The cluster version as the SQL layer sees it, which decides whether data may be stored in newer formats.

use rockpool_types::{Result, SqlError, SqlState};

use super::{SessionInfo, lock_session_state};

impl SessionInfo {
    /// Tells the session which version its cluster runs. Until then, it assumes that no older node reads its store.
    pub fn set_cluster_version(&self, version: u64) {
        lock_session_state(&self.state).cluster_version = Some(version);
    }

    /// Returns the version that [`set_cluster_version`](Self::set_cluster_version) was last given.
    pub fn cluster_version(&self) -> Option<u64> {
        lock_session_state(&self.state).cluster_version
    }

    /// Returns true if the session runs in a cluster all of whose nodes enforce `LOCK TABLE`.
    pub fn has_table_locks(&self) -> bool {
        self.cluster_version() >= Some(7)
    }

    /// Fails if the cluster is below version 6, whose formats are needed to store `what`.
    pub fn require_version_6(&self, what: &str) -> Result<()> {
        self.require_version(6, what)
    }

    /// Fails if the cluster is below version `needed`, whose formats are needed to store `what`.
    pub fn require_version(&self, needed: u64, what: &str) -> Result<()> {
        if self.cluster_version().is_none_or(|version| version >= needed) {
            return Ok(());
        }
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("{what} needs cluster version {needed}"))
            .with_hint("Upgrade every node, then run `rockpool-node upgrade`."))
    }
}
