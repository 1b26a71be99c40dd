//! Runs planned statements.

use std::sync::Weak;

use rockpool_catalog::depend_on_whole_catalog;
use rockpool_catalog::sequences::{SequenceRequest, SequenceValues};
use rockpool_catalog::session::{
    CommandTag, Row, RowSink, SessionInfo, count_session_output, lock_session_state, truncate_session_output,
};
use rockpool_executor as exec;
use rockpool_plan::env::{Context, Runtime};
use rockpool_plan::{RowCounts, explain_as_json, explain_statement};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Store, Type, Value, cast};

use super::cache::Caches;
use super::nested;
use super::planning::{prepare_uncached, replan_stale_uncached};
use super::prepared::{Action, Prepared};
use crate::authorize::refreshing_session;
use crate::compat;
use crate::ddl;

/// The result of an execution attempt that raised no error.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The statement completed.
    Done(CommandTag),
    /// The statement ran out of sequence values. It has written nothing and returned no rows, and must be rerun with
    /// the requested values added.
    NeedNumbers(SequenceRequest),
}

/// Runs a prepared statement, rolling back its writes on failure. Sequences advance within its transaction.
pub fn execute(
    prepared: &Prepared,
    params: &[Value],
    store: &mut dyn Store,
    session: &SessionInfo,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    let (mut numbers, savepoint) = (SequenceValues::default(), store.savepoint());
    let mut attempt = || {
        loop {
            match execute_with(prepared, params, store, session, &mut numbers, sink)? {
                Outcome::Done(tag) => return Ok(tag),
                Outcome::NeedNumbers(wanted) => numbers.reserve_in_transaction(store, &wanted)?,
            }
        }
    };
    let result = attempt();
    if result.is_err() {
        store.rollback_to(savepoint);
    }
    result
}

/// Runs a migration's `ADD COLUMN` or `CREATE INDEX` without touching the table's rows; [`backfill`](crate::backfill)
/// completes them. A new column with a default must be NOT NULL, and a new index neither unique nor partial.
pub fn execute_without_backfill(
    prepared: &Prepared,
    store: &mut dyn Store,
    session: &SessionInfo,
) -> Result<CommandTag> {
    let mut rows = Vec::<Row>::new();
    compat::run_deferring_backfill(store, &prepared.catalog, |store| execute(prepared, &[], store, session, &mut rows))
}

/// Like [`execute`], but takes sequence values from the caller. Consumed values are removed from `numbers`.
pub fn execute_with(
    prepared: &Prepared,
    params: &[Value],
    store: &mut dyn Store,
    session: &SessionInfo,
    numbers: &mut SequenceValues,
    sink: &mut dyn RowSink,
) -> Result<Outcome> {
    let as_owner = refreshing_session(prepared.statement.tree(), &prepared.catalog, session);
    let session = as_owner.as_ref().unwrap_or(session);
    match replan_stale_uncached(prepared, store, session)? {
        Some(fresh) => execute_up_to_date_plan(&fresh, params, store, session, numbers, sink),
        None => execute_up_to_date_plan(prepared, params, store, session, numbers, sink),
    }
}

