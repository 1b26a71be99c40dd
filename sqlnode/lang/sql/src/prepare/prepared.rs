//! A planned statement, and what a session can learn from it.

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use rockpool_binder::RoutineUsage;
use rockpool_catalog::Table;
use rockpool_catalog::access::Requirement;
use rockpool_catalog::sequences::SequenceRequest;
use rockpool_catalog::session::{ChannelCommand, MemoryReservation, SessionInfo};
use rockpool_catalog::{Catalog, Sequence, TableLocks, depend_on_whole_catalog, read_version};
use rockpool_parser::Statement;
use rockpool_plan::env::name_resolver;
use rockpool_plan::{Change, Column, MainPlan, StatementPlan, TableAccess};
use rockpool_types::{CatalogLookup, Result, SqlError, SqlState, Store, Type};

use super::cache::DatabaseCaches;
use super::context::PlanContext;
use super::nested::RoutineInput;
use crate::authorize::{authorize, check_refresh};
use crate::ddl;

/// Plans are cached only for SQL texts up to this length.
pub(super) const PLAN_TEXT_BYTES_MAX: usize = 8 * 1024;

/// The executable form of a prepared statement.
#[derive(Debug)]
pub(super) enum Action {
    Run(Box<StatementPlan>),
    /// EXPLAIN ANALYZE, which runs the statement and discards its rows.
    Analyze(Box<StatementPlan>, rockpool_binder::ExplainOptions),
    Ddl,
    /// `SET CONSTRAINTS`: the constraint names (empty for all), and whether to defer them.
    SetConstraints(Vec<Vec<String>>, bool),
    Channel(ChannelCommand),
    /// `SET ROLE` or `SET SESSION AUTHORIZATION`: the setting, the role, and whether it is local.
    SetRole(String, String, bool),
    /// The output lines of EXPLAIN.
    Explain(Vec<String>, rockpool_binder::ExplainOptions),
    /// ANALYZE or VACUUM, with its command tag.
    CollectStatistics(&'static str, Vec<Arc<Table>>),
    Lock(TableLocks),
    Nothing(&'static str),
}

/// A statement bound and planned against one version of the catalog.
#[derive(Debug)]
pub struct Prepared {
    pub(super) statement: Statement,
    pub(super) catalog: Arc<Catalog>,
    pub(super) params: Vec<Type>,
    pub(super) columns: Option<Vec<Column>>,
    pub(super) action: Action,
    pub(super) touched: Vec<TableAccess>,
    pub(super) requirements: Vec<Requirement>,
    pub(super) context: PlanContext,
    /// The catalog keys that the plan depends on.
    pub(super) reads: Vec<Vec<u8>>,
    /// True if the plan depends on the whole catalog, not only on `reads`.
    pub(super) reads_all: bool,
    /// True if the statement calls `nextval`.
    pub(super) calls_nextval: bool,
    pub(super) has_locking_clause: bool,
    /// The predicted number of values needed from each sequence.
    pub(super) sequences: Vec<(Arc<Sequence>, u32)>,
    /// The plan's estimated memory in bytes, beyond the estimate for its parsed statement.
    pub(super) plan_bytes: usize,
    /// The memory of a plan that is far larger than its estimate. It is charged to one session, so the plan is not shared.
    pub(super) reservation: Option<MemoryReservation>,
    /// True if walking the plan may need the large stack.
    pub(super) is_deep: bool,
    pub(super) statistics_epoch: u64,
    pub(super) is_short: bool,
    pub(super) routines: RoutineUsage,
    /// The cache for the plans of the routines that the statement calls.
    pub(super) caches: Weak<DatabaseCaches>,
}

impl Drop for Prepared {
    fn drop(&mut self) {
        if self.is_deep {
            rockpool_budget::drop_deep(std::mem::replace(&mut self.action, Action::Ddl));
        }
    }
}

impl Action {
    /// Returns the main part of a statement that has no data-modifying WITH.
    pub(super) fn only_part(&self) -> Option<&MainPlan> {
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
    pub(super) fn param_type_hints(&self) -> Vec<Option<Type>> {
        self.params.iter().cloned().map(Some).collect()
    }

    /// Checks that replanning preserved the result columns and parameter types that the client was given. Drivers
    /// recognize the error by its routine name and prepare the statement again.
    pub(super) fn check_same_result_type(&self, fresh: &Prepared) -> Result<()> {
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
    pub(super) fn has_outdated_statistics(&self) -> bool {
        !self.is_short
            && !self.touched.is_empty()
            && self.statement.source_bytes() <= PLAN_TEXT_BYTES_MAX
            && self.statistics_epoch != self.catalog.statistics.lock().epoch
    }

    /// Adds the plan's catalog dependencies to the transaction's read set.
    pub(super) fn record_dependencies(&self, store: &dyn Store) -> Result<()> {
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

    /// Returns true if the catalog has changed since planning, in which case [`execute`](super::execute) replans.
    pub fn is_stale(&self, store: &dyn Store) -> Result<bool> {
        Ok(read_version(store)? != self.catalog.version)
    }

    /// Returns the stored tables that the statement accesses in this session, at any nesting depth, excluding those
    /// reached only through foreign keys. Valid until the plan is stale: see [`replan_if_stale`](super::replan_if_stale).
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

    /// Returns true if [`execute`](super::execute) can use this plan: the catalog is unchanged, and so are the
    /// session's roles, search path, temporary schema and the settings that planning reads.
    pub fn is_current(&self, store: &dyn Store, session: &SessionInfo) -> Result<bool> {
        // After a procedure's COMMIT the plan only describes its result, and its name may no longer resolve.
        if self.routines.tag.is_some() && RoutineInput::resumes_call(session) {
            return Ok(!self.is_stale(store)?);
        }
        Ok(self.context.is_current(read_version(store)?, session))
    }

    /// Fails unless the session may run this plan, which must be [current](Self::is_current). [`execute`](super::execute) calls this.
    pub fn check_privileges(&self, store: &dyn Store, session: &SessionInfo) -> Result<()> {
        match self.action {
            // A session that has lost its role can still switch to another.
            Action::SetRole(..) => Ok(()),
            _ => {
                authorize(&self.requirements, &self.touched(session), &self.catalog, store, session)?;
                check_refresh(self.statement.tree(), &self.requirements, &self.catalog, session)
            }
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
        let Some(MainPlan::Query(plan)) = self.action.only_part() else { return false };
        !self.routines.calls_routine && rockpool_budget::with_large_stack_if(self.is_deep, || plan.is_repeatable())
    }

    /// Returns true if the statement writes nothing, except that it may advance sequences.
    pub fn is_read_only(&self) -> bool {
        match &self.action {
            _ if self.routines.may_write => false,
            Action::Run(plan) | Action::Analyze(plan, _) => plan.changes().next().is_none(),
            Action::Explain(..)
            | Action::Lock(_)
            | Action::Nothing(_)
            | Action::Channel(_)
            | Action::SetConstraints(..)
            | Action::SetRole(..) => true,
            Action::Ddl | Action::CollectStatistics(..) => false,
        }
    }
}
