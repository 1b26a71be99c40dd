//! The system tables that describe partitions and inheritance, and the columns that do so in other system tables.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rockpool_catalog::session::Row;
use rockpool_catalog::{BOUND_NODE_TREE, Catalog, Table};
use rockpool_types::{EvalContext, PG_CATALOG, Result, Type, Value};

use super::operators::operator_class_oid;
use super::row::{boolean, catalog_vector, char, collation_oid, int2, int4, oid, text};
use super::{SystemTable, TableDefinition, find_table, parse_column_list};

pub(super) const ROWS: &[TableDefinition] =
    &[("pg_inherits", pg_inherits), ("pg_partitioned_table", pg_partitioned_table)];

/// Returns the tables and indexes that have a parent or can have partitions, each by OID with its table.
pub fn partition_relations(catalog: &Catalog) -> impl Iterator<Item = (u32, &Table)> {
    let partitions = &catalog.partitions;
    catalog.tables().filter(|table| partitions.is_member(table.id)).flat_map(move |table| {
        let ids = [table.id].into_iter().chain(table.declared_indexes().iter().map(|index| index.id));
        ids.filter(move |id| partitions.is_partitioned(table.id) || partitions.parent(*id).is_some())
            .map(move |id| (id, table.as_ref()))
    })
}

fn pg_inherits(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(id, _)| Some(vec![oid(id), oid(catalog.partitions.parent(id)?), int4(1), boolean(false)]);
    let children = catalog.tables().flat_map(|table| {
        table
            .parents
            .iter()
            .zip(1..)
            .map(|(parent, number)| vec![oid(table.id), oid(*parent), int4(number), boolean(false)])
    });
    Ok(partition_relations(catalog).filter_map(row).chain(children).collect())
}

fn pg_partitioned_table(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = catalog.tables().filter_map(|table| {
        let partitioning = catalog.partitions.partitioning(table.id)?;
        let key = || partitioning.key.iter();
        Some(vec![
            oid(table.id),
            Value::CharByte(partitioning.strategy.code()),
            int2(partitioning.key.len()),
            oid(partitioning.default.unwrap_or(0)),
            catalog_vector(Type::Int2, key().map(|part| int2(part.column.map_or(0, |at| at + 1))).collect()),
            catalog_vector(
                Type::Oid,
                key().map(|part| oid(operator_class_oid(&part.ty, &Default::default()))).collect(),
            ),
            catalog_vector(Type::Oid, key().map(|part| oid(collation_oid(&part.ty))).collect()),
            key().find(|part| part.column.is_none()).map_or(Value::Null, |part| part.expr.to_pg_node_tree()),
        ])
    });
    Ok(rows.collect())
}

/// Returns the table with the rows of `pg_partition_tree()` for every argument, which is its last column.
pub fn partition_trees() -> &'static SystemTable {
    static TREES: LazyLock<SystemTable> = LazyLock::new(|| SystemTable {
        schema: PG_CATALOG,
        name: "pg_partition_tree",
        oid: 0,
        is_view: true,
        columns: parse_column_list("relid regclass, parentrelid regclass, isleaf bool, level int4, root regclass"),
        rows: partition_tree_rows,
    });
    &TREES
}

fn partition_tree_rows(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let (partitions, mut rows) = (&catalog.partitions, Vec::new());
    for (id, table) in partition_relations(catalog) {
        let (parent, is_leaf) = (partitions.parent(id).map_or(Value::Null, oid), !partitions.is_partitioned(table.id));
        rows.extend(
            partitions
                .lineage(id)
                .zip(0..)
                .map(|(root, level)| vec![oid(id), parent.clone(), boolean(is_leaf), int4(level), oid(root)]),
        );
    }
    rows.sort_by_key(|row| row[3].as_i64());
    Ok(rows)
}

