//! Identity and pool membership, established by signatures alone.
//!
//! ```text
//!   pool's id  <--hash--  founder's account key --signs--> device --signs--> invite's key --signs--> next account's key ...
//! ```
//!
//! A pool's [`Ledger`] is a hash chain of [`Commit`]s, each holding one member's [`Action`]. Anyone who knows the pool id
//! can verify the chain from its start, so the cluster cannot add members. The cluster is the [`Sequencer`]: it orders
//! the commits and signs that order. If it shows two devices different orders, their two [`Head`]s prove the fork.
//!
//! Devices and nodes apply the same rules. This crate does no encryption (see `rockpool-seal`) and uses no clock or
//! RNG.

mod account;
mod action;
mod aliases;
mod commit;
mod convert;
mod fingerprint;
mod handback;
pub mod identity;
mod invite;
mod ledger;
pub mod mailbox;
mod report;
mod sequencer;
mod strikes;
mod violation;

pub use account::{AccountKey, AccountKeys, has_ledger};
pub use action::{Action, EntryPin, InviteId, Motion, Rekey, Role, Rules};
pub use action::{ListedDevice, ListedPerson, Upgrade};
pub use aliases::*;
pub use commit::{Author, Commit, Head};
pub use fingerprint::Fingerprint;
pub use handback::{Handback, handback_page};
pub use identity::{DeviceKeys, DevicePublicKey};
pub use invite::InviteKey;
pub use ledger::{Announcement, Ledger, LedgerChange, LedgerTime, Outcome, Person, Proposal, Rename};
pub use report::{Misbehaviour, Report, ReportError, header_hash};
pub use sequencer::{LedgerReply, LedgerRequest, Sequencer};
pub use strikes::{FiledReport, Strikes};
pub use violation::RuleViolation;
