//! Pessimistic row and table locks. They exist only in the leader's memory and are lost when leadership changes.
//!
//! ```text
//!   RowLocks            the locks that one transaction holds and its statement needs
//!      │ steps
//!   LockClient          on the transaction's node: resends calls, sends heartbeats for live owners
//!      │ messages
//!   LockTable           on the leader: holders, wait queues, deadlock detection
//!      │ answers
//!   HeldAnswers         on the leader: holds them back until its leadership is confirmed
//! ```
//!
//! Commits are still validated as usual. In addition, a commit is rejected if the locks it relied on were lost, or if
//! it writes a key that another transaction has locked. See `docs/decisions/0017-row-locks.md` for the reasons.

mod answers;
mod client;
mod mode;
mod row_locks;
mod table;

pub(crate) use answers::HeldAnswers;
pub(crate) use client::LockClient;
pub use row_locks::{LockMark, LockNeed, LockStatus, LockingResult, RowLocks};
pub(crate) use table::{Forbidden, LockOwnerId, LockTable};

/// The limit on the memory of the locks that a transaction takes implicitly for its writes: enough for about 7,000
/// rows. Further writes take no lock and are only validated at commit.
const IMPLICIT_LOCK_BYTES_MAX: usize = 1 << 20;
/// The limit on the memory of one transaction's locks: enough for about 58,000 rows.
const TRANSACTION_BYTES_MAX: usize = 8 << 20;
/// The limit on the memory of all held and requested locks at the leader, in bytes.
const TABLE_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 64 << 20 };
/// The maximum number of transactions with locks, per node and at the leader.
const OWNERS_MAX: usize = 20_000;
/// The maximum number of locks in a listing.
const LISTED_LOCKS_MAX: usize = 10_000;
/// How many nearby locked keys are examined to tell a `SKIP LOCKED` request what else to skip.
const SKIP_HINTS_MAX: usize = 256;
/// Ticks between a node's heartbeats for its lock owners.
const HEARTBEAT_TICKS: u64 = 5;
/// Ticks after which an unanswered lock call is resent.
const RESEND_TICKS: u64 = 10;
/// Ticks without a heartbeat after which the leader frees a transaction's locks. A lock call also fails after this long
/// without a leader.
const OWNER_TIMEOUT_TICKS: u64 = 80;
