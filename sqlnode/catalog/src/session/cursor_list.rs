//! The open cursors of a session, as `pg_cursors` shows them.

use std::sync::{Arc, Weak};

use rockpool_types::CursorInfo;

use super::{SessionInfo, lock_session_state};

impl SessionInfo {
    /// Lists a cursor until the result is dropped.
    pub fn list_cursor(&self, cursor: CursorInfo) -> Arc<CursorInfo> {
        let (cursor, mut state) = (Arc::new(cursor), lock_session_state(&self.state));
        state.cursors.retain(|listed| listed.strong_count() > 0);
        state.cursors.push(Arc::downgrade(&cursor));
        cursor
    }

    pub fn listed_cursors(&self) -> Vec<CursorInfo> {
        lock_session_state(&self.state).cursors.iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }
}
