//! The roles of a client's session. They are kept apart from the settings that show them, which functions can override.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use super::{SessionInfo, SessionState, lock_session_state};
use crate::catalog::Catalog;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionRoles {
    /// The role that has authenticated.
    pub login: String,
    /// The role after `SET SESSION AUTHORIZATION`.
    pub session: String,
    /// The role after `SET ROLE`. Inside a SECURITY DEFINER function it differs from the current user.
    pub role: String,
}

impl SessionRoles {
    pub fn is_switched(&self) -> bool {
        self.role != self.login || self.session != self.login
    }
}

#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// `None` for a session without a client, such as the node's own.
    pub roles: Option<Arc<SessionRoles>>,
    /// The roles that were superusers when the session last switched to them.
    pub superusers: BTreeSet<String>,
    /// Set while statements read the past.
    pub present: Option<Present>,
    pub(super) role_executor: Option<Arc<dyn super::RoleExecutor>>,
}

/// The state that decides on privileges under `AS OF SYSTEM TIME`.
#[derive(Clone, Debug)]
pub struct Present {
    pub catalog: Arc<Catalog>,
    /// Whether the session's role may use the cluster's own tables.
    pub is_superuser: bool,
}

impl SessionInfo {
    /// Makes this the session of a client that has logged in as `login`, and acts as `role`. Every statement checks
    /// that it may.
    pub fn set_roles(&mut self, login: &str, session_user: &str, role: &str) {
        role.clone_into(&mut self.user);
        let roles = SessionRoles { login: login.to_owned(), session: session_user.to_owned(), role: role.to_owned() };
        lock_session_state(&self.state).identity.roles = Some(Arc::new(roles));
    }

    /// Returns true if a role was a superuser when the session last switched to it.
    pub fn switched_to_superuser(&self, role: &str) -> bool {
        lock_session_state(&self.state).identity.superusers.contains(role)
    }

    /// Returns a new state that resolves names in the same way, for work that runs apart from the session's later statements.
    pub fn detached_state(&self) -> Arc<Mutex<SessionState>> {
        let cluster_version = self.cluster_version();
        let identity = lock_session_state(&self.state).identity.clone();
        // A copy of the name does not keep the schema alive.
        let temporary_schema = self.temporary_schema().map(Arc::from);
        Arc::new(Mutex::new(SessionState { identity, temporary_schema, cluster_version, ..SessionState::default() }))
    }

    pub fn roles(&self) -> Option<Arc<SessionRoles>> {
        lock_session_state(&self.state).identity.roles.clone()
    }

    pub fn present(&self) -> Option<Present> {
        lock_session_state(&self.state).identity.present.clone()
    }

    pub fn has_switched_role(&self) -> bool {
        lock_session_state(&self.state).identity.roles.as_ref().is_some_and(|roles| roles.is_switched())
    }

    pub fn session_user(&self) -> String {
        self.roles().map_or_else(|| self.user.clone(), |roles| roles.session.clone())
    }

    /// Returns false if queries must fail rather than be filtered by policies.
    pub fn allows_row_security(&self) -> bool {
        self.settings.get("row_security").is_none_or(|value| value != "off")
    }
}
