//! Binds and plans statements, and plans them again when their context or the statistics have changed.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use rockpool_binder::{Binder, Variables, explain_options};
use rockpool_budget::{measure, with_enough_stack, with_large_stack_if};
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, Relation, Sequence, depend_on_whole_catalog, dependency_keys};
use rockpool_executor as exec;
use rockpool_executor::optimize::Optimizer;
use rockpool_parser::{SetValue, Statement, StatementKind, SyntaxTree};
use rockpool_plan::env::{Context, EmptyStore, Runtime, is_role_setting};
use rockpool_plan::{
    Change, Column, Expr, MainPlan, OutputColumn, SequenceCall, StatementPlan, TableAccess, explain_statement,
};
use rockpool_types::{Result, SqlError, Store, Type, Value};
use sqlparser::ast::Statement as Ast;

use super::cache::{Caches, DatabaseCaches, PlanKey, read_catalog_with};
use super::context::PlanContext;
use super::prepared::{Action, PLAN_TEXT_BYTES_MAX, Prepared};
use crate::ddl;

/// A plan whose recursion may need more stack is run and dropped on the large one.
const SHALLOW_PLAN_STACK_BYTES: usize = 768 << 10;
/// A plan that exceeds its estimate by more has a reservation of its own.
const UNRESERVED_PLAN_BYTES_MAX: usize = 4 << 20;

/// Binds and plans a statement. `param_hints` are the types that the client declared for `$1`, `$2`, ...
pub fn prepare(
    statement: &Statement,
    store: &dyn Store,
    session: &SessionInfo,
    caches: &Caches,
    param_hints: &[Option<Type>],
) -> Result<Arc<Prepared>> {
    let catalog = caches.get_or_load_catalog(store)?;
    // Apply the plan cache's size limit to the whole SQL text that the statement came from, since caching even a short
    // statement keeps that text alive.
    if statement.source_bytes() > PLAN_TEXT_BYTES_MAX {
        return Ok(Arc::new(prepare_uncached(
            statement,
            catalog,
            store,
            session,
            param_hints,
            Arc::downgrade(&caches.0),
        )?));
    }
    let key = PlanKey::new(statement.text(), &catalog, session, param_hints);
    if let Some(plan) = caches.cached_plan(&key).filter(|plan| !plan.has_outdated_statistics()) {
        return Ok(plan);
    }
    let plan = Arc::new(prepare_uncached(statement, catalog, store, session, param_hints, Arc::downgrade(&caches.0))?);
    caches.insert_plan(key, plan.clone());
    Ok(plan)
}

/// Plans a statement. On failure the whole catalog enters the read set, since the error may depend on a missing object.
pub(super) fn prepare_uncached(
    statement: &Statement,
    catalog: Arc<Catalog>,
    store: &dyn Store,
    session: &SessionInfo,
    hints: &[Option<Type>],
    caches: Weak<DatabaseCaches>,
) -> Result<Prepared> {
    prepare_with_catalog(statement, catalog, session, hints, None)
        .map(|mut prepared| {
            prepared.caches = caches;
            prepared
        })
        .or_else(|error| {
            depend_on_whole_catalog(store)?;
            Err(error)
        })
}

pub(super) fn prepare_with_catalog(
    statement: &Statement,
    catalog: Arc<Catalog>,
    session: &SessionInfo,
    hints: &[Option<Type>],
    variables: Option<Variables>,
) -> Result<Prepared> {
    let attempt = || {
        let (planned, usage) =
            measure(|| bind_and_optimize(statement, Arc::clone(&catalog), session, hints, variables.clone()));
        let (mut prepared, ctes) = planned?;
        // CTEs are planned one by one, but run inside each other.
        prepared.is_deep = usage.stack_bytes * (2 + ctes) > SHALLOW_PLAN_STACK_BYTES;
        Ok::<_, SqlError>((prepared, usage.heap_bytes))
    };
    let (mut prepared, bytes) = session.limits.enforce(statement.estimated_memory_bytes(), || {
        with_large_stack_if(statement.may_be_deep(), || with_enough_stack(attempt))
    })?;
    match bytes.saturating_sub(prepared.bytes()) {
        excess @ ..=UNRESERVED_PLAN_BYTES_MAX => prepared.plan_bytes += excess,
        excess => prepared.reservation = Some(session.limits.memory.hold(excess)?),
    }
    Ok(prepared)
}

