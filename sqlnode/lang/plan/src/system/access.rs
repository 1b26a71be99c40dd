//! Access control in `pg_catalog`: the tables of policies, memberships and default privileges, and the columns that
//! other tables have for it.

use std::collections::BTreeSet;

use rockpool_catalog::access::Securable;
use rockpool_catalog::access::acl::replace_role;
use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, DEFAULT_OWNER, ObjectClass, Policy, PolicyCondition, Table};
use rockpool_types::{AclItem, EvalContext, PG_CATALOG, Privileges, Result, Type, Value};

use super::roles::{owner_oids, role_oid};
use super::row::{PG_CLASS_OID, PG_NAMESPACE_OID, boolean, char, int4, nullable_text, oid, text};
use super::{SystemTable, TableDefinition};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_auth_members", pg_auth_members),
    ("pg_group", pg_group),
    ("pg_default_acl", pg_default_acl),
    ("pg_init_privs", pg_init_privs),
    ("pg_policy", pg_policy),
    ("pg_policies", pg_policies),
];

const PG_POLICY_OID: u32 = 3256;

fn acl_array(acl: &[AclItem]) -> Value {
    Value::array(Type::Text, acl.iter().map(|item| text(item.to_string())).collect())
}

/// A row whose columns are reached by name.
struct NamedRow<'a>(&'a SystemTable, &'a mut Row);

impl NamedRow<'_> {
    fn field(&mut self, name: &str) -> Option<&mut Value> {
        self.1.get_mut(self.0.columns.iter().position(|(column, _)| *column == name)?)
    }

    fn text(&mut self, name: &str) -> Option<String> {
        self.field(name)?.as_str().map(str::to_owned)
    }
}

