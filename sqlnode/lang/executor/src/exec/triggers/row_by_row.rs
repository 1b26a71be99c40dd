//! Executes INSERT, UPDATE, DELETE and MERGE for a statement with triggers or volatile routines.
//!
//! Those must see the rows that the statement has changed so far. So unlike in `dml`, each row is written as soon as it is
//! read. The statement's own queries still see the tables as they were, through an undo log.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Table, TriggerEvent};
use rockpool_plan::env::Context;
use rockpool_plan::{Assignment, Change, CheckedRow, ConflictAction, Insert, Merge, MergeAction, RowChecks, ViewCheck};
use rockpool_types::{LockReason, Result, Store, Value};

use super::queue::{RowChange, require_unchanged};
use crate::exec::access::check_policies;
use crate::exec::changes::Applied;
use crate::exec::dml::{
    ReturningRows, check_row_constraints, check_views, compute_generated, ensure_unused_row_id, find_unique_conflict,
    lock_conflicting_row, put_row, read_conflicting_row, write_deletions, write_updates,
};
use crate::exec::eval::{Env, all_true, eval, eval_all};
use crate::exec::foreign_keys::ForeignChecks;
use crate::exec::lock::{changes_unique_key, lock_for_change};
use crate::exec::merge::{choose_action, second_change_error};
use crate::exec::partitions::{route_update, stored_key, storing_table};
use crate::exec::spool::{KeySet, RowQueue};
use crate::exec::{open_plan, snapshot};

struct RowWriter<'a, 'c> {
    /// A table, or a view whose INSTEAD OF triggers make the changes.
    table: &'a Table,
    view_checks: &'a [ViewCheck],
    /// The columns that any part of the statement assigns to.
    columns: &'c [usize],
    ctx: &'c Context<'c>,
    latest: &'c mut dyn Store,
    foreign: ForeignChecks<'a>,
    returned: ReturningRows<'a>,
    /// The keys of the rows that the statement must not change again.
    affected: KeySet,
}

/// Returns the kinds of change in the order of their BEFORE triggers, and the columns that are assigned to.
fn events_of(change: &Change) -> (Vec<TriggerEvent>, Vec<usize>) {
    use TriggerEvent::{Delete, Insert, Update};
    let parts: Vec<(TriggerEvent, &[Assignment])> = match change {
        Change::Insert(insert) => match insert.conflict.as_ref().map(|conflict| &conflict.action) {
            Some(ConflictAction::Update { assignments, .. }) => vec![(Insert, &[]), (Update, assignments)],
            _ => vec![(Insert, &[])],
        },
        Change::Update(update) => vec![(Update, &update.assignments)],
        Change::Delete(_) => vec![(Delete, &[])],
        Change::Merge(merge) => merge
            .clauses
            .iter()
            .filter_map(|clause| match &clause.action {
                MergeAction::Insert(_) => Some((Insert, &[][..])),
                MergeAction::Update(assignments) => Some((Update, &assignments[..])),
                MergeAction::Delete => Some((Delete, &[][..])),
                MergeAction::Nothing => None,
            })
            .collect(),
    };
    let events = [Insert, Update, Delete].into_iter().filter(|event| parts.iter().any(|(own, _)| own == event));
    (events.collect(), parts.iter().flat_map(|(_, assignments)| *assignments).map(|it| it.column).collect())
}

/// Takes over the triggers of the statement's `previous` part, so that statement triggers fire once for all parts.
pub(in crate::exec) fn apply_row_by_row<'a>(
    change: &'a Change,
    previous: Option<&mut ForeignChecks<'_>>,
    latest: &mut dyn Store,
    ctx: &Context<'_>,
) -> Result<Applied<'a>> {
    let ((_, table, source), (events, columns)) = (change.parts(), events_of(change));
    let (referrers, view_checks, returning) = match change {
        Change::Insert(it) => (&it.referrers, &it.view_checks[..], it.returning.as_ref()),
        Change::Update(it) => (&it.referrers, &it.view_checks[..], it.returning.as_ref()),
        Change::Delete(it) => (&it.referrers, &[][..], it.returning.as_ref()),
        Change::Merge(it) => (&it.referrers, &[][..], None),
    };
    let (mut foreign, returned, mut count) = (ForeignChecks::new(referrers), ReturningRows::new(returning), 0);
    foreign.triggers = previous.map(|previous| std::mem::take(&mut previous.triggers)).unwrap_or_default();
    events.into_iter().try_for_each(|event| foreign.triggers.begin(table, event, &columns, ctx))?;
    let mut writer = RowWriter {
        table,
        view_checks,
        columns: &columns,
        ctx,
        latest,
        foreign,
        returned,
        affected: KeySet::default(),
    };
    for row in open_plan(source, None, ctx)? {
        count += u64::from(writer.apply(change, row?)?);
    }
    Ok(Applied { count, returned: writer.returned.rows, foreign: writer.foreign })
}

