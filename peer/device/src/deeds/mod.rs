//! What people do that takes several calls, or the cluster and the home together. The command line and the desk both do it here.
//!
//! ```text
//!   account   signing up, guests who stay, devices      settings   what a pool's owners decide
//!   pools     the list, members, roles, invites         reports    who is accused, by whose signature
//!   saved     the account's saved messages
//! ```
//!
//! Nothing here asks or prints. Who has changed a ledger sends the open pool a [`Reload`](crate::api::Request::Reload).

pub mod account;
pub mod pools;
pub mod reports;
pub mod saved;
pub mod settings;

use crate::api::{ApiError, ErrorCode};

/// Is told what went wrong without undoing the deed. The sentence may contain what others wrote.
pub type Warn<'a> = &'a (dyn Fn(String) + Sync);

/// A whole id from its hex.
pub fn id_from<Id: for<'a> TryFrom<&'a [u8]>>(text: &str) -> Result<Id, ApiError> {
    let id = hex::decode(text).ok().and_then(|bytes| Id::try_from(&bytes).ok());
    id.ok_or_else(|| ApiError::new(ErrorCode::Invalid, format!("{text:.64} is not a whole id")))
}

/// One of the cluster's times, in milliseconds.
pub(crate) fn ms(us: i64) -> u64 {
    u64::try_from(us / 1_000).unwrap_or_default()
}