/// Fills in the columns that describe access control. The tables' own functions give them their default values.
pub(super) fn fill_access_columns(
    table: &SystemTable,
    rows: &mut Vec<Row>,
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> Result<()> {
    if catalog.access.is_unused() || table.schema != PG_CATALOG {
        return Ok(());
    }
    let mut fill = |fill_row: &dyn Fn(&mut NamedRow<'_>) -> Option<()>| {
        for row in rows.iter_mut() {
            fill_row(&mut NamedRow(table, row));
        }
        Ok(())
    };
    let acl_column = match table.name {
        "pg_class" => "relacl",
        "pg_attribute" => "attacl",
        "pg_namespace" => "nspacl",
        "pg_database" => "datacl",
        "pg_proc" => "proacl",
        "pg_type" => "typacl",
        "pg_roles" | "pg_authid" => return fill(&|row| fill_role(row, "rol", catalog)),
        "pg_user" | "pg_shadow" => return fill(&|row| fill_role(row, "use", catalog)),
        "pg_tables" => return fill(&|row| fill_table(row, catalog)),
        "pg_description" => {
            rows.extend(policies(catalog).filter_map(|(.., policy)| comment_row(policy)));
            return Ok(());
        }
        _ => return Ok(()),
    };
    let roles: BTreeSet<String> = context.catalog.try_roles(context.store)?.into_iter().map(|role| role.name).collect();
    fill(&|row| fill_acl(row, acl_column, &roles, catalog))?;
    if table.name == "pg_class" {
        fill(&|row| fill_relation_options(row, catalog))?;
    }
    Ok(())
}

fn fill_acl(row: &mut NamedRow<'_>, acl_column: &str, roles: &BTreeSet<String>, catalog: &Catalog) -> Option<()> {
    let Value::Oid(id) = row.1[0] else { return None };
    let object = catalog.access.objects.get(&id).and_then(|_| Securable::by_id(catalog, id))?;
    // A table shares its OID with its row type, and a composite type with its relation.
    if (object.class == ObjectClass::Type) != (acl_column == "typacl") {
        return None;
    }
    let column = match row.field("attnum") {
        Some(number) => Some(usize::try_from(number.as_i64()? - 1).ok()?),
        None => None,
    };
    let mut acl = object.stored_acl(&catalog.access, column)?;
    if !roles.contains(object.owner) {
        // Root is shown as the owner in place of a role that does not exist.
        replace_role(acl.to_mut(), object.owner, DEFAULT_OWNER);
    }
    *row.field(acl_column)? = acl_array(&acl);
    Some(())
}

fn fill_relation_options(row: &mut NamedRow<'_>, catalog: &Catalog) -> Option<()> {
    let Value::Oid(id) = row.1[0] else { return None };
    let entry = catalog.access.objects.get(&id)?;
    *row.field("relrowsecurity")? = boolean(entry.row_security);
    *row.field("relforcerowsecurity")? = boolean(entry.forces_row_security);
    let options = [("security_barrier", entry.security_barrier), ("security_invoker", entry.security_invoker)];
    let mut options: Vec<Value> =
        options.iter().filter_map(|(name, on)| Some(text(format!("{name}={}", (*on)?)))).collect();
    if !options.is_empty() && catalog.table_by_id(id)?.is_plain_view() {
        let field = row.field("reloptions")?;
        if let Value::Array(others) = field {
            options.extend(others.values.iter().cloned());
        }
        *field = Value::array(Type::Text, options);
    }
    Some(())
}

fn fill_table(row: &mut NamedRow<'_>, catalog: &Catalog) -> Option<()> {
    let id = catalog.relation(&row.text("schemaname")?, &row.text("tablename")?)?.id();
    *row.field("rowsecurity")? = boolean(catalog.access.objects.get(&id)?.row_security);
    Some(())
}

fn fill_role(row: &mut NamedRow<'_>, prefix: &str, catalog: &Catalog) -> Option<()> {
    let role = catalog.access.roles.get(&row.text(&format!("{prefix}name"))?)?;
    let attributes = [("createrole", role.create_role), ("createdb", role.create_db), ("bypassrls", role.bypass_rls)];
    for (name, _) in attributes.into_iter().filter(|(_, on)| *on) {
        row.field(&format!("{prefix}{name}")).into_iter().for_each(|field| *field = boolean(true));
    }
    *row.field("rolinherit")? = boolean(!role.no_inherit);
    Some(())
}

fn pg_auth_members(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let grantor_oid = &owner_oids(context)?;
    let rows = catalog.access.roles.iter().flat_map(|(member, entry)| {
        entry.member_of.iter().map(move |(group, it)| {
            vec![oid(role_oid(group)), oid(role_oid(member)), oid(grantor_oid(&it.grantor)), boolean(it.is_admin)]
        })
    });
    Ok(rows.collect())
}

fn pg_group(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = context.catalog.try_roles(context.store)?.into_iter().filter(|role| !role.login).map(|group| {
        let members = catalog.access.roles.iter().filter(|(_, entry)| entry.member_of.contains_key(&group.name));
        vec![
            text(&group.name),
            oid(group.oid),
            Value::array(Type::Oid, members.map(|(name, _)| oid(role_oid(name))).collect()),
        ]
    });
    Ok(rows.collect())
}

fn pg_default_acl(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (role, entry) in &catalog.access.roles {
        for (&(schema, class), default) in &entry.defaults {
            // An entry may exist only to close new objects.
            if default.acl != class.unchanged_default_acl(role, schema) {
                rows.push(vec![
                    oid(default.id),
                    oid(role_oid(role)),
                    oid(schema),
                    Value::CharByte(class.code()),
                    acl_array(&default.acl),
                ]);
            }
        }
    }
    Ok(rows)
}

/// Reports the grants on the cluster's own objects as initial ones, which keeps them out of dumps like the objects.
fn pg_init_privs(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (id, entry) in &catalog.access.objects {
        let Some(object) = Securable::by_id(catalog, *id).filter(Securable::is_internal) else { continue };
        let class = if object.noun == "schema" { PG_NAMESPACE_OID } else { PG_CLASS_OID };
        let lists = entry.acl.iter().map(|acl| (0, acl)).chain(entry.columns.iter().map(|(at, acl)| (at + 1, acl)));
        rows.extend(
            lists.map(|(number, acl)| vec![oid(*id), oid(class), int4(number as i32), char('e'), acl_array(acl)]),
        );
    }
    Ok(rows)
}

fn policies(catalog: &Catalog) -> impl Iterator<Item = (&Table, &String, &Policy)> {
    catalog.access.policies().filter_map(|(table, name, policy)| Some((&**catalog.table_by_id(table)?, name, policy)))
}

fn comment_row(policy: &Policy) -> Option<Row> {
    Some(vec![oid(policy.id), oid(PG_POLICY_OID), int4(0), text(policy.comment.as_ref()?)])
}

/// Returns a policy's conditions as the values that `pg_get_expr` renders.
fn node_trees(policy: &Policy) -> [Value; 2] {
    [(&policy.using, "using"), (&policy.check, "check")].map(|(condition, clause)| match condition {
        Some(PolicyCondition::Bound(stored)) => stored.to_pg_node_tree(),
        Some(PolicyCondition::Query(_)) => text(format!("policy {} {clause}", policy.id)),
        None => Value::Null,
    })
}

/// Returns the condition of a table's policy that has this value in `pg_policy`.
pub fn condition_of_node_tree<'a>(catalog: &'a Catalog, table: u32, tree: &str) -> Option<&'a PolicyCondition> {
    let (id, clause) = tree.strip_prefix("policy ")?.split_once(' ')?;
    let policy = catalog.access.objects.get(&table)?.policies.values().find(|policy| id.parse() == Ok(policy.id))?;
    if clause == "using" { policy.using.as_ref() } else { policy.check.as_ref() }
}

fn pg_policy(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = policies(catalog).map(|(table, name, policy)| {
        let command = match policy.command {
            None => '*',
            Some(Privileges::SELECT) => 'r',
            Some(Privileges::INSERT) => 'a',
            Some(Privileges::UPDATE) => 'w',
            Some(_) => 'd',
        };
        let roles = policy.roles.iter().map(|role| oid(if role == AclItem::PUBLIC { 0 } else { role_oid(role) }));
        let head = [oid(policy.id), text(name), oid(table.id), char(command), boolean(policy.is_permissive)];
        head.into_iter().chain([Value::array(Type::Oid, roles.collect())]).chain(node_trees(policy)).collect()
    });
    Ok(rows.collect())
}

fn pg_policies(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = policies(catalog).map(|(table, name, policy)| {
        let roles: BTreeSet<&str> =
            policy.roles.iter().map(|role| if role == AclItem::PUBLIC { "public" } else { role }).collect();
        let mut row = vec![text(&table.schema), text(&table.name), text(name)];
        row.push(text(if policy.is_permissive { "PERMISSIVE" } else { "RESTRICTIVE" }));
        row.push(Value::array(Type::Name, roles.into_iter().map(text).collect()));
        row.push(text(policy.command.and_then(|command| command.names().next()).map_or("ALL", |(name, _)| name)));
        let render = |tree: Value| {
            nullable_text(tree.as_str().and_then(|tree| context.catalog.expression(tree, table.id, false)))
        };
        row.extend(node_trees(policy).map(render));
        row
    });
    Ok(rows.collect())
}
