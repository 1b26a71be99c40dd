//! The operator's view of accounts and pools: listing, suspending, deleting, ending sessions and setting quotas.
//!
//! A change ends the affected presences in the tables. Each pool's coordinator notices that by its next heartbeat, on
//! whichever node it runs, and the device is told the reason when it reconnects.

mod accounts;
mod common;
mod pools;

pub use accounts::{change_account, list_accounts, show_account};
pub use pools::{change_pool, list_pools, show_pool};
