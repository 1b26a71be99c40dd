//! The notices of RAISE, which have more fields than a [`Notice`](super::Notice).

use std::sync::Arc;

use rockpool_types::SqlError;

use super::{MemoryReservation, SessionInfo, lock_session_state, send_notice};

#[derive(Debug)]
pub struct RaisedNotice {
    /// The level as the protocol names it.
    pub severity: &'static str,
    pub report: SqlError,
    _memory: MemoryReservation,
}

impl SessionInfo {
    /// Queues a notice with all fields of a report, or with only its code and message if memory is short.
    pub fn raise_notice(&self, severity: &'static str, report: SqlError) {
        let at = lock_session_state(&self.state).notices.len();
        send_notice(self, report.state, report.message.clone());
        let fields = [&report.detail, &report.hint, &report.schema, &report.table, &report.column, &report.constraint];
        let bytes = fields.into_iter().flatten().chain([&report.message]).map(String::len).sum();
        let mut state = lock_session_state(&self.state);
        if state.notices.len() > at
            && let Ok(memory) = self.limits.memory.hold(bytes)
        {
            state.routines.raised.insert(at, Arc::new(RaisedNotice { severity, report, _memory: memory }));
        }
    }
}
