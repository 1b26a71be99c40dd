//! The places from which routines start: a client's statement, a commit, and a batch of a schema job.

use std::sync::Arc;

use rockpool_budget::with_large_stack;
use rockpool_catalog::Catalog;
use rockpool_catalog::session::{CommandTag, RowSink, SessionInfo, lock_session_state};
use rockpool_executor as exec;
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, Store};

use super::exchange::{RoutineEffects, RoutineInput, SuspendedCall};
use super::host::Host;
use super::shared_store::SharedStore;
use super::state::CallState;
use crate::prepare::{Action, Caches, DiscardedRows, Prepared};

/// Runs a client's statement so that it can call routines.
pub(in crate::prepare) fn run_with_routines(
    prepared: &Prepared,
    store: &mut dyn Store,
    root: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    let (usage, caches) = (
        &prepared.routines,
        Caches(prepared.caches.upgrade().unwrap_or_default(), prepared.catalog.statistics.clone()),
    );
    let state = CallState::new(root, &prepared.catalog, caches, true);
    let (input, may_suspend) = RoutineInput::of(root.session);
    let lent = input.as_ref().map_or(&[][..], |input| &input.cursors);
    state.cursors.borrow_mut().add_lent(lent);
    let sink = if prepared.columns.is_some() { sink } else { &mut DiscardedRows };
    let mut run = |shared: Option<&SharedStore<'_>>, store: &mut dyn Store| {
        let host = Host {
            state: &state,
            shared,
            may_write: usage.may_write,
            is_untrusted: false,
            is_nested: false,
            may_suspend,
        };
        let runtime = Runtime::new(root.catalog, root.session, root.params).with_routines(&host, root, 0);
        let result = match input.as_ref().and_then(|input| input.resumed.as_ref()) {
            Some(call) => resume_statement(call, prepared, &host, store, sink),
            None => host
                .run_statement(prepared, store, &runtime, sink)
                .map(|tag| usage.tag.map_or(tag, CommandTag::Command)),
        };
        if runtime.depends_on_catalog() {
            root.mark_catalog_dependency();
        }
        result
    };
    // Switch to a larger stack once, rather than for each row.
    let result = if usage.may_write || matches!(prepared.action, Action::Ddl) {
        let shared = SharedStore::new(store);
        with_large_stack(|| {
            shared.with_snapshot(&usage.tables, &root.session.limits, |log| {
                run(Some(&shared), &mut shared.view(Some(log)))
            })
        })
    } else if usage.calls_routine {
        with_large_stack(|| run(None, store))
    } else {
        run(None, store)
    };
    let mut effects = RoutineEffects::default();
    if result.is_ok() {
        let cursors = state.cursors.take();
        (effects.positions, effects.cursors) = (cursors.positions_of(lent), cursors.into_opened());
        effects.schema_changes = state.schema_changes.take();
        effects.suspended = state.suspended.take().map(SuspendedCall::new).transpose()?;
    }
    effects.leave_for(root.session);
    result
}

/// Continues a call instead of running the statement's plan, so that its arguments are evaluated only once.
fn resume_statement(
    call: &SuspendedCall,
    prepared: &Prepared,
    host: &Host<'_, '_>,
    store: &dyn Store,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    let (types, row): (Vec<_>, Vec<_>) = host.resume(&call.frame, store)?.into_iter().unzip();
    if !row.is_empty() {
        if !prepared.columns().unwrap_or_default().iter().map(|column| &column.ty).eq(&types) {
            return Err(SqlError::unsupported("changing the output parameters of a running procedure"));
        }
        let _ = sink.rows(vec![row])?;
    }
    Ok(CommandTag::Command(if call.frame.callee.procedure().is_some() { "CALL" } else { "DO" }))
}

/// Fires a transaction's deferred constraint triggers. Call this before [`check_deferred`](crate::check_deferred), and
/// don't commit if it fails.
pub fn run_deferred_triggers(store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
    if lock_session_state(&session.state).deferred.trigger_queue.is_none() {
        return Ok(());
    }
    let catalog = caches.get_or_load_catalog(store)?;
    let (root, shared) = (Runtime::new(&catalog, session, &[]), SharedStore::new(store));
    let state = CallState::new(&root, &catalog, caches.clone(), false);
    // The seed is still that of the last statement, whose random numbers must not be repeated.
    state.skip_statement_numbers();
    let host = Host {
        state: &state,
        shared: Some(&shared),
        may_write: true,
        is_untrusted: false,
        is_nested: true,
        may_suspend: false,
    };
    let runtime = Runtime::new(&catalog, session, &[]).with_routines(&host, &root, state.next_statement_number());
    let fired = session.limits.enforce(0, || with_large_stack(|| exec::fire_deferred_triggers(true, &runtime)));
    let fired = session.flush_notifications(&mut shared.view(None), fired);
    let mut kept = lock_session_state(&session.state);
    (kept.deferred.trigger_queue, kept.changed_settings) = (None, Vec::new());
    fired
}

/// Calls `run` with a runtime that can call routines, as long as they only read.
pub(crate) fn with_read_only_routines<T>(
    catalog: &Arc<Catalog>,
    session: &SessionInfo,
    caches: &Caches,
    run: impl FnOnce(&Runtime<'_>) -> Result<T>,
) -> Result<T> {
    let root = Runtime::new(catalog, session, &[]);
    if catalog.routines.is_empty() {
        return session.limits.enforce(0, || with_large_stack(|| run(&root)));
    }
    let state = CallState::new(&root, catalog, caches.clone(), false);
    let host = Host {
        state: &state,
        shared: None,
        may_write: false,
        is_untrusted: false,
        is_nested: false,
        may_suspend: false,
    };
    session
        .limits
        .enforce(0, || with_large_stack(|| run(&Runtime::new(catalog, session, &[]).with_routines(&host, &root, 0))))
}
