//! Executes GRANT and REVOKE on objects and columns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use rockpool_catalog::access::acl::{AclEditor, granted_to};
use rockpool_catalog::access::meta::{self, META_SCHEMA};
use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::{Acl, ObjectClass, column_privileges, is_system_column};
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{Grant, Targets};
use rockpool_types::{AclItem, Privileges, Result, SqlError, SqlState};
use sqlparser::ast::Ident;

use crate::ddl::Ddl;

/// Privileges by column position, or `None` for the whole object.
type Wanted = BTreeMap<Option<usize>, Privileges>;

pub(super) fn invalid_grant_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_GRANT_OPERATION, message)
}

/// Resolves a privilege's keyword, which must be one of `valid`. `None` stands for all of them.
pub(super) fn resolve_privilege(name: Option<&Ident>, valid: Privileges, noun: &str) -> Result<Privileges> {
    let Some(name) = name.map(case_fold_ident) else { return Ok(valid) };
    match Privileges::by_name(&name) {
        Some(privilege) if valid.contains(privilege) => Ok(privilege),
        Some(_) => Err(invalid_grant_error(format!("invalid privilege type {} for {noun}", name.to_uppercase()))),
        None => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{name}\""))),
    }
}

pub(super) fn edit_acl(editor: &AclEditor<'_>, acl: &mut Acl, grant: &Grant, mut item: AclItem) -> Result<()> {
    if grant.option && !grant.is_revoke && item.grantee == AclItem::PUBLIC {
        return Err(invalid_grant_error("grant options can only be granted to roles"));
    }
    item.privileges = match (grant.is_revoke, grant.option) {
        (false, false) => item.privileges,
        (true, true) => item.privileges.options(),
        _ => item.privileges.with_options(),
    };
    if grant.is_revoke { editor.revoke(acl, item, grant.cascade) } else { editor.grant(acl, item) }
}

