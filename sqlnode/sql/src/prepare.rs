//! The crate's main entry points: preparing and executing statements.
//!
//! [`prepare`] binds and plans a statement against the catalog that the transaction sees. Plans are cached by statement
//! text, so drivers that never prepare statements still avoid replanning. [`execute`] runs a plan, replanning first if
//! the catalog has changed. A transaction conflicts only with schema changes to the tables that its plans use, not to
//! the rest of the catalog.

mod nested;

pub(crate) use nested::with_read_only_routines;
pub use nested::{RoutineCursor, RoutineEffects, run_deferred_triggers, take_routine_effects};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use rockpool_binder::{Binder, RoutineUsage, Variables, has_analyze_option};
use rockpool_catalog::access::Requirement;
use rockpool_catalog::sequences::{SequenceRequest, SequenceValues};
use rockpool_catalog::session::{
    ChannelCommand, CommandTag, Row, RowSink, SessionInfo, count_session_output, lock_session_state,
    truncate_session_output,
};
use rockpool_catalog::{
    Catalog, CatalogVersion, Relation, Sequence, TableLocks, depend_on_whole_catalog, dependency_keys, read_version,
};
use rockpool_catalog::{StatisticsCache, Table};
use rockpool_executor as exec;
use rockpool_executor::optimize::{Optimizer, Rules, enabled_rules};
use rockpool_parser::{SetValue, Statement, StatementKind, SyntaxTree};
use rockpool_plan::env::{Context, EmptyStore, Runtime, is_role_setting, name_resolver};
use rockpool_plan::system;
use rockpool_plan::{
    Change, Column, Expr, MainPlan, OutputColumn, RowCounts, SequenceCall, StatementPlan, TableAccess,
    explain_statement,
};
use rockpool_types::{CatalogLookup, Result, SqlError, SqlState, Store, Type, Value};
use sqlparser::ast::Statement as Ast;

use crate::authorize::{PlannedFor, authorize, capture_present, refreshing_session};
use crate::compat;
use crate::ddl;

/// Maximum number of cached catalogs: the current one, plus the uncommitted ones of a few DDL transactions.
const CACHED_CATALOGS_MAX: usize = 8;
/// Maximum number of cached plans.
const CACHED_PLANS_MAX: usize = 1_024;
/// Plans are cached only for SQL texts up to this length.
const PLAN_TEXT_BYTES_MAX: usize = 8 * 1024;
/// A longer statement may have deep operator chains, so it is planned on a stack of its own.
const SHALLOW_TEXT_BYTES_MAX: usize = 1_024;
const DEEP_PLANNING_STACK_BYTES: usize = 16 << 20;
/// Maximum total memory of cached plans.
const PLANS_BYTES_MAX: usize = 64 << 20;

/// The settings that can affect how a literal is read or folded while a statement is planned.
const LITERAL_SETTINGS: [&str; 6] =
    ["intervalstyle", "datestyle", "timezone", "extra_float_digits", "bytea_output", "standard_conforming_strings"];

/// The bounded catalog and plan caches shared by a node's sessions in one database. Clones share the same caches.
#[derive(Clone, Debug, Default)]
pub struct Caches(Arc<DatabaseCaches>, StatisticsCache);

#[derive(Debug, Default)]
struct DatabaseCaches {
    catalogs: Mutex<BTreeMap<CatalogVersion, Arc<Catalog>>>,
    plans: Arc<Mutex<CacheState>>,
}

#[derive(Debug, Default)]
struct CacheState {
    plans: BTreeMap<PlanKey, (Arc<Prepared>, u64)>,
    /// Total estimated memory of the cached plans.
    plans_bytes: usize,
    clock: u64,
}

/// The plan cache key: everything that a plan depends on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PlanKey {
    text: String,
    version: CatalogVersion,
    search_path: Vec<String>,
    planned_for: PlannedFor,
    rules: Rules,
    cluster_version: Option<u64>,
    /// The values of [`LITERAL_SETTINGS`].
    settings: [Option<String>; LITERAL_SETTINGS.len()],
    hints: Vec<Option<Type>>,
    /// Set for the statement of a routine.
    variables: Option<Variables>,
}