impl RowWriter<'_, '_> {
    /// Handles a row of the statement's source. Returns true if it led to a change.
    fn apply(&mut self, change: &Change, mut row: Row) -> Result<bool> {
        let width = self.table.columns.len();
        match change {
            Change::Insert(insert) => return self.insert_or_update(insert, row),
            Change::Merge(merge) => return self.merge(merge, &row),
            _ if !self.claim(&row[..width])? => return Ok(false),
            Change::Update(update) => {
                let Some(mut new) = self.update(&update.checks, &update.assignments, &row)? else { return Ok(false) };
                row[..width].swap_with_slice(&mut new);
            }
            Change::Delete(_) if self.delete(&row[..width])? => {}
            Change::Delete(_) => return Ok(false),
        }
        self.returned.add(&row, self.ctx).map(|()| true)
    }

    fn key_of(&self, row: &[Value]) -> Result<Vec<u8>> {
        stored_key(self.table, row, self.latest, self.ctx.runtime)
    }

    /// Locks an existing row. Returns false if the statement has already changed it.
    fn claim(&mut self, row: &[Value]) -> Result<bool> {
        if self.table.is_plain_view() {
            return Ok(true);
        }
        let key = self.key_of(row)?;
        if self.affected.contains(&key)? || snapshot::is_written(&key, self.ctx.runtime) {
            return Ok(false);
        }
        lock_for_change(self.latest, &key, false)?;
        self.affected.insert(key, self.latest).map(|()| true)
    }

    /// Passes a new row through the BEFORE triggers, and completes and checks what they return.
    fn prepare(&mut self, checks: &RowChecks, old: Option<&[Value]>, mut new: Row) -> Result<Option<Row>> {
        checks.generated.iter().for_each(|generated| new[generated.column] = Value::Null);
        let (mut change, ctx) = (RowChange { table: self.table, columns: self.columns, old, new: Some(new) }, self.ctx);
        let proceeds = self.foreign.triggers.before_row(&mut change, ctx)? && self.before_move(&mut change)?;
        let (true, Some(mut new)) = (proceeds, change.new) else {
            return Ok(None);
        };
        compute_generated(checks, &mut new, ctx)?;
        crate::exec::partitions::compute_generated_of_child(self.table, &mut new, ctx)?;
        check_policies(
            self.table,
            checks,
            if old.is_some() { CheckedRow::Updated } else { CheckedRow::Inserted },
            &new,
            ctx,
        )?;
        check_row_constraints(self.table, checks, &new, &Context::new(self.latest, ctx.runtime)).map(|()| Some(new))
    }

    /// Fires the BEFORE DELETE and INSERT triggers of a row that moves between partitions. Returns false if one skips it.
    fn before_move(&mut self, change: &mut RowChange<'_>) -> Result<bool> {
        let (Some(old), true) = (change.old, change.moves_row(self.ctx)?) else { return Ok(true) };
        if !self.before_delete(old)? {
            return Ok(false);
        }
        let mut insert = RowChange { old: None, new: change.new.take(), ..*change };
        if !self.foreign.triggers.before_row(&mut insert, self.ctx)? {
            // As in PostgreSQL, the row still leaves its old partition.
            return self.remove(old).map(|()| false);
        }
        change.new = insert.new;
        Ok(true)
    }

    /// Queues the AFTER triggers of a change, and gives back its new row.
    fn complete(&mut self, old: Option<&[Value]>, new: Option<Row>) -> Result<Row> {
        new.iter().try_for_each(|new| check_views(self.table, self.view_checks, new, self.ctx))?;
        let change = RowChange { table: self.table, columns: self.columns, old, new };
        self.foreign.triggers.after_row(&change, self.ctx).map(|()| change.new.unwrap_or_default())
    }

    fn store_new(&mut self, checks: &RowChecks, mut row: Row, reason: LockReason) -> Result<Row> {
        let (table, runtime) = (self.table, self.ctx.runtime);
        if !table.is_plain_view() {
            ensure_unused_row_id(self.latest, table, &mut row, runtime)?;
            put_row(self.latest, table, checks, &row, Some(reason), runtime)?;
            self.foreign.record_insert(table, &row, self.latest, runtime)?;
        }
        self.complete(None, Some(row))
    }

