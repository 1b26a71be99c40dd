//! Fires triggers, and changes rows one at a time for the statements that have them.

mod deferred;
mod queue;
mod row_by_row;

pub use deferred::fire_deferred_triggers;
pub use deferred::reject_pending_triggers;
pub(super) use queue::{RowChange, TriggerQueue, require_unchanged};
pub use queue::{fire_truncate_triggers, row_value};
pub(super) use row_by_row::apply_row_by_row;
