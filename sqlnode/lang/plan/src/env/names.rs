//! Resolves names and OIDs for a session, as `regclass`, `pg_get_indexdef()` and similar functions need.

use std::cell::Cell;

use rockpool_catalog::access::membership::is_superuser;
use rockpool_catalog::access::{Authority, Securable, denied_error};
use rockpool_catalog::sequences::read_position;
use rockpool_catalog::session::{SessionInfo, search_path};
use rockpool_catalog::{Catalog, FIRST_USER_OID, NAME_BYTES_MAX, PolicyCondition, Relation, truncate_name};
use rockpool_catalog::{Routine, RoutineType};
use rockpool_parser::policy_text::render_condition;
use rockpool_parser::view_text::render_view;
use rockpool_types::{
    CatalogLookup, IntervalStyle, Privileges, RelationKind, Result, Role, RoleMembership, SqlError, SqlState, Store,
    TextContext, Type, name_parts, quote_identifier,
};

use super::Definitions;
use super::roles::{check_role_setting, is_role_setting};

pub(super) struct NameResolver<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) session: &'a SessionInfo,
    /// Set once a lookup has depended on the whole catalog, rather than only on the statement's own tables.
    pub(super) catalog_dependency: Cell<bool>,
    pub(super) host: Option<&'a dyn super::RoutineHost>,
    pub(super) acting: Cell<super::owner::ActingOwner>,
}

/// Returns a session's name resolver, for printing `regclass` and similar values.
pub fn name_resolver<'a>(catalog: &'a Catalog, session: &'a SessionInfo) -> Box<dyn CatalogLookup + 'a> {
    Box::new(NameResolver {
        catalog,
        session,
        host: None,
        acting: Cell::default(),
        catalog_dependency: Cell::new(false),
    })
}

impl NameResolver<'_> {
    pub(super) fn expression_owner(&self) -> Option<&str> {
        self.table_owner().filter(|owner| owner.is_lent).map(|owner| owner.role)
    }

    pub(super) fn table_owner(&self) -> Option<super::TableOwner<'_>> {
        let acting = self.acting.get();
        Some(super::TableOwner {
            role: &self.catalog.table_by_id(acting.table?)?.owner,
            is_lent: acting.in_expressions,
        })
    }

    fn catalog_with_dependency(&self) -> &Catalog {
        self.catalog_dependency.set(true);
        self.catalog
    }

    fn definition_renderer(&self) -> Definitions<'_> {
        Definitions { catalog: self.catalog_with_dependency(), text: text_context(self.session, self) }
    }

    fn find_relation(&self, name: &str) -> Option<&Relation> {
        let parts = split_qualified_name(name)?;
        self.catalog.resolve_relation(&parts, &self.catalog.usable_search_path(self.session)).ok().flatten()
    }

    fn routine(&self, oid: u32) -> Option<&Routine> {
        (oid >= FIRST_USER_OID).then(|| self.catalog_with_dependency().routines.by_id(oid))?.map(AsRef::as_ref)
    }

    fn routines_named(&self, name: &str) -> Vec<&std::sync::Arc<Routine>> {
        self.catalog_with_dependency()
            .routines
            .resolve(&split_qualified_name(name).unwrap_or_default(), &search_path(self.session))
    }

    /// Looks up `name(type, ...)`.
    fn routine_by_signature(&self, signature: &str) -> Option<u32> {
        let (name, list) = signature.trim_end().strip_suffix(')')?.split_once('(')?;
        let oid = |name: &str| {
            let built_in = RoutineType::pseudo_by_name(name)
                .or_else(|| rockpool_types::Type::by_written_name(name).map(RoutineType::Sql));
            built_in.map(|ty| ty.oid()).or_else(|| self.user_type_oid(name))
        };
        let types: Vec<u32> =
            list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(oid).collect::<Option<_>>()?;
        self.routines_named(name)
            .iter()
            .find(|it| it.input_types().map(RoutineType::oid).eq(types.iter().copied()))
            .map(|it| it.id)
    }

    fn relation_name_by_oid(&self, oid: u32) -> Option<(String, String)> {
        let system = || crate::system::TABLES.iter().find(|table| table.oid == oid).map(|it| (it.schema, it.name));
        if let Some(entry) = self.catalog.user_type(oid) {
            return entry.attributes().map(|_| (entry.schema.clone(), entry.name.clone()));
        }
        let (schema, name) = if oid < FIRST_USER_OID { system()? } else { self.catalog.name_by_id(oid)? };
        Some((schema.to_owned(), name.to_owned()))
    }
}

