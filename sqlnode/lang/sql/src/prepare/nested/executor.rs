//! Runs the statements of one routine call.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;

use rockpool_binder::bind_variable_type;
use rockpool_catalog::session::{CommandTag, Row, RowSink, SchemaChangeMode, lock_session_state};
use rockpool_catalog::{depend_on_whole_catalog, is_table_busy};
use rockpool_executor as exec;
use rockpool_parser::{DeclareCursor, FetchCursor, FetchDirection, StatementKind, parse_with_budget};
use rockpool_plan::MainPlan;
use rockpool_plan::env::{Context, RoutineHost, Runtime};
use rockpool_plpgsql::TypeName;
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, SqlState, Store, Type, Value};

use super::cursors::RoutineCursor;
use super::host::Host;
use super::plans::Step;
use crate::authorize::{check_limiting_role, refreshing_session};
use crate::prepare::{Action, Prepared};
use crate::routines::{Callee, Completed, Executor, RAISE_ROUTINE, Request, RowVisitor, SavedFrame};

pub(super) struct NestedExecutor<'a, 's> {
    pub(super) host: Host<'a, 's>,
    pub(super) store: &'a dyn Store,
    pub(super) is_volatile: bool,
    pub(super) suspendable: Option<Callee>,
}

struct VisitorSink<F>(F);