impl PlanKey {
    fn new(text: &str, catalog: &Catalog, session: &SessionInfo, param_hints: &[Option<Type>]) -> Self {
        PlanKey {
            text: text.to_string(),
            version: catalog.version,
            search_path: rockpool_catalog::session::search_path(session),
            settings: LITERAL_SETTINGS.map(|name| session.settings.get(name).cloned()),
            planned_for: PlannedFor::new(session),
            rules: enabled_rules(session),
            cluster_version: session.cluster_version(),
            hints: param_hints.to_vec(),
            variables: None,
        }
    }
}

impl Caches {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns caches for another database, whose plans count towards the same limit.
    pub fn for_other_database(&self) -> Self {
        let caches = DatabaseCaches { catalogs: Mutex::default(), plans: Arc::clone(&self.0.plans) };
        Caches(Arc::new(caches), StatisticsCache::default())
    }

    pub(crate) fn statistics(&self) -> &StatisticsCache {
        &self.1
    }

    fn lock_state(&self) -> MutexGuard<'_, CacheState> {
        self.0.plans.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Returns the catalog that this transaction sees, decoding it on a cache miss.
    pub(crate) fn get_or_load_catalog(&self, store: &dyn Store) -> Result<Arc<Catalog>> {
        let version = read_version(store)?;
        let lock_catalogs = || self.0.catalogs.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(catalog) = lock_catalogs().get(&version) {
            return Ok(catalog.clone());
        }
        let catalog = read_catalog_with(store, self.statistics())?;
        let mut catalogs = lock_catalogs();
        while catalogs.len() >= CACHED_CATALOGS_MAX {
            catalogs.pop_first();
        }
        catalogs.insert(version, catalog.clone());
        Ok(catalog)
    }

    fn cached_plan(&self, key: &PlanKey) -> Option<Arc<Prepared>> {
        let mut cache = self.lock_state();
        cache.clock += 1;
        let clock = cache.clock;
        let (plan, used) = cache.plans.get_mut(key)?;
        *used = clock;
        Some(plan.clone())
    }

    fn insert_plan(&self, key: PlanKey, plan: Arc<Prepared>) {
        let mut cache = self.lock_state();
        if plan.bytes() > PLANS_BYTES_MAX / 8 {
            return;
        }
        while cache.plans.len() >= CACHED_PLANS_MAX || cache.plans_bytes + plan.bytes() > PLANS_BYTES_MAX {
            // Evict the least recently used half of the plans at once, so that eviction is rare.
            let mut uses: Vec<u64> = cache.plans.values().map(|(_, used)| *used).collect();
            uses.sort_unstable();
            let median = uses[uses.len() / 2];
            cache.plans.retain(|_, (_, used)| *used > median);
            cache.plans_bytes = cache.plans.values().map(|(plan, _)| plan.bytes()).sum();
        }
        cache.clock += 1;
        let clock = cache.clock;
        cache.plans_bytes += plan.bytes();
        if let Some((before, _)) = cache.plans.insert(key, (plan, clock)) {
            cache.plans_bytes -= before.bytes();
        }
    }
}

fn read_catalog_with(store: &dyn Store, statistics: &StatisticsCache) -> Result<Arc<Catalog>> {
    let mut catalog = compat::read_catalog(store)?;
    catalog.statistics = statistics.clone();
    Ok(Arc::new(catalog))
}

