//! The role and settings that nested statements see.
//!
//! The session applies `SET` and `set_config()` only after the client's statement, so routines work with a copy.

use std::rc::Rc;

use rockpool_catalog::Routine;
use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_types::Result;

use super::state::CallState;

/// A setting's name and value, and whether the change ends with the transaction.
type Change = (String, String, bool);

#[derive(Clone, Default)]
pub(super) struct NestedSession {
    /// `None` until a routine is called.
    current: Option<Rc<SessionInfo>>,
    /// The session's pending changes that `current` includes.
    applied: Vec<Change>,
}

impl CallState<'_> {
    /// Returns the session with all changes so far. It is the same allocation for as long as nothing changes.
    pub(super) fn session(&self) -> Result<Rc<SessionInfo>> {
        let NestedSession { current, applied } = &mut *self.session.borrow_mut();
        let current = current.get_or_insert_with(|| Rc::new(self.root.session.clone()));
        let pending =
            Some(&lock_session_state(&current.state).changed_settings).filter(|pending| **pending != *applied).cloned();
        if let Some(pending) = pending {
            let mut changed = SessionInfo::clone(current);
            for (name, value, _) in pending.iter().filter(|change| !applied.contains(change)) {
                changed.set_for_routine(name, value)?;
            }
            (*current, *applied) = (Rc::new(changed), pending);
        }
        Ok(Rc::clone(current))
    }

    /// Returns to an earlier state, and withdraws the changes since then.
    pub(super) fn restore_session(&self, earlier: NestedSession) {
        lock_session_state(&self.root.session.state).changed_settings.clone_from(&earlier.applied);
        self.session.replace(earlier);
    }

    /// Calls `run` as a routine's SECURITY DEFINER and SET clauses ask.
    pub(super) fn with_routine_session<T>(&self, routine: &Routine, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let options = &routine.options;
        if !options.security_definer && options.settings.is_empty() {
            return run();
        }
        let mut inner = SessionInfo::clone(&*self.session()?);
        if options.security_definer {
            inner.user.clone_from(&routine.owner);
        }
        options.settings.iter().try_for_each(|(name, value)| inner.set_for_routine(name, value))?;
        let outer = self.session.borrow().clone();
        self.session.borrow_mut().current = Some(Rc::new(inner));
        let result = run();
        // A SET clause also ends the effect of SET LOCAL on that setting.
        let is_confined = |(name, _, local): &Change| *local && options.settings.iter().any(|(own, _)| own == name);
        let pending = &mut lock_session_state(&self.root.session.state).changed_settings;
        pending.retain(|change| !is_confined(change));
        pending.extend(outer.applied.iter().filter(|change| is_confined(change)).cloned());
        self.session.replace(outer);
        result
    }

    pub(super) fn change_setting(&self, name: &str, value: &str, local: bool) -> Result<()> {
        SessionInfo::clone(&*self.session()?).set_for_routine(name, value)?;
        rockpool_plan::system::check_setting_name(name, self.root.session)?;
        self.root.eval_context().settings.set(name, value, local)?;
        self.session().map(drop)
    }
}
