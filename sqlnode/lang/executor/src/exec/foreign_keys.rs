//! Enforces foreign keys at the end of a statement, on both the referencing and the referenced side.
//!
//! A new reference must find its parent row. Deleting a row or changing its key triggers the foreign key's action on
//! the referencing rows, which may delete or change further rows. Those join the same work queue, so cascades are
//! iterative, not recursive.

use std::ops::ControlFlow;
use std::sync::Arc;

use rockpool_catalog::TriggerEvent;
use rockpool_catalog::session::{Row, Side};
use rockpool_catalog::{
    Catalog, ForeignKey, ReferentialAction, Table, decode_stored_row, index_prefix, row_storage_key,
};
use rockpool_plan::ForeignKeyActions;
use rockpool_types::codec::{KeyOrder, encode_key, prefix_end};
use rockpool_types::{Direction, LockReason, Result, RowLockStatus, RowLockStrength, SqlError, SqlState, Store, Value};

use super::deferred;
use super::dml::{compute_generated, format_key, remove_row, replace_row};
use super::key_types::{cast_to_key_type, fit_to_column};
use super::lock::lock_for_change;
use super::partitions::{TableRow, convert_row, leaf_for_columns, route, route_update};
use super::spool::{QueuedRow, RowQueue};
use super::triggers::{RowChange, TriggerQueue, require_unchanged};
use super::{Context, Runtime};

/// The foreign key checks and actions that are queued until the statement has finished writing.
pub(super) struct ForeignChecks<'a> {
    /// Plans for the tables that the statement's foreign key actions may update.
    referrers: &'a ForeignKeyActions,
    /// The rows whose references must be checked.
    added: RowQueue,
    /// The rows that were deleted, or whose referenced columns were updated.
    removed: RowQueue,
    /// The triggers of the statement and of its foreign key actions.
    pub(super) triggers: TriggerQueue,
}

pub(super) fn key_values(row: &[Value], columns: &[usize]) -> Vec<Value> {
    columns.iter().map(|&at| row[at].clone()).collect()
}

/// Returns true if an update leaves a key exactly as it was. Equal values can differ in form, as `0` and `-0` do.
fn is_identical_key(old: &[Value], new: &[Value], columns: &[usize]) -> bool {
    columns.iter().map(|&at| (&old[at], &new[at])).all(|(old, new)| {
        old == new && (super::subquery::equality_is_identity(old) || format!("{old:?}") == format!("{new:?}"))
    })
}

impl<'a> ForeignChecks<'a> {
    pub(super) fn new(referrers: &'a ForeignKeyActions) -> Self {
        ForeignChecks {
            referrers,
            added: RowQueue::default(),
            removed: RowQueue::default(),
            triggers: TriggerQueue::default(),
        }
    }

    pub(super) fn record_insert(
        &mut self,
        table: &Table,
        row: &Row,
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        if let Some(leaf) = route(table, row, store, runtime)? {
            return self.record_insert(&leaf.table, &leaf.row, store, runtime);
        }
        if !table.foreign_keys.is_empty() {
            self.added.push(table, (row.clone(), None), store, runtime)?;
        }
        Ok(())
    }

    pub(super) fn record_delete(
        &mut self,
        table: &Table,
        old: Row,
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        self.record_in_tree(runtime.catalog.partitions.parent(table.id), (table, &old), None, store, runtime)?;
        if runtime.catalog.referencing_foreign_keys(table.id).next().is_some() {
            self.removed.push(table, (old, None), store, runtime)?;
        }
        Ok(())
    }

