//! Executes INSERT, UPDATE and DELETE in three phases: read all input, write all changes, then check foreign keys.
//!
//! Reading first ensures that a statement never sees its own writes. The rows wait in a queue that overflows to disk. An
//! UPDATE deletes all old entries of the rows whose unique keys change before it inserts their new ones, so that
//! `SET id = id + 1` does not conflict with a row that is about to move.

use rockpool_catalog::session::Row;
use rockpool_catalog::{
    Table, decode_stored_row, encode_primary_key_columns, encode_stored_row, index_entry_key, index_prefix,
    row_storage_key,
};
use rockpool_plan::{
    CheckedRow, ConflictAction, Delete, Expr, Insert, OnConflict, OutputColumn, RowChecks, Update, ViewCheck,
};
use rockpool_types::{LockReason, Result, RowLockStrength, SqlError, SqlState, Store, Value};

use super::access::{check_policies, may_show};
use super::changes::Applied;
use super::eval::{Env, all_true, eval};
use super::foreign_keys::ForeignChecks;
use super::inverted::write_terms;
use super::lock::{changes_unique_key, lock_for_change};
use super::partitions::{self, convert_row, route, route_update, stored_key, storing_table};
use super::spool::{KeySet, QueuedRow, RowQueue};
use super::{Context, Runtime, deferred, open_plan, snapshot};

/// Computes the generated columns of a new or changed row.
pub(super) fn compute_generated(checks: &RowChecks, row: &mut Row, ctx: &Context<'_>) -> Result<()> {
    for assignment in &checks.generated {
        row[assignment.column] = eval(&assignment.value, Env::new(row, None), ctx)?;
    }
    Ok(())
}

/// Checks a row against its table's NOT NULL and CHECK constraints.
pub(super) fn check_row_constraints(table: &Table, checks: &RowChecks, row: &Row, ctx: &Context<'_>) -> Result<()> {
    if let Some(leaf) = route(table, row, ctx.store, ctx.runtime)? {
        return check_row_constraints(&leaf.table, &leaf.checks, &leaf.row, ctx);
    }
    for (column, value) in table.columns.iter().zip(row) {
        if column.not_null && !column.dropped && value.is_null() {
            let message = format!(
                "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
                column.name, table.name
            );
            return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message)
                .with_detail(format_failing_row(table, row, ctx))
                .with_table(&table.schema, &table.name)
                .with_column(&column.name));
        }
    }
    for (name, condition) in &checks.checks {
        if eval(condition, Env::new(row, None), ctx)?.as_bool() == Some(false) {
            let message = format!("new row for relation \"{}\" violates check constraint \"{name}\"", table.name);
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                .with_detail(format_failing_row(table, row, ctx))
                .with_table(&table.schema, &table.name)
                .with_constraint(name));
        }
    }
    partitions::check_bounds(table, row, ctx)
}

/// Checks that a new row is visible in the views that have a check option.
pub(super) fn check_views(table: &Table, checks: &[ViewCheck], row: &Row, ctx: &Context<'_>) -> Result<()> {
    for ViewCheck { view, condition } in checks {
        if eval(condition, Env::new(row, None), ctx)?.as_bool() != Some(true) {
            let message = format!("new row violates check option for view \"{view}\"");
            return Err(SqlError::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message)
                .with_detail(format_failing_row(table, row, ctx)));
        }
    }
    Ok(())
}

pub(super) fn format_failing_row(table: &Table, row: &Row, ctx: &Context<'_>) -> String {
    if !may_show(table, &[], ctx) {
        return "The failing row is not shown, because the role may not read the whole table.".to_owned();
    }
    let shown = table.visible_columns().map(|(at, column)| match &row[at] {
        Value::Null => "null".to_string(),
        value => rockpool_types::encode_text(value, &column.ty, &ctx.eval.text()),
    });
    format!("Failing row contains ({}).", shown.collect::<Vec<_>>().join(", "))
}

/// Formats a key for an error detail, as in `(a, b)=(1, 2)`.
pub fn format_key(table: &Table, columns: &[usize], row: &[Value], ctx: &Context<'_>) -> String {
    let names: Vec<&str> = columns.iter().map(|&at| table.columns[at].name.as_str()).collect();
    if !may_show(table, columns, ctx) {
        return format!("({})", names.join(", "));
    }
    let values: Vec<String> = columns
        .iter()
        .map(|&at| rockpool_types::encode_text(&row[at], &table.columns[at].ty, &ctx.eval.text()))
        .collect();
    format!("({})=({})", names.join(", "), values.join(", "))
}

