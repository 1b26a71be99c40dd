//! The name of a session's temporary schema.

use std::sync::Arc;

use super::{SessionInfo, lock_session_state};
use crate::catalog::TEMPORARY_ALIAS;

impl SessionInfo {
    /// Returns the name of the session's temporary schema. The schema is missing if its creation was rolled back.
    pub fn temporary_schema(&self) -> Option<String> {
        lock_session_state(&self.state).temporary_schema.as_deref().map(str::to_owned)
    }

    /// Like [`temporary_schema`](Self::temporary_schema), but makes a name from `nonce` if there is none yet.
    pub fn name_temporary_schema(&self, nonce: u64) -> String {
        let mut state = lock_session_state(&self.state);
        if state.temporary_schema.is_none() {
            state.temporary_schema_is_new = true;
        }
        state.temporary_schema.get_or_insert_with(|| Arc::from(format!("{TEMPORARY_ALIAS}_{nonce}"))).to_string()
    }

    /// Abandons the session's temporary tables, as `DISCARD TEMP` does. They are dropped as if the session had ended.
    pub fn discard_temporary_tables(&self) {
        lock_session_state(&self.state).temporary_schema = None;
    }
}
