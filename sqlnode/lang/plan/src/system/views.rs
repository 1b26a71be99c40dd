//! System tables that describe views, and the dependencies between objects, by which `pg_dump` orders a dump.

use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Routine, RoutineBody, SiteKind, Table, View};
use rockpool_types::{EvalContext, Result, Type, Value};

use super::TableDefinition;
use super::relations::{default_oid, numbered_columns, shown_default, visible_indexes};
use super::row::{
    INTERNAL_EXTENSION_OID, PG_CLASS_OID, PG_CONSTRAINT_OID, PG_NAMESPACE_OID, PG_TYPE_OID, boolean, char, int4,
    nullable_text, oid, text,
};

pub(super) const ROWS: &[TableDefinition] =
    &[("pg_views", pg_views), ("pg_matviews", pg_matviews), ("pg_rewrite", pg_rewrite), ("pg_depend", pg_depend)];

const PG_ATTRDEF_OID: u32 = 2604;
const PG_REWRITE_OID: u32 = 2618;
const PG_EXTENSION_OID: u32 = 3079;
/// The schemas of the cluster's own tables.
const INTERNAL_SCHEMAS: [&str; 2] = ["meta", "system"];

fn pg_views(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(table, _): (&Arc<Table>, &View)| {
        let definition = nullable_text(context.catalog.view_definition(table.id));
        vec![text(&table.schema), text(&table.name), text(&table.owner), definition]
    };
    Ok(catalog.views().filter(|(_, view)| !view.materialized).map(row).collect())
}

fn pg_matviews(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(table, view): (&Arc<Table>, &View)| {
        let mut row = vec![text(&table.schema), text(&table.name), text(&table.owner), Value::Null];
        row.extend([boolean(visible_indexes(table).next().is_some()), boolean(view.populated)]);
        row.push(nullable_text(context.catalog.view_definition(table.id)));
        row
    };
    Ok(catalog.views().filter(|(_, view)| view.materialized).map(row).collect())
}

/// Returns the OID of the rule by which PostgreSQL defines a view. The view's hidden index has one to spare.
fn rule_oid(view: &Table) -> u32 {
    view.primary_index().id
}

fn pg_rewrite(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(table, _): (&Arc<Table>, &View)| {
        let mut row = vec![oid(rule_oid(table)), text("_RETURN"), oid(table.id)];
        row.extend([char('1'), char('O'), boolean(true), Value::Null, Value::Null]);
        row
    };
    Ok(catalog.views().map(row).collect())
}

/// An object as `pg_depend` names it: its system table, its OID, and a column number or 0.
type Object = (u32, u32, usize);

fn relation(id: u32) -> Object {
    (PG_CLASS_OID, id, 0)
}

fn column(table: u32, position: usize) -> Object {
    (PG_CLASS_OID, table, position + 1)
}

#[derive(Default)]
struct Dependencies(Vec<Row>);

impl Dependencies {
    /// Adds a dependency, whose `kind` is normal, automatic, internal or extension membership.
    fn add(&mut self, object: Object, on: Object, kind: char) {
        let fields =
            [object, on].into_iter().flat_map(|(class, id, number)| [oid(class), oid(id), int4(number as i32)]);
        self.0.push(fields.chain([char(kind)]).collect());
    }

    fn add_defaults(&mut self, table: &Table) {
        for (number, default) in numbered_columns(table).filter_map(|(number, it)| Some((number, shown_default(it)?))) {
            let object = (PG_ATTRDEF_OID, default_oid(table, number), 0);
            self.add(object, column(table.id, number - 1), 'a');
            self.add_used_types(object, default.user_types());
            default.referenced_relations().iter().for_each(|&id| self.add(object, relation(id), 'n'));
        }
    }