/// Values for named columns of a system table.
type Fields = Vec<(&'static str, Value)>;

/// Sets some columns in the rows of a system table, by the OID in their first column.
fn amend(table: &str, mut rows: Vec<Row>, changes: impl Iterator<Item = (u32, Fields)>) -> Vec<Row> {
    let changes: BTreeMap<Value, Fields> = changes.map(|(id, fields)| (oid(id), fields)).collect();
    let columns = find_table(PG_CATALOG, table).map_or(&[][..], |table| &table.columns);
    for row in &mut rows {
        for (name, value) in changes.get(&row[0]).into_iter().flatten() {
            if let Some(at) = columns.iter().position(|(column, _)| column == name) {
                row[at] = value.clone();
            }
        }
    }
    rows
}

pub(super) fn amend_pg_class(catalog: &Catalog, rows: Vec<Row>) -> Vec<Row> {
    let partitions = &catalog.partitions;
    let changes = partition_relations(catalog).map(|(id, table)| {
        let mut fields = vec![("relispartition", boolean(partitions.parent(id).is_some()))];
        fields.extend(partitions.bound(id).map(|_| ("relpartbound", text(BOUND_NODE_TREE))));
        if partitions.is_partitioned(table.id) {
            fields.extend([("relkind", char(if id == table.id { 'p' } else { 'I' })), ("relfilenode", oid(0))]);
            fields.push(("relhassubclass", boolean(!catalog.partitions_of(table.id).is_empty())));
            fields.extend((id == table.id).then(|| ("relam", oid(0))));
        }
        (id, fields)
    });
    let parents = catalog.tables().filter(|table| catalog.has_children(table.id));
    amend("pg_class", rows, changes.chain(parents.map(|table| (table.id, vec![("relhassubclass", boolean(true))]))))
}

pub(super) fn amend_pg_attribute(catalog: &Catalog, rows: Vec<Row>) -> Vec<Row> {
    let partitions = catalog.tables().filter(|table| catalog.partitions.parent(table.id).is_some());
    amend(
        "pg_attribute",
        rows,
        partitions.map(|table| (table.id, vec![("attislocal", boolean(false)), ("attinhcount", int4(1))])),
    )
}

pub(super) fn amend_pg_index(catalog: &Catalog, rows: Vec<Row>) -> Vec<Row> {
    let incomplete =
        partition_relations(catalog).filter(|(id, table)| *id != table.id && !catalog.is_complete_index(table.id, *id));
    amend("pg_index", rows, incomplete.map(|(id, _)| (id, vec![("indisvalid", boolean(false))])))
}

pub(super) fn amend_pg_constraint(catalog: &Catalog, rows: Vec<Row>) -> Vec<Row> {
    let mut inherited = Vec::new();
    for (table, parent) in catalog.tables().filter_map(|table| Some((table, catalog.parent_table(table.id)?))) {
        let checks = table.checks.iter().filter(|check| parent.checks.iter().any(|other| other.name == check.name));
        inherited.extend(checks.map(|check| (check.id, 0)));
        let keys = table.indexes.iter().map(|index| index.id).chain(table.foreign_keys.iter().map(|key| key.id));
        inherited.extend(keys.filter_map(|id| Some((id, catalog.partitions.parent(id)?))));
    }
    let fields = |parent| vec![("conparentid", oid(parent)), ("conislocal", boolean(false)), ("coninhcount", int4(1))];
    let mut changes: Vec<(u32, Fields)> = inherited.into_iter().map(|(id, parent)| (id, fields(parent))).collect();
    for table in catalog.tables().filter(|table| !table.parents.is_empty()) {
        for check in &table.checks {
            let count = catalog.parents_of(table).filter_map(|parent| parent.inheritable_check(&check.name)).count();
            changes
                .push((check.id, vec![("conislocal", boolean(check.is_local)), ("coninhcount", int4(count as i32))]));
        }
    }
    amend("pg_constraint", rows, changes.into_iter())
}
