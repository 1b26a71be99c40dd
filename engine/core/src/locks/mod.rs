//! Row locks: who comes first at a key. They live in the leader's memory and go with it.
//!
//! ```text
//!   RowLocks            what one transaction holds, and what its statement wants
//!      │ steps
//!   Desk                at its node: sends until answered, tells the leader who is still there
//!      │ messages
//!   LockTable           at the leader: holders, queues, deadlocks
//! ```
//!
//! A commit is validated as ever. Beyond that it is refused if the locks that it relied on are lost, or if it writes what
//! another has locked. Why so: `docs/decisions/0017-row-locks.md`.

mod desk;
mod held;
mod table;

pub(crate) use desk::Desk;
pub use held::{AfterLocking, LockMark, Locked, Need, RowLocks};
pub(crate) use table::{LockTable, Owner};

/// Bytes of locks up to which a transaction locks what it merely writes: some 7,000 rows. The rest is only validated.
const IMPLIED_BYTES_MAX: usize = 1 << 20;
/// Bytes of locks of one transaction: some 58,000 rows.
const TRANSACTION_BYTES_MAX: usize = 8 << 20;
/// Bytes of locks, held and wanted, at the leader.
const TABLE_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 64 << 20 };
/// Transactions with locks, at a node and at the leader.
const OWNERS_MAX: usize = 20_000;
/// Locks in a list.
const LISTED_MAX: usize = 10_000;
/// Locked keys that are looked at to tell somebody who skipped one what else to skip.
const HINTS_MAX: usize = 256;
/// Ticks between a node's words about its transactions.
const BEAT_TICKS: u64 = 5;
/// Ticks after which an unanswered call is sent again.
const RESEND_TICKS: u64 = 10;
/// Ticks without a word after which the leader frees a transaction's locks; and without a leader, after which a call fails.
const SILENCE_TICKS: u64 = 80;
