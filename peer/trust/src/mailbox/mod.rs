//! The cluster's side of a pool's mailbox: which encrypted entries and keys it holds, for whom and for how long.
//!
//! ```text
//!   ann's chain     1 2 3 [4 5 6]        the held range: it has no gaps, since a reader can only extend its copy
//!   bob has 3, cid has 5                 4 is deleted once bob reports it
//!   dan joins with none                  ann is asked for 3, 2, 1, and for the keys that dan may have
//! ```
//!
//! Nodes and the simulator run these rules in one transaction, over a [`MailboxStore`]. Readers verify every entry and key
//! themselves, so the checks here only protect the cluster's disks, and keep plaintext off them.

mod chain;
mod exchange;
mod keys;
mod moderation;
#[doc(hidden)]
pub mod parcels;
mod store;
mod unread;

pub use exchange::{ExchangeOutcome, PoolMailbox, discard_late, head_tag, retract, retract_entry};
#[doc(hidden)]
pub use keys::LATER_EPOCHS;
pub use store::{MailboxError, MailboxStore};