/// The executable form of a prepared statement.
#[derive(Debug)]
enum Action {
    Run(Box<StatementPlan>),
    /// EXPLAIN ANALYZE, which runs the statement and discards its rows.
    Analyze(Box<StatementPlan>),
    Ddl,
    /// `SET CONSTRAINTS`: the constraint names (empty for all), and whether to defer them.
    SetConstraints(Vec<Vec<String>>, bool),
    Channel(ChannelCommand),
    /// `SET ROLE` or `SET SESSION AUTHORIZATION`: the setting, the role, and whether it is local.
    SetRole(String, String, bool),
    /// The output lines of EXPLAIN.
    Explain(Vec<String>),
    /// ANALYZE or VACUUM, with its command tag.
    CollectStatistics(&'static str, Vec<Arc<Table>>),
    Lock(TableLocks),
    Nothing(&'static str),
}

/// A statement bound and planned against one version of the catalog.
#[derive(Debug)]
pub struct Prepared {
    statement: Statement,
    catalog: Arc<Catalog>,
    params: Vec<Type>,
    columns: Option<Vec<Column>>,
    action: Action,
    touched: Vec<TableAccess>,
    requirements: Vec<Requirement>,
    planned_for: PlannedFor,
    /// The catalog keys that the plan depends on.
    reads: Vec<Vec<u8>>,
    /// True if the plan depends on the whole catalog, not only on `reads`.
    reads_all: bool,
    /// True if the statement calls `nextval`.
    calls_nextval: bool,
    has_locking_clause: bool,
    /// The predicted number of values needed from each sequence.
    sequences: Vec<(Arc<Sequence>, u32)>,
    /// The plan's estimated memory in bytes, beyond the estimate for its parsed statement.
    plan_bytes: usize,
    statistics_epoch: u64,
    is_short: bool,
    routines: RoutineUsage,
    /// The cache for the plans of the routines that the statement calls.
    caches: Weak<DatabaseCaches>,
}

/// The result of an execution attempt that raised no error.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The statement completed.
    Done(CommandTag),
    /// The statement ran out of sequence values. It has written nothing and returned no rows, and must be rerun with
    /// the requested values added.
    NeedNumbers(SequenceRequest),
}

impl Action {
    /// Returns the main part of a statement that has no data-modifying WITH.
    fn only_part(&self) -> Option<&MainPlan> {
        match self {
            Action::Run(plan) if plan.ctes.is_empty() => Some(&plan.main),
            _ => None,
        }
    }
}

impl Prepared {
    /// Returns the types of the parameters `$1`, `$2`, ...
    pub fn params(&self) -> &[Type] {
        &self.params
    }

    /// Returns the parameter types as hints for replanning.
    fn param_type_hints(&self) -> Vec<Option<Type>> {
        self.params.iter().cloned().map(Some).collect()
    }

    /// Checks that replanning preserved the result columns and parameter types that the client was given. Drivers
    /// recognize the error by its routine name and prepare the statement again.
    fn check_same_result_type(&self, fresh: &Prepared) -> Result<()> {
        let result_types = |prepared: &Prepared| {
            let columns = prepared.columns.as_ref()?.iter();
            Some(columns.map(|column| (column.name.clone(), column.ty.clone())).collect::<Vec<_>>())
        };
        match result_types(fresh) == result_types(self) && fresh.params == self.params {
            true => Ok(()),
            false => {
                let message = "cached plan must not change result type";
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_routine("RevalidateCachedQuery"))
            }
        }
    }

    /// Returns true if new statistics may allow a better plan. A text that is too long for the cache keeps its plan.
    fn has_outdated_statistics(&self) -> bool {
        !self.is_short
            && !self.touched.is_empty()
            && self.statement.source_bytes() <= PLAN_TEXT_BYTES_MAX
            && self.statistics_epoch != self.catalog.statistics.lock().epoch
    }

    /// Adds the plan's catalog dependencies to the transaction's read set.
    fn record_dependencies(&self, store: &dyn Store) -> Result<()> {
        if self.reads_all {
            depend_on_whole_catalog(store)?;
        }
        self.reads.iter().try_for_each(|key| Ok(store.note(key)?))
    }

    /// Returns the result columns, or `None` if the statement returns no rows.
    pub fn columns(&self) -> Option<&[Column]> {
        self.columns.as_deref()
    }

    /// Returns the name resolver for printing results of types such as `regclass`.
    pub fn names<'a>(&'a self, session: &'a SessionInfo) -> Box<dyn CatalogLookup + 'a> {
        name_resolver(&self.catalog, session)
    }

    /// Returns the estimated memory of the plan and its statement.
    pub fn bytes(&self) -> usize {
        self.statement.estimated_memory_bytes() + self.plan_bytes
    }

    pub fn statement(&self) -> &Statement {
        &self.statement
    }

    /// Returns true if the catalog has changed since planning, in which case [`execute`] replans.
    pub fn is_stale(&self, store: &dyn Store) -> Result<bool> {
        Ok(read_version(store)? != self.catalog.version)
    }