    pub(super) fn record_update(
        &mut self,
        table: &Table,
        old: Row,
        new: &Row,
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        if let Some((leaf, new)) = route_update(table, (&old, new), store, runtime)? {
            return self.record_update(&leaf.table, leaf.row, &new, store, runtime);
        }
        self.record_in_tree(
            runtime.catalog.partitions.parent(table.id),
            (table, &old),
            Some((table, new)),
            store,
            runtime,
        )?;
        let referring =
            table.foreign_keys.iter().any(|key| key_values(&old, &key.columns) != key_values(new, &key.columns));
        // An outer statement may be waiting to check this row under its old key.
        if referring || (runtime.host().is_some() && super::lock::changes_unique_key(table, &old, new)) {
            self.record_insert(table, new, store, runtime)?;
        }
        let referred = runtime
            .catalog
            .referencing_foreign_keys(table.id)
            .any(|(_, key)| !is_identical_key(&old, new, &key.parent_columns));
        if referred {
            self.removed.push(table, (old, Some(new.clone())), store, runtime)?;
        }
        Ok(())
    }

    /// Records that an update has moved a row from one leaf to another.
    pub(super) fn record_move(
        &mut self,
        old: TableRow<'_>,
        (table, new): (&Table, &Row),
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        self.record_insert(table, new, store, runtime)?;
        self.record_in_tree(Some(old.0.id), old, Some((table, new)), store, runtime)
    }

    /// Records a leaf's change for the table `first` and its ancestors. It is a deletion for those that the row leaves.
    fn record_in_tree(
        &mut self,
        first: Option<u32>,
        old: TableRow<'_>,
        new: Option<TableRow<'_>>,
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        let catalog = runtime.catalog;
        let members = first.into_iter().flat_map(|id| catalog.partitions.lineage(id));
        for table in members
            .filter(|id| catalog.referencing_foreign_keys(*id).next().is_some())
            .filter_map(|id| catalog.table_by_id(id))
        {
            let new = new.filter(|(leaf, _)| catalog.partitions.lineage(leaf.id).any(|id| id == table.id));
            self.removed.push(
                table,
                (convert_row(old, table), new.map(|new| convert_row(new, table))),
                store,
                runtime,
            )?;
        }
        Ok(())
    }

    pub(super) fn run_checks_and_actions(mut self, store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
        let mut latest = runtime.latest_store();
        let store: &mut dyn Store = match &mut latest {
            Some(latest) => &mut **latest,
            None => store,
        };
        if runtime.session.acts_as_replica() {
            // PostgreSQL enforces foreign keys with triggers, so this setting turns them off too.
            while self.added.pop(runtime)?.is_some() || self.removed.pop(runtime)?.is_some() {}
        }
        while let Some(removed) = self.removed.pop(runtime)? {
            let Some(parent) = runtime.catalog.table_by_id(removed.table) else { continue };
            let referrers: Vec<(Arc<Table>, ForeignKey)> = runtime
                .catalog
                .referencing_foreign_keys(removed.table)
                .map(|(child, key)| (child.clone(), key.clone()))
                .collect();
            for (child, key) in referrers {
                self.apply_action(parent, &child, &key, &removed, store, runtime)?;
            }
        }
        while let Some(QueuedRow { table, row, .. }) = self.added.pop(runtime)? {
            let Some(table) = runtime.catalog.table_by_id(table) else { continue };
            // A cascade may have deleted or changed the row since it was queued, so read it again.
            let place = row_storage_key(table, &row)?;
            let Some(bytes) = store.get(&place)? else { continue };
            let row = decode_stored_row(table, &bytes)?;
            let ctx = Context::new(&*store, runtime);
            for key in &table.foreign_keys {
                if deferred::may_lack_parent(table, key, runtime) {
                    if !reference_is_valid(key, &row, &ctx)? {
                        deferred::defer_fk_violation(
                            key,
                            Side::Child,
                            key_values(&row, &key.columns),
                            Some(place.clone()),
                            runtime,
                        )?;
                    }
                } else {
                    check_foreign_key(table, key, &row, &ctx)?;
                }
            }
        }
        deferred::recheck_duplicate_keys(&Context::new(&*store, runtime))?;
        self.triggers.fire_after(store, runtime)
    }