/// Returns the session's `IntervalStyle` setting.
pub(super) fn interval_style(session: &SessionInfo) -> IntervalStyle {
    session.settings.get("intervalstyle").map_or_else(IntervalStyle::default, |name| IntervalStyle::by_name(name))
}

/// Returns the session's context for formatting values as text, using `catalog` to name OIDs.
pub fn text_context<'a>(session: &'a SessionInfo, catalog: &'a dyn CatalogLookup) -> TextContext<'a> {
    let time_zone = session.settings.get("timezone").map_or("UTC", String::as_str);
    TextContext { time_zone, interval_style: interval_style(session), now: 0, catalog }
}

/// Splits a qualified name such as `a."B c"` into case-folded parts.
fn split_qualified_name(name: &str) -> Option<Vec<String>> {
    Some(name_parts(name)?.into_iter().map(|(part, _)| truncate_name(&part, NAME_BYTES_MAX).to_owned()).collect())
}

impl CatalogLookup for NameResolver<'_> {
    fn relation_oid(&self, name: &str) -> Option<u32> {
        if let Some(relation) = self.find_relation(name) {
            // Resolving a sequence name, as column defaults do, adds no dependency on the whole catalog. Dropping a
            // sequence reads nothing that the transactions using it write, so either commit order is serializable.
            if !matches!(relation, Relation::Sequence(_)) {
                self.catalog_with_dependency();
            }
            return Some(relation.id());
        }
        self.catalog_with_dependency();
        let parts = split_qualified_name(name)?;
        let table = match parts.as_slice() {
            [name] => search_path(self.session).iter().find_map(|schema| crate::system::find_table(schema, name)),
            [schema, name] => crate::system::find_table(schema, name),
            _ => None,
        };
        let composite = || self.catalog.user_type(self.user_type_oid(name)?).filter(|it| it.attributes().is_some());
        table.map(|table| table.oid).or_else(|| Some(composite()?.id))
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        self.catalog_with_dependency();
        let (schema, name) = self.relation_name_by_oid(oid)?;
        Some(match self.relation_is_visible(oid) {
            Some(true) => quote_identifier(&name),
            _ => format!("{}.{}", quote_identifier(&schema), quote_identifier(&name)),
        })
    }

    fn relation_is_visible(&self, oid: u32) -> Option<bool> {
        self.catalog_with_dependency();
        let (schema, name) = self.relation_name_by_oid(oid)?;
        if self.catalog.user_type(oid).is_some() {
            return self.user_type_is_visible(oid);
        }
        let path = self.catalog.usable_search_path(self.session);
        let first = path.iter().find(|candidate| {
            self.catalog_with_dependency().relation(candidate, &name).is_some()
                || crate::system::find_table(candidate, &name).is_some()
        });
        Some(first == Some(&schema))
    }

    fn user_type_oid(&self, name: &str) -> Option<u32> {
        self.catalog_with_dependency().resolve_written_type(name, &search_path(self.session)).map(|ty| ty.oid())
    }

    fn user_type_name(&self, oid: u32) -> Option<String> {
        let ty = self.catalog_with_dependency().type_by_oid(oid)?;
        Some(match self.user_type_is_visible(oid)? {
            true => quote_identifier(&ty.user_defined()?.name) + ty.element().map_or("", |_| "[]"),
            false => ty.qualified_name(),
        })
    }

    fn user_type_is_visible(&self, oid: u32) -> Option<bool> {
        let ty = self.catalog_with_dependency().type_by_oid(oid)?;
        let (ty, path) = (ty.user_defined()?, search_path(self.session));
        let found = self.catalog.resolve_type(std::slice::from_ref(&ty.name), &path);
        Some(
            found.is_some_and(|found| found.oid() == ty.oid)
                && Type::by_written_name(&quote_identifier(&ty.name)).is_none(),
        )
    }

    fn schema_oid(&self, name: &str) -> Option<u32> {
        self.catalog_with_dependency().schema(name).map(|schema| schema.id)
    }

    fn schema_name(&self, oid: u32) -> Option<String> {
        self.catalog_with_dependency().schemas().find(|schema| schema.id == oid).map(|schema| schema.name.clone())
    }

    fn roles(&self, store: Option<&dyn Store>) -> Vec<Role> {
        self.try_roles(store).unwrap_or_default()
    }

    fn try_roles(&self, store: Option<&dyn Store>) -> Result<Vec<Role>> {
        crate::system::list_roles(self.catalog_with_dependency(), store, self.session)
    }

    fn limiting_roles(&self) -> Vec<String> {
        let mut roles = self.host.map(|host| host.limiting_roles()).unwrap_or_default();
        roles.extend(self.table_owner().map(|owner| owner.role.to_owned()));
        roles
    }

    fn privileges(&self, role: &str, oid: u32, column: Option<usize>) -> Option<Privileges> {
        let catalog = self.catalog_with_dependency();
        let authority = Authority::of(catalog, self.session, role);
        let on_columns = catalog.table_by_id(oid).zip(column).map(|(table, number)| match number.checked_sub(1) {
            Some(at) => authority.granted_on_column(table, at),
            None => authority.granted_on_any_column(table),
        });
        Some(authority.privileges(&Securable::by_id(catalog, oid)?) | on_columns.unwrap_or_default())
    }

    fn database_oid(&self, name: &str) -> Option<u32> {
        Some(self.catalog_with_dependency().databases.named(name).ok()?.id.0)
    }

    fn database_comment(&self, oid: u32) -> Option<Option<String>> {
        Some(self.catalog_with_dependency().databases.by_id.get(&rockpool_types::DatabaseId(oid))?.comment.clone())
    }

    fn membership(&self, member: &Role, group: &str) -> Option<RoleMembership> {
        let authority = Authority::of(self.catalog_with_dependency(), self.session, &member.name);
        let is_implied = group == rockpool_catalog::access::membership::OPEN_ACCESS && authority.has_open_access;
        authority.membership_in(group).or(is_implied.then_some(RoleMembership { inherits: true, is_admin: false }))
    }

    fn has_open_access(&self) -> bool {
        Authority::current(self.catalog_with_dependency(), self.session).has_open_access
    }

    fn row_security_is_active(&self, oid: u32) -> bool {
        let catalog = self.catalog_with_dependency();
        catalog
            .table_by_id(oid)
            .is_some_and(|table| Authority::current(catalog, self.session).is_subject_to_policies(table))
    }

    fn authorize_setting(&self, name: &str, value: &str, store: Option<&dyn Store>) -> Result<()> {
        let limiting = self.limiting_roles();
        // The session applies the change after the statement, and then knows only its own role.
        let mut acting = limiting.iter().chain([&self.session.user]);
        if name == "session_replication_role"
            && value.trim().eq_ignore_ascii_case("replica")
            && !acting.all(|role| is_superuser(&self.catalog.access, role))
        {
            return Err(denied_error(format!("permission denied to set parameter \"{name}\"")));
        }
        if is_role_setting(name) && !limiting.is_empty() {
            let message = format!("cannot set parameter \"{name}\" within security-restricted operation");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        store
            .filter(|_| is_role_setting(name))
            .map_or(Ok(()), |store| check_role_setting(name, value, self.catalog, store, self.session))
    }

    fn index_definition(&self, oid: u32, column: i32, pretty: bool) -> Option<String> {
        self.definition_renderer().render_index(oid, column, pretty)
    }

    fn constraint_definition(&self, oid: u32, pretty: bool) -> Option<String> {
        self.definition_renderer().render_constraint(oid, pretty)
    }

    fn expression(&self, tree: &str, table: u32, pretty: bool) -> Option<String> {
        let catalog = self.catalog_with_dependency();
        if let Some(PolicyCondition::Query(view)) = crate::system::condition_of_node_tree(catalog, table, tree) {
            // Without a text, a dump would have a policy that allows more.
            return Some(
                render_condition(catalog, catalog.table_by_id(table)?, view, self)
                    .unwrap_or_else(|error| format!("/* {error} */")),
            );
        }
        self.definition_renderer().render_node_tree(tree, table, pretty)
    }

    fn updatability(&self, relation: u32, column: Option<i64>, with_triggers: bool) -> i32 {
        self.definition_renderer().catalog.updatability(relation, column, with_triggers)
    }

    fn partition_key_definition(&self, table: u32) -> Option<String> {
        self.definition_renderer().render_partition_key(table)
    }

    fn prepared_statements(&self) -> Vec<rockpool_types::StatementInfo> {
        self.session.listed_statements()
    }

    fn cursors(&self) -> Vec<rockpool_types::CursorInfo> {
        self.session.listed_cursors()
    }

    fn partition_constraint(&self, table: u32) -> Option<String> {
        self.definition_renderer().render_partition_constraint(table)
    }

    fn partition_ancestors(&self, oid: u32) -> Vec<u32> {
        let catalog = self.catalog_with_dependency();
        let is_member = catalog.partitions.parent(oid).is_some()
            || crate::system::partition_relations(catalog).any(|(id, _)| id == oid);
        catalog.partitions.lineage(oid).filter(|_| is_member).collect()
    }

    fn column_default(&self, table: u32, at: usize) -> Option<String> {
        let column = self.catalog_with_dependency().table_by_id(table)?.columns.get(at)?;
        Some(self.definition_renderer().render_expression(column.default.as_ref()?, None, false))
    }

    fn sequence_of(&self, table: u32, column: &str) -> Result<Option<String>> {
        let Some(table) = self.catalog_with_dependency().table_by_id(table) else { return Ok(None) };
        let at = table.column_or_error(column)?;
        let owned =
            self.catalog_with_dependency().sequences().find(|sequence| sequence.owned_by == Some((table.id, at)));
        Ok(owned.map(|sequence| format!("{}.{}", quote_identifier(&sequence.schema), quote_identifier(&sequence.name))))
    }

    fn relation_kind(&self, oid: u32) -> Option<RelationKind> {
        if self.catalog_with_dependency().sequence_by_id(oid).is_some() {
            return Some(RelationKind::Sequence);
        }
        let table = self.catalog_with_dependency().table_by_id(oid).is_some()
            || crate::system::TABLES.iter().any(|table| table.oid == oid);
        self.relation_name_by_oid(oid).map(|_| if table { RelationKind::Table } else { RelationKind::Index })
    }

    fn column_number(&self, oid: u32, name: &str) -> Option<i32> {
        if let Some(table) = self.catalog_with_dependency().table_by_id(oid) {
            return table.column_position(name).map(|at| at as i32 + 1);
        }
        let table = crate::system::TABLES.iter().find(|table| table.oid == oid)?;
        table.columns.iter().position(|(column, _)| *column == name).map(|at| at as i32 + 1)
    }

    fn has_column(&self, oid: u32, number: i32) -> bool {
        let Some(at) = usize::try_from(number).ok().and_then(|number| number.checked_sub(1)) else { return false };
        match self.catalog_with_dependency().table_by_id(oid) {
            Some(table) => table.visible_columns().any(|(place, _)| place == at),
            None => crate::system::TABLES.iter().any(|table| table.oid == oid && at < table.columns.len()),
        }
    }

    fn schema_of(&self, oid: u32) -> Option<String> {
        self.relation_name_by_oid(oid).map(|(schema, _)| schema)
    }

    fn comment(&self, oid: u32, column: u32) -> Option<String> {
        self.catalog_with_dependency().comment(oid, column).map(str::to_string)
    }

    fn function_oid(&self, name: &str) -> Option<u32> {
        crate::system::function_oid(name)
            .or_else(|| if let [only] = self.routines_named(name)[..] { Some(only.id) } else { None })
    }

    fn function_name(&self, oid: u32) -> Option<String> {
        let Some(routine) = self.routine(oid) else { return crate::system::function_name(oid).map(str::to_string) };
        let name = quote_identifier(&routine.name);
        Some(if self.routine_is_visible(oid) { name } else { format!("{}.{name}", quote_identifier(&routine.schema)) })
    }

    fn procedure_oid(&self, signature: &str) -> Result<u32> {
        crate::system::procedure_oid(signature).or_else(|error| self.routine_by_signature(signature).ok_or(error))
    }

    fn procedure_signature(&self, oid: u32) -> Option<String> {
        crate::system::procedure_signature(oid)
            .or_else(|| Some(super::routine_signature(self.routine(oid)?, &self.function_name(oid)?, self)))
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.session.settings.get(name).map(String::as_str)
    }

    fn keeps_json_text(&self) -> bool {
        self.session.cluster_version().is_none_or(|version| version >= 6)
    }

    fn collation_name(&self, oid: u32) -> Option<String> {
        let collation = self.catalog_with_dependency().collation(oid)?;
        let found = self.catalog.resolve_collation(std::slice::from_ref(&collation.name), &search_path(self.session));
        let [schema, name] = [self.catalog.schema_of_collation(collation), &collation.name].map(quote_identifier);
        Some(if found.is_ok_and(|found| found.id == oid) { name } else { format!("{schema}.{name}") })
    }

    fn view_definition(&self, oid: u32) -> Option<String> {
        let table = self.catalog_with_dependency().table_by_id(oid)?;
        let view = table.view.as_deref()?;
        Some(render_view(self.catalog, table, view, self).unwrap_or_else(|_| format!(" {};", view.query)))
    }

    fn index_property(&self, oid: u32, column: Option<i32>, name: &str) -> Option<bool> {
        let index =
            self.catalog_with_dependency().tables().flat_map(|table| &table.indexes).find(|index| index.id == oid)?;
        let is_btree = !index.is_inverted();
        let Some(column) = column else {
            return match name {
                "clusterable" | "index_scan" | "backward_scan" => Some(is_btree),
                other => (other == "bitmap_scan").then_some(true),
            };
        };
        let at = usize::try_from(column).ok()?.checked_sub(1).filter(|at| *at < index.columns.len())?;
        let form = index.forms.get(at).cloned().unwrap_or_default();
        match name {
            "asc" | "desc" => Some(is_btree && form.descending == (name == "desc")),
            "nulls_first" | "nulls_last" => Some(is_btree && form.nulls_first == (name == "nulls_first")),
            "orderable" | "returnable" | "search_array" | "search_nulls" => Some(is_btree),
            other => (other == "distance_orderable").then_some(false),
        }
    }

    fn sequence_last_value(&self, oid: u32, store: Option<&dyn Store>) -> Result<Option<i64>> {
        let Some(sequence) = self.catalog_with_dependency().sequence_by_id(oid) else {
            let name = self.relation_name(oid).unwrap_or_else(|| oid.to_string());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
        };
        let readable = Privileges::SELECT | Privileges::USAGE;
        let store = store.filter(|_| {
            self.privileges(self.expression_owner().unwrap_or(&self.session.user), oid, None)
                .is_some_and(|it| it.intersects(readable))
        });
        let position = store.map(|store| read_position(store, sequence)).transpose()?;
        Ok(position.and_then(|(value, called)| called.then_some(value)))
    }

    fn function_arguments(&self, oid: u32) -> Option<String> {
        crate::system::function_arguments(oid)
            .or_else(|| Some(self.definition_renderer().render_parameters(self.routine(oid)?, true)))
    }

    fn function_result(&self, oid: u32) -> Option<String> {
        crate::system::function_result(oid).or_else(|| self.definition_renderer().render_result(self.routine(oid)?))
    }

    fn routine_text(&self, oid: u32, part: rockpool_types::RoutineText) -> Option<String> {
        self.definition_renderer().render_routine_text(oid, part)
    }

    fn routine_is_visible(&self, oid: u32) -> bool {
        self.routine(oid).is_none_or(|routine| {
            let (name, path) = (std::slice::from_ref(&routine.name), search_path(self.session));
            self.catalog.routines.resolve_as(routine.kind, name, &path).iter().any(|it| it.id == oid)
        })
    }

    fn trigger_depth(&self) -> usize {
        self.host.map_or(0, |host| host.trigger_depth())
    }

    fn call_routine(&self, call: &mut dyn std::any::Any, store: Option<&dyn Store>) -> Result<()> {
        let (Some(call), Some(host), Some(store)) =
            (call.downcast_mut::<rockpool_types::func::RoutineCall>(), self.host, store)
        else {
            return Err(SqlError::unsupported("calling a user-defined function here"));
        };
        host.call(&call.function, &call.values, self.table_owner(), store).map(|results| call.values = results)
    }

    fn stored_bytes(
        &self,
        oid: u32,
        rows: bool,
        indexes: bool,
        context: &rockpool_types::EvalContext<'_>,
    ) -> Result<Option<i64>> {
        let measure = |_| super::sizes::stored_bytes(self.catalog_with_dependency(), oid, rows, indexes, context);
        self.relation_name_by_oid(oid).map(measure).transpose()
    }

    fn relation_size(&self, oid: u32) -> Option<i64> {
        self.relation_name_by_oid(oid).map(|_| 0)
    }
}
