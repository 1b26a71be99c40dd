//! Optimistic transactions: reads and buffered writes over a view, and the leader's commit validation.

mod gaps;
mod reads;
mod spill;
mod staged_window;
mod transaction;
mod validate;
mod validate_publish;
mod window;

pub(crate) use reads::index_prefix;
pub(crate) use spill::SpilledScan;
pub use spill::{ScratchMap, SpillFile, SpillSpace};
pub use transaction::{Savepoint, Transaction, TransactionScan};
pub(crate) use validate::{ValidationResult, build_validation_lookup, validate, validate_against_proposals};
pub(crate) use validate_publish::{fit_in_publish, validate_publish};
pub(crate) use window::ValidationWindow;
