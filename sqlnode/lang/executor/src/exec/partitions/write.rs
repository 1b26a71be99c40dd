//! Passes the rows that a statement writes to a partitioned table on to its leaves.

use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{ForeignKey, Table, row_storage_key};
use rockpool_plan::env::{Context, Runtime};
use rockpool_plan::{Expr, RowChecks};
use rockpool_types::{LockReason, Result, SqlError, SqlState, Store, Value};

use super::routing::{convert_row, find_leaf, is_within_bounds};
use crate::exec::dml::{
    check_row_constraints, compute_generated, ensure_unused_row_id, format_failing_row, only_keys_compete, put_row,
    remove_row, update_in_place,
};
use crate::exec::eval_constant;
use crate::exec::foreign_keys::ForeignChecks;
use crate::exec::lock::{changes_unique_key, lock_for_change};
use crate::exec::spool::{QueuedRow, RowQueue};

/// A row as its leaf stores it.
pub(in crate::exec) struct LeafRow {
    pub table: Arc<Table>,
    pub checks: Rc<RowChecks>,
    pub row: Row,
}

/// Loads a leaf's checks when the statement first needs them. Most statements reach few of the leaves.
fn checks_of(leaf: &Table, runtime: &Runtime<'_>) -> Result<Rc<RowChecks>> {
    if let Some(checks) = runtime.partition_checks.borrow().get(&leaf.id) {
        return Ok(Rc::clone(checks));
    }
    let mut checks = RowChecks::for_table(leaf)?;
    checks.resolve_slots()?;
    Ok(Rc::clone(runtime.partition_checks.borrow_mut().entry(leaf.id).or_insert(Rc::new(checks))))
}

fn to_leaf(table: &Table, row: &[Value], store: &dyn Store, runtime: &Runtime<'_>) -> Result<LeafRow> {
    let ctx = Context::new(store, runtime);
    let leaf = find_leaf((table, row), &ctx)?;
    super::inheritance::check_origin((table, row), leaf)?;
    let (checks, mut row) = (checks_of(leaf, runtime)?, convert_row((table, row), leaf));
    compute_generated(&checks, &mut row, &ctx)?;
    Ok(LeafRow { table: Arc::clone(leaf), checks, row })
}

