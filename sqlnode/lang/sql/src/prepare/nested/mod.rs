//! Runs the statements of routines inside the client's statement.
//!
//! To the session they are all one statement: they share its snapshot, its requests for row locks and its sequence
//! values, and run again when it does. So their effects outside the store are collected, and only the last run counts.

mod cursors;
mod entry;
mod exchange;
mod executor;
mod host;
mod plans;
mod role_statement;
mod settings;
mod shared_store;
mod state;

pub use cursors::RoutineCursor;
pub use entry::run_deferred_triggers;
pub(super) use entry::run_with_routines;
pub(crate) use entry::with_read_only_routines;
pub use exchange::{RoutineEffects, RoutineInput, SuspendedCall, take_routine_effects};