impl<'a> Ddl<'a> {
    pub(super) fn grant_on_objects(&mut self, grant: &Grant, targets: &Targets) -> Result<&'static str> {
        if let Some(grantor) = &grant.granted_by
            && self.existing_role(grantor)? != self.runtime.session.user
        {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
        }
        let objects = self.resolve_targets(&self.without_redundant_targets(grant, targets))?;
        let grantees = self.manage_grantees(&grant.grantees)?;
        let closes = grant.is_revoke && !grant.option && self.would_keep_open_access(&grantees);
        for object in &objects {
            let mut wanted = self.wanted_privileges(grant, object, matches!(targets, Targets::Named("TABLE", _)))?;
            if object.is_internal() && !grant.is_revoke {
                wanted = self.limit_to_grantable(wanted, grant, object, matches!(targets, Targets::InSchemas(..)))?;
            }
            for (column, privileges) in wanted {
                self.change_acl(grant, &grantees, object, column, privileges)?;
            }
            if closes && self.authority().owns(object) {
                object.entry(self.access_mut()).is_revoked = true;
            } else if closes && !object.entry(self.access_mut()).is_closed() && !self.catalog.access.cluster.is_strict {
                let message = format!("only its owner can end open access to {} {}", object.noun, object.name);
                self.send_notice(SqlState::WARNING, message);
            }
        }
        if grant.is_revoke { self.announce_revocation().map(|()| "REVOKE") } else { Ok("GRANT") }
    }

    /// `as_table` is true for `ON [TABLE]`, which also takes sequences and skips the privileges that they lack.
    fn wanted_privileges(&self, grant: &Grant, object: &Securable<'_>, as_table: bool) -> Result<Wanted> {
        let (mut wanted, own) = (Wanted::new(), object.class.privileges());
        let mut add = |column: Option<usize>, privileges: Privileges| {
            wanted.entry(column).and_modify(|known| *known = *known | privileges).or_insert(privileges);
        };
        for (name, columns) in &grant.items {
            if columns.is_empty() {
                let valid = if as_table { own | ObjectClass::Table.privileges() } else { own };
                let privileges = resolve_privilege(name.as_ref(), valid, object.noun)? & own;
                add(None, privileges);
                let entry = self.catalog.access.objects.get(&object.id);
                if let Some(entry) = entry.filter(|_| grant.is_revoke && privileges.intersects(column_privileges())) {
                    entry.columns.keys().for_each(|at| add(Some(*at), privileges & column_privileges()));
                }
                continue;
            }
            let table = self
                .catalog
                .table_by_id(object.id)
                .ok_or_else(|| invalid_grant_error("column privileges are only valid for tables and views"))?;
            let privileges = resolve_privilege(name.as_ref(), column_privileges(), "column")?;
            for column in columns.iter().map(case_fold_ident) {
                if is_system_column(&column) && table.column_position(&column).is_none() {
                    return Err(SqlError::unsupported("a privilege on a system column"));
                }
                add(Some(table.column_or_error(&column)?), privileges);
            }
        }
        Ok(wanted)
    }

    /// Turns a grant on one of the cluster's own tables into grants on the columns that hold no secrets.
    fn limit_to_grantable(
        &self,
        mut wanted: Wanted,
        grant: &Grant,
        object: &Securable<'_>,
        may_skip: bool,
    ) -> Result<Wanted> {
        let refusal = || {
            denied_error(format!("this privilege on {} {} cannot be granted", object.noun, object.name))
                .with_hint("Ordinary roles can get USAGE on schema meta and SELECT on its columns that hold no secrets, without grant option.")
        };
        let allowed = if object.class == ObjectClass::Schema { Privileges::USAGE } else { Privileges::SELECT };
        if object.schema != META_SCHEMA || grant.option || wanted.values().any(|it| *it != allowed) {
            return Err(refusal());
        }
        self.authority().require_owner(object)?;
        if object.class == ObjectClass::Schema {
            return Ok(wanted);
        }
        let table = self.catalog.table_by_id(object.id).ok_or_else(refusal)?;
        if wanted.remove(&None).is_some() {
            let (granted, secret): (Vec<_>, Vec<_>) =
                table.visible_columns().partition(|(at, _)| meta::is_grantable(table, *at));
            wanted.extend(granted.iter().map(|(at, _)| (Some(*at), allowed)));
            if !granted.is_empty() && !secret.is_empty() {
                let names: Vec<&str> = secret.iter().map(|(_, column)| column.name.as_str()).collect();
                let message = format!("these columns of meta.{} stay secret: {}", table.name, names.join(", "));
                self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
            }
        }
        let has_secret = wanted.keys().flatten().any(|at| !meta::is_grantable(table, *at));
        if has_secret || (wanted.is_empty() && !may_skip) { Err(refusal()) } else { Ok(wanted) }
    }

    /// Returns the role in whose name the current user can grant the most of `wanted`, and what that role can grant.
    fn choose_grantor(
        &self,
        object: &Securable<'a>,
        column: Option<usize>,
        wanted: Privileges,
    ) -> Result<(&'a str, Privileges)> {
        let (authority, access) = (self.authority(), &self.catalog.access);
        if authority.is_superuser {
            return Ok((object.owner, wanted));
        }
        let mut acl = object.acl(access).into_owned();
        acl.extend(column.and_then(|at| object.stored_acl(access, Some(at))).unwrap_or_default().iter().cloned());
        if object.is_internal() || (authority.granted(object) | granted_to(&acl, &authority.roles)).is_empty() {
            return Err(denied_error(format!("permission denied for {} {}", object.noun, object.name)));
        }
        let options_of = |role: &str| match role == object.owner {
            true => wanted,
            false => granted_to(&acl, &BTreeSet::from([role])).grantable() & wanted,
        };
        let candidates = authority.roles.iter().map(|role| (*role, options_of(role)));
        let best = candidates.min_by_key(|(role, options)| (Reverse(options.names().count()), *role != authority.role));
        Ok(best.unwrap_or((authority.role, Privileges::NONE)))
    }

    fn change_acl(
        &mut self,
        grant: &Grant,
        grantees: &[String],
        object: &Securable<'a>,
        column: Option<usize>,
        wanted: Privileges,
    ) -> Result<()> {
        let (grantor, privileges) = self.choose_grantor(object, column, wanted)?;
        if privileges.is_empty() || (privileges != wanted && grant.items.iter().all(|(name, _)| name.is_some())) {
            let (state, verb) = match grant.is_revoke {
                true => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
                false => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
            };
            let amount = if privileges.is_empty() { "no" } else { "not all" };
            self.send_notice(state, format!("{amount} privileges {verb} for \"{}\"", object.name));
        }
        let (editor, runtime) = (AclEditor { access: &self.catalog.access, owner: object.owner }, self.runtime);
        let entry = object.entry(self.access_mut());
        let acl = match column {
            Some(at) => entry.columns.entry(at).or_default(),
            None => entry.acl.get_or_insert_with(|| object.initial_acl()),
        };
        for grantee in grantees {
            runtime.count_row_and_check_cancel()?;
            runtime.charge_memory_bytes(size_of::<AclItem>() + grantee.len() + grantor.len())?;
            edit_acl(&editor, acl, grant, AclItem::new(grantee, grantor, privileges))?;
        }
        Ok(())
    }
}
