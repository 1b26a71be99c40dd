//! Executes MERGE. As in `dml`, all input is read before anything is written.

use rockpool_catalog::session::Row;
use rockpool_plan::{CheckedRow, Merge, MergeAction};
use rockpool_types::{LockReason, Result, SqlError, SqlState, Store};

use super::access::check_policies;
use super::changes::Applied;
use super::dml::{
    check_row_constraints, compute_generated, ensure_unused_row_id, put_row, write_deletions, write_updates,
};
use super::eval::{Env, all_true, eval, eval_all};
use super::foreign_keys::ForeignChecks;
use super::lock::{changes_unique_key, lock_for_change};
use super::partitions::stored_key;
use super::spool::{KeySet, QueuedRow, RowQueue};
use super::{Context, Runtime, open_plan, snapshot};

/// The changes that a MERGE has decided on.
#[derive(Default)]
struct PendingChanges {
    deletions: RowQueue,
    updates: RowQueue,
    insertions: RowQueue,
    /// The keys of the rows that are deleted or updated.
    affected: KeySet,
    count: u64,
}

pub(super) fn apply_merge<'a>(merge: &'a Merge, store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<Applied<'a>> {
    let (table, mut pending) = (&merge.table, PendingChanges::default());
    {
        let ctx = Context::new(&*store, runtime);
        for row in open_plan(&merge.source, None, &ctx)? {
            pending.add(merge, &row?, &ctx)?;
        }
    }
    let mut foreign = ForeignChecks::new(&merge.referrers);
    write_deletions(table, pending.deletions, &mut foreign, store, runtime)?;
    write_updates(table, &merge.checks, pending.updates, &mut foreign, store, runtime)?;
    while let Some(QueuedRow { mut row, .. }) = pending.insertions.pop(runtime)? {
        ensure_unused_row_id(&*store, table, &mut row, runtime)?;
        put_row(store, table, &merge.checks, &row, Some(LockReason::Constraint), runtime)?;
        foreign.record_insert(table, &row, store, runtime)?;
    }
    Ok(Applied { count: pending.count, returned: vec![], foreign })
}

/// Returns the action of the first clause that applies to a row of the join.
pub(super) fn choose_action<'a>(merge: &'a Merge, row: &Row, ctx: &Context<'_>) -> Result<&'a MergeAction> {
    let matched = !row[merge.table.primary_index().columns[0]].is_null();
    for clause in merge.clauses.iter().filter(|clause| clause.matched == matched) {
        if all_true(clause.condition.as_slice(), Env::new(row, None), ctx)? {
            return Ok(&clause.action);
        }
    }
    Ok(&MergeAction::Nothing)
}

impl PendingChanges {
    fn add(&mut self, merge: &Merge, row: &Row, ctx: &Context<'_>) -> Result<()> {
        let (table, env) = (&merge.table, Env::new(row, None));
        let old = &row[..table.columns.len()];
        match choose_action(merge, row, ctx)? {
            MergeAction::Nothing => return Ok(()),
            MergeAction::Insert(values) => {
                let mut new = eval_all(values, env, ctx)?;
                compute_generated(&merge.checks, &mut new, ctx)?;
                check_policies(table, &merge.checks, CheckedRow::Inserted, &new, ctx)?;
                check_row_constraints(table, &merge.checks, &new, ctx)?;
                self.insertions.push(table, (new, None), ctx.store, ctx.runtime)?;
            }
            MergeAction::Update(assignments) => {
                check_policies(table, &merge.checks, CheckedRow::BeforeUpdate, old, ctx)?;
                let mut new = old.to_vec();
                for assignment in assignments {
                    new[assignment.column] = eval(&assignment.value, env, ctx)?;
                }
                compute_generated(&merge.checks, &mut new, ctx)?;
                self.claim(stored_key(table, old, ctx.store, ctx.runtime)?, changes_unique_key(table, old, &new), ctx)?;
                check_policies(table, &merge.checks, CheckedRow::Updated, &new, ctx)?;
                check_row_constraints(table, &merge.checks, &new, ctx)?;
                self.updates.push(table, (old.to_vec(), Some(new)), ctx.store, ctx.runtime)?;
            }
            MergeAction::Delete => {
                check_policies(table, &merge.checks, CheckedRow::BeforeDelete, old, ctx)?;
                self.claim(stored_key(table, old, ctx.store, ctx.runtime)?, true, ctx)?;
                self.deletions.push(table, (old.to_vec(), None), ctx.store, ctx.runtime)?;
            }
        }
        self.count += 1;
        Ok(())
    }

    /// Locks a target row, which the statement may change only once.
    fn claim(&mut self, key: Vec<u8>, affects_keys: bool, ctx: &Context<'_>) -> Result<()> {
        if self.affected.contains(&key)? || snapshot::is_written(&key, ctx.runtime) {
            return Err(second_change_error());
        }
        lock_for_change(ctx.store, &key, affects_keys)?;
        self.affected.insert(key, ctx.store)
    }
}

pub(super) fn second_change_error() -> SqlError {
    SqlError::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .with_hint("Make the join match each target row with at most one source row.")
}
