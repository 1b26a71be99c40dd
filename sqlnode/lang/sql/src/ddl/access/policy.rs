//! Creates, alters and drops policies, and sets the security options of tables and views.

use std::sync::Arc;

use rockpool_binder::Binder;
use rockpool_catalog::access::Securable;
use rockpool_catalog::access::meta::is_internal_schema;
use rockpool_catalog::{CheckOption, Policy, PolicyCondition, Table, View, is_temporary_schema, require_no_job};
use rockpool_parser::policy_text::query_head;
use rockpool_parser::{PolicyAction, PolicyClauses, RelationOption, WrittenCondition, parse_one};
use rockpool_plan::Expr;
use rockpool_types::{AclItem, Privileges, Result, SqlError, SqlState, Type};
use sqlparser::ast::{AlterTableOperation as Op, Ident, ObjectName};

use crate::ddl::drop::dependent_objects_error;
use crate::ddl::literals::pin_query;
use crate::ddl::{Ddl, validate_new_identifier};

/// Maximum number of policies on one table.
const POLICIES_MAX: usize = 1_000;

impl Ddl<'_> {
    pub(super) fn change_policy(
        &mut self,
        name: &Ident,
        on: &ObjectName,
        action: &PolicyAction,
    ) -> Result<&'static str> {
        let mut name = validate_new_identifier(name)?;
        let entry = self.named_relation(on)?.and_then(|table| self.catalog.access.objects.get(&table.id));
        if matches!(action, PolicyAction::Drop { if_exists: true })
            && entry.is_none_or(|it| !it.policies.contains_key(&name))
        {
            self.notice_does_not_exist("policy", &name);
            return Ok("DROP POLICY");
        }
        let table = self.table_for_update(on)?;
        let object = Securable::table(&table);
        self.authority().require_owner(&object)?;
        // Statements on the table depend on its entry, so this keeps those with the old policies from committing.
        self.writer.put_table(&table)?;
        let mut policy = match action {
            PolicyAction::Create { is_permissive, command, .. } => {
                let (id, roles) = (self.writer.allocate_oid(), vec![AclItem::PUBLIC.to_owned()]);
                Policy {
                    id,
                    command: *command,
                    is_permissive: *is_permissive,
                    roles,
                    using: None,
                    check: None,
                    comment: None,
                }
            }
            _ => object.entry(self.access_mut()).policies.remove(&name).ok_or_else(|| {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("policy \"{name}\" for table \"{}\" does not exist", table.name),
                )
            })?,
        };
        let tag = match action {
            PolicyAction::Create { clauses, .. } => {
                self.apply_policy_clauses(&mut policy, &table, clauses).map(|()| "CREATE POLICY")?
            }
            PolicyAction::Alter(clauses) => {
                self.apply_policy_clauses(&mut policy, &table, clauses).map(|()| "ALTER POLICY")?
            }
            PolicyAction::Rename(new) => {
                let old = std::mem::replace(&mut name, validate_new_identifier(new)?);
                if old == name {
                    return Err(duplicate_policy_error(&name, &table));
                }
                "ALTER POLICY"
            }
            PolicyAction::Comment(text) => {
                policy.comment = text.clone().filter(|text| !text.is_empty());
                "COMMENT"
            }
            PolicyAction::Drop { .. } => return Ok("DROP POLICY"),
        };
        let policies = &mut object.entry(self.access_mut()).policies;
        if policies.len() >= POLICIES_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a table may have at most {POLICIES_MAX} policies"),
            ));
        }
        policies.insert(name.clone(), policy).map_or(Ok(tag), |_| Err(duplicate_policy_error(&name, &table)))
    }

    fn apply_policy_clauses(&mut self, policy: &mut Policy, table: &Table, clauses: &PolicyClauses) -> Result<()> {
        match policy.command {
            Some(Privileges::SELECT | Privileges::DELETE) if clauses.check.is_some() => {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "WITH CHECK cannot be applied to SELECT or DELETE"));
            }
            Some(Privileges::INSERT) if clauses.using.is_some() => {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "only WITH CHECK expression allowed for INSERT"));
            }
            _ => {}
        }
        if let Some(roles) = &clauses.roles {
            policy.roles = match roles.iter().any(|role| self.role_name(role) == "public") {
                true => vec![AclItem::PUBLIC.to_owned()],
                false => roles.iter().map(|role| self.existing_role(role)).collect::<Result<_>>()?,
            };
        }
        for (stored, written) in [(&mut policy.using, &clauses.using), (&mut policy.check, &clauses.check)] {
            if let Some(written) = written {
                *stored = Some(self.define_condition(table, written)?);
            }
        }
        for (schema, _) in policy.dependencies().into_iter().filter_map(|id| self.catalog.name_by_id(id)) {
            // A temporary relation goes with its session, and would take a restrictive policy along.
            if schema != table.schema && (is_temporary_schema(schema) || is_internal_schema(schema)) {
                return Err(SqlError::unsupported("a policy that uses a temporary table or one of the cluster's own"));
            }
            self.authority().require_on_schema(schema, Privileges::USAGE)?;
        }
        Ok(())
    }

    fn define_condition(&self, table: &Table, (ast, span): &WrittenCondition) -> Result<PolicyCondition> {
        let range = self.source.byte_offset(span.start)..self.source.byte_offset(span.end);
        let condition = self.normalize_query(self.source.text().get(range).unwrap_or_default())?;
        let query = query_head(&[table.schema.clone(), table.name.clone()]) + &condition;
        let statement = parse_one(&query)?;
        let mut binder = Binder::new(self.catalog, self.runtime.session, self.runtime, statement.source(), &[]);
        binder.track_literals();
        let (_, mut sources) = binder.bind_view_definition(statement.as_query()?).map_err(|mut error| {
            error.position = None;
            error
        })?;
        if binder.collations.named.values().any(|id| self.catalog.collations.contains_key(id)) {
            return Err(SqlError::unsupported("a user-defined collation in a policy"));
        }
        let (query, constants) = pin_query(statement.source(), &mut binder, &mut sources, self.runtime)?;
        if sources.len() == 1
            && let Ok(bound) = self.binder().bind_stored_expr(ast, Some(table), &Type::Bool)
            && !bound.any_subexpr(&|part| matches!(part, Expr::Subquery(_) | Expr::Sequence { .. }))
            && let Ok(stored) = self.store_expression(&bound)
            && stored.user_types().is_empty()
        {
            return Ok(PolicyCondition::Bound(stored));
        }
        sources
            .iter()
            .filter_map(|source| self.catalog.table_by_id(source.id))
            .try_for_each(|it| require_no_job(it))?;
        let (names, check) = (vec![], CheckOption::None);
        Ok(PolicyCondition::Query(Arc::new(View {
            query,
            names,
            sources,
            collations: Default::default(),
            constants,
            check,
            updatable: false,
            materialized: false,
            populated: true,
        })))
    }

    /// Drops the policies that `depends` selects, given their table's OID. Without `cascade`, fails if there are any.
    fn drop_dependent_policies(
        &mut self,
        cascade: bool,
        depends: impl Fn(u32, &Policy) -> Option<(&'static str, String)>,
    ) -> Result<()> {
        for (table, name, policy) in self.catalog.access.policies() {
            let (Some((noun, object)), Some(table)) = (depends(table, policy), self.catalog.table_by_id(table)) else {
                continue;
            };
            if Securable::table(table).entry(self.access_mut()).policies.remove(name).is_none() {
                continue;
            }
            let policy = format!("policy {name} on table {}", table.name);
            if !cascade {
                return Err(dependent_objects_error(noun, &object, format!("{policy} depends on {noun} {object}")));
            }
            self.forbid_job();
            self.announce_revocation()?;
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {policy}"));
        }
        Ok(())
    }

    /// Drops the policies of other tables that name an object which is being dropped.
    pub(in crate::ddl) fn drop_policies_using(
        &mut self,
        is_dropped: impl Fn(u32) -> bool,
        cascade: bool,
    ) -> Result<()> {
        let (catalog, together) = (self.catalog, self.dropped_together.clone());
        let is_dropped = |id: u32| is_dropped(id) || together.contains(&id);
        self.drop_dependent_policies(cascade, |table, policy| {
            let used = policy.dependencies().into_iter().find(|id| !is_dropped(table) && is_dropped(*id))?;
            Securable::by_id(catalog, used).map(|object| (object.noun, object.name.to_owned()))
        })
    }

    pub(in crate::ddl) fn drop_policies_of_column(&mut self, table: &Table, at: usize, cascade: bool) -> Result<()> {
        let described = || ("column", format!("{} of table {}", table.columns[at].name, table.name));
        self.drop_dependent_policies(cascade, |own, policy| policy.reads_column(own, table.id, at).then(described))
    }

    pub(in crate::ddl) fn reject_type_change_under_policy(&self, table: &Table, at: usize) -> Result<()> {
        match self.catalog.access.policies().find(|(own, _, policy)| policy.reads_column(*own, table.id, at)) {
            Some((_, name, _)) => {
                Err(SqlError::unsupported(format!("changing the type of a column that policy {name} uses")))
            }
            None => Ok(()),
        }
    }

    /// Applies an ALTER TABLE action if it is about row-level security, and returns whether it was.
    pub(in crate::ddl) fn alter_row_security(&mut self, table: &Table, operation: &Op) -> Result<bool> {
        let (is_force, on) = match operation {
            Op::EnableRowLevelSecurity => (false, true),
            Op::DisableRowLevelSecurity => (false, false),
            Op::ForceRowLevelSecurity => (true, true),
            Op::NoForceRowLevelSecurity => (true, false),
            _ => return Ok(false),
        };
        let object = Securable::table(table);
        self.authority().require_owner(&object)?;
        self.forbid_job();
        let entry = object.entry(self.access_mut());
        *if is_force { &mut entry.forces_row_security } else { &mut entry.row_security } = on;
        Ok(true)
    }

    /// Stores the security options of a view that is defined (`replaces` the earlier ones) or altered.
    pub(in crate::ddl) fn set_view_security(
        &mut self,
        view: &Table,
        options: &[RelationOption],
        replaces: bool,
    ) -> Result<()> {
        if view.view.is_none() {
            return Ok(());
        }
        let is_on = |value: &String| matches!(value.to_lowercase().as_str(), "true" | "on" | "1");
        if let Err(error) = self.runtime.session.require_version(7, "this view option") {
            let is_needed =
                options.iter().any(|(name, value)| name.starts_with("security_") && value.as_ref().is_some_and(is_on));
            return if is_needed { Err(error) } else { Ok(()) };
        }
        let object = Securable::table(view);
        let is_foreign = self.authority().membership_in(&view.owner).is_none();
        let entry = object.entry(self.access_mut());
        if replaces {
            (entry.security_invoker, entry.security_barrier) = (None, None);
        }
        for (name, value) in options {
            let on = value.as_ref().map(is_on);
            match name.as_str() {
                "security_invoker" => entry.security_invoker = on,
                "security_barrier" => entry.security_barrier = on,
                _ => {}
            }
        }
        // Open access lets a role define a view for another owner, which must not give it that owner's privileges.
        if is_foreign {
            entry.security_invoker = Some(true);
        }
        Ok(())
    }
}

fn duplicate_policy_error(name: &str, table: &Table) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("policy \"{name}\" for table \"{}\" already exists", table.name))
}