    fn add_constraints(&mut self, table: &Table) {
        let constraint = |id: u32| (PG_CONSTRAINT_OID, id, 0);
        for index in visible_indexes(table) {
            let object = if index.constraint { constraint(index.id) } else { relation(index.id) };
            index.columns.iter().for_each(|&at| self.add(object, column(table.id, at), 'a'));
            if index.constraint {
                self.add(relation(index.id), object, 'i');
            }
        }
        for key in &table.foreign_keys {
            key.columns.iter().for_each(|&at| self.add(constraint(key.id), column(table.id, at), 'a'));
            key.parent_columns.iter().for_each(|&at| self.add(constraint(key.id), column(key.parent, at), 'n'));
        }
        for check in &table.checks {
            let (object, condition) = (constraint(check.id), &check.condition);
            self.add_used_types(object, condition.user_types());
            condition.referenced_columns().iter().for_each(|&at| self.add(object, column(table.id, at), 'a'));
            condition.referenced_relations().iter().for_each(|&id| self.add(object, relation(id), 'n'));
        }
    }

    fn add_used_types<'t>(&mut self, object: Object, types: impl IntoIterator<Item = &'t Type>) {
        types
            .into_iter()
            .filter(|ty| ty.user_defined().is_some())
            .for_each(|ty| self.add(object, (PG_TYPE_OID, ty.oid(), 0), 'n'));
    }

    fn add_types(&mut self, catalog: &Catalog) {
        for (ty, _) in super::user_types::owned_types(catalog) {
            let (id, object) = (ty.oid(), (PG_TYPE_OID, ty.oid(), 0));
            self.add((PG_TYPE_OID, ty.array_oid(), 0), object, 'i');
            let table = catalog.table_by_id(id).map(|table| &table.columns[..]);
            let attributes = catalog.user_type(id).and_then(|entry| entry.attributes());
            table.into_iter().for_each(|_| self.add(object, relation(id), 'i'));
            attributes.into_iter().for_each(|_| self.add(relation(id), object, 'i'));
            for (at, it) in table.or(attributes).unwrap_or_default().iter().enumerate() {
                self.add_used_types(column(id, at), Some(&it.ty).filter(|_| !it.dropped && !it.hidden));
            }
            let Some(domain) = catalog.domain(&ty) else { continue };
            self.add_used_types(object, [&domain.base]);
            domain.checks.iter().for_each(|check| self.add((PG_CONSTRAINT_OID, check.id, 0), object, 'a'));
            let checks = domain.checks.iter().map(|check| ((PG_CONSTRAINT_OID, check.id, 0), &check.condition));
            for (object, expression) in checks.chain(domain.default.iter().map(|default| (object, default))) {
                self.add_used_types(object, expression.user_types());
                expression.referenced_relations().iter().for_each(|&id| self.add(object, relation(id), 'n'));
            }
        }
    }

    /// Makes a dump create the indexes that a body's ON CONFLICT needs before the routine.
    fn add_arbiters(&mut self, catalog: &Catalog, routine: &Routine) {
        let RoutineBody::Pinned(body) = &routine.body else { return };
        for site in body.sites.values().flatten().filter(|site| site.kind == SiteKind::Arbiter) {
            let indexes = catalog.table_by_id(site.object).into_iter().flat_map(|table| &table.indexes);
            for index in indexes.filter(|index| index.id == site.number) {
                let needed = if index.constraint { (PG_CONSTRAINT_OID, index.id, 0) } else { relation(index.id) };
                self.add((super::routines::class_of_kind(routine.kind), routine.id, 0), needed, 'n');
            }
        }
    }

    /// Adds the dependencies of routines and triggers, and corrects the class of the routines that others depend on.
    fn add_routines(&mut self, catalog: &Catalog) {
        use super::routines::{PG_TRIGGER_OID, class_of_kind};
        for routine in catalog.routines.all() {
            self.add_arbiters(catalog, routine);
            for id in routine.dependencies() {
                self.add(
                    (class_of_kind(routine.kind), routine.id, 0),
                    if catalog.user_type(id).is_some() { (PG_TYPE_OID, id, 0) } else { relation(id) },
                    'n',
                );
            }
        }
        for trigger in catalog.routines.triggers() {
            self.add((PG_TRIGGER_OID, trigger.id, 0), relation(trigger.table), 'a');
            self.add((PG_TRIGGER_OID, trigger.id, 0), relation(trigger.function), 'n');
        }
        for row in &mut self.0 {
            if let [.., class, Value::Oid(id), _, _] = &mut row[..]
                && let Some(routine) = catalog.routines.by_id(*id)
            {
                *class = oid(class_of_kind(routine.kind));
            }
        }
    }

    fn add_view(&mut self, catalog: &Catalog, table: &Table, view: &View) {
        let rule = (PG_REWRITE_OID, rule_oid(table), 0);
        self.add(rule, relation(table.id), 'i');
        // Types and routines are among the sources.
        let relations = view.constants.iter().filter(|(_, id)| catalog.name_by_id(*id).is_some());
        relations.for_each(|&(_, id)| self.add(rule, relation(id), 'n'));
        let may_group =
            view.query.to_lowercase().split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "group");
        view.type_sources().for_each(|source| self.add(rule, (PG_TYPE_OID, source.id, 0), 'n'));
        for source in view.sources.iter().filter(|source| !source.is_type()) {
            source.used.iter().for_each(|&at| self.add(rule, column(source.id, at), 'n'));
            if source.used.is_empty() {
                self.add(rule, relation(source.id), 'n');
            }
            // A query that groups by a primary key may select the other columns, so a dump must create the key first.
            let key = catalog.table_by_id(source.id).filter(|it| it.has_primary_key()).map(|it| it.primary_index());
            if let Some(key) = key.filter(|key| may_group && key.columns.iter().all(|at| source.used.contains(at))) {
                self.add(rule, (PG_CONSTRAINT_OID, key.id, 0), 'n');
            }
        }
    }

    /// Reports the cluster's own objects as members of a built-in extension, which keeps them out of dumps.
    fn add_internal_objects(&mut self, catalog: &Catalog) {
        let schemas = INTERNAL_SCHEMAS.iter().filter_map(|name| Some((PG_NAMESPACE_OID, catalog.schema(name)?.id, 0)));
        let tables = catalog.tables_and_views().map(|table| (table.schema.as_str(), table.id));
        let relations = tables.chain(catalog.sequences().map(|sequence| (sequence.schema.as_str(), sequence.id)));
        let relations = relations.filter(|(schema, _)| INTERNAL_SCHEMAS.contains(schema)).map(|(_, id)| relation(id));
        schemas
            .chain(relations)
            .for_each(|object| self.add(object, (PG_EXTENSION_OID, INTERNAL_EXTENSION_OID, 0), 'e'));
    }
}