/// Returns the plan and the number of its CTEs.
fn bind_and_optimize(
    statement: &Statement,
    catalog: Arc<Catalog>,
    session: &SessionInfo,
    hints: &[Option<Type>],
    variables: Option<Variables>,
) -> Result<(Prepared, usize)> {
    let current = |ty: &Type| match ty.user_defined() {
        Some(_) => catalog.current_type(ty, &rockpool_catalog::session::search_path(session)),
        None => Ok(ty.clone()),
    };
    let hints = &hints.iter().map(|hint| hint.as_ref().map(current).transpose()).collect::<Result<Vec<_>>>()?;
    let (routines, has_locking_clause, names_user_type, requirements, ctes);
    let statistics_epoch = catalog.statistics.lock().epoch;
    let (params, touched, columns, action, asked, calls_nextval, sequences, plan_bytes) = {
        let runtime = Runtime::new(&catalog, session, &[]);
        let mut binder = Binder::new(&catalog, session, &runtime, statement.source(), hints);
        variables.into_iter().for_each(|variables| binder.set_variables(variables));
        let (columns, action) = plan_statement(statement, &mut binder, &runtime)?;
        routines = binder.take_routine_usage(statement);
        let asked = runtime.depends_on_catalog();
        let calls_nextval = binder.calls_nextval || routines.may_write;
        has_locking_clause = binder.has_locking_clause;
        names_user_type = binder.names_user_type;
        let sequences = if calls_nextval { predict_sequence_use(&action, &runtime) } else { vec![] };
        requirements = binder.take_requirements();
        ctes = binder.ctes_bound;
        let (params, touched) = binder.finish();
        (params, touched, columns, action, asked, calls_nextval, sequences, runtime.used_bytes())
    };
    let tables = touched.iter().filter_map(|touched| match catalog.relation(&touched.schema, &touched.name) {
        Some(Relation::Table(table)) => Some((table, touched.change)),
        _ => None,
    });
    let mut reads: Vec<Vec<u8>> = dependency_keys(&catalog, tables).into_iter().collect();
    if names_user_type || params.iter().any(|ty| ty.user_defined().is_some()) {
        reads.push(rockpool_catalog::TYPES_VERSION_KEY.to_vec());
    }
    // While the catalog has old-format entries, depend on all of it: nodes of the older release signal schema changes
    // only through the catalog version key.
    let reads_all = asked || matches!(action, Action::Ddl) || !catalog.outdated.is_empty();
    let is_referred_to = |table| catalog.referencing_foreign_keys(table).next().is_some();
    let has_partitions = |it: &TableAccess| {
        catalog.relation(&it.schema, &it.name).is_some_and(|found| catalog.partitions.is_member(found.id()))
    };
    let is_short = match action.only_part() {
        _ if routines.may_write || routines.calls_routine => false,
        // These are decoded and checked as part of the statement.
        _ if params.iter().any(|ty| ty.user_defined().is_some() && ty.enum_labels().is_none()) => false,
        _ if !catalog.partitions.is_empty() && touched.iter().any(has_partitions) => false,
        Some(MainPlan::Query(plan)) => plan.has_bounded_cost(),
        Some(MainPlan::Change(Change::Insert(insert))) => insert.has_bounded_cost(),
        Some(MainPlan::Change(Change::Update(update))) => update.has_bounded_cost() && !is_referred_to(update.table.id),
        Some(MainPlan::Change(Change::Delete(delete))) => delete.has_bounded_cost() && !is_referred_to(delete.table.id),
        Some(MainPlan::Change(Change::Merge(_))) | None => false,
    };
    let (statement, context) = (statement.clone(), PlanContext::new(&catalog, session));
    let prepared = Prepared {
        is_short,
        is_deep: false,
        reservation: None,
        routines,
        caches: Weak::new(),
        statistics_epoch,
        statement,
        catalog,
        params,
        columns,
        action,
        requirements,
        context,
        touched,
        reads,
        reads_all,
        calls_nextval,
        has_locking_clause,
        sequences,
        plan_bytes,
    };
    Ok((prepared, ctes))
}

