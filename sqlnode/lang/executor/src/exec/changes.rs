//! Runs a statement's data-modifying parts: those in its WITH clause in order, and then the statement itself.
//!
//! All parts read the same [snapshot](super::snapshot). Foreign keys are checked after the last part has written, and
//! only then are rows returned.

use std::rc::Rc;

use rockpool_catalog::session::{BATCH_ROWS, CommandTag, Row, RowSink};
use rockpool_plan::{Change, Insert, MainPlan, StatementPlan};
use rockpool_types::{Result, SqlError, SqlState, Store};

use super::dml::{apply_delete, apply_insert, apply_update};
use super::foreign_keys::ForeignChecks;
use super::merge::apply_merge;
use super::{Context, Runtime, run_query};

/// The result of a change whose rows are written, but whose foreign keys are not yet checked.
pub(super) struct Applied<'a> {
    pub(super) count: u64,
    pub(super) returned: Vec<Row>,
    pub(super) foreign: ForeignChecks<'a>,
}

/// Runs a query or a data-modifying statement. With `may_rerun`, no row is sent before all are computed.
pub fn run_statement(
    plan: &StatementPlan,
    may_rerun: bool,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    if let Some(change) = plan.changes().next().filter(|_| runtime.session.read_only) {
        let message = format!("cannot execute {} in a read-only transaction", change.parts().0.to_uppercase());
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    match &plan.main {
        MainPlan::Query(query) => {
            run_changing_ctes(&plan.ctes, store, runtime)?;
            let all = may_rerun || !plan.ctes.is_empty();
            run_query(query, all, &Context::new(&*store, runtime), sink).map(CommandTag::Select)
        }
        MainPlan::Change(change) => run_change(&plan.ctes, change, store, runtime, sink).map(match change {
            Change::Insert(_) => CommandTag::Insert,
            Change::Update(_) => CommandTag::Update,
            Change::Delete(_) => CommandTag::Delete,
            Change::Merge(_) => CommandTag::Merge,
        }),
    }
}

/// Runs a data-modifying statement and those of its WITH clause. Returns the number of rows that it changed itself.
fn run_change(
    ctes: &[(usize, Change)],
    change: &Change,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<u64> {
    let mut earlier = apply_ctes(ctes, store, runtime)?;
    let applied = apply(change, earlier.last_mut(), store, runtime)?;
    earlier.into_iter().try_for_each(|foreign| foreign.run_checks_and_actions(store, runtime))?;
    applied.finish(store, runtime, sink)
}

/// Runs the data-modifying statements in the WITH clause of a query.
fn run_changing_ctes(ctes: &[(usize, Change)], store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    apply_ctes(ctes, store, runtime)?.into_iter().try_for_each(|foreign| foreign.run_checks_and_actions(store, runtime))
}

pub fn run_insert(
    insert: &Insert,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<u64> {
    apply_insert(insert, store, runtime)?.finish(store, runtime, sink)
}

fn apply_ctes<'a>(
    ctes: &'a [(usize, Change)],
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Vec<ForeignChecks<'a>>> {
    let mut pending = Vec::new();
    for (number, change) in ctes {
        runtime.overwritten.borrow_mut().get_or_insert_default();
        let Applied { returned, foreign, .. } = apply(change, pending.last_mut(), store, runtime)?;
        runtime.ctes.borrow_mut().insert(*number, Rc::new(returned));
        pending.push(foreign);
    }
    Ok(pending)
}

fn apply<'a>(
    change: &'a Change,
    previous: Option<&mut ForeignChecks<'_>>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Applied<'a>> {
    if let Some(mut latest) = runtime.latest_store() {
        return super::triggers::apply_row_by_row(change, previous, &mut *latest, &Context::new(store, runtime));
    }
    match change {
        Change::Insert(insert) => apply_insert(insert, store, runtime),
        Change::Update(update) => apply_update(update, store, runtime),
        Change::Delete(delete) => apply_delete(delete, store, runtime),
        Change::Merge(merge) => apply_merge(merge, store, runtime),
    }
}

impl Applied<'_> {
    fn finish(self, store: &mut dyn Store, runtime: &Runtime<'_>, sink: &mut dyn RowSink) -> Result<u64> {
        self.foreign.run_checks_and_actions(store, runtime)?;
        let mut rows = self.returned.into_iter();
        loop {
            let batch: Vec<Row> = rows.by_ref().take(BATCH_ROWS).collect();
            if batch.is_empty() || sink.rows(batch)?.is_break() {
                return Ok(self.count);
            }
        }
    }
}
