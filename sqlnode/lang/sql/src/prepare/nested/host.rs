//! Serves a running statement's calls of routines.

use std::sync::Arc;

use rockpool_catalog::access::membership::is_open_access_in_use;
use rockpool_catalog::access::{Authority, Securable};
use rockpool_catalog::sequences;
use rockpool_catalog::session::{CommandTag, CopyStep, Row, RowSink, lock_session_state};
use rockpool_catalog::{
    INLINE_BLOCK_OID, Routine, RoutineKind, Sequence, TriggerTiming, depend_on_routines, write_sequence_epoch,
};
use rockpool_executor as exec;
use rockpool_plan::env::{RoutineHost, Runtime, TableOwner, TriggerCall};
use rockpool_types::func::{ResolvedFunction, Volatility};
use rockpool_types::{Privileges, Result, SqlError, SqlState, Store, Type, Value};

use super::executor::NestedExecutor;
use super::plans::Planner;
use super::shared_store::SharedStore;
use super::state::CallState;
use crate::prepare::{Action, Prepared, run_prepared};
use crate::routines::{Callee, SavedFrame, call_function, call_trigger, resume_call, run_inline_block};

#[derive(Clone, Copy)]
pub(super) struct Host<'a, 's> {
    pub(super) state: &'a CallState<'a>,
    /// `None` if the client's statement calls nothing that could write.
    pub(super) shared: Option<&'a SharedStore<'s>>,
    /// True if the routines that this statement calls may write.
    pub(super) may_write: bool,
    pub(super) is_nested: bool,
    /// True if the code that this statement runs by CALL or DO may end the transaction.
    pub(super) may_suspend: bool,
    /// True inside a routine that no superuser owns. It never reaches the cluster's own tables, whoever calls it.
    pub(super) is_untrusted: bool,
}

impl Host<'_, '_> {
    pub(super) fn planner<'p>(&'p self, store: &'p dyn Store) -> Result<Planner<'p>> {
        Ok(Planner { catalog: self.state.catalog(), session: self.state.session()?, caches: &self.state.caches, store })
    }

    fn find_routine(&self, oid: u32) -> Result<Arc<Routine>> {
        let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"));
        self.state.catalog.borrow().routines.by_id(oid).cloned().ok_or_else(missing)
    }

    /// Calls a table's function as the table's `owner`, or else limited by it. By open access, a role can put its
    /// own functions on another's table, so either their author or their caller must have the owner's privileges already.
    fn with_owner<T>(&self, function: u32, owner: TableOwner<'_>, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let TableOwner { role: owner, is_lent } = owner;
        let (catalog, session) = (self.state.catalog(), self.state.session()?);
        let inherits = |role: &str| role == owner || Authority::of(&catalog, &session, role).inherits(owner);
        let is_trusted = catalog.routines.by_id(function).is_some_and(|routine| inherits(&routine.owner))
            || inherits(&session.user)
            || !is_open_access_in_use(&catalog.access);
        match is_lent && is_trusted {
            true => self.state.with_session(Some(owner), &[], run),
            false => self.state.with_limiting_role(owner, run),
        }
    }

    fn check_execute_privilege(&self, routine: &Routine, store: &dyn Store) -> Result<()> {
        let (planner, mut plans) = (self.planner(store)?, self.state.plans.borrow_mut());
        for role in self.limiting_roles() {
            Authority::of(&planner.catalog, &planner.session, &role)
                .require(&Securable::routine(routine), Privileges::EXECUTE)?;
        }
        let permitted = &mut plans.valid_for(&planner).permitted;
        if !permitted.contains(&routine.id) {
            depend_on_routines(store)?;
            // A query of the past could otherwise run a definition that has since been withdrawn.
            if planner.session.present().is_some() && routine.options.security_definer {
                return Err(SqlError::unsupported("a SECURITY DEFINER function under AS OF SYSTEM TIME"));
            }
            let catalog =
                planner.session.present().map_or_else(|| Arc::clone(&planner.catalog), |present| present.catalog);
            let current = catalog.routines.by_id(routine.id).map_or(routine, Arc::as_ref);
            Authority::current(&catalog, &planner.session)
                .require(&Securable::routine(current), Privileges::EXECUTE)?;
            permitted.insert(routine.id);
        }
        Ok(())
    }