/// Counts the `nextval` calls per constant sequence name. For INSERT ... VALUES, that is the exact number of values
/// needed.
fn predict_sequence_use(action: &Action, runtime: &Runtime<'_>) -> Vec<(Arc<Sequence>, u32)> {
    let plan = match action.only_part() {
        Some(MainPlan::Query(plan)) => plan.as_ref(),
        Some(MainPlan::Change(Change::Insert(insert))) => &insert.source,
        _ => return vec![],
    };
    let mut counts = BTreeMap::<u32, u32>::new();
    let ctx = Context::new(&EmptyStore, runtime);
    plan.walk_exprs(&mut |expr| {
        if let Expr::Sequence { call: SequenceCall::Next, args, .. } = expr
            && args.iter().all(|arg| !arg.any_subexpr(&|part| !matches!(part, Expr::Constant(..) | Expr::Cast { .. })))
            && let Some(Ok(Value::Oid(id))) = args.first().map(|name| exec::eval_constant(name, &ctx))
        {
            *counts.entry(id).or_default() += 1;
        }
    });
    let found = |(id, count)| Some((Arc::clone(runtime.catalog.sequence_by_id(id)?), count));
    counts.into_iter().filter_map(found).collect()
}

fn plan_statement(
    statement: &Statement,
    binder: &mut Binder<'_>,
    runtime: &Runtime<'_>,
) -> Result<(Option<Vec<Column>>, Action)> {
    let ast = match (statement.kind(), statement.tree()) {
        (StatementKind::Unsupported(what), _) => return Err(SqlError::unsupported(what).at(Some(1))),
        (StatementKind::Ddl, tree) => {
            ddl::bind_embedded_query(tree, binder)?;
            return Ok((None, Action::Ddl));
        }
        (StatementKind::Nothing(tag), _) => return Ok((None, Action::Nothing(tag))),
        (StatementKind::Upkeep(tag), SyntaxTree::Upkeep(tables)) => {
            return Ok((None, Action::CollectStatistics(tag, binder.bind_analyzed_tables(tables)?)));
        }
        (_, SyntaxTree::Channel(command)) => return Ok((None, Action::Channel(command.clone()))),
        (StatementKind::SetConstraints { names, deferred }, _) => {
            return Ok((None, Action::SetConstraints(names.clone(), *deferred)));
        }
        (StatementKind::Set { name, value: SetValue::Values(role), local }, _) if is_role_setting(name) => {
            return Ok((None, Action::SetRole(name.clone(), role.join(", "), *local)));
        }
        (_, SyntaxTree::Do(code)) => {
            let (plan, _) = plan_rows_statement(binder.bind_inline_block(code)?, binder, runtime)?;
            return Ok((None, Action::Run(Box::new(plan))));
        }
        (_, SyntaxTree::Sql(ast)) => ast,
        _ => return Err(SqlError::internal("session-level statement was passed to the planner")),
    };
    match (statement.kind(), ast) {
        (_, Ast::Query(_) | Ast::Call(_)) | (StatementKind::Dml, _) => {
            let (plan, columns) = plan_rows_statement(binder.bind_rows_statement(ast)?, binder, runtime)?;
            let columns = columns.map(|columns| columns.iter().map(OutputColumn::to_public_column).collect());
            Ok((columns, Action::Run(Box::new(plan))))
        }
        (StatementKind::Lock, Ast::Lock(lock)) => Ok((None, Action::Lock(binder.bind_table_locks(lock)?))),
        (_, Ast::Explain { analyze, statement: inner, format, options, estimate, query_plan, .. }) => {
            if format.is_some() || *estimate || *query_plan {
                return Err(SqlError::unsupported("an option of EXPLAIN"));
            }
            let options = explain_options(options.as_deref().unwrap_or_default(), *analyze)?;
            if !matches!(
                inner.as_ref(),
                Ast::Query(_) | Ast::Insert(_) | Ast::Update(_) | Ast::Delete(_) | Ast::Merge(_)
            ) {
                return Err(SqlError::unsupported("EXPLAIN of this statement"));
            }
            let (plan, _) = plan_rows_statement(binder.bind_rows_statement(inner)?, binder, runtime)?;
            let action = if options.analyze {
                Action::Analyze(Box::new(plan), options)
            } else {
                Action::Explain(explain_statement(&plan, None), options)
            };
            let ty = if options.json { Type::Json } else { Type::Text };
            let column = Column { name: "QUERY PLAN".to_string(), ty, table_oid: 0, column_number: 0 };
            Ok((Some(vec![column]), action))
        }
        _ => Err(SqlError::internal("session-level statement was passed to the planner")),
    }
}

