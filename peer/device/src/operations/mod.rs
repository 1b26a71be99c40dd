//! User operations that need several RPCs, or both the cluster and the home. Shared by the CLI and the API server.
//!
//! ```text
//!   account   sign-up, guest upgrade, devices           settings   pool settings
//!   pools     pool list, members, roles, invites        reports    filing and verifying reports
//!   saved     the account's saved messages                resume     a pool after a restore of the cluster
//!   mailbox   a pool's mailbox, and unread counts       relay      a pool's refusal of relay servers
//!   pool_changes, pool_log   renaming and deleting a pool; who joined and left
//!   pictures, jpeg           pictures of accounts and pools
//!   export, device_names     an account's data as JSON; numbering equal device names
//! ```
//!
//! Nothing here prompts or prints. After changing a ledger, the caller sends the open pool a
//! [`Reload`](crate::api::Request::Reload).

pub mod account;
pub mod device_names;
pub mod export;
pub mod invites;
mod jpeg;
pub mod mailbox;
pub mod pictures;
pub mod pool_changes;
pub mod pool_log;
pub mod pools;
#[doc(hidden)]
pub mod relay;
pub mod reports;
pub mod resume;
pub mod saved;
pub mod settings;

use crate::api::{ApiError, ErrorCode, WarningView};

#[doc(hidden)]
pub use crate::aliases::operations::*;

/// A callback for non-fatal problems during an operation. The message may contain untrusted text.
pub type Warn<'a> = &'a (dyn Fn(String) + Sync);

/// Like [`Warn`], but with each warning's remedy.
pub(crate) type WarnWithRemedy<'a> = &'a (dyn Fn(WarningView) + Sync);

/// Parses a full id from hex.
pub fn parse_id<Id: for<'a> TryFrom<&'a [u8]>>(text: &str) -> Result<Id, ApiError> {
    let id = hex::decode(text).ok().and_then(|bytes| Id::try_from(&bytes).ok());
    id.ok_or_else(|| ApiError::new(ErrorCode::Invalid, format!("{text:.64} is not a full id")))
}

/// Converts a cluster timestamp from microseconds to milliseconds.
pub(crate) fn micros_to_ms(us: i64) -> u64 {
    u64::try_from(us / 1_000).unwrap_or_default()
}
