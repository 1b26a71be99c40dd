//! Binds calls of user-defined routines, and the names that their statements can use.

mod call;
mod overload;
mod postpone;
mod types;
mod usage;
mod variables;

pub(crate) use overload::{aggregate_function, choose_by_types};
pub(super) use postpone::{add_where_filters, postpone_volatile_calls};
pub(crate) use types::bind_variable_type;
pub(super) use usage::RoutineContext;
pub(crate) use usage::RoutineUsage;
pub(crate) use variables::{Shape, Variables};
