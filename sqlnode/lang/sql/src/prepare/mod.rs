//! The crate's main entry points: preparing and executing statements.
//!
//! [`prepare`] binds and plans a statement against the catalog that the transaction sees. Plans are cached by statement
//! text, so drivers that never prepare statements still avoid replanning. [`execute`] runs a plan, replanning first if
//! its context has changed. A transaction conflicts only with schema changes to the tables that its plans use, not to
//! the rest of the catalog.

mod cache;
mod context;
mod execution;
mod nested;
mod planning;
mod prepared;
mod roles;

pub use cache::Caches;
use cache::PlanKey;
use context::PlanContext;
use execution::{DiscardedRows, run_prepared};
pub use execution::{Outcome, check_deferred, execute, execute_with, execute_without_backfill};
pub(crate) use nested::with_read_only_routines;
pub use nested::{
    RoutineCursor, RoutineEffects, RoutineInput, SuspendedCall, run_deferred_triggers, take_routine_effects,
};
use planning::prepare_with_catalog;
pub use planning::{prepare, replan_if_stale};
use prepared::Action;
pub use prepared::Prepared;
pub use roles::{stored_role, use_privileges_of};