pub(super) fn unique_violation_error(table: &Table, index: usize, row: &Row, ctx: &Context<'_>) -> SqlError {
    let index = &table.indexes[index];
    let message = format!("duplicate key value violates unique constraint \"{}\"", index.name);
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key {} already exists.", format_key(table, &index.columns, row, ctx)))
        .with_table(&table.schema, &table.name)
        .with_constraint(&index.name)
}

/// Returns true if a row belongs in an index, which is always the case unless the index is partial.
fn belongs_in_index(checks: &RowChecks, index: usize, row: &Row, ctx: &Context<'_>) -> Result<bool> {
    match checks.predicates.get(index) {
        Some(Some(predicate)) => Ok(eval(predicate, Env::new(row, None), ctx)?.as_bool() == Some(true)),
        _ => Ok(true),
    }
}

/// Finds the first unique index in which `row` conflicts. Returns its position and the existing row's primary key.
pub(super) fn find_unique_conflict(
    table: &Table,
    checks: &RowChecks,
    row: &Row,
    only: &[usize],
    ctx: &Context<'_>,
) -> Result<Option<(usize, Vec<u8>)>> {
    if let Some(leaf) = route(table, row, ctx.store, ctx.runtime)? {
        let own = |at: &usize| ctx.runtime.catalog.partitions.inherited_index(&leaf.table, table.indexes[*at].id);
        return find_unique_conflict(
            &leaf.table,
            &leaf.checks,
            &leaf.row,
            &Vec::from_iter(only.iter().filter_map(own)),
            ctx,
        );
    }
    let suffix = encode_primary_key_columns(table, row)?;
    for (at, index) in table.indexes.iter().enumerate() {
        let asked = only.is_empty() || only.contains(&at);
        if asked
            && index.is_exclusion()
            && belongs_in_index(checks, at, row, ctx)?
            && let Some((found, _)) = super::exclusion::find_conflict(table, index, row, ctx)?
        {
            return Ok(Some((at, found)));
        }
        if !asked || !index.is_immediately_unique() || !belongs_in_index(checks, at, row, ctx)? {
            continue;
        }
        let (key, exclusive) = index_entry_key(table, index, row, &suffix)?;
        if exclusive && let Some(found) = ctx.store.glance(&key)? {
            return Ok(Some((at, if at == 0 { suffix } else { found })));
        }
    }
    Ok(None)
}

/// Locks a conflicting row, to wait for any transaction that is deleting it or changing its keys.
pub(super) fn lock_conflicting_row(store: &dyn Store, table: &Table, suffix: &[u8]) -> Result<()> {
    let key = [&index_prefix(table.id, table.primary_index().id), suffix].concat();
    store.lock(&key, RowLockStrength::KeyShare, LockReason::Constraint)?;
    Ok(())
}

/// Writes a row and its index entries, failing on a unique violation. With `claim`, its unique keys are locked first.
pub(super) fn put_row(
    store: &mut dyn Store,
    table: &Table,
    checks: &RowChecks,
    row: &Row,
    claim: Option<LockReason>,
    runtime: &Runtime<'_>,
) -> Result<()> {
    if let Some(leaf) = route(table, row, store, runtime)? {
        return put_row(store, &leaf.table, &leaf.checks, &leaf.row, claim, runtime);
    }
    let suffix = encode_primary_key_columns(table, row)?;
    for (at, index) in table.indexes.iter().enumerate() {
        let ctx = Context::new(&*store, runtime);
        if at > 0 && !belongs_in_index(checks, at, row, &ctx)? {
            continue;
        }
        if index.is_inverted() {
            write_terms(store, table, index, (None, Some(row)), &suffix, runtime)?;
            continue;
        }
        let (key, exclusive) = index_entry_key(table, index, row, &suffix)?;
        if index.is_exclusion() {
            super::exclusion::check_exclusion(table, index, row, &ctx)?;
        }
        if let Some(reason) = claim.filter(|_| exclusive && (at > 0 || table.has_primary_key())) {
            ctx.store.lock(&key, RowLockStrength::Claim, reason)?;
        }
        if exclusive && let Some(owner) = ctx.store.get(&key)? {
            if at > 0 {
                lock_conflicting_row(ctx.store, table, &owner)?;
            }
            return Err(unique_violation_error(table, at, row, &ctx));
        }
        let value = if at == 0 { encode_stored_row(table, row)? } else { suffix.clone() };
        snapshot::write(store, key, Some(value), runtime)?;
        if index.unique && !index.is_immediately_unique() && index.columns.iter().all(|&column| !row[column].is_null())
        {
            deferred::record_duplicate_key(table, index, row, &Context::new(&*store, runtime))?;
        }
    }
    super::job_rows::row_written(store, table, checks, row, &suffix, runtime)
}