    /// Returns the stored tables that the statement accesses in this session, at any nesting depth, excluding those
    /// reached only through foreign keys. Valid until the plan is stale: see [`replan_if_stale`].
    pub fn touched(&self, session: &SessionInfo) -> Cow<'_, [TableAccess]> {
        match self.action {
            // DDL resolves names at execution time, with the search path in effect then.
            Action::Ddl => {
                let mut touched = ddl::affected_relations(self.statement.tree(), &self.catalog, session);
                touched.extend(self.touched.iter().cloned());
                Cow::Owned(touched)
            }
            _ => Cow::Borrowed(&self.touched),
        }
    }

    /// Returns true if [`execute`] can use this plan: neither the catalog nor the session's role has changed.
    pub fn is_current(&self, store: &dyn Store, session: &SessionInfo) -> Result<bool> {
        Ok(self.planned_for.matches(session, &self.catalog) && !self.is_stale(store)?)
    }

    /// Fails unless the session may run this plan, which must be [current](Self::is_current). [`execute`] calls this.
    pub fn check_privileges(&self, store: &dyn Store, session: &SessionInfo) -> Result<()> {
        match self.action {
            // A session that has lost its role can still switch to another.
            Action::SetRole(..) => Ok(()),
            _ => authorize(&self.requirements, &self.touched(session), &self.catalog, store, session),
        }
    }

    /// Returns true if the statement accesses one row by primary key, computes little and calls nothing that blocks.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Returns true for a short UPDATE or DELETE. Besides its row, it reads only what its constraints depend on.
    pub fn is_point_change(&self) -> bool {
        self.is_short
            && matches!(self.action.only_part(), Some(MainPlan::Change(Change::Update(_) | Change::Delete(_))))
    }

    /// Predicts the sequence values that the statement will need. If it needs more, it requests them when it runs out.
    pub fn sequences(&self, store: &dyn Store) -> Result<Vec<SequenceRequest>> {
        self.sequences.iter().map(|(sequence, count)| SequenceRequest::new(sequence, *count, store)).collect()
    }

    /// Returns true if the statement has a locking clause, such as `FOR UPDATE`, anywhere.
    pub fn has_locking_clause(&self) -> bool {
        self.has_locking_clause
    }

    /// Returns true if the statement calls volatile routines or may fire triggers, which can write and lock any row.
    pub fn calls_volatile_routine(&self) -> bool {
        self.routines.may_write
    }

    /// Returns true for a query without side effects that gives the same rows whenever it runs on the same snapshot
    /// with the same [`SessionInfo`].
    pub fn is_repeatable(&self) -> bool {
        matches!(self.action.only_part(), Some(MainPlan::Query(plan)) if plan.is_repeatable())
            && !self.routines.calls_routine
    }

    /// Returns true if the statement writes nothing, except that it may advance sequences.
    pub fn is_read_only(&self) -> bool {
        match &self.action {
            _ if self.routines.may_write => false,
            Action::Run(plan) | Action::Analyze(plan) => plan.changes().next().is_none(),
            Action::Explain(_)
            | Action::Lock(_)
            | Action::Nothing(_)
            | Action::Channel(_)
            | Action::SetConstraints(..)
            | Action::SetRole(..) => true,
            Action::Ddl | Action::CollectStatistics(..) => false,
        }
    }
}

/// Looks up a role and its creation time in this transaction. The role enters the read set, so a concurrent change to
/// it prevents the transaction from committing writes.
pub fn stored_role(name: &str, store: &dyn Store, caches: &Caches) -> Result<Option<system::StoredRole>> {
    let catalog = caches.get_or_load_catalog(store)?;
    system::stored_role(name, store, &catalog)
}

/// Makes the session's statements, which are about to read a store of the past, take their privileges from `present`.
/// With `None` they take them from their own store again.
pub fn use_privileges_of(present: Option<&dyn Store>, session: &SessionInfo, caches: &Caches) -> Result<()> {
    let present =
        present.map(|store| capture_present(caches.get_or_load_catalog(store)?, store, session)).transpose()?;
    lock_session_state(&session.state).identity.present = present;
    Ok(())
}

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
fn prepare_uncached(
    statement: &Statement,
    catalog: Arc<Catalog>,
    store: &dyn Store,
    session: &SessionInfo,
    hints: &[Option<Type>],
    caches: Weak<DatabaseCaches>,
) -> Result<Prepared> {
    let stack_bytes = if statement.text().len() > SHALLOW_TEXT_BYTES_MAX { DEEP_PLANNING_STACK_BYTES } else { 0 };
    stacker::maybe_grow(stack_bytes, DEEP_PLANNING_STACK_BYTES, || {
        prepare_with_catalog(statement, catalog, session, hints, None)
    })
    .map(|prepared| Prepared { caches, ..prepared })
    .or_else(|error| {
        depend_on_whole_catalog(store)?;
        Err(error)
    })
}

