//! The state that all routine calls of one client statement share.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::Catalog;
use rockpool_catalog::session::{SessionInfo, SessionRoles};
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, SqlState};

use super::cursors::Cursors;
use super::plans::RecentPlans;
use super::settings::NestedSession;
use crate::prepare::Caches;
use crate::routines::SavedFrame;

/// Maximum number of routines and triggers that are running at once.
const CALL_DEPTH_MAX: usize = 500;

pub(super) struct CallState<'a> {
    /// Holds the sequence values, row ids and memory of the client's statement. It runs no plan itself.
    pub(super) root: &'a Runtime<'a>,
    pub(super) caches: Caches,
    /// The catalog after the routines' own schema changes.
    pub(super) catalog: RefCell<Arc<Catalog>>,
    pub(super) session: RefCell<NestedSession>,
    /// A session and its last copy for another role, which would otherwise be made again for each row.
    pub(super) owner_session: RefCell<Option<(Rc<SessionInfo>, Rc<SessionInfo>)>>,
    pub(super) plans: RefCell<RecentPlans>,
    pub(super) cursors: RefCell<Cursors>,
    /// The normalized texts of the schema changes so far.
    pub(super) schema_changes: RefCell<Vec<String>>,
    /// False at commit, when nothing can run again to get reserved sequence values.
    pub(super) can_rerun: bool,
    pub(super) suspended: Cell<Option<SavedFrame>>,
    /// True while a schema change runs, whose functions must not start another.
    pub(super) in_schema_change: Cell<bool>,
    /// The session's own roles, once a routine has switched them.
    pub(super) original_roles: OnceCell<Arc<SessionRoles>>,
    pub(super) trigger_depth: Cell<usize>,
    call_depth: Cell<usize>,
    statements: Cell<u64>,
}

impl<'a> CallState<'a> {
    pub(super) fn new(root: &'a Runtime<'a>, catalog: &Arc<Catalog>, caches: Caches, can_rerun: bool) -> Self {
        let (session, plans, cursors, schema_changes, trigger_depth, call_depth, statements) = Default::default();
        let catalog = RefCell::new(Arc::clone(catalog));
        CallState {
            root,
            caches,
            catalog,
            session,
            plans,
            cursors,
            schema_changes,
            can_rerun,
            owner_session: RefCell::default(),
            suspended: Cell::new(None),
            in_schema_change: Cell::new(false),
            original_roles: OnceCell::new(),
            trigger_depth,
            call_depth,
            statements,
        }
    }

    pub(super) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.borrow())
    }

    /// Numbers the nested statements from 1, which gives each its own random numbers.
    pub(super) fn next_statement_number(&self) -> u64 {
        self.statements.set(self.statements.get() + 1);
        self.statements.get()
    }

    pub(super) fn skip_statement_numbers(&self) {
        self.statements.set(u64::MAX / 2);
    }

    /// Calls `run` one level deeper.
    pub(super) fn nested<T>(&self, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let depth = self.call_depth.get();
        if depth >= CALL_DEPTH_MAX {
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_hint(format!("Routines and triggers may be nested at most {CALL_DEPTH_MAX} levels deep.")));
        }
        rockpool_budget::check()?;
        self.call_depth.set(depth + 1);
        let result = rockpool_budget::with_large_stack(run);
        self.call_depth.set(depth);
        result
    }
}
