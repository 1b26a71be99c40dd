//! Plans the statements of routines, and checks their privileges.
//!
//! Plans go to the node's cache. In front of it, each client statement remembers those that it has used, so that an
//! expression in a loop costs only a lookup by address.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use rockpool_binder::{Shape, Variables};
use rockpool_catalog::session::{SessionInfo, join_setting_values};
use rockpool_catalog::{Catalog, depend_on_whole_catalog};
use rockpool_parser::{FetchCursor, SetValue, Statement, StatementKind, parse_one};
use rockpool_plpgsql::Sql;
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, SqlState, Store, Type};

use crate::prepare::{Action, Caches, PlanContext, PlanKey, Prepared, prepare_with_catalog};
use crate::routines::Request;

/// Maximum memory of the plans that one statement remembers.
const RECENT_PLANS_BYTES_MAX: usize = 16 << 20;

#[derive(Clone)]
pub(super) enum Step {
    Role(Arc<Statement>),
    Run(Arc<Prepared>, Option<RecordFields>),
    /// Without a value, the setting is reset.
    Set {
        name: String,
        value: Option<String>,
        local: bool,
    },
    Fetch(FetchCursor),
    Close(String),
}

/// What has been looked up in one context.
#[derive(Default)]
pub(super) struct RecentPlans {
    context: Option<PlanContext>,
    /// The catalog and session for which the context was last current. A change replaces their allocations.
    checked: Option<(Arc<Catalog>, Rc<SessionInfo>)>,
    /// Each entry keeps its statement alive, so that no other gets its address.
    steps: BTreeMap<*const Sql, (Arc<Sql>, Vec<Shape>, Step)>,
    bytes: usize,
    pub(super) types: BTreeMap<String, Type>,
    /// The routines that the role may execute.
    pub(super) permitted: BTreeSet<u32>,
}

pub(super) struct Planner<'a> {
    pub(super) catalog: Arc<Catalog>,
    pub(super) session: Rc<SessionInfo>,
    pub(super) caches: &'a Caches,
    pub(super) store: &'a dyn Store,
}

impl RecentPlans {
    /// Forgets everything unless its context is current.
    pub(super) fn valid_for(&mut self, Planner { catalog, session, .. }: &Planner<'_>) -> &mut Self {
        let is_checked =
            self.checked.as_ref().is_some_and(|it| Arc::ptr_eq(&it.0, catalog) && Rc::ptr_eq(&it.1, session));
        let is_current = is_checked || self.context.as_ref().is_some_and(|it| it.is_current(catalog.version, session));
        if !is_current || self.bytes > RECENT_PLANS_BYTES_MAX {
            *self = RecentPlans { context: Some(PlanContext::new(catalog, session)), ..RecentPlans::default() };
        }
        if !is_checked {
            self.checked = Some((Arc::clone(catalog), Rc::clone(session)));
        }
        self
    }

    pub(super) fn step(&mut self, request: &Request, planner: &Planner<'_>) -> Result<Step> {
        let address = Arc::as_ptr(&request.sql);
        if let Some((.., step)) =
            self.valid_for(planner).steps.get(&address).filter(|(_, shapes, _)| *shapes == request.shapes)
        {
            return Ok(step.clone());
        }
        let step = planner.plan(request, None)?;
        if let Step::Run(prepared, _) = &step {
            self.bytes += prepared.bytes();
            self.steps.insert(address, (Arc::clone(&request.sql), request.shapes.clone(), step.clone()));
        }
        Ok(step)
    }
}

fn unplanned_step(kind: &StatementKind) -> Option<Step> {
    Some(match kind {
        StatementKind::Set { name, value, local } => {
            let value =
                if let SetValue::Values(values) = value { Some(join_setting_values(name, values)) } else { None };
            Step::Set { name: name.clone(), value, local: *local }
        }
        StatementKind::Reset(Some(name)) => Step::Set { name: name.clone(), value: None, local: false },
        StatementKind::Fetch(fetch) => Step::Fetch(fetch.clone()),
        StatementKind::Close(Some(name)) => Step::Close(name.clone()),
        _ => return None,
    })
}

/// Returns what a routine runs in place of SHOW, which only the session could execute.
fn equivalent_statement(statement: &Statement) -> Option<String> {
    let StatementKind::Show(name) = statement.kind() else { return None };
    Some(format!("SELECT pg_catalog.current_setting('{}')", name.replace('\'', "''")))
}

fn check_allowed_in_routine(statement: &Statement) -> Result<()> {
    use StatementKind as Kind;
    match statement.kind() {
        _ if statement.system_time().is_some() => Err(SqlError::unsupported("AS OF SYSTEM TIME in a routine")),
        _ if statement.standalone_command().is_some() => {
            Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, "a function cannot create or drop a database"))
        }
        Kind::Upkeep("VACUUM") => {
            Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, "VACUUM cannot be executed from a function"))
        }
        Kind::Query { .. }
        | Kind::Dml
        | Kind::Ddl
        | Kind::Explain
        | Kind::Lock
        | Kind::Upkeep(_)
        | Kind::Nothing(_)
        | Kind::SetConstraints { .. }
        | Kind::Unsupported(_) => Ok(()),
        _ => {
            let verb = statement.text().split_whitespace().next().unwrap_or_default().to_uppercase();
            Err(SqlError::unsupported(format!("{verb:.20} in a routine")))
        }
    }
}

impl Planner<'_> {
    /// Plans a request's statement, or one that was `parsed` from its text.
    pub(super) fn plan(&self, request: &Request, parsed: Option<&Statement>) -> Result<Step> {
        let variables = Variables {
            names: request.sql.names.clone(),
            shapes: request.shapes.clone(),
            conflict: request.conflict,
            body: request.body.clone(),
        };
        let key = parsed.is_none().then(|| PlanKey {
            variables: Some(variables.clone()),
            ..PlanKey::new(&request.sql.text, &self.catalog, &self.session, &[])
        });
        if let Some(prepared) =
            key.as_ref().and_then(|key| self.caches.cached_plan(key)).filter(|it| !it.has_outdated_statistics())
        {
            return self.admit(prepared);
        }
        let statement = parsed.cloned().map_or_else(|| parse_one(&request.sql.text), Ok)?;
        if let Some(step) = unplanned_step(statement.kind()) {
            return Ok(step);
        }
        let statement = equivalent_statement(&statement).map_or(Ok(statement), |query| parse_one(&query))?;
        if matches!(statement.kind(), StatementKind::Role(_)) {
            return Ok(Step::Role(Arc::new(statement)));
        }
        check_allowed_in_routine(&statement)?;
        let prepared = prepare_with_catalog(&statement, Arc::clone(&self.catalog), &self.session, &[], Some(variables));
        let prepared = Arc::new(prepared.or_else(|error| depend_on_whole_catalog(self.store).and(Err(error)))?);
        if let Some(key) = key.filter(|_| !matches!(prepared.action, Action::Ddl)) {
            self.caches.insert_plan(key, Arc::clone(&prepared));
        }
        self.admit(prepared)
    }

    fn admit(&self, prepared: Arc<Prepared>) -> Result<Step> {
        prepared.record_dependencies(self.store)?;
        prepared.check_privileges(self.store, &self.session)?;
        let columns =
            prepared.columns().map(|columns| columns.iter().map(|it| (it.name.clone(), it.ty.clone())).collect());
        Ok(Step::Run(prepared, columns))
    }
}