fn execute_up_to_date_plan(
    prepared: &Prepared,
    params: &[Value],
    store: &mut dyn Store,
    session: &SessionInfo,
    numbers: &mut SequenceValues,
    sink: &mut dyn RowSink,
) -> Result<Outcome> {
    if params.len() != prepared.params.len() {
        let message = format!(
            "bind message supplies {} parameters, but prepared statement requires {}",
            params.len(),
            prepared.params.len()
        );
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    prepared.check_privileges(store, session)?;
    let params = &rockpool_plan::env::decode_params(params, &prepared.params, &prepared.catalog, session)?;
    let runtime = Runtime::new(&prepared.catalog, session, params);
    if let Action::Nothing(tag) = prepared.action {
        return Ok(Outcome::Done(CommandTag::Command(tag)));
    }
    let output_counts = count_session_output(session);
    *runtime.numbers.borrow_mut() = numbers.clone();
    prepared.record_dependencies(store)?;
    let savepoint = store.savepoint();
    let run = || match prepared.catalog.routines.is_empty() && !prepared.routines.may_write {
        true => run_prepared(prepared, store, &runtime, sink),
        false => nested::run_with_routines(prepared, store, &runtime, sink),
    };
    let is_deep = prepared.is_deep || matches!(prepared.action, Action::Ddl);
    let result = session.limits.enforce(0, || rockpool_budget::with_large_stack_if(is_deep, run));
    let result = session.flush_notifications(store, result);
    if runtime.depends_on_catalog() {
        depend_on_whole_catalog(store)?;
    }
    let sequence_request = runtime.sequence_request.take();
    if result.is_err() || sequence_request.is_some() {
        store.rollback_to(savepoint);
    }
    if let Some(wanted) = sequence_request {
        truncate_session_output(session, output_counts);
        return Ok(Outcome::NeedNumbers(wanted));
    }
    *numbers = runtime.numbers.take();
    numbers.return_unused_values(store)?;
    result.map(Outcome::Done)
}

pub(super) fn run_prepared(
    prepared: &Prepared,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    for (value, ty) in runtime.params.iter().zip(&prepared.params).filter(|(_, ty)| ty.has_domain()) {
        exec::check_domains(value, ty, &Context::new(&*store, runtime))?;
    }
    if let (Action::Run(plan) | Action::Analyze(plan, _), true) = (&prepared.action, prepared.calls_nextval) {
        runtime.changed_tables.replace(plan.changes().map(|change| change.parts().1.id).collect());
    }
    let tag = match &prepared.action {
        Action::Run(plan) => exec::run_statement(plan, prepared.calls_nextval, store, runtime, sink)?,
        Action::Analyze(plan, options) => {
            let now_us = || runtime.with_eval_context(|eval| eval.backends().map(|backends| backends.now_us()));
            let started = now_us().filter(|_| options.summary);
            runtime.row_counts.replace(Some(RowCounts::new()));
            exec::run_statement(plan, false, store, runtime, &mut DiscardedRows)?;
            let elapsed_ms = started.zip(now_us()).map(|(start, end)| (end - start) as f64 / 1e3);
            send_plan(
                &explain_statement(plan, runtime.row_counts.take().as_ref()),
                options.json,
                elapsed_ms,
                runtime,
                sink,
            )?
        }
        Action::Ddl => {
            compat::require_migrated(&prepared.catalog)?;
            let tag =
                ddl::run(&prepared.statement, prepared.routines.variables.as_ref(), &prepared.catalog, store, runtime)?;
            ddl::run_schema_elements(&prepared.statement, store, runtime, |element, catalog, store, session| {
                let element = prepare_uncached(element, catalog, store, session, &[], Weak::new())?;
                execute(&element, &[], store, session, &mut DiscardedRows).map(drop)
            })?;
            tag
        }
        Action::SetConstraints(names, deferred) => {
            exec::set_constraints(names, *deferred, &Context::new(&*store, runtime))?;
            exec::fire_deferred_triggers(false, runtime)?;
            CommandTag::Command("SET CONSTRAINTS")
        }
        Action::SetRole(setting, role, local) => {
            let context = runtime.eval_context();
            context.catalog.authorize_setting(setting, role, Some(&*store))?;
            context.settings.set(setting, role, *local).map(|_| CommandTag::Command("SET"))?
        }
        Action::Channel(command) => command.run(store, runtime.session).map(|()| CommandTag::Command(command.tag()))?,
        Action::Explain(lines, options) => send_plan(lines, options.json, None, runtime, sink)?,
        Action::CollectStatistics(tag, tables) => {
            exec::analyze_tables(tables, store, runtime)?;
            CommandTag::Command(tag)
        }
        Action::Lock(locks) => {
            if runtime.session.has_table_locks() {
                locks.request(store)?;
            }
            CommandTag::Command("LOCK TABLE")
        }
        Action::Nothing(tag) => CommandTag::Command(tag),
    };
    exec::store_changed_sequences(store, runtime)?;
    Ok(tag)
}

fn send_plan(
    lines: &[String],
    as_json: bool,
    elapsed_ms: Option<f64>,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    let rows = if as_json {
        let text = Value::text(explain_as_json(lines, elapsed_ms));
        vec![vec![
            runtime.with_eval_context(|eval| cast(&text, &Type::Text, &Type::Json, CastContext::Explicit, eval))?,
        ]]
    } else {
        let time = elapsed_ms.map(|ms| format!("Execution Time: {ms:.3} ms"));
        lines.iter().chain(&time).map(|line| vec![Value::text(line)]).collect()
    };
    let _ = sink.rows(rows)?;
    Ok(CommandTag::Command("EXPLAIN"))
}

pub(super) struct DiscardedRows;

impl RowSink for DiscardedRows {
    fn rows(&mut self, _: Vec<Row>) -> Result<std::ops::ControlFlow<()>> {
        Ok(std::ops::ControlFlow::Continue(()))
    }
}

/// Checks deferred constraints. Call this before committing a transaction, and don't commit if it fails.
pub fn check_deferred(store: &dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
    let deferred = std::mem::take(&mut lock_session_state(&session.state).deferred);
    if deferred.trigger_queue.is_some() {
        return Err(SqlError::unsupported("committing without running the deferred triggers"));
    }
    if deferred.broken.is_empty() {
        return Ok(());
    }
    let catalog = caches.get_or_load_catalog(store)?;
    let runtime = Runtime::new(&catalog, session, &[]);
    session.limits.enforce(0, || exec::check_deferred_constraints(&deferred, &Context::new(store, &runtime)))
}