/// Optimizes a bound query or a data-modifying statement. Also returns its result columns, if it has any.
fn plan_rows_statement(
    (columns, main): (Option<Vec<OutputColumn>>, MainPlan),
    binder: &mut Binder<'_>,
    runtime: &Runtime<'_>,
) -> Result<(StatementPlan, Option<Vec<OutputColumn>>)> {
    let mut plan = StatementPlan { ctes: std::mem::take(&mut binder.changes), main };
    let optimizer = Optimizer::new(std::mem::take(&mut binder.shared), runtime, &mut binder.once)?;
    optimizer.finish(&mut plan, std::mem::take(&mut binder.single_use_ctes), &mut binder.once)?;
    Ok((plan, columns))
}

/// Returns the plan that [`execute`](super::execute) would run now, replanning if it is not current. The new plan is cached for
/// other holders of the old one.
pub fn replan_if_stale(
    prepared: &Arc<Prepared>,
    store: &dyn Store,
    session: &SessionInfo,
    caches: &Caches,
) -> Result<Arc<Prepared>> {
    if prepared.is_current(store, session)? {
        return Ok(replan_for_statistics(prepared, store, session, caches).unwrap_or_else(|| Arc::clone(prepared)));
    }
    let fresh = prepare(&prepared.statement, store, session, caches, &prepared.param_type_hints())?;
    prepared.check_same_result_type(&fresh)?;
    Ok(fresh)
}

/// Plans a statement with newer statistics, if there are any and its names still mean the same tables.
fn replan_for_statistics(
    prepared: &Prepared,
    store: &dyn Store,
    session: &SessionInfo,
    caches: &Caches,
) -> Option<Arc<Prepared>> {
    if !prepared.has_outdated_statistics() {
        return None;
    }
    let fresh = prepare(&prepared.statement, store, session, caches, &prepared.param_type_hints()).ok()?;
    (fresh.reads == prepared.reads && fresh.columns == prepared.columns && fresh.params == prepared.params)
        .then_some(fresh)
}

/// Replans a statement if its plan is stale. Returns `None` otherwise.
pub(super) fn replan_stale_uncached(
    prepared: &Prepared,
    store: &dyn Store,
    session: &SessionInfo,
) -> Result<Option<Prepared>> {
    if prepared.is_current(store, session)? {
        return Ok(None);
    }
    let catalog = match prepared.is_stale(store)? {
        true => read_catalog_with(store, &prepared.catalog.statistics)?,
        false => Arc::clone(&prepared.catalog),
    };
    let fresh = prepare_uncached(
        &prepared.statement,
        catalog,
        store,
        session,
        &prepared.param_type_hints(),
        prepared.caches.clone(),
    )?;
    prepared.check_same_result_type(&fresh)?;
    Ok(Some(fresh))
}
