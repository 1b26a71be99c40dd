//! The pool's signed membership ledger on this device, and the message keys that follow from it.
//!
//! ```text
//!   the cluster (`requests`) -.                                 .--> the member list (`members`)
//!   links (`gossip`) ---------+--> validated commits (`group`) -+
//!   this device's commands ---'                                 '--> MLS --> the epoch's key --> the message log
//! ```
//!
//! `state` combines these, and decides when to write a commit and when entries may be sent.

mod barred;
mod gossip;
mod group;
mod leaves;
mod members;
mod requests;
mod state;

pub(crate) use self::group::CommitEffects;
pub use self::group::{MLS as MLS_STATE_RECORD, Secrets};
pub(crate) use self::state::{LedgerContext, LedgerState, REMOVAL_RETRY_AFTER};