    /// Applies one foreign key's action to the rows that reference a deleted or updated row.
    fn apply_action(
        &mut self,
        parent: &Table,
        child: &Table,
        key: &ForeignKey,
        removed: &QueuedRow,
        store: &mut dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        let old = key_values(&removed.row, &key.parent_columns);
        if old.iter().any(Value::is_null) {
            return Ok(());
        }
        if removed.new.as_ref().is_some_and(|new| is_identical_key(&removed.row, new, &key.parent_columns)) {
            return Ok(());
        }
        let action = if removed.new.is_some() { key.on_update } else { key.on_delete };
        let (mut rows, mut is_referenced) = (RowQueue::default(), false);
        {
            let ctx = Context::new(&*store, runtime);
            // Another parent row may have taken over the referenced key in the same statement. Then no action is
            // needed, unless the action is RESTRICT. A key that only changed its form is still this row's own.
            let is_equal = removed.new.as_ref().is_some_and(|new| key_values(new, &key.parent_columns) == old);
            let may_be_replaced =
                action == ReferentialAction::NoAction || (action != ReferentialAction::Restrict && !is_equal);
            if may_be_replaced && parent_row_exists(parent, &key.parent_columns, &old, &ctx)? {
                return Ok(());
            }
            visit_referencing_rows(child, &key.columns, &old, &ctx, &mut |row| {
                is_referenced = true;
                if matches!(action, ReferentialAction::NoAction | ReferentialAction::Restrict) {
                    return Ok(ControlFlow::Break(()));
                }
                rows.push(child, (row, None), ctx.store, runtime).map(ControlFlow::Continue)
            })?;
        }
        let changes_rows = !matches!(action, ReferentialAction::NoAction | ReferentialAction::Restrict);
        let _owner = changes_rows.then(|| runtime.as_owner_for_action(child));
        if changes_rows {
            let event = TriggerEvent::of_rows(true, action != ReferentialAction::Cascade || removed.new.is_some());
            self.triggers.begin(child, event, &key.columns, &Context::new(&*store, runtime))?;
        }
        if !is_referenced {
            return Ok(());
        }
        match (action, &removed.new) {
            (ReferentialAction::NoAction, _) if deferred::is_deferred(key.id, key.deferral, runtime) => {
                deferred::defer_fk_violation(key, Side::Parent, old, None, runtime)
            }
            (ReferentialAction::NoAction | ReferentialAction::Restrict, _) => {
                Err(still_referenced_error(parent, child, key, &removed.row, &Context::new(&*store, runtime)))
            }
            (ReferentialAction::Cascade, None) => {
                while let Some(QueuedRow { row, .. }) = rows.pop(runtime)? {
                    lock_for_change(store, &row_storage_key(child, &row)?, true)?;
                    let mut change = RowChange { table: child, columns: &[], old: Some(&row), new: None };
                    if !self.triggers.before_row(&mut change, &Context::new(&*store, runtime))? {
                        continue;
                    }
                    require_unchanged(child, &row, store, runtime)?;
                    remove_row(store, child, &row, runtime)?;
                    self.triggers.after_row(&change, &Context::new(&*store, runtime))?;
                    self.record_delete(child, row, store, runtime)?;
                }
                Ok(())
            }
            (action, new) => {
                let referrer = self.referrers.get(child.id)?;
                while let Some(QueuedRow { row, .. }) = rows.pop(runtime)? {
                    let mut changed = row.clone();
                    for (at, &column) in key.columns.iter().enumerate() {
                        changed[column] = match (action, new) {
                            (_, None) if !key.set_on_delete.is_empty() && !key.set_on_delete.contains(&column) => {
                                continue;
                            }
                            (ReferentialAction::Cascade, Some(new)) => new[key.parent_columns[at]].clone(),
                            (ReferentialAction::SetDefault, _) => match referrer.defaults.get(&column) {
                                Some(default) => super::eval_constant(default, &Context::new(&*store, runtime))?,
                                None => Value::Null,
                            },
                            _ => Value::Null,
                        };
                        fit_to_column(
                            &mut changed[column],
                            &child.columns[column].ty,
                            &Context::new(&*store, runtime),
                        )?;
                    }
                    let mut change =
                        RowChange { table: child, columns: &key.columns, old: Some(&row), new: Some(changed) };
                    let (true, Some(mut changed)) =
                        (self.triggers.before_row(&mut change, &Context::new(&*store, runtime))?, change.new.take())
                    else {
                        continue;
                    };
                    compute_generated(&referrer.checks, &mut changed, &Context::new(&*store, runtime))?;
                    if super::partitions::move_referencing_row(key, child, (&row, &changed), self, store, runtime)? {
                        continue;
                    }
                    replace_row(store, child, &referrer.checks, &row, &changed, runtime)?;
                    change.new = Some(changed);
                    self.triggers.after_row(&change, &Context::new(&*store, runtime))?;
                    let changed = change.new.unwrap_or_default();
                    // Always recheck the updated row's foreign key: SET DEFAULT may leave its value unchanged although
                    // the parent row is gone.
                    self.record_insert(child, &changed, store, runtime)?;
                    self.record_update(child, row, &changed, store, runtime)?;
                }
                Ok(())
            }
        }
    }
}

