//! Runs a part of a statement as a table's owner, so that the owner's code does not get the privileges of its caller.
//!
//! Where open access may have let the caller add that code, it keeps the caller's role and gets the privileges that both have.

use std::cell::Cell;

use rockpool_catalog::Table;
use rockpool_catalog::access::Authority;
use rockpool_catalog::access::membership::{has_open_access, is_superuser, reaches_superuser};
use rockpool_catalog::session::lock_session_state;
use rockpool_types::CatalogLookup;

use super::Runtime;

/// The table whose code is running, and where its owner takes the place of the session's user.
#[derive(Clone, Copy, Default)]
pub(super) struct ActingOwner {
    pub(super) table: Option<u32>,
    pub(super) in_expressions: bool,
    in_triggers: bool,
}

/// The owner of the table that calls a routine.
#[derive(Clone, Copy)]
pub struct TableOwner<'a> {
    pub role: &'a str,
    /// False if the owner's privileges only limit those of the caller.
    pub is_lent: bool,
}

/// Returns to the earlier role when it is dropped.
#[must_use]
pub struct OwnerGuard<'a> {
    runtime: &'a Runtime<'a>,
    outer: ActingOwner,
    /// The session's pending changes of settings, if the owner's code must not add to them.
    settings: Option<Vec<(String, String, bool)>>,
}

impl Drop for OwnerGuard<'_> {
    fn drop(&mut self) {
        self.runtime.acting().set(self.outer);
        if let Some(settings) = self.settings.take() {
            lock_session_state(&self.runtime.session.state).changed_settings = settings;
        }
    }
}

impl<'a> Runtime<'a> {
    pub fn current_user(&self) -> &str {
        self.names.expression_owner().unwrap_or(&self.session.user)
    }

    pub fn trigger_owner(&self) -> Option<TableOwner<'_>> {
        self.names.table_owner().map(|owner| TableOwner { is_lent: self.acting().get().in_triggers, ..owner })
    }

    /// Returns the roles that need a privilege besides the current user.
    pub fn limiting_roles(&self) -> Vec<String> {
        self.names.limiting_roles()
    }

    /// Switches to the owner of a table whose rows a foreign key's action changes.
    pub fn as_owner_for_action(&self, table: &Table) -> Option<OwnerGuard<'_>> {
        let (owner, access) = (self.other_owner(table)?, &self.catalog.access);
        // With open access the caller may have added the key and the table's expressions itself, and then closed the table.
        let may_have_planted = !self.inherits(owner) && self.client_has_open_access();
        let in_triggers = !(may_have_planted && reaches_superuser(access, owner));
        let acting = ActingOwner { table: Some(table.id), in_expressions: !may_have_planted, in_triggers };
        Some(OwnerGuard { runtime: self, outer: self.acting().replace(acting), settings: None })
    }

    /// Switches to the owner of a table whose rows are indexed or validated. The statement brings expressions of its own,
    /// so this only ever gives up privileges.
    pub fn as_owner_for_maintenance(&self, table: &Table) -> Option<OwnerGuard<'_>> {
        let is_lent = self.inherits(self.other_owner(table)?);
        let acting = ActingOwner { table: Some(table.id), in_expressions: is_lent, in_triggers: is_lent };
        let settings = Some(lock_session_state(&self.session.state).changed_settings.clone());
        Some(OwnerGuard { runtime: self, outer: self.acting().replace(acting), settings })
    }

    /// Unlike a role's authority, this survives SET ROLE, which the client can undo.
    fn client_has_open_access(&self) -> bool {
        let access = &self.catalog.access;
        let roles = self.session.roles();
        let login = roles.as_ref().map_or(&self.session.user, |roles| &roles.login);
        (!is_superuser(access, login) && has_open_access(access, login))
            || Authority::current(self.catalog, self.session).has_open_access
    }

    fn acting(&self) -> &Cell<ActingOwner> {
        &self.names.acting
    }

    fn other_owner(&self, table: &Table) -> Option<&'a str> {
        Some(self.catalog.table_by_id(table.id)?.owner.as_str()).filter(|owner| *owner != self.current_user())
    }

    fn inherits(&self, role: &str) -> bool {
        Authority::of(self.catalog, self.session, self.current_user()).inherits(role)
    }
}