    /// Runs a routine's body. One that can't write sees what its caller sees, and any other sees every write.
    fn enter<T>(
        &self,
        routine: Option<&Routine>,
        is_volatile: bool,
        suspendable: Option<Callee>,
        caller: &dyn Store,
        body: impl FnOnce(&NestedExecutor<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        let is_untrusted = self.is_untrusted
            || routine.is_some_and(|it| {
                !rockpool_catalog::access::membership::is_superuser(&self.state.catalog().access, &it.owner)
            });
        let host = Host {
            may_write: self.may_write && is_volatile,
            is_untrusted,
            is_nested: true,
            may_suspend: false,
            ..*self
        };
        let latest = self.shared.filter(|_| host.may_write).map(|shared| shared.view(None));
        let store = latest.as_ref().map_or(caller, |view| view as &dyn Store);
        self.state.nested(|| body(&NestedExecutor { host, store, is_volatile, suspendable })).map_err(|mut error| {
            // A position in the routine's text would mislead the client.
            error.position = None;
            error
        })
    }

    pub(super) fn resume(&self, saved: &SavedFrame, store: &dyn Store) -> Result<Vec<(Type, Value)>> {
        self.enter(saved.callee.procedure(), true, Some(saved.callee.clone()), store, |executor| {
            resume_call(saved, &self.state.catalog(), executor)
        })
    }

    /// Runs a statement whose runtime has this host.
    pub(super) fn run_statement(
        &self,
        prepared: &Prepared,
        store: &mut dyn Store,
        runtime: &Runtime<'_>,
        sink: &mut dyn RowSink,
    ) -> Result<CommandTag> {
        let (Action::Ddl, Some(shared)) = (&prepared.action, self.shared) else {
            return run_prepared(prepared, store, runtime, sink);
        };
        // A schema change works from the catalog that it began with.
        if self.state.in_schema_change.get() {
            return Err(SqlError::unsupported("a schema change in a function that another schema change calls"));
        }
        let (host, truncated) = (Host { may_write: true, ..*self }, &prepared.routines.truncated);
        let triggers = Runtime::new(runtime.catalog, runtime.session, &[]).with_routines(
            &host,
            self.state.root,
            self.state.next_statement_number(),
        );
        crate::ddl::check_truncate(&prepared.statement, &prepared.catalog, store, runtime)?;
        exec::fire_truncate_triggers(truncated, TriggerTiming::Before, store, &triggers)?;
        if prepared.is_stale(store)? {
            return Err(SqlError::unsupported("a schema change in a BEFORE TRUNCATE trigger"));
        }
        self.state.in_schema_change.set(true);
        let ran = run_prepared(prepared, store, runtime, sink);
        self.state.in_schema_change.set(false);
        let tag = ran?;
        if self.is_nested || !truncated.is_empty() {
            let before = self.state.catalog.replace(self.state.caches.get_or_load_catalog(store)?);
            shared.check_tables_unchanged(&before, &self.state.catalog())?;
        }
        exec::fire_truncate_triggers(truncated, TriggerTiming::After, store, &triggers).map(|()| tag)
    }

    fn store_for_sequences(&self) -> Result<Option<Box<dyn Store + '_>>> {
        match self.shared {
            None if self.is_nested => Err(SqlError::unsupported("changing a sequence from a non-volatile function")),
            shared => Ok(shared.map(|shared| Box::new(shared.view(None)) as Box<dyn Store>)),
        }
    }
}