/// Builds the error for deleting or changing a key that is still referenced. `old` is the row before the change.
pub(super) fn still_referenced_error(
    parent: &Table,
    child: &Table,
    key: &ForeignKey,
    old: &[Value],
    ctx: &Context<'_>,
) -> SqlError {
    let message = format!(
        "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \"{}\"",
        parent.name, key.name, child.name
    );
    let shown = format_key(parent, &key.parent_columns, old, ctx);
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(format!("Key {shown} is still referenced from table \"{}\".", child.name))
        .with_table(&child.schema, &child.name)
        .with_constraint(&key.name)
}

/// Returns the table that a foreign key references.
pub(super) fn referenced_table<'a>(key: &ForeignKey, catalog: &'a Catalog) -> Result<&'a Arc<Table>> {
    let missing = || SqlError::corrupted(format!("foreign key \"{}\" refers to no table", key.name));
    catalog.table_by_id(key.parent).ok_or_else(missing)
}

/// Returns true if a row satisfies a foreign key: its parent exists, or its key contains a NULL.
fn reference_is_valid(key: &ForeignKey, row: &[Value], ctx: &Context<'_>) -> Result<bool> {
    let values = key_values(row, &key.columns);
    if values.iter().any(Value::is_null) {
        return Ok(!key.match_full || values.iter().all(Value::is_null));
    }
    parent_row_exists(referenced_table(key, ctx.runtime.catalog)?, &key.parent_columns, &values, ctx)
}

/// Fails if a row references a parent row that does not exist.
pub fn check_foreign_key(table: &Table, key: &ForeignKey, row: &[Value], ctx: &Context<'_>) -> Result<()> {
    if reference_is_valid(key, row, ctx)? {
        return Ok(());
    }
    Err(missing_parent_error(table, key, row, ctx))
}

/// Builds the error for a row that references a missing parent row.
pub(super) fn missing_parent_error(table: &Table, key: &ForeignKey, row: &[Value], ctx: &Context<'_>) -> SqlError {
    let parent = ctx.runtime.catalog.table_by_id(key.parent).map_or("", |parent| parent.name.as_str());
    let message =
        format!("insert or update on table \"{}\" violates foreign key constraint \"{}\"", table.name, key.name);
    let detail = match key.columns.iter().any(|at| row[*at].is_null()) {
        true => "Under MATCH FULL, either all columns of the key are null or none.".to_owned(),
        false => format!("Key {} is not present in table \"{parent}\".", format_key(table, &key.columns, row, ctx)),
    };
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(detail)
        .with_table(&table.schema, &table.name)
        .with_constraint(&key.name)
}

