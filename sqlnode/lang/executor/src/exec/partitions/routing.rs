//! Finds the partition that a row belongs to.

use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{ForeignKey, Partitioning, Table};
use rockpool_plan::env::{Context, Definitions};
use rockpool_plan::{CacheIdAllocator, ColumnId, Expr, decode_stored_expr, resolve_exprs};
use rockpool_types::{Result, SqlError, SqlState, Value, encode_text};

use super::inheritance::{member_row, origin_of, union_row};
use crate::exec::eval_row;
use crate::exec::foreign_keys::{key_values, referenced_table};
use crate::exec::key_types::cast_to_key_type;

/// A row, with the member of the tree whose column positions it has.
pub(crate) type TableRow<'a> = (&'a Table, &'a [Value]);

fn row_id_position(table: &Table) -> Option<usize> {
    table.primary_index().columns.first().copied().filter(|_| !table.has_primary_key())
}

/// Returns the position in `other` of a visible column or the row id of `table`.
pub(in crate::exec) fn matching_position(table: &Table, at: usize, other: &Table) -> Option<usize> {
    let column = &table.columns[at];
    match other.columns.get(at) {
        _ if column.hidden || column.dropped => row_id_position(other).filter(|_| row_id_position(table) == Some(at)),
        Some(same) if same.name == column.name && !same.hidden && !same.dropped => Some(at),
        _ => other.column_position(&column.name),
    }
}

/// Returns the value of a hidden column that has no match. A row id is never NULL, which would mean a missing row.
pub(super) fn unmatched_value(table: &Table, at: usize) -> Value {
    if row_id_position(table) == Some(at) { Value::Int8(0) } else { Value::Null }
}

/// Rearranges a row for another member of its tree. Indexed expressions are left NULL.
pub(in crate::exec) fn convert_row((from, row): TableRow<'_>, to: &Table) -> Row {
    if from.is_union() {
        return member_row((from, row), to);
    }
    if to.is_union() {
        return union_row((from, row), to);
    }
    let value =
        |at: usize| matching_position(to, at, from).map_or_else(|| unmatched_value(to, at), |own| row[own].clone());
    (0..to.columns.len()).map(value).collect()
}

fn key_exprs(parent: &Table, partitioning: &Partitioning, ctx: &Context<'_>) -> Result<Rc<Vec<Expr>>> {
    if let Some(exprs) = ctx.runtime.partition_keys.borrow().get(&parent.id) {
        return Ok(Rc::clone(exprs));
    }
    let mut exprs = partitioning
        .key
        .iter()
        .map(|part| match part.column {
            Some(at) => Ok(Expr::column(ColumnId::at_position(at), part.ty.clone())),
            None => decode_stored_expr(&part.expr, Some(parent)),
        })
        .collect::<Result<Vec<_>>>()?;
    resolve_exprs(&mut Vec::from_iter(&mut exprs), &ColumnId::all_for_table(parent), &mut CacheIdAllocator::default())?;
    Ok(Rc::clone(ctx.runtime.partition_keys.borrow_mut().entry(parent.id).or_insert(Rc::new(exprs))))
}

/// Computes a row's key in a partitioned table.
pub fn partition_key(
    parent: &Table,
    partitioning: &Partitioning,
    (table, row): TableRow<'_>,
    ctx: &Context<'_>,
) -> Result<Row> {
    let columns =
        partitioning.key.iter().map(|part| Some(row[matching_position(parent, part.column?, table)?].clone()));
    if let Some(key) = columns.collect::<Option<Row>>() {
        return Ok(key);
    }
    let row = convert_row((table, row), parent);
    key_exprs(parent, partitioning, ctx)?.iter().map(|expr| eval_row(expr, &row, ctx)).collect()
}

/// Returns true if a row is within the bounds of a table and of all its ancestors.
pub fn is_within_bounds(mut partition: u32, row: TableRow<'_>, ctx: &Context<'_>) -> Result<bool> {
    let catalog = ctx.runtime.catalog;
    while let Some(parent) = catalog.parent_table(partition)
        && let Some(partitioning) = catalog.partitions.partitioning(parent.id)
    {
        if partitioning.find(&partition_key(parent, partitioning, row, ctx)?) != Some(partition) {
            return Ok(false);
        }
        partition = parent.id;
    }
    Ok(true)
}

/// Follows a row down from its table. The result is a leaf, unless it has no partition for the row.
fn descend<'a>(row: TableRow<'_>, ctx: &Context<'a>) -> Result<&'a Arc<Table>> {
    let catalog = ctx.runtime.catalog;
    let table_by_id = |id| catalog.table_by_id(id).ok_or_else(|| SqlError::corrupted("a partition has no table"));
    let mut table = table_by_id(origin_of(row).map_or(row.0.id, |(id, _)| id))?;
    while let Some(partitioning) = catalog.partitions.partitioning(table.id)
        && let Some(id) = partitioning.find(&partition_key(table, partitioning, row, ctx)?)
    {
        table = table_by_id(id)?;
    }
    Ok(table)
}

/// Returns the leaf that stores a row of a partitioned table.
pub(in crate::exec) fn find_leaf<'a>(row: TableRow<'_>, ctx: &Context<'a>) -> Result<&'a Arc<Table>> {
    let (table, catalog) = (descend(row, ctx)?, ctx.runtime.catalog);
    let Some(partitioning) = catalog.partitions.partitioning(table.id) else { return Ok(table) };
    let error =
        SqlError::new(SqlState::CHECK_VIOLATION, format!("no partition of relation \"{}\" found for row", table.name))
            .with_table(&table.schema, &table.name);
    if !crate::exec::access::may_show(row.0, &[], ctx) {
        return Err(error);
    }
    let (definitions, mut names, mut values) = (Definitions { catalog, text: ctx.eval.text() }, vec![], vec![]);
    for (part, value) in partitioning.key.iter().zip(partition_key(table, partitioning, row, ctx)?) {
        names.push(definitions.render_key_part(part, table));
        values.push(if value.is_null() { "null".to_owned() } else { encode_text(&value, &part.ty, &definitions.text) });
    }
    Err(error.with_detail(format!(
        "Partition key of the failing row contains ({}) = ({}).",
        names.join(", "),
        values.join(", ")
    )))
}

/// Returns the leaf for a row of which only some columns are known. They must include all that routing reads.
pub(in crate::exec) fn leaf_for_columns<'a>(
    table: &Table,
    columns: &[usize],
    values: &[Value],
    ctx: &Context<'a>,
) -> Result<Option<&'a Arc<Table>>> {
    let mut row = vec![Value::Null; table.columns.len()];
    for (at, value) in columns.iter().zip(values) {
        let Some(value) = cast_to_key_type(value, &table.columns[*at].ty) else { return Ok(None) };
        row[*at] = value;
    }
    Ok(Some(descend((table, &row), ctx)?).filter(|leaf| !ctx.runtime.catalog.partitions.is_partitioned(leaf.id)))
}

/// Returns true if a row's foreign key points into one partition of the table that it references.
pub fn references_partition(key: &ForeignKey, row: &[Value], partition: u32, ctx: &Context<'_>) -> Result<bool> {
    let (values, catalog) = (key_values(row, &key.columns), ctx.runtime.catalog);
    if values.iter().any(Value::is_null) {
        return Ok(false);
    }
    let leaf = leaf_for_columns(referenced_table(key, catalog)?, &key.parent_columns, &values, ctx)?;
    Ok(leaf.is_some_and(|leaf| catalog.partitions.lineage(leaf.id).any(|id| id == partition)))
}
