//! Transactions: reading and writing over a view, and what the leader checks before it commits.

mod reads;
mod transaction;
mod validate;
mod window;

pub(crate) use reads::region;
pub use transaction::{Savepoint, Transaction, TransactionScan};
pub(crate) use validate::{Verdict, against_proposals, lookup_for, validate};
pub(crate) use window::Window;
