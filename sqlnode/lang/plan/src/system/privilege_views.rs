//! The views of `information_schema` that list privileges and roles. Each shows what concerns the current user.

use std::collections::BTreeSet;

use rockpool_catalog::access::Securable;
use rockpool_catalog::access::acl;
use rockpool_catalog::access::membership::{inherited_roles, is_superuser};
use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, ObjectClass, column_privileges};
use rockpool_types::{AclItem, EvalContext, Privileges, Result, Value};

use super::TableDefinition;
use super::information_schema::yes_or_no;
use super::row::text;

pub(super) const TABLE_DEFINITIONS: &[TableDefinition] = &[
    ("enabled_roles", enabled_roles),
    ("applicable_roles", |catalog, context| Ok(applicable_roles(catalog, context, false))),
    ("administrable_role_authorizations", |catalog, context| Ok(applicable_roles(catalog, context, true))),
    ("table_privileges", |catalog, context| Ok(Viewer::new(catalog, context, true).tables())),
    ("role_table_grants", |catalog, context| Ok(Viewer::new(catalog, context, false).tables())),
    ("column_privileges", |catalog, context| Ok(Viewer::new(catalog, context, true).columns())),
    ("role_column_grants", |catalog, context| Ok(Viewer::new(catalog, context, false).columns())),
    ("usage_privileges", |catalog, context| Ok(Viewer::new(catalog, context, true).usage())),
    ("role_usage_grants", |catalog, context| Ok(Viewer::new(catalog, context, false).usage())),
    ("routine_privileges", |catalog, context| Ok(Viewer::new(catalog, context, true).routines())),
    ("role_routine_grants", |catalog, context| Ok(Viewer::new(catalog, context, false).routines())),
];

struct Viewer<'a> {
    catalog: &'a Catalog,
    context: &'a EvalContext<'a>,
    roles: BTreeSet<&'a str>,
    /// True if the grants that others have made to PUBLIC are listed.
    lists_public: bool,
}

impl<'a> Viewer<'a> {
    fn new(catalog: &'a Catalog, context: &'a EvalContext<'a>, lists_public: bool) -> Self {
        Viewer { catalog, context, roles: inherited_roles(&catalog.access, context.user), lists_public }
    }

    fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role) || is_superuser(&self.catalog.access, self.context.user)
    }

    fn name(&self, object: &Securable<'_>) -> Vec<Value> {
        vec![text(self.context.database), text(object.schema), text(object.name)]
    }

    /// Returns a row for each of `listed` that is granted: grantor, grantee, `names`, privilege and grant option.
    fn grants(&self, object: &Securable<'_>, acl: &[AclItem], listed: Privileges, names: &[Value]) -> Vec<Row> {
        let (access, mut rows) = (&self.catalog.access, Vec::new());
        let sees_all = self.context.catalog.has_open_access();
        for AclItem { grantee, grantor, privileges } in acl {
            let is_public = grantee == AclItem::PUBLIC;
            if sees_all || self.has_role(grantor) || self.has_role(grantee) || (is_public && self.lists_public) {
                let is_owner = is_superuser(access, grantee) || inherited_roles(access, grantee).contains(object.owner);
                let roles = [text(grantor), text(if is_public { "PUBLIC" } else { grantee })];
                let held = (*privileges & listed.with_options()).names();
                rows.extend(
                    held.map(|(name, option)| [&roles, names, &[text(name), yes_or_no(option || is_owner)]].concat()),
                );
            }
        }
        rows
    }

    fn object_grants(&self, object: &Securable<'_>, listed: Privileges, names: &[Value]) -> Vec<Row> {
        self.grants(object, &object.acl(&self.catalog.access), listed, names)
    }

    fn tables(&self) -> Vec<Row> {
        let tables = Securable::all(self.catalog).filter(|it| matches!(it.noun, "table" | "view"));
        let mut rows: Vec<Row> =
            tables.flat_map(|it| self.object_grants(&it, it.class.privileges(), &self.name(&it))).collect();
        rows.iter_mut().for_each(|row| row.push(yes_or_no(row[row.len() - 2].as_str() == Some("SELECT"))));
        rows
    }

    fn columns(&self) -> Vec<Row> {
        let (access, mut rows) = (&self.catalog.access, Vec::new());
        for table in self.catalog.tables_and_views().filter(|table| table.view.is_none() || table.is_plain_view()) {
            let object = Securable::table(table);
            for (at, column) in table.visible_columns() {
                let mut acl = object.acl(access).into_owned();
                object
                    .stored_acl(access, Some(at))
                    .unwrap_or_default()
                    .iter()
                    .for_each(|item| acl::add(&mut acl, item.clone()));
                let names = [self.name(&object), vec![text(&column.name)]].concat();
                rows.extend(self.grants(&object, &acl, column_privileges(), &names));
            }
        }
        rows
    }

    fn usage(&self) -> Vec<Row> {
        let domains = self.catalog.user_types().filter(|entry| entry.as_domain().is_some());
        let domains = domains.map(|entry| Securable { noun: "domain", ..Securable::user_type(entry) });
        let rows =
            self.catalog.sequences().map(|it| Securable::sequence(self.catalog, it)).chain(domains).flat_map(|it| {
                self.object_grants(
                    &it,
                    Privileges::USAGE,
                    &[self.name(&it), vec![text(it.noun.to_uppercase())]].concat(),
                )
            });
        rows.collect()
    }

    fn routines(&self) -> Vec<Row> {
        let rows = Securable::all(self.catalog).filter(|it| it.class == ObjectClass::Function).flat_map(|it| {
            let specific = self.name(&Securable { name: &format!("{}_{}", it.name, it.id), ..it });
            self.object_grants(&it, Privileges::EXECUTE, &[specific, self.name(&it)].concat())
        });
        rows.collect()
    }
}

fn enabled_roles(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let (viewer, roles) = (Viewer::new(catalog, context, false), context.catalog.try_roles(context.store)?);
    Ok(roles.iter().filter(|role| viewer.has_role(&role.name)).map(|role| vec![text(&role.name)]).collect())
}

fn applicable_roles(catalog: &Catalog, context: &EvalContext<'_>, only_administrable: bool) -> Vec<Row> {
    let viewer = Viewer::new(catalog, context, false);
    let rows = catalog.access.roles.iter().filter(|(member, _)| viewer.has_role(member)).flat_map(|(member, entry)| {
        let groups = entry.member_of.iter().filter(move |(_, it)| it.is_admin || !only_administrable);
        groups.map(move |(group, it)| vec![text(member), text(group), yes_or_no(it.is_admin)])
    });
    rows.collect()
}