impl<F: FnMut(Row) -> Result<bool>> RowSink for VisitorSink<F> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>> {
        for row in batch {
            if !self.0(row)? {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Returns true for an error that the session must see: it cancels, retries or postpones the statement, or tells of
/// exhausted resources or a failed store.
fn is_for_session(error: &SqlError) -> bool {
    let is_system = ["40", "53", "57", "58", "72", "XX", "54000"].iter().any(|it| error.state.as_str().starts_with(it));
    is_table_busy(error) || (is_system && error.routine != Some(RAISE_ROUTINE))
}

impl NestedExecutor<'_, '_> {
    /// Calls `run` with the runtime of a new statement.
    fn with_runtime<T>(
        &self,
        host: &Host<'_, '_>,
        params: &[Value],
        run: impl FnOnce(&Runtime<'_>) -> Result<T>,
    ) -> Result<T> {
        let state = self.host.state;
        let (catalog, session) = (state.catalog(), state.session()?);
        let runtime =
            Runtime::new(&catalog, &session, params).with_routines(host, state.root, state.next_statement_number());
        let result = run(&runtime);
        if runtime.depends_on_catalog() {
            depend_on_whole_catalog(self.store)?;
        }
        // Reject a bad `set_config()` here, where a handler can catch it.
        result.and_then(|done| state.session().map(|_| done))
    }

    fn check_may_run(&self, prepared: &Prepared) -> Result<()> {
        if self.host.is_untrusted
            && prepared
                .touched(&*self.host.state.session()?)
                .iter()
                .any(|it| rockpool_catalog::access::meta::is_internal_schema(&it.schema))
        {
            return Err(rockpool_catalog::access::denied_error(
                "only a superuser's routines may use the schemas meta and system",
            ));
        }
        let only_reads =
            matches!(prepared.action.only_part(), Some(MainPlan::Query(_))) && !prepared.has_locking_clause;
        if !self.host.may_write && !only_reads {
            let message = "a non-volatile function, and a function that it, a constraint or ALTER TABLE calls, can only run queries";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if self.root().session.read_only && (matches!(prepared.action, Action::Ddl) || prepared.has_locking_clause) {
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write in a read-only transaction"));
        }
        Ok(())
    }

    fn run_plan(
        &self,
        prepared: &Prepared,
        request: &Request,
        visit: &mut dyn FnMut(Row) -> Result<bool>,
    ) -> Result<CommandTag> {
        self.check_may_run(prepared)?;
        let host = Host { may_write: self.host.may_write && prepared.routines.may_write, ..self.host };
        let shared = self.host.shared.filter(|_| self.host.may_write);
        self.with_runtime(&host, &request.values, |runtime| {
            let mut run =
                |snapshot: Option<usize>| match (shared.map(|it| it.view(snapshot)), prepared.action.only_part()) {
                    (view, Some(MainPlan::Query(plan))) => {
                        let store = view.as_ref().map_or(self.store, |view| view as &dyn Store);
                        exec::visit_rows(plan, &Context::new(store, runtime), visit).map(CommandTag::Select)
                    }
                    (Some(mut view), _) => {
                        host.run_statement(prepared, &mut view, runtime, &mut VisitorSink(&mut *visit))
                    }
                    (None, _) => Err(SqlError::internal("a routine writes without a store")),
                };
            match shared {
                Some(shared) if host.may_write || request.is_loop => {
                    shared.with_snapshot(&prepared.routines.tables, &runtime.session.limits, |log| run(Some(log)))
                }
                _ => run(None),
            }
        })
    }

    /// A nested schema change is never the only statement of its transaction, so it can't start a job.
    fn run_schema_change(&self, prepared: &Prepared, request: &Request) -> Result<CommandTag> {
        let (state, caller) = (self.host.state, self.host.state.session()?);
        let as_owner = refreshing_session(prepared.statement.tree(), &state.catalog(), &caller);
        if let Some(owner) = as_owner.filter(|owner| owner.user != caller.user) {
            return state.with_session(Some(&owner.user), &[], || {
                let step = self.host.planner(self.store)?.plan(request, Some(&prepared.statement))?;
                self.run_step(step, request, &mut |_, _| Ok(true)).map(|completed| completed.tag)
            });
        }
        let (session, text) = (self.root().session, prepared.statement.normalized_text());
        let set_mode = |mode| std::mem::replace(&mut lock_session_state(&session.state).schema_changes.mode, mode);
        let outer = set_mode(SchemaChangeMode::Transactional);
        if session.cluster_version().map_or(outer == SchemaChangeMode::Eager, |version| version < 4) {
            set_mode(SchemaChangeMode::Eager);
        }
        let tag = self.run_plan(prepared, request, &mut |_| Ok(true));
        set_mode(outer);
        self.root().charge_memory_bytes(text.len())?;
        self.host.state.schema_changes.borrow_mut().push(text);
        tag
    }

    fn run_step(&self, step: Step, request: &Request, visit: &mut RowVisitor<'_>) -> Result<Completed> {
        let (prepared, columns) = match step {
            Step::Role(_) if !self.host.limiting_roles().is_empty() => {
                return Err(rockpool_catalog::access::denied_error(
                    "cannot change roles within security-restricted operation",
                ));
            }
            Step::Role(statement) => return self.host.change_roles(&statement),
            Step::Run(prepared, columns) => (prepared, columns),
            Step::Fetch(fetch) => return self.fetch(&fetch, visit),
            Step::Close(name) => return self.close_cursor(&name).map(|()| Completed::command("CLOSE CURSOR")),
            Step::Set { .. } if !self.is_volatile => {
                return Err(SqlError::unsupported("SET in a non-volatile function"));
            }
            Step::Set { name, value, local } => {
                return self
                    .host
                    .state
                    .change_setting(&name, value.as_deref(), local, self.store)
                    .map(|()| Completed::command("SET"));
            }
        };
        for role in self.host.limiting_roles() {
            let (session, is_ddl) = (self.host.state.session()?, matches!(prepared.action, Action::Ddl));
            check_limiting_role(&role, &prepared.requirements, is_ddl, &prepared.catalog, &session)?;
        }
        // What follows a lock expects to see its previous holder's writes, but keeps the snapshot from before.
        if prepared.routines.takes_advisory_lock || *prepared.statement.kind() == StatementKind::Lock {
            self.host.shared.inspect(|shared| shared.validates_reads.set(true));
        }
        let tag = match prepared.action {
            Action::Ddl => self.run_schema_change(&prepared, request)?,
            _ => self.run_plan(&prepared, request, &mut |row| {
                columns.as_ref().map_or(Ok(true), |columns| visit(columns, row))
            })?,
        };
        Ok(Completed {
            tag: prepared.routines.tag.map_or(tag, CommandTag::Command),
            columns,
            procedure: prepared.routines.procedure.clone(),
        })
    }

    /// Runs the SQL statement FETCH or MOVE.
    fn fetch(&self, fetch: &FetchCursor, visit: &mut RowVisitor<'_>) -> Result<Completed> {
        let (step, wanted) = match fetch.leap {
            FetchDirection::All { back } => (FetchDirection::Relative(if back { -1 } else { 1 }), u64::MAX),
            FetchDirection::Rows(count) => (FetchDirection::Relative(count.signum()), count.unsigned_abs().max(1)),
            single => (single, 1),
        };
        let (mut count, mut visits) = (0, !fetch.only_move);
        loop {
            let (found, columns, row) = self.move_cursor(&fetch.name, step)?;
            if let Some(row) = row.filter(|_| visits) {
                visits = visit(&columns, row)?;
            }
            count += found;
            if found == 0 || count == wanted {
                return Ok(Completed {
                    tag: CommandTag::Select(count),
                    columns: Some(columns).filter(|_| !fetch.only_move),
                    procedure: None,
                });
            }
        }
    }

    /// Runs all statements of a request but the last, and plans that one.
    fn plan_last_step(&self, request: &Request) -> Result<Option<Step>> {
        self.root().count_row_and_check_cancel()?;
        if !request.is_dynamic {
            return self.host.state.plans.borrow_mut().step(request, &self.host.planner(self.store)?).map(Some);
        }
        let ((statements, _memory), mut last) =
            (parse_with_budget(&request.sql.text, &self.root().session.limits.memory)?, None);
        for statement in &statements {
            last.take().map(|step| self.run_step(step, request, &mut |_, _| Ok(true))).transpose()?;
            last = Some(self.host.planner(self.store)?.plan(request, Some(statement))?);
        }
        Ok(last)
    }
}

impl Executor for NestedExecutor<'_, '_> {
    fn run(&self, request: &Request, visit: &mut RowVisitor<'_>) -> Result<Completed> {
        match self.plan_last_step(request)? {
            Some(step) if request.is_loop => self.host.state.nested(|| self.run_step(step, request, visit)),
            Some(step) => self.run_step(step, request, visit),
            None => Ok(Completed::command("")),
        }
    }

    fn call(&self, request: &Request, may_suspend: bool, visit: &mut RowVisitor<'_>) -> Result<Completed> {
        let host = Host { may_suspend: may_suspend && self.suspendable.is_some(), ..self.host };
        NestedExecutor { host, suspendable: None, ..*self }.run(request, visit)
    }

    fn resume(&self, saved: &SavedFrame) -> Result<Vec<(Type, Value)>> {
        self.host.resume(saved, self.store)
    }

    fn suspendable(&self) -> Option<&Callee> {
        self.suspendable.as_ref()
    }

    fn suspended(&self) -> &Cell<Option<SavedFrame>> {
        &self.host.state.suspended
    }

    fn setting(&self, name: &str) -> Result<String> {
        Ok(self.host.state.session()?.settings.get(name).map(|value| value.to_lowercase()).unwrap_or_default())
    }

    fn attempt(&self, body: &mut dyn FnMut() -> Result<()>) -> Result<Option<SqlError>> {
        let (state, root) = (self.host.state, self.root());
        let (session, catalog) = (state.session().map(|_| state.session.borrow().clone())?, state.catalog());
        let (cursors, schema_changes) = (state.cursors.borrow().opened, state.schema_changes.borrow().len());
        let savepoint = self.host.latest_store().map(|mut store| (store.savepoint(), store));
        let notifications = root.session.count_pending_notifications();
        let Err(error) = body() else { return Ok(None) };
        if is_for_session(&error) || root.sequence_request.borrow().is_some() {
            return Err(error);
        }
        if let Some((savepoint, mut store)) = savepoint {
            store.rollback_to(savepoint);
        }
        root.session.truncate_pending_notifications(notifications);
        state.restore_session(session);
        state.catalog.replace(catalog);
        state.schema_changes.borrow_mut().truncate(schema_changes);
        state.cursors.borrow_mut().close_since(cursors, root).map(|()| Some(error))
    }

    fn evaluate(&self, run: &dyn Fn(&Context<'_>) -> Result<Value>) -> Result<Value> {
        self.with_runtime(&Host { may_write: false, ..self.host }, &[], |runtime| {
            run(&Context::new(self.store, runtime))
        })
    }

    fn resolve_type(&self, name: &TypeName) -> Result<Type> {
        let (planner, key) =
            (self.host.planner(self.store)?, if let TypeName::Written(text) = name { Some(text) } else { None });
        let mut plans = self.host.state.plans.borrow_mut();
        let types = &mut plans.valid_for(&planner).types;
        if let Some(ty) = key.and_then(|key| types.get(key)) {
            return Ok(ty.clone());
        }
        let ty = self.with_runtime(&self.host, &[], |runtime| bind_variable_type(name, runtime))?;
        types.extend(key.map(|key| (key.clone(), ty.clone())));
        Ok(ty)
    }

    fn root(&self) -> &Runtime<'_> {
        self.host.state.root
    }

    fn open_cursor(&self, name: Option<&str>, request: &Request, scroll: bool) -> Result<String> {
        let Some(Step::Run(query, Some(columns))) = self.plan_last_step(request)? else {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "the statement of a cursor must return rows",
            ));
        };
        let (root, mut rows) = (self.root(), Vec::new());
        let memory = Runtime::new(root.catalog, root.session, &[]);
        self.run_step(Step::Run(Arc::clone(&query), Some(columns)), request, &mut |_, row| {
            memory.charge_row_memory(&row)?;
            rows.push(row);
            Ok(true)
        })?;
        drop(memory);
        let name = name.map_or_else(|| lock_session_state(&root.session.state).routines.name_cursor(), str::to_owned);
        let declared = DeclareCursor { name: name.clone(), binary: false, scroll, hold: false };
        self.host
            .state
            .cursors
            .borrow_mut()
            .add(RoutineCursor::new(declared, query, Arc::new(rows), 0), root)
            .map(|()| name)
    }

    fn move_cursor(&self, name: &str, direction: FetchDirection) -> Result<(u64, RecordFields, Option<Row>)> {
        self.host.state.cursors.borrow_mut().seek(name, direction)
    }

    fn close_cursor(&self, name: &str) -> Result<()> {
        self.host.state.cursors.borrow_mut().close(name, self.root())
    }
}