/// Returns true if the parent table has a row with these values in these uniquely indexed columns.
pub(super) fn parent_row_exists(
    parent: &Table,
    columns: &[usize],
    values: &[Value],
    ctx: &Context<'_>,
) -> Result<bool> {
    if values.iter().any(Value::is_null) {
        return Ok(false);
    }
    if ctx.runtime.catalog.partitions.is_partitioned(parent.id) {
        let Some(leaf) = leaf_for_columns(parent, columns, values, ctx)? else { return Ok(false) };
        let own = columns.iter().map(|at| leaf.column_or_error(&parent.columns[*at].name));
        return parent_row_exists(leaf, &own.collect::<Result<Vec<_>>>()?, values, ctx);
    }
    let Some(index) = parent.indexes.iter().find(|index| index.can_be_referenced_by(columns)) else {
        return Ok(first_referencing_row(parent, columns, values, ctx)?.is_some());
    };
    let mut key = index_prefix(parent.id, index.id);
    for column in &index.columns {
        let at = columns.iter().position(|other| other == column).unwrap_or(0);
        let Some(value) = cast_to_key_type(&values[at], &parent.columns[*column].ty) else { return Ok(false) };
        encode_key(&value, KeyOrder::ASCENDING, &mut key)?;
    }
    let Some(found) = ctx.store.glance(&key)? else {
        ctx.store.note(&key)?;
        return Ok(false);
    };
    // Prefer a KEY SHARE lock to a read set entry, because the lock lets the parent's other columns change.
    let place = (!index.primary).then(|| [index_prefix(parent.id, parent.primary_index().id), found].concat());
    if ctx.store.lock(place.as_ref().unwrap_or(&key), RowLockStrength::KeyShare, LockReason::Constraint)?
        != RowLockStatus::Yes
    {
        ctx.store.note(&key)?;
    }
    Ok(true)
}

/// Finds a row with these values in these columns.
pub(super) fn first_referencing_row(
    table: &Table,
    columns: &[usize],
    values: &[Value],
    ctx: &Context<'_>,
) -> Result<Option<Row>> {
    let mut first = None;
    visit_referencing_rows(table, columns, values, ctx, &mut |row| {
        first = Some(row);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(first)
}

/// Visits the rows with these values in these columns, using the index with the longest matching prefix or a full scan.
fn visit_referencing_rows(
    table: &Table,
    columns: &[usize],
    values: &[Value],
    ctx: &Context<'_>,
    visit: &mut dyn FnMut(Row) -> Result<ControlFlow<()>>,
) -> Result<()> {
    let begins = |index: &rockpool_catalog::Index| match index.predicate {
        Some(_) => 0,
        None => index.columns.iter().take_while(|column| columns.contains(column)).count(),
    };
    let wanted: Option<Vec<Value>> =
        columns.iter().zip(values).map(|(&column, value)| cast_to_key_type(value, &table.columns[column].ty)).collect();
    let Some(values) = wanted else { return Ok(()) };
    let mut is_last_visit = |bytes: &[u8]| -> Result<bool> {
        let row = decode_stored_row(table, bytes)?;
        ctx.runtime.count_row_and_check_cancel()?;
        Ok(key_values(&row, columns) == values && visit(row)?.is_break())
    };
    // Iterate in reverse because `max_by_key` returns the last maximum, and the first of equally good indexes should
    // win.
    let best = (0..table.indexes.len()).rev().max_by_key(|&at| begins(&table.indexes[at]));
    match best.filter(|&at| begins(&table.indexes[at]) > 0) {
        Some(at) => {
            let index = &table.indexes[at];
            let mut prefix = index_prefix(table.id, index.id);
            for column in &index.columns[..begins(index)] {
                let place = columns.iter().position(|other| other == column).unwrap_or(0);
                encode_key(&values[place], KeyOrder::ASCENDING, &mut prefix)?;
            }
            for pair in ctx.store.scan(&prefix, &prefix_end(&prefix), Direction::Forward)? {
                let (_, value) = pair?;
                let stored = match at {
                    0 => Some(value),
                    _ => ctx.store.get(&[index_prefix(table.id, table.primary_index().id), value].concat())?,
                };
                if let Some(bytes) = stored
                    && is_last_visit(&bytes)?
                {
                    break;
                }
            }
        }
        None => {
            let prefix = index_prefix(table.id, table.primary_index().id);
            for pair in ctx.store.scan(&prefix, &prefix_end(&prefix), Direction::Forward)? {
                if is_last_visit(&pair?.1)? {
                    break;
                }
            }
        }
    }
    Ok(())
}