fn prepare_with_catalog(
    statement: &Statement,
    catalog: Arc<Catalog>,
    session: &SessionInfo,
    hints: &[Option<Type>],
    variables: Option<Variables>,
) -> Result<Prepared> {
    let current = |ty: &Type| match ty.user_defined() {
        Some(_) => catalog.current_type(ty, &rockpool_catalog::session::search_path(session)),
        None => Ok(ty.clone()),
    };
    let hints = &hints.iter().map(|hint| hint.as_ref().map(current).transpose()).collect::<Result<Vec<_>>>()?;
    let (routines, has_locking_clause, names_user_type, requirements);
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
    let statement = statement.clone();
    Ok(Prepared {
        is_short,
        routines,
        caches: Weak::new(),
        statistics_epoch,
        statement,
        catalog,
        params,
        columns,
        action,
        requirements,
        planned_for: PlannedFor::new(session),
        touched,
        reads,
        reads_all,
        calls_nextval,
        has_locking_clause,
        sequences,
        plan_bytes,
    })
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
            let analyze = has_analyze_option(options.as_deref().unwrap_or_default())? || *analyze;
            if !matches!(
                inner.as_ref(),
                Ast::Query(_) | Ast::Insert(_) | Ast::Update(_) | Ast::Delete(_) | Ast::Merge(_)
            ) {
                return Err(SqlError::unsupported("EXPLAIN of this statement"));
            }
            let (plan, _) = plan_rows_statement(binder.bind_rows_statement(inner)?, binder, runtime)?;
            let action =
                if analyze { Action::Analyze(Box::new(plan)) } else { Action::Explain(explain_statement(&plan, None)) };
            let column = Column { name: "QUERY PLAN".to_string(), ty: Type::Text, table_oid: 0, column_number: 0 };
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

/// Returns the plan that [`execute`] would run now, replanning if the catalog has changed. The new plan is cached for
/// other holders of the old one.
pub fn replan_if_stale(
    prepared: &Arc<Prepared>,
    store: &dyn Store,
    session: &SessionInfo,
    caches: &Caches,
) -> Result<Arc<Prepared>> {
    // A schema change binds its query again when it runs, so privileges must be checked under the present search path.
    if !matches!(prepared.action, Action::Ddl) && prepared.is_current(store, session)? {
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
fn replan_stale_uncached(prepared: &Prepared, store: &dyn Store, session: &SessionInfo) -> Result<Option<Prepared>> {
    if prepared.is_current(store, session)? {
        return Ok(None);
    }
    let catalog = read_catalog_with(store, &prepared.catalog.statistics)?;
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
    let result = match prepared.catalog.routines.is_empty() && !prepared.routines.may_write {
        true => run_prepared(prepared, store, &runtime, sink),
        false => nested::run_with_routines(prepared, store, &runtime, sink),
    };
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

fn run_prepared(
    prepared: &Prepared,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    sink: &mut dyn RowSink,
) -> Result<CommandTag> {
    for (value, ty) in runtime.params.iter().zip(&prepared.params).filter(|(_, ty)| ty.has_domain()) {
        exec::check_domains(value, ty, &Context::new(&*store, runtime))?;
    }
    if let (Action::Run(plan) | Action::Analyze(plan), true) = (&prepared.action, prepared.calls_nextval) {
        runtime.changed_tables.replace(plan.changes().map(|change| change.parts().1.id).collect());
    }
    let tag = match &prepared.action {
        Action::Run(plan) => exec::run_statement(plan, prepared.calls_nextval, store, runtime, sink)?,
        Action::Analyze(plan) => {
            runtime.row_counts.replace(Some(RowCounts::new()));
            exec::run_statement(plan, false, store, runtime, &mut DiscardedRows)?;
            send_lines(&explain_statement(plan, runtime.row_counts.take().as_ref()), sink)?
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
        Action::Explain(lines) => send_lines(lines, sink)?,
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

fn send_lines(lines: &[String], sink: &mut dyn RowSink) -> Result<CommandTag> {
    let _ = sink.rows(lines.iter().map(|line| vec![Value::text(line)]).collect())?;
    Ok(CommandTag::Command("EXPLAIN"))
}

struct DiscardedRows;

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
    exec::check_deferred_constraints(&deferred, &Context::new(store, &runtime))
}
