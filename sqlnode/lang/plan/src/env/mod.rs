//! The evaluation environment of a statement, shared by the binder, the optimizer and the executor.
//!
//! ```text
//!   runtime       session, parameters, time, randomness, memory
//!   settings      the settings that functions read and change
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
mod owner;
mod params;
mod partitions;
mod result_cache;
mod roles;
mod routine_host;
mod routine_text;
mod row_table;
mod runtime;
mod settings;
mod sizes;

pub use definition::Definitions;
pub use empty_store::EmptyStore;
pub use names::{name_resolver, text_context};
pub use owner::{OwnerGuard, TableOwner};
pub use params::decode_params;
pub use params::undecoded_param;
pub use result_cache::{MaterializeState, MaterializedRows, MemoCache, SharedIterations, SubqueryResult};
pub use roles::{check_switched_roles, is_role_setting};
pub use routine_host::{RoutineHost, TriggerCall};
pub use routine_text::routine_signature;
pub use row_table::RowTable;
pub use runtime::row_bytes;
pub use runtime::{Context, Runtime, large_value_bytes, value_memory_bytes};
