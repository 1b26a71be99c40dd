//! The open cursors and prepared statements of a session, as `pg_cursors` and `pg_prepared_statements` show them.

use std::sync::{Arc, Weak};

use rockpool_types::{CursorInfo, StatementInfo};

use super::{SessionInfo, lock_session_state};

impl SessionInfo {
    /// Lists a cursor until the result is dropped.
    pub fn list_cursor(&self, cursor: CursorInfo) -> Arc<CursorInfo> {
        let (cursor, mut state) = (Arc::new(cursor), lock_session_state(&self.state));
        state.cursors.retain(|listed| listed.strong_count() > 0);
        state.cursors.push(Arc::downgrade(&cursor));
        cursor
    }

    /// Lists a prepared statement until the result is dropped.
    pub fn list_statement(&self, statement: StatementInfo) -> Arc<StatementInfo> {
        let (statement, mut state) = (Arc::new(statement), lock_session_state(&self.state));
        state.statements.retain(|listed| listed.strong_count() > 0);
        state.statements.push(Arc::downgrade(&statement));
        statement
    }

    pub fn listed_statements(&self) -> Vec<StatementInfo> {
        lock_session_state(&self.state).statements.iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }

    pub fn listed_cursors(&self) -> Vec<CursorInfo> {
        lock_session_state(&self.state).cursors.iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }
}
