//! Makes the INSERTs behind one `COPY FROM` fire triggers as one statement.

use super::{SessionInfo, lock_session_state};

/// The role of an INSERT in a `COPY FROM`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyStep {
    /// An INSERT of no rows that fires the BEFORE statement triggers.
    Start,
    /// A batch of rows. Of the AFTER triggers, it fires only those with a transition table.
    Rows,
    /// An INSERT of no rows that fires the other AFTER triggers.
    End,
}

impl CopyStep {
    /// Calls `execute`, which runs the INSERT of this step.
    pub fn run<T>(self, session: &SessionInfo, execute: impl FnOnce() -> T) -> T {
        lock_session_state(&session.state).routines.copy_step = Some(self);
        let result = execute();
        lock_session_state(&session.state).routines.copy_step = None;
        result
    }
}