impl RoutineHost for Host<'_, '_> {
    fn call(
        &self,
        function: &ResolvedFunction,
        arguments: &[Value],
        owner: Option<TableOwner<'_>>,
        store: &dyn Store,
    ) -> Result<Vec<Value>> {
        let oid = function.routine().map_or(INLINE_BLOCK_OID, |routine| routine.oid);
        if let Some(owner) = owner {
            return self.with_owner(oid, owner, || self.call(function, arguments, None, store));
        }
        let routine = match (oid, arguments) {
            (INLINE_BLOCK_OID, [Value::Text(code)]) => {
                let callee = self.may_suspend.then(|| Callee::InlineBlock(code[..].into()));
                return self.enter(None, true, callee, store, |executor| run_inline_block(code, executor));
            }
            (oid, _) => self.find_routine(oid)?,
        };
        self.check_execute_privilege(&routine, store)?;
        if routine.options.strict && arguments.iter().any(Value::is_null) {
            return Ok(vec![]);
        }
        // An index's expression never writes, even after its function has been declared volatile.
        let is_volatile =
            routine.options.volatility == Volatility::Volatile && function.volatility != Volatility::Immutable;
        let may_suspend =
            self.may_suspend && routine.kind == RoutineKind::Procedure && !routine.options.changes_session();
        let callee = may_suspend.then(|| Callee::Procedure(Arc::clone(&routine)));
        self.state.with_routine_session(&routine, || {
            self.enter(Some(&routine), is_volatile, callee, store, |executor| {
                call_function(&routine, function, arguments, &self.state.catalog(), executor)
            })
        })
    }

    fn fire(&self, call: &TriggerCall<'_>, owner: Option<TableOwner<'_>>) -> Result<Option<Row>> {
        if let Some(owner) = owner {
            return self.with_owner(call.trigger.function, owner, || self.fire(call, None));
        }
        let store =
            self.latest_store().ok_or_else(|| SqlError::internal("a statement was planned without its triggers"))?;
        if let Some(function) = rockpool_catalog::BuiltInTrigger::by_oid(call.trigger.function) {
            return self
                .state
                .root
                .with_eval_context(|context| crate::routines::call_built_in_trigger(function, call, context));
        }
        let (routine, depth) = (self.find_routine(call.trigger.function)?, &self.state.trigger_depth);
        depend_on_routines(&*store)?;
        depth.set(depth.get() + 1);
        let returned = self.state.with_routine_session(&routine, || {
            let is_volatile = routine.options.volatility == Volatility::Volatile;
            self.enter(Some(&routine), is_volatile, None, &*store, |executor| {
                call_trigger(&routine, call, &self.state.catalog(), executor)
            })
        });
        depth.set(depth.get() - 1);
        returned
    }

    fn limiting_roles(&self) -> Vec<String> {
        self.state.session.borrow().limiting_roles.clone()
    }

    fn trigger_depth(&self) -> usize {
        self.state.trigger_depth.get()
    }

    fn copy_step(&self) -> Option<CopyStep> {
        lock_session_state(&self.state.root.session.state).routines.copy_step.filter(|_| !self.is_nested)
    }

    fn may_write(&self) -> bool {
        self.may_write
    }

    fn latest_store(&self) -> Option<Box<dyn Store + '_>> {
        Some(Box::new(self.shared.filter(|_| self.may_write)?.view(None)))
    }

    fn next_sequence_value(&self, sequence: &Sequence) -> Result<Option<i64>> {
        let is_reset = self.shared.is_some_and(|shared| shared.reset_sequences.borrow().contains(&sequence.id));
        let Some(mut store) = self.store_for_sequences()?.filter(|_| is_reset || !self.state.can_rerun) else {
            return Ok(None);
        };
        let next = sequences::next_value_after(sequence, sequences::read_last_value(&*store, sequence.id)?)?;
        sequences::write_last_value(&mut *store, sequence.id, next).map(|()| Some(next))
    }

    fn set_sequence_value(&self, sequence: u32, last: i64, called: bool) -> Result<bool> {
        let Some(mut store) = self.store_for_sequences()? else { return Ok(false) };
        sequences::write_position(&mut *store, sequence, last, called)?;
        write_sequence_epoch(&mut *store, sequence, self.state.root.random_nonce()).map(|()| true)
    }
}