fn pg_depend(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut found = Dependencies::default();
    for sequence in catalog.sequences() {
        let Some((table, at)) = sequence.owned_by else { continue };
        let identity = catalog.table_by_id(table).and_then(|table| table.columns.get(at)?.identity);
        found.add(relation(sequence.id), column(table, at), if identity.is_some() { 'i' } else { 'a' });
    }
    for table in catalog.tables_and_views() {
        table
            .declared_collations()
            .for_each(|id| found.add(relation(table.id), (super::row::PG_COLLATION_OID, id, 0), 'n'));
        table.parents.iter().for_each(|parent| found.add(relation(table.id), relation(*parent), 'n'));
        table.of_type.iter().for_each(|id| found.add(relation(table.id), (super::row::PG_TYPE_OID, *id, 0), 'n'));
        found.add_defaults(table);
        found.add_constraints(table);
    }
    found.add_types(catalog);
    catalog.views().for_each(|(table, view)| found.add_view(catalog, table, view));
    found.add_internal_objects(catalog);
    for (id, table) in super::partition_relations(catalog) {
        let kind = if id == table.id { 'a' } else { 'P' };
        let Some(parent) = catalog.partitions.parent(id) else { continue };
        found.add(relation(id), relation(parent), kind);
        if table.indexes.iter().any(|index| index.id == id && index.constraint) {
            found.add((PG_CONSTRAINT_OID, id, 0), (PG_CONSTRAINT_OID, parent, 0), kind);
        }
    }
    found.add_routines(catalog);
    Ok(found.0)
}
