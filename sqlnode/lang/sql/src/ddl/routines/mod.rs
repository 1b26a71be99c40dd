//! Creates, alters and drops routines and triggers.

mod aggregate;
mod alter;
mod attributes;
mod body;
mod cast;
mod create;
mod dependents;
mod operator;
mod pin;
mod trigger;

pub(super) use dependents::find_routine_dependent;
pub(super) use pin::pin_older_bodies;
pub(super) use trigger::forget_modes_of_former_partitions;
