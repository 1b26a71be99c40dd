//! What a session passes to the routines of a statement, and what they leave for it.

use std::sync::Arc;

use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_parser::{Statement, parse_one};
use rockpool_types::Result;

use super::cursors::RoutineCursor;
use crate::routines::SavedFrame;

/// What the routines of a statement get from its session.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RoutineInput {
    /// The call that the statement continues.
    pub resumed: Option<Arc<SuspendedCall>>,
    /// The session's cursors by name, with `None` for those that only the client can use.
    pub cursors: Vec<(String, Option<RoutineCursor>)>,
}

/// What the routines of a statement leave for its session.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RoutineEffects {
    /// The new position of each cursor of the input, or `None` if it was closed.
    pub positions: Vec<(String, Option<usize>)>,
    /// The cursors that they opened.
    pub cursors: Vec<RoutineCursor>,
    /// The normalized texts of their schema changes, for the audit log.
    pub schema_changes: Vec<String>,
    pub suspended: Option<Arc<SuspendedCall>>,
}

/// A CALL or DO that has reached a COMMIT or ROLLBACK. The session must discard the statement's rows, end the
/// transaction, and run the statement in a new one with this as [`RoutineInput::resumed`].
#[derive(Debug)]
pub struct SuspendedCall {
    pub(super) frame: SavedFrame,
    substitute: Option<Statement>,
}

impl SuspendedCall {
    pub(super) fn new(frame: SavedFrame) -> Result<Arc<Self>> {
        let returns_row = frame.callee.procedure().is_some_and(|procedure| procedure.outputs().next().is_some());
        let substitute = (!returns_row).then(|| parse_one("DO ''")).transpose()?;
        Ok(Arc::new(SuspendedCall { frame, substitute }))
    }

    /// Returns false for ROLLBACK.
    pub fn commits(&self) -> bool {
        self.frame.commits()
    }

    /// Returns a statement to run instead of the client's, whose names may no longer resolve after a change of role or
    /// search path. A call with output parameters needs the client's statement to describe them.
    pub fn substitute(&self) -> Option<&Statement> {
        self.substitute.as_ref()
    }
}

impl RoutineInput {
    /// Passes this to every run of the session's next statement. With `may_suspend`, the session undertakes to handle a
    /// [`SuspendedCall`].
    pub fn pass_to(self, session: &SessionInfo, may_suspend: bool) {
        let state = &mut lock_session_state(&session.state).routines;
        state.may_suspend = may_suspend;
        state.input = if self.resumed.is_none() && self.cursors.is_empty() { None } else { Some(Arc::new(self)) };
    }

    pub(in crate::prepare) fn resumes_call(session: &SessionInfo) -> bool {
        Self::of(session).0.is_some_and(|input| input.resumed.is_some())
    }

    pub(super) fn of(session: &SessionInfo) -> (Option<Arc<Self>>, bool) {
        let state = &lock_session_state(&session.state).routines;
        (state.input.clone().and_then(|input| input.downcast().ok()), state.may_suspend)
    }
}

impl RoutineEffects {
    pub(super) fn leave_for(self, session: &SessionInfo) {
        let is_empty = self.positions.is_empty()
            && self.cursors.is_empty()
            && self.schema_changes.is_empty()
            && self.suspended.is_none();
        lock_session_state(&session.state).routines.effects = if is_empty { None } else { Some(Arc::new(self)) };
    }
}

/// Removes and returns the effects of the session's last statement. Call this after every statement.
pub fn take_routine_effects(session: &SessionInfo) -> RoutineEffects {
    let state = &mut lock_session_state(&session.state).routines;
    (state.input, state.may_suspend) = (None, false);
    state.effects.take().and_then(|effects| Arc::into_inner(effects.downcast().ok()?)).unwrap_or_default()
}
