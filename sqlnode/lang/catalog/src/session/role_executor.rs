//! Lets statements about roles run in a session's transaction. Only the node can store a role, since it hashes passwords.

use std::sync::Arc;

use rockpool_types::{Result, Store};

use super::{SessionInfo, lock_session_state};

pub trait RoleExecutor: std::fmt::Debug + Send + Sync {
    /// Runs the CREATE, ALTER or DROP ROLE in `sql`. Returns its command tag, and its description for the audit log.
    fn execute(&self, sql: &str, store: &mut dyn Store, session: &SessionInfo) -> Result<(&'static str, String)>;
}

impl SessionInfo {
    /// Allows statements about roles in transaction blocks and routines.
    pub fn set_role_executor(&self, executor: Arc<dyn RoleExecutor>) {
        lock_session_state(&self.state).identity.role_executor = Some(executor);
    }

    pub fn role_executor(&self) -> Option<Arc<dyn RoleExecutor>> {
        lock_session_state(&self.state).identity.role_executor.clone()
    }
}