/// Deletes a row and its index entries.
pub(super) fn remove_row(store: &mut dyn Store, table: &Table, row: &Row, runtime: &Runtime<'_>) -> Result<()> {
    let suffix = encode_primary_key_columns(table, row)?;
    for index in &table.indexes {
        if index.is_inverted() {
            write_terms(store, table, index, (Some(row), None), &suffix, runtime)?;
            continue;
        }
        let (key, exclusive) = index_entry_key(table, index, row, &suffix)?;
        // If a partial unique index excludes this row, the entry under the row's key can belong to another row and must
        // stay.
        if exclusive && index.predicate.is_some() && store.get(&key)?.is_some_and(|owner| owner != suffix) {
            continue;
        }
        snapshot::write(store, key, None, runtime)?;
    }
    super::job_rows::row_removed(store, table, row, &suffix)
}

/// Returns true if only a change of its key columns can make a row need another row's index entry. That does not hold
/// for a partial or deferrable unique index, one that is being built, or an exclusion constraint.
pub(super) fn only_keys_compete(table: &Table) -> bool {
    let mut unique_indexes = table.indexes.iter().filter(|index| index.unique || index.is_exclusion());
    table.job.is_none() && unique_indexes.all(|index| index.is_immediately_unique() && index.predicate.is_none())
}

/// Writes an update that changes no unique key, in a table where [`only_keys_compete`]. An index entry holds only the
/// row's keys, so it is left alone unless they change.
pub(super) fn update_in_place(
    store: &mut dyn Store,
    table: &Table,
    checks: &RowChecks,
    (old, new): (&Row, &Row),
    runtime: &Runtime<'_>,
) -> Result<()> {
    let suffix = encode_primary_key_columns(table, new)?;
    let row_key = [index_prefix(table.id, table.primary_index().id).as_slice(), &suffix].concat();
    snapshot::write(store, row_key, Some(encode_stored_row(table, new)?), runtime)?;
    for (at, index) in table.indexes.iter().enumerate().skip(1) {
        if index.predicate.is_none() && index.columns.iter().all(|&column| old[column] == new[column]) {
            continue;
        }
        if index.is_inverted() {
            let listed = |row| belongs_in_index(checks, at, row, &Context::new(&*store, runtime));
            let rows = (listed(old)?.then_some(old), listed(new)?.then_some(new));
            write_terms(store, table, index, rows, &suffix, runtime)?;
            continue;
        }
        snapshot::write(store, index_entry_key(table, index, old, &suffix)?.0, None, runtime)?;
        if belongs_in_index(checks, at, new, &Context::new(&*store, runtime))? {
            snapshot::write(store, index_entry_key(table, index, new, &suffix)?.0, Some(suffix.clone()), runtime)?;
        }
    }
    Ok(())
}

/// Checks and writes an update of one row, for foreign key actions and ON CONFLICT DO UPDATE.
pub(super) fn replace_row(
    store: &mut dyn Store,
    table: &Table,
    checks: &RowChecks,
    old: &Row,
    new: &Row,
    runtime: &Runtime<'_>,
) -> Result<()> {
    if let Some((leaf, new)) = route_update(table, (old, new), store, runtime)? {
        return replace_row(store, &leaf.table, &leaf.checks, &leaf.row, &new, runtime);
    }
    check_row_constraints(table, checks, new, &Context::new(&*store, runtime))?;
    super::triggers::require_unchanged(table, old, store, runtime)?;
    let rekeyed = changes_unique_key(table, old, new);
    lock_for_change(store, &row_storage_key(table, old)?, rekeyed)?;
    if !rekeyed && only_keys_compete(table) {
        return update_in_place(store, table, checks, (old, new), runtime);
    }
    remove_row(store, table, old, runtime)?;
    put_row(store, table, checks, new, rekeyed.then_some(LockReason::Constraint), runtime)
}