    fn insert_or_update(&mut self, insert: &Insert, row: Row) -> Result<bool> {
        let (table, checks, ctx) = (self.table, &insert.checks, self.ctx);
        let Some(mut row) = self.prepare(checks, None, row)? else { return Ok(false) };
        let Some(conflict) = insert.conflict.as_ref().filter(|_| !table.is_plain_view()) else {
            let row = self.store_new(checks, row, LockReason::Constraint)?;
            return self.returned.add_inserted(insert, &row, false, ctx).map(|()| true);
        };
        ensure_unused_row_id(self.latest, table, &mut row, ctx.runtime)?;
        let found =
            find_unique_conflict(table, checks, &row, &conflict.indexes, &Context::new(self.latest, ctx.runtime))?;
        let stored = match (&found, &conflict.action) {
            (None, _) => self.store_new(checks, row, LockReason::Change)?,
            (Some((_, suffix)), ConflictAction::Nothing) => {
                let holder = storing_table(&insert.table, &row, self.latest, ctx.runtime)?;
                return lock_conflicting_row(self.latest, &holder, suffix).map(|()| false);
            }
            (Some((_, suffix)), ConflictAction::Update { assignments, condition }) => {
                let old = read_conflicting_row(insert, &row, suffix, &self.affected, self.latest, ctx.runtime)?;
                check_policies(table, checks, CheckedRow::BeforeUpdate, &old, ctx)?;
                let both = [&old[..], &row].concat();
                let applies = all_true(condition.as_slice(), Env::new(&both, None), ctx)?;
                let Some(new) = (if applies { self.update(checks, assignments, &both)? } else { None }) else {
                    return Ok(false);
                };
                route_update(table, (&old, &new), self.latest, ctx.runtime).map(|_| new)?
            }
        };
        self.affected.insert(self.key_of(&stored)?, self.latest)?;
        self.returned.add_inserted(insert, &stored, found.is_some(), ctx).map(|()| true)
    }

    /// Locks a row that is about to be overwritten or deleted, and queues that change.
    fn ready(&self, old: &[Value], new: Option<&Row>) -> Result<RowQueue> {
        lock_for_change(
            self.latest,
            &self.key_of(old)?,
            new.is_none_or(|new| changes_unique_key(self.table, old, new)),
        )?;
        require_unchanged(self.table, old, self.latest, self.ctx.runtime)?;
        let mut queue = RowQueue::default();
        queue.push(self.table, (old.to_vec(), new.cloned()), self.latest, self.ctx.runtime).map(|()| queue)
    }

    /// Updates the row that `input` starts with. Returns the new row, unless a trigger skipped it.
    fn update(&mut self, checks: &RowChecks, assignments: &[Assignment], input: &[Value]) -> Result<Option<Row>> {
        let old = &input[..self.table.columns.len()];
        let mut new = old.to_vec();
        for assignment in assignments {
            new[assignment.column] = eval(&assignment.value, Env::new(input, None), self.ctx)?;
        }
        let Some(new) = self.prepare(checks, Some(old), new)? else { return Ok(None) };
        if !self.table.is_plain_view() {
            write_updates(
                self.table,
                checks,
                self.ready(old, Some(&new))?,
                &mut self.foreign,
                self.latest,
                self.ctx.runtime,
            )?;
        }
        self.complete(Some(old), Some(new)).map(Some)
    }

    fn before_delete(&mut self, old: &[Value]) -> Result<bool> {
        let mut change = RowChange { table: self.table, columns: &[], old: Some(old), new: None };
        self.foreign.triggers.before_row(&mut change, self.ctx)
    }

    fn delete(&mut self, old: &[Value]) -> Result<bool> {
        if self.before_delete(old)? { self.remove(old).map(|()| true) } else { Ok(false) }
    }

    fn remove(&mut self, old: &[Value]) -> Result<()> {
        if !self.table.is_plain_view() {
            write_deletions(self.table, self.ready(old, None)?, &mut self.foreign, self.latest, self.ctx.runtime)?;
        }
        self.complete(Some(old), None).map(drop)
    }

    fn merge(&mut self, merge: &Merge, row: &Row) -> Result<bool> {
        let (old, checks, ctx) = (&row[..self.table.columns.len()], &merge.checks, self.ctx);
        match choose_action(merge, row, ctx)? {
            MergeAction::Nothing => Ok(false),
            MergeAction::Insert(values) => {
                match self.prepare(checks, None, eval_all(values, Env::new(row, None), ctx)?)? {
                    Some(new) => self.store_new(checks, new, LockReason::Constraint).map(|_| true),
                    None => Ok(false),
                }
            }
            _ if !self.claim(old)? => Err(second_change_error()),
            MergeAction::Update(assignments) => {
                check_policies(self.table, checks, CheckedRow::BeforeUpdate, old, ctx)?;
                Ok(self.update(checks, assignments, row)?.is_some())
            }
            MergeAction::Delete => {
                check_policies(self.table, checks, CheckedRow::BeforeDelete, old, ctx).and_then(|()| self.delete(old))
            }
        }
    }
}
