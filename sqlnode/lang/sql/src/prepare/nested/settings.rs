//! The role and settings that nested statements see.
//!
//! The session applies `SET` and `set_config()` only after the client's statement, so routines work with a copy.

use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::Routine;
use rockpool_catalog::access::denied_error;
use rockpool_catalog::session::{SessionInfo, SessionRoles, lock_session_state};
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, Store};

use super::state::CallState;

/// A setting's name and value, and whether the change ends with the transaction.
type Change = (String, String, bool);

#[derive(Clone, Default)]
pub(super) struct NestedSession {
    /// `None` until a routine is called.
    current: Option<Rc<SessionInfo>>,
    /// The session's pending changes that `current` includes.
    applied: Vec<Change>,
    /// The roles after a routine's SET ROLE.
    roles: Option<Arc<SessionRoles>>,
    /// True while code runs as its owner rather than as the session's role.
    runs_as_owner: bool,
    /// The roles that need each privilege besides the current user.
    pub(super) limiting_roles: Vec<String>,
}

fn last_value<'c>(changes: &'c [Change], name: &str) -> Option<&'c String> {
    changes.iter().rfind(|change| change.0 == name).map(|change| &change.1)
}

impl Drop for CallState<'_> {
    /// The statement may fail or run again, so only the session makes a change of role last.
    fn drop(&mut self) {
        self.publish_roles(None);
    }
}

impl CallState<'_> {
    /// Returns the session with all changes so far. It is the same allocation for as long as nothing changes.
    pub(super) fn session(&self) -> Result<Rc<SessionInfo>> {
        let NestedSession { current, applied, roles, runs_as_owner, limiting_roles } = &mut *self.session.borrow_mut();
        let current = current.get_or_insert_with(|| Rc::new(self.root.session.clone()));
        let pending =
            Some(&lock_session_state(&current.state).changed_settings).filter(|pending| **pending != *applied).cloned();
        if let Some(pending) = pending {
            let mut changed = SessionInfo::clone(current);
            for (name, value, _) in
                pending.iter().filter(|it| last_value(&pending, &it.0) != last_value(applied, &it.0))
            {
                match name.as_str() {
                    "role" => {
                        *roles =
                            Some(self.switch_role(&mut changed, value, *runs_as_owner || !limiting_roles.is_empty())?)
                    }
                    _ => changed.set_for_routine(name, value)?,
                }
            }
            (*current, *applied) = (Rc::new(changed), pending);
        }
        Ok(Rc::clone(current))
    }

    fn switch_role(&self, session: &mut SessionInfo, role: &str, runs_as_owner: bool) -> Result<Arc<SessionRoles>> {
        let before = session.roles().ok_or_else(|| SqlError::unsupported("SET ROLE without a client's session"))?;
        if runs_as_owner || before.role != session.user {
            return Err(denied_error("cannot set parameter \"role\" within security-definer function"));
        }
        session.set_roles(&before.login, &before.session, if role == "none" { &before.session } else { role });
        session.settings.insert("role".to_owned(), role.to_owned());
        self.original_roles.get_or_init(|| Arc::clone(&before));
        Ok(session.roles().unwrap_or(before))
    }

    /// Puts these roles, or else the original ones, in the state that all copies of the session share.
    fn publish_roles(&self, roles: Option<&Arc<SessionRoles>>) {
        if let Some(roles) = roles.or(self.original_roles.get()) {
            lock_session_state(&self.root.session.state).identity.roles = Some(Arc::clone(roles));
        }
    }

    /// Returns to an earlier state, and withdraws the changes since then.
    pub(super) fn restore_session(&self, earlier: NestedSession) {
        lock_session_state(&self.root.session.state).changed_settings.clone_from(&earlier.applied);
        self.publish_roles(earlier.roles.as_ref());
        self.session.replace(earlier);
    }

    /// Calls `run` as a routine's SECURITY DEFINER and SET clauses ask.
    pub(super) fn with_routine_session<T>(&self, routine: &Routine, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let options = &routine.options;
        if !options.changes_session() {
            return run();
        }
        self.with_session(options.security_definer.then_some(routine.owner.as_str()), &options.settings, run)
    }

    pub(super) fn with_session<T>(
        &self,
        owner: Option<&str>,
        settings: &[(String, String)],
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let inner = self.derive_session(owner, settings)?;
        let outer = self.session.borrow().clone();
        let runs_as_owner = outer.runs_as_owner || owner.is_some();
        let limiting_roles = if owner.is_some() { Vec::new() } else { outer.limiting_roles.clone() };
        // A clause hides a pending change, so setting that value again must count as a new one.
        let hiding = settings.iter().filter(|(name, _)| last_value(&outer.applied, name).is_some());
        let mut applied = outer.applied.clone();
        applied.extend(hiding.map(|(name, value)| (name.clone(), value.clone(), true)));
        lock_session_state(&self.root.session.state).changed_settings.clone_from(&applied);
        let roles = outer.roles.clone();
        self.session.replace(NestedSession { current: Some(inner), applied, roles, runs_as_owner, limiting_roles });
        let result = run();
        self.publish_roles(outer.roles.as_ref());
        // A SET clause also ends the effect of SET LOCAL on that setting.
        let is_confined = |(name, _, local): &Change| *local && settings.iter().any(|(own, _)| own == name);
        let pending = &mut lock_session_state(&self.root.session.state).changed_settings;
        pending.retain(|change| !is_confined(change));
        pending.extend(outer.applied.iter().filter(|change| is_confined(change)).cloned());
        self.session.replace(outer);
        result
    }

    pub(super) fn with_limiting_role<T>(&self, role: &str, run: impl FnOnce() -> Result<T>) -> Result<T> {
        self.session.borrow_mut().limiting_roles.push(role.to_owned());
        let result = run();
        self.session.borrow_mut().limiting_roles.pop();
        result
    }

    fn derive_session(&self, owner: Option<&str>, settings: &[(String, String)]) -> Result<Rc<SessionInfo>> {
        let (outer, last) = (self.session()?, &mut *self.owner_session.borrow_mut());
        if let Some((source, inner)) = last
            && settings.is_empty()
            && Rc::ptr_eq(source, &outer)
            && owner == Some(&inner.user)
        {
            return Ok(Rc::clone(inner));
        }
        let mut inner = SessionInfo::clone(&outer);
        owner.into_iter().for_each(|owner| owner.clone_into(&mut inner.user));
        settings.iter().try_for_each(|(name, value)| inner.set_for_routine(name, value))?;
        let inner = Rc::new(inner);
        if settings.is_empty() {
            *last = Some((outer, Rc::clone(&inner)));
        }
        Ok(inner)
    }

    /// Runs SET, or RESET if there is no value.
    pub(super) fn change_setting(&self, name: &str, value: Option<&str>, local: bool, store: &dyn Store) -> Result<()> {
        let (session, catalog) = (self.session()?, self.catalog());
        rockpool_plan::system::check_setting_name(name, &session)?;
        let (value, runtime) = (session.resolve_setting(name, value)?, Runtime::new(&catalog, &session, &[]));
        let context = runtime.eval_context();
        context.catalog.authorize_setting(name, &value, Some(store))?;
        context.settings.set(name, &value, local)?;
        self.session().map(drop)
    }
}
