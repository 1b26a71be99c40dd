//! Creates, alters and drops routines and triggers.

mod aggregate;
mod alter;
mod body;
mod create;
mod dependents;
mod trigger;

pub(super) use dependents::find_routine_dependent;
pub(super) use trigger::forget_modes_of_former_partitions;