/// Routes a row to its leaf. Returns `None` if the table stores all its rows itself.
pub(in crate::exec) fn route(
    table: &Table,
    row: &[Value],
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Option<LeafRow>> {
    runtime.catalog.routes_rows(table).then(|| to_leaf(table, row, store, runtime)).transpose()
}

/// Routes the old and the new row of ON CONFLICT DO UPDATE, which must share their leaf.
pub(in crate::exec) fn route_update(
    table: &Table,
    (old, new): (&Row, &Row),
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Option<(LeafRow, Row)>> {
    let Some(old) = route(table, old, store, runtime)? else { return Ok(None) };
    if !is_within_bounds(old.table.id, (table, new), &Context::new(store, runtime))? {
        return Err(SqlError::unsupported("moving a row to another partition in ON CONFLICT"));
    }
    Ok(Some((old, to_leaf(table, new, store, runtime)?.row)))
}

/// Returns the table that stores a row: its leaf, or the given table if that is not partitioned.
pub(in crate::exec) fn storing_table(
    table: &Arc<Table>,
    row: &[Value],
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Arc<Table>> {
    match runtime.catalog.partitions.is_partitioned(table.id) {
        true => find_leaf((table, row), &Context::new(store, runtime)).cloned(),
        false => Ok(Arc::clone(table)),
    }
}

/// Returns the storage key of a row of any table.
pub(in crate::exec) fn stored_key(
    table: &Table,
    row: &[Value],
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Vec<u8>> {
    match route(table, row, store, runtime)? {
        Some(leaf) => row_storage_key(&leaf.table, &leaf.row),
        None => row_storage_key(table, row),
    }
}

pub(in crate::exec) fn check_bounds(table: &Table, row: &Row, ctx: &Context<'_>) -> Result<()> {
    if is_within_bounds(table.id, (table, row), ctx)? {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::CHECK_VIOLATION,
        format!("new row for relation \"{}\" violates partition constraint", table.name),
    )
    .with_detail(format_failing_row(table, row, ctx))
    .with_table(&table.schema, &table.name))
}

/// Writes the change of a foreign key action if it takes the row to another partition. Returns false if it does not.
pub(in crate::exec) fn move_referencing_row(
    key: &ForeignKey,
    leaf: &Table,
    (old, new): (&Row, &Row),
    foreign: &mut ForeignChecks<'_>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<bool> {
    let (catalog, ctx) = (runtime.catalog, Context::new(&*store, runtime));
    let declaring = catalog.partitions.lineage(leaf.id).zip(catalog.partitions.lineage(key.id)).skip(1).last();
    let Some(table) = declaring.and_then(|(id, _)| catalog.table_by_id(id)) else { return Ok(false) };
    if is_within_bounds(leaf.id, (leaf, new), &ctx)? {
        return Ok(false);
    }
    let (old, new) = (convert_row((leaf, old), table), convert_row((leaf, new), table));
    let target = to_leaf(table, &new, ctx.store, runtime)?;
    let mut involved = [leaf.id, target.table.id].into_iter().flat_map(|id| catalog.partitions.lineage(id));
    if involved.any(|id| !catalog.routines.triggers_of(id).is_empty()) {
        return Err(SqlError::unsupported("a foreign key action that moves a row between partitions with triggers"));
    }
    check_row_constraints(&target.table, &target.checks, &target.row, &ctx)?;
    let mut change = RowQueue::default();
    change.push(table, (old, Some(new)), ctx.store, runtime)?;
    write_updates_to_leaves(table, change, foreign, store, runtime).map(|()| true)
}

fn changes_keys(old: &LeafRow, new: &LeafRow) -> bool {
    old.table.id != new.table.id || changes_unique_key(&old.table, &old.row, &new.row)
}

/// Like [`write_updates`](crate::exec::dml::write_updates), but a row may also move to another leaf.
pub(in crate::exec) fn write_updates_to_leaves(
    table: &Table,
    mut changes: RowQueue,
    foreign: &mut ForeignChecks<'_>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    let mut moving = RowQueue::default();
    while let Some(QueuedRow { row, new: Some(changed), .. }) = changes.pop(runtime)? {
        let (old, new) = (to_leaf(table, &row, store, runtime)?, to_leaf(table, &changed, store, runtime)?);
        if only_keys_compete(&old.table) && !changes_keys(&old, &new) {
            update_in_place(store, &old.table, &old.checks, (&old.row, &new.row), runtime)?;
            foreign.record_update(&old.table, old.row, &new.row, store, runtime)?;
        } else {
            lock_for_change(store, &row_storage_key(&old.table, &old.row)?, changes_keys(&old, &new))?;
            remove_row(store, &old.table, &old.row, runtime)?;
            moving.push(table, (row, Some(changed)), store, runtime)?;
        }
    }
    while let Some(QueuedRow { row, new: Some(changed), .. }) = moving.pop(runtime)? {
        let (old, mut new) = (to_leaf(table, &row, store, runtime)?, to_leaf(table, &changed, store, runtime)?);
        let stays = old.table.id == new.table.id;
        if !stays && !new.table.has_primary_key() {
            new.row[new.table.primary_index().columns[0]] = eval_constant(&Expr::RowId, &Context::new(store, runtime))?;
        }
        ensure_unused_row_id(store, &new.table, &mut new.row, runtime)?;
        put_row(
            store,
            &new.table,
            &new.checks,
            &new.row,
            changes_keys(&old, &new).then_some(LockReason::Constraint),
            runtime,
        )?;
        match stays {
            true => foreign.record_update(&old.table, old.row, &new.row, store, runtime)?,
            false => foreign.record_move((&old.table, &old.row), (&new.table, &new.row), store, runtime)?,
        }
    }
    Ok(())
}

/// Computes the generated columns that only the child has which stores a row of a union table, for its triggers.
pub(in crate::exec) fn compute_generated_of_child(table: &Table, row: &mut Row, ctx: &Context<'_>) -> Result<()> {
    if table.is_union() {
        let child = to_leaf(table, row, ctx.store, ctx.runtime)?;
        *row = convert_row((&child.table, &child.row), table);
    }
    Ok(())
}
