//! Binds calls of user-defined routines, and the names that their statements can use.

mod body;
mod call;
mod cast;
mod operator;
mod overload;
mod postpone;
mod types;
mod usage;
mod variables;

pub use body::SharedBody;
pub use overload::{aggregate_function, choose_by_types};
pub(super) use postpone::{add_where_filters, postpone_volatile_calls};
pub use types::bind_variable_type;
pub(super) use usage::RoutineContext;
pub use usage::RoutineUsage;
pub use variables::{Shape, Variables};