/// Buffers the rows of a RETURNING clause.
pub(super) struct ReturningRows<'a> {
    items: Option<&'a [(OutputColumn, Expr)]>,
    pub(super) rows: Vec<Row>,
}

impl<'a> ReturningRows<'a> {
    pub(super) fn new(items: Option<&'a Vec<(OutputColumn, Expr)>>) -> Self {
        ReturningRows { items: items.map(Vec::as_slice), rows: vec![] }
    }

    pub(super) fn add(&mut self, row: &[Value], ctx: &Context<'_>) -> Result<()> {
        if let Some(items) = self.items {
            let row = items.iter().map(|(_, expr)| eval(expr, Env::new(row, None), ctx)).collect::<Result<Row>>()?;
            ctx.runtime.charge_row_memory(&row)?;
            self.rows.push(row);
        }
        Ok(())
    }

    /// Adds a row of an INSERT. Its `xmax` is 0 unless ON CONFLICT updated it, which is how clients tell the two apart.
    pub(super) fn add_inserted(
        &mut self,
        insert: &Insert,
        row: &[Value],
        is_update: bool,
        ctx: &Context<'_>,
    ) -> Result<()> {
        match insert.row.len() > row.len() {
            true => self.add(&[row, &[Value::Int8(is_update.into())]].concat(), ctx),
            false => self.add(row, ctx),
        }
    }

    /// Returns true if RETURNING has subqueries. They must see the state before the statement, so they run before it
    /// writes.
    fn has_subqueries(&self) -> bool {
        self.items.is_some_and(|items| items.iter().any(|(_, expr)| expr.has_subquery()))
    }
}

pub(super) fn apply_insert<'a>(
    insert: &'a Insert,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Applied<'a>> {
    let table = &insert.table;
    let mut returned = ReturningRows::new(insert.returning.as_ref());
    let mut foreign = ForeignChecks::new(&insert.referrers);
    // With ON CONFLICT, whether a row is inserted is known only after the preceding rows are written.
    let returned_first = returned.has_subqueries() && insert.conflict.is_none();
    let mut rows = RowQueue::default();
    {
        let ctx = Context::new(&*store, runtime);
        for row in open_plan(&insert.source, None, &ctx)? {
            let mut row = row?;
            compute_generated(&insert.checks, &mut row, &ctx)?;
            check_policies(table, &insert.checks, CheckedRow::Inserted, &row, &ctx)?;
            if insert.conflict.is_none() {
                check_views(table, &insert.view_checks, &row, &ctx)?;
            }
            if returned_first {
                returned.add_inserted(insert, &row, false, &ctx)?;
            }
            rows.push(table, (row, None), ctx.store, runtime)?;
        }
    }
    let mut touched = KeySet::default();
    let mut count = 0;
    while let Some(QueuedRow { mut row, .. }) = rows.pop(runtime)? {
        ensure_unused_row_id(&*store, table, &mut row, runtime)?;
        check_row_constraints(table, &insert.checks, &row, &Context::new(&*store, runtime))?;
        let stored = match &insert.conflict {
            None => Some(row),
            Some(conflict) => {
                let ctx = Context::new(&*store, runtime);
                let found = find_unique_conflict(table, &insert.checks, &row, &conflict.indexes, &ctx)?;
                match found {
                    None => Some(row),
                    Some((_, suffix)) => {
                        if matches!(conflict.action, ConflictAction::Nothing) {
                            let holder = storing_table(table, &row, ctx.store, runtime)?;
                            lock_conflicting_row(ctx.store, &holder, &suffix)?;
                        }
                        apply_on_conflict_action(
                            insert,
                            conflict,
                            row,
                            &suffix,
                            &mut touched,
                            &mut foreign,
                            store,
                            runtime,
                        )?
                        .inspect(|_| count += 1)
                        .map(|row| returned.add_inserted(insert, &row, true, &Context::new(&*store, runtime)))
                        .transpose()?;
                        None
                    }
                }
            }
        };
        let Some(row) = stored else { continue };
        let reason = if insert.conflict.is_some() { LockReason::Change } else { LockReason::Constraint };
        put_row(store, table, &insert.checks, &row, Some(reason), runtime)?;
        if insert.conflict.is_some() {
            check_views(table, &insert.view_checks, &row, &Context::new(&*store, runtime))?;
            touched.insert(stored_key(table, &row, store, runtime)?, store)?;
        }
        foreign.record_insert(table, &row, store, runtime)?;
        if !returned_first {
            returned.add_inserted(insert, &row, false, &Context::new(&*store, runtime))?;
        }
        count += 1;
    }
    Ok(Applied { count, returned: returned.rows, foreign })
}

