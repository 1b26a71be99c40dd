//! The evaluation environment of a statement, shared by the binder, the optimizer and the executor.
//!
//! ```text
//!   runtime       session, parameters, time, randomness, memory
//!   names         lookups between names and OIDs
//!   params        parameters that are decoded when the statement runs
//!   roles         the checks of SET ROLE
//!   definition    indexes, constraints and expressions rendered as SQL
//!   result_cache  cached subquery results and materialized rows
//!   row_table     hash tables keyed by rows
//!   empty_store   the empty store used for constant folding
//! ```

mod definition;
mod empty_store;
mod names;
mod params;
mod partitions;
mod result_cache;
mod roles;
mod routine_host;
mod routine_text;
mod row_table;
mod runtime;
mod sizes;

pub(crate) use definition::Definitions;
pub(crate) use empty_store::EmptyStore;
pub(crate) use names::{name_resolver, text_context};
pub(crate) use params::decode_params;
pub use params::undecoded_param;
pub(crate) use result_cache::{MaterializeState, MaterializedRows, MemoCache, SubqueryResult};
pub(crate) use roles::{check_switched_roles, is_role_setting};
pub(crate) use routine_host::{RoutineHost, TriggerCall};
pub(crate) use routine_text::routine_signature;
pub(crate) use row_table::RowTable;
pub use runtime::row_bytes;
pub(crate) use runtime::{Context, Runtime, large_value_bytes, value_memory_bytes};
