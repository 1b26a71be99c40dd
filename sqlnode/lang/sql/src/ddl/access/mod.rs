//! Access control in schema changes.
//!
//! ```text
//!   checks       the ownership and privileges that other schema changes need
//!   follow       keeps grants in step with created, dropped and transferred objects
//!   grant        GRANT and REVOKE on objects
//!   targets      the objects that a GRANT names
//!   defaults     ALTER DEFAULT PRIVILEGES
//!   membership   GRANT and REVOKE of roles
//!   policy       policies, and the security options of tables and views
//!   owned        DROP OWNED and REASSIGN OWNED
//! ```

mod checks;
mod defaults;
mod follow;
mod grant;
mod membership;
mod owned;
mod policy;
mod targets;

pub(super) use follow::follow_schema_change;
use rockpool_catalog::access::Authority;
use rockpool_catalog::access::membership::{has_open_access, is_predefined, is_superuser};
use rockpool_catalog::{AccessControl, REVOCATION_KEY, depend_on_whole_catalog, main_database, renew_version};
use rockpool_parser::{AccessStatement, Targets};
use rockpool_plan::system::{role_exists, undefined_role_error};
use rockpool_types::{AclItem, DatabaseId, DatabaseStore, Result, SqlState, Store};
use sqlparser::ast::Owner;

use super::Ddl;

impl<'a> Ddl<'a> {
    pub(super) fn run_access_statement(&mut self, statement: &AccessStatement) -> Result<&'static str> {
        let reads_shared_part = match statement {
            AccessStatement::Privileges(_, targets) => matches!(targets, Targets::Named("DATABASE", _)),
            other => !matches!(other, AccessStatement::Defaults { .. } | AccessStatement::Policy { .. }),
        };
        if reads_shared_part {
            depend_on_whole_catalog(&main_database(self.writer.store()))?;
        }
        match statement {
            AccessStatement::Privileges(grant, targets) => self.grant_on_objects(grant, targets),
            AccessStatement::Membership { grant, tag } => self.grant_roles(grant).map(|()| *tag),
            AccessStatement::Defaults { roles, schemas, class, grant } => {
                self.alter_default_privileges(roles, schemas, *class, grant)
            }
            AccessStatement::Policy { name, table, action } => self.change_policy(name, table, action),
            AccessStatement::DropOwned { roles, cascade } => self.drop_owned(roles, *cascade),
            AccessStatement::ReassignOwned { roles, to } => self.reassign_owned(roles, to),
        }
    }

    pub(super) fn authority(&self) -> Authority<'a> {
        Authority::current(self.catalog, self.runtime.session)
    }

    /// Returns the statement's copy of access control, which is stored when the statement ends.
    pub(super) fn access_mut(&mut self) -> &mut AccessControl {
        self.access.get_or_insert_with(|| self.catalog.access.clone())
    }

    pub(super) fn store_access_changes(&mut self) -> Result<()> {
        let Some(access) = self.access.take() else { return Ok(()) };
        if access.write_shared_changes(self.writer.store())? {
            self.announce_shared_change()?;
        }
        match access.write_changes(&self.catalog.access, self.writer.store())? {
            true => self.runtime.session.require_version(7, "access control"),
            false => Ok(()),
        }
    }

    /// Keeps the open transactions of ordinary roles from committing with the privileges that they had.
    pub(super) fn announce_revocation(&mut self) -> Result<()> {
        self.has_revoked = true;
        Ok(self.writer.store().put(REVOCATION_KEY.to_vec(), Vec::new())?)
    }

    /// Makes every database notice a change to roles or to the list of databases.
    pub(super) fn announce_shared_change(&mut self) -> Result<()> {
        let mut main = DatabaseStore::new(self.writer.store(), DatabaseId::MAIN);
        if self.has_revoked {
            main.put(REVOCATION_KEY.to_vec(), Vec::new())?;
        }
        renew_version(&mut main, self.runtime.random_nonce())
    }

    pub(super) fn existing_role(&mut self, role: &Owner) -> Result<String> {
        let name = self.role_name(role);
        match name == self.runtime.session.user || role_exists(&name, self.writer.store(), self.catalog)? {
            true => Ok(name),
            false => Err(undefined_role_error(&name)),
        }
    }

    /// Resolves roles that may include PUBLIC, and ends their open access.
    fn manage_grantees(&mut self, grantees: &[Owner]) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for grantee in grantees {
            let name = if self.role_name(grantee) == "public" {
                AclItem::PUBLIC.to_owned()
            } else {
                self.existing_role(grantee)?
            };
            self.restrict(&name);
            names.push(name);
        }
        Ok(names)
    }

    /// Ends a role's open access. A restricted role cannot do that, or it could lock an application out by granting it
    /// something.
    fn restrict(&mut self, role: &str) {
        let authority = self.authority();
        let is_entitled = authority.has_open_access || authority.has_attribute(|it| it.create_role);
        if !is_entitled || role == authority.role || role == AclItem::PUBLIC || is_predefined(role) {
            return;
        }
        let access = self.access_mut();
        let was_open = has_open_access(access, role) && !is_superuser(access, role);
        access.role_mut(role).is_restricted = true;
        if was_open && !has_open_access(access, role) {
            let message = format!("role \"{role}\" loses open access, and now has only the privileges granted to it");
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
        }
    }

    /// Returns true if open access would make a REVOKE from these roles void, so that it must close its objects.
    fn would_keep_open_access(&mut self, grantees: &[String]) -> bool {
        let access = self.access_mut();
        grantees
            .iter()
            .any(|role| role == AclItem::PUBLIC || (has_open_access(access, role) && !is_superuser(access, role)))
    }
}