/// Increments a hidden row id until it is unused, since two rows may be inserted in the same microsecond.
pub(super) fn ensure_unused_row_id(
    store: &dyn Store,
    table: &Table,
    row: &mut Row,
    runtime: &Runtime<'_>,
) -> Result<()> {
    if table.has_primary_key() {
        return Ok(());
    }
    if let Some(mut leaf) = route(table, row, store, runtime)? {
        ensure_unused_row_id(store, &leaf.table, &mut leaf.row, runtime)?;
        *row = convert_row((&leaf.table, &leaf.row), table);
        return Ok(());
    }
    let at = table.primary_index().columns[0];
    while store.get(&row_storage_key(table, row)?)?.is_some() {
        row[at] = Value::Int8(row[at].as_i64().unwrap_or_default().wrapping_add(1));
    }
    Ok(())
}

/// Locks and reads the row that ON CONFLICT DO UPDATE is to change.
pub(super) fn read_conflicting_row(
    insert: &Insert,
    excluded: &Row,
    suffix: &[u8],
    touched: &KeySet,
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Row> {
    let table = &insert.table;
    let holder = storing_table(table, excluded, store, runtime)?;
    let mut key = index_prefix(holder.id, holder.primary_index().id);
    key.extend(suffix);
    if touched.contains(&key)? || snapshot::is_written(&key, runtime) {
        let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message)
            .with_hint("Ensure that no rows proposed for insertion have duplicate constrained values."));
    }
    lock_for_change(store, &key, false)?;
    let bytes = store.get(&key)?.ok_or_else(|| SqlError::corrupted("an index entry has no row"))?;
    let old = decode_stored_row(&holder, &bytes)?;
    Ok(if holder.id == table.id { old } else { convert_row((&holder, &old), table) })
}

/// Applies the ON CONFLICT action to an existing row. Returns the new row if it was updated.
#[allow(clippy::too_many_arguments)] // A parameter struct would be used by this one call only.
fn apply_on_conflict_action(
    insert: &Insert,
    conflict: &OnConflict,
    excluded: Row,
    suffix: &[u8],
    touched: &mut KeySet,
    foreign: &mut ForeignChecks<'_>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Option<Row>> {
    let ConflictAction::Update { assignments, condition } = &conflict.action else {
        return Ok(None);
    };
    let table = &insert.table;
    let old = read_conflicting_row(insert, &excluded, suffix, touched, store, runtime)?;
    let mut both = old.clone();
    both.extend(excluded);
    let mut new = old.clone();
    {
        let ctx = Context::new(&*store, runtime);
        // This precedes the statement's condition, which could otherwise reveal a hidden row.
        check_policies(table, &insert.checks, CheckedRow::BeforeUpdate, &old, &ctx)?;
        let env = Env::new(&both, None);
        if let Some(condition) = condition
            && !all_true(std::slice::from_ref(condition), env, &ctx)?
        {
            return Ok(None);
        }
        for assignment in assignments {
            new[assignment.column] = eval(&assignment.value, env, &ctx)?;
        }
        compute_generated(&insert.checks, &mut new, &ctx)?;
        check_policies(table, &insert.checks, CheckedRow::Updated, &new, &ctx)?;
        check_views(table, &insert.view_checks, &new, &ctx)?;
    }
    replace_row(store, table, &insert.checks, &old, &new, runtime)?;
    touched.insert(stored_key(table, &new, store, runtime)?, store)?;
    foreign.record_update(table, old, &new, store, runtime)?;
    Ok(Some(new))
}

