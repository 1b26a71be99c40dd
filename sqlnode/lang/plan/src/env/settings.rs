//! The settings that a statement's functions read and change.
//!
//! The session applies a change only after the statement, which may fail or run again. Until then, functions see a copy.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_types::{EvalContext, Result, Settings, SqlError, SqlState};

use super::Context;
use super::names::{NameResolver, text_context};

/// Maximum number of settings that one statement may change.
const CHANGED_SETTINGS_MAX: usize = 256;
const SETTING_BYTES_MAX: usize = 8 << 10;

pub(super) struct SessionSettings<'a> {
    session: &'a SessionInfo,
    may_change: Cell<bool>,
    /// The pending changes that `changed`, or else `session`, includes.
    applied: RefCell<Vec<(String, String, bool)>>,
    changed: RefCell<Option<Rc<SessionInfo>>>,
}

impl<'a> SessionSettings<'a> {
    pub(super) fn new(session: &'a SessionInfo) -> Self {
        SessionSettings {
            session,
            may_change: Cell::new(false),
            applied: RefCell::default(),
            changed: RefCell::default(),
        }
    }

    /// Prepares for a statement that calls routines, or that a routine runs.
    pub(super) fn expect_changes(&mut self) {
        self.may_change.set(true);
        self.applied.get_mut().clone_from(&lock_session_state(&self.session.state).changed_settings);
    }

    /// Returns the session with this statement's changes, if it has made any.
    fn changed_session(&self) -> Option<Rc<SessionInfo>> {
        let (mut applied, mut changed) = (self.applied.borrow_mut(), self.changed.borrow_mut());
        let pending =
            Some(&lock_session_state(&self.session.state).changed_settings).filter(|it| **it != *applied).cloned();
        if let Some(pending) = pending {
            let session = Rc::make_mut(changed.get_or_insert_with(|| Rc::new(self.session.clone())));
            let last = |all: &[(String, String, bool)], name: &str| all.iter().rposition(|it| it.0 == name);
            for (at, (name, value, _)) in pending.iter().enumerate() {
                if last(&pending, name) == Some(at) && last(&applied, name).is_none_or(|at| applied[at].1 != *value) {
                    apply(session, name, value);
                }
            }
            *applied = pending;
        }
        changed.clone()
    }
}

/// Changes the copy. `set_config` has checked the privileges, and the session refuses a bad value after the statement.
fn apply(session: &mut SessionInfo, name: &str, value: &str) {
    if name == "session_authorization" {
        session.settings.insert("role".to_owned(), "none".to_owned());
    }
    if session.set_for_routine(name, value).is_err() {
        session.settings.insert(name.to_owned(), value.to_owned());
    }
}

impl Context<'_> {
    /// Evaluates a function or cast under the settings as the statement has left them so far.
    #[inline]
    pub fn with_current_settings<T>(&self, run: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        match self.changed_session() {
            None => run(&self.eval),
            Some(session) => self.with_session(&session, run),
        }
    }

    #[inline]
    fn changed_session(&self) -> Option<Rc<SessionInfo>> {
        self.runtime.settings.may_change.get().then(|| self.runtime.settings.changed_session())?
    }

    #[cold]
    #[inline(never)]
    fn with_session<T>(&self, session: &SessionInfo, run: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        let outer = &self.runtime.names;
        let names =
            NameResolver { session, catalog_dependency: Cell::new(false), acting: outer.acting.clone(), ..*outer };
        let text = text_context(session, &names);
        // The copy keeps its `user`, by which a further change of role is authorized.
        let changed = |name| session.settings.get(name).filter(|new| outer.session.settings.get(name) != Some(new));
        let session_user = changed("session_authorization").map_or(self.eval.session_user, String::as_str);
        let user = match changed("role").or(changed("session_authorization")).map(String::as_str) {
            Some(role) if outer.expression_owner().is_none() => {
                if role == "none" {
                    session_user
                } else {
                    role
                }
            }
            _ => self.eval.user,
        };
        let result = run(&EvalContext {
            user,
            session_user,
            search_path: &session.search_path,
            time_zone: text.time_zone,
            interval_style: text.interval_style,
            settings: &SessionSettings::new(session),
            catalog: &names,
            ..self.eval
        });
        outer.catalog_dependency.update(|known| known || names.catalog_dependency.get());
        result
    }
}

impl Settings for SessionSettings<'_> {
    fn notify(&self, channel: &str, payload: &str) -> Result<()> {
        self.session.notify(channel, payload)
    }

    fn temporary_schema(&self) -> Option<String> {
        self.session.temporary_schema()
    }

    fn random_state(&self) -> Option<[u64; 2]> {
        lock_session_state(&self.session.state).random_state
    }

    fn set_random_state(&self, state: [u64; 2]) -> Result<()> {
        lock_session_state(&self.session.state).random_state = Some(state);
        Ok(())
    }

    fn channels(&self) -> Vec<String> {
        Vec::from_iter(self.session.channels())
    }

    fn get(&self, name: &str) -> Option<String> {
        self.session.settings.get(name).cloned()
    }

    fn default_value(&self, name: &str) -> Option<String> {
        self.session.resolve_setting(name, None).ok()
    }

    fn all(&self) -> Vec<(String, String)> {
        self.session.settings.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    fn set(&self, name: &str, value: &str, local: bool) -> Result<String> {
        self.may_change.set(true);
        let mut state = lock_session_state(&self.session.state);
        // A later value for a setting replaces an earlier one.
        state.changed_settings.retain(|(known, _, until_end)| known != name || *until_end != local);
        if value.len() > SETTING_BYTES_MAX || state.changed_settings.len() >= CHANGED_SETTINGS_MAX {
            let message = format!(
                "a statement may set at most {CHANGED_SETTINGS_MAX} settings of {SETTING_BYTES_MAX} bytes each"
            );
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        state.changed_settings.push((name.to_string(), value.to_string(), local));
        drop(state);
        Ok(self.session.shown_setting(name, value))
    }
}
