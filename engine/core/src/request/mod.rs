//! What the engine is asked for, and why it may refuse: the words that codec, state, transactions and the machine share.

mod commit;
mod locks;
mod membership;
mod refusal;
mod timestamp;

pub(crate) use commit::write_bytes;
pub use commit::{CommitRequest, ReadSet, Span, TxnId};
pub(crate) use locks::lock_bytes;
pub use locks::{
    IfLocked, ListedLock, LockCall, LockDenial, LockGrant, LockOutcome, LockRequest, LockStrength, LockTicket, LockWant,
};
pub use membership::MembershipChange;
pub use refusal::Refusal;
pub use timestamp::Timestamp;