pub(super) fn apply_update<'a>(
    update: &'a Update,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Applied<'a>> {
    let table = &update.table;
    let width = table.columns.len();
    let (mut changes, mut count) = (RowQueue::default(), 0);
    let mut returned = ReturningRows::new(update.returning.as_ref());
    {
        let ctx = Context::new(&*store, runtime);
        let mut seen = KeySet::default();
        for row in open_plan(&update.source, None, &ctx)? {
            let mut row = row?;
            // A target row that joins with several rows is updated only once.
            let key = stored_key(table, &row, ctx.store, runtime)?;
            if seen.contains(&key)? || snapshot::is_written(&key, runtime) {
                continue;
            }
            lock_for_change(ctx.store, &key, false)?;
            let mut new = row.clone();
            for assignment in &update.assignments {
                new[assignment.column] = eval(&assignment.value, Env::new(&row, None), &ctx)?;
            }
            compute_generated(&update.checks, &mut new, &ctx)?;
            check_policies(table, &update.checks, CheckedRow::Updated, &new, &ctx)?;
            if changes_unique_key(table, &row, &new) {
                lock_for_change(ctx.store, &key, true)?;
            }
            seen.insert(key, ctx.store)?;
            check_row_constraints(table, &update.checks, &new[..width].to_vec(), &ctx)?;
            check_views(table, &update.view_checks, &new, &ctx)?;
            returned.add(&new, &ctx)?;
            row.truncate(width);
            new.truncate(width);
            changes.push(table, (row, Some(new)), ctx.store, runtime)?;
            count += 1;
        }
    }
    let mut foreign = ForeignChecks::new(&update.referrers);
    write_updates(table, &update.checks, changes, &mut foreign, store, runtime)?;
    Ok(Applied { count, returned: returned.rows, foreign })
}

pub(super) fn write_updates(
    table: &Table,
    checks: &RowChecks,
    mut changes: RowQueue,
    foreign: &mut ForeignChecks<'_>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    if runtime.catalog.routes_rows(table) {
        return partitions::write_updates_to_leaves(table, changes, foreign, store, runtime);
    }
    let (mut moving, may_stay) = (RowQueue::default(), only_keys_compete(table));
    while let Some(QueuedRow { row: old, new: Some(new), .. }) = changes.pop(runtime)? {
        if may_stay && !changes_unique_key(table, &old, &new) {
            update_in_place(store, table, checks, (&old, &new), runtime)?;
            foreign.record_update(table, old, &new, store, runtime)?;
        } else {
            remove_row(store, table, &old, runtime)?;
            moving.push(table, (old, Some(new)), store, runtime)?;
        }
    }
    drop(changes);
    while let Some(QueuedRow { row: old, new: Some(new), .. }) = moving.pop(runtime)? {
        let claim = changes_unique_key(table, &old, &new).then_some(LockReason::Constraint);
        put_row(store, table, checks, &new, claim, runtime)?;
        foreign.record_update(table, old, &new, store, runtime)?;
    }
    Ok(())
}

pub(super) fn apply_delete<'a>(
    delete: &'a Delete,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Applied<'a>> {
    let table = &delete.table;
    let width = table.columns.len();
    let mut returned = ReturningRows::new(delete.returning.as_ref());
    let (mut removed, mut count) = (RowQueue::default(), 0);
    {
        let ctx = Context::new(&*store, runtime);
        let mut seen = KeySet::default();
        for row in open_plan(&delete.source, None, &ctx)? {
            let mut row = row?;
            let key = stored_key(table, &row, ctx.store, runtime)?;
            lock_for_change(ctx.store, &key, true)?;
            if !seen.contains(&key)? && !snapshot::is_written(&key, runtime) {
                seen.insert(key, ctx.store)?;
                returned.add(&row, &ctx)?;
                row.truncate(width);
                removed.push(table, (row, None), ctx.store, runtime)?;
                count += 1;
            }
        }
    }
    let mut foreign = ForeignChecks::new(&delete.referrers);
    write_deletions(table, removed, &mut foreign, store, runtime)?;
    Ok(Applied { count, returned: returned.rows, foreign })
}

pub(super) fn write_deletions(
    table: &Table,
    mut removed: RowQueue,
    foreign: &mut ForeignChecks<'_>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    while let Some(QueuedRow { row, .. }) = removed.pop(runtime)? {
        let leaf = route(table, &row, store, runtime)?;
        let (table, row) = leaf.as_ref().map_or((table, row), |leaf| (leaf.table.as_ref(), leaf.row.clone()));
        remove_row(store, table, &row, runtime)?;
        foreign.record_delete(table, row, store, runtime)?;
    }
    Ok(())
}
