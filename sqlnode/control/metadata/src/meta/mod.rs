//! The metadata in the SQL schema `meta`: accounts, devices, pools and presence.
//!
//! ```text
//!   schema                        tables and migrations
//!   background_migrations         changes of large tables, which run while the node serves
//!   accounts, exchange_keys       accounts and their devices          sessions    logins and their tokens
//!   pools, membership, invites    members and their roles             presence    current and past connections
//!   leases                        the owner of a pool's coordinator   sweep       deletes expired rows
//!   pool_changes                  the pools that each owner must read again
//!   ledgers                       the members' signed record of membership
//!   guests, links, webauthn       temporary accounts; mailboxes for linking a device; passkey verification
//!   pictures, pool_names          pictures of accounts and pools; the current names of renamed pools
//!   reports                       abuse reports and suspensions
//!   restrictions                  the operator's suspensions and quotas
//!   policy, sign_up_rule, sign_up_invites    the operator's defaults, and who may create an account
//!   unlinked_devices, secret_generations, passkeys    what a device's revocation ends or rotates
//!   stored_messages               saved messages, notices and announcements
//!   retractions, held_retractions deletes a retracted message's copies, at once or when a restored pool's wait ends
//!   mailbox, push_subscriptions   encrypted entries for absent devices, and the browsers to wake for them
//!   parcels                       the records of the files and history that wait in mailboxes
//!   mailbox_usage                 the mailboxes' sizes, for the quotas that span pools
//!   orphans                       deletes rows that a node of an earlier release left behind
//!   pinned_authorities            which devices have followed a rotation of the cluster's CA
//!   broadcasts                    the lease on a pool's broadcast
//!   restore, recovery_wait        the mark that a restore leaves; a pool's wait for its devices after one
//!   returned_commits, returned_accounts, session_tickets, resumed_sessions   rebuilding what a restore has lost
//!   model, convert                rows as Rust values, and their protobuf forms
//!   rights, secrets, validate     no database: permission rules, proofs and hashes, input validation
//!   passwords                     password hashing, with limited concurrency and fair queueing
//!   compat                        support for the devices, pools and tables of earlier releases
//! ```
//!
//! The queries run inside the caller's transaction and have no effects outside it. Both the services and the
//! coordinators use them. They use the cluster's own SQL, so every row can be inspected with `psql`.

pub(crate) mod account_wait;
pub mod accounts;
pub mod audit;
pub mod background_migrations;
pub mod broadcasts;
pub(crate) mod compat;
pub mod convert;
mod exchange_keys;
pub mod guests;
pub(crate) mod held_retractions;
pub mod invites;
pub mod leases;
pub mod ledgers;
pub(crate) mod links;
pub(crate) mod mailbox;
pub(crate) mod mailbox_usage;
pub mod membership;
pub mod model;
mod orphans;
pub(crate) mod parcels;
pub(crate) mod passkeys;
pub(crate) mod passwords;
pub(crate) mod pictures;
pub mod pinned_authorities;
#[doc(hidden)]
pub mod policy;
pub(crate) mod pool_changes;
pub(crate) mod pool_names;
pub mod pools;
pub mod presence;
pub(crate) mod push_subscriptions;
pub(crate) mod recovery_keys;
pub(crate) mod recovery_wait;
pub mod reports;
pub mod restore;
pub(crate) mod restrictions;
pub(crate) mod resumed_sessions;
pub(crate) mod retractions;
pub(crate) mod returned_accounts;
pub(crate) mod returned_commits;
pub mod rights;
pub mod schema;
pub(crate) mod secret_generations;
pub mod secrets;
pub(crate) mod session_tickets;
pub mod sessions;
#[doc(hidden)]
pub mod sign_up_invites;
#[doc(hidden)]
pub mod sign_up_rule;
pub mod stored_messages;
pub mod sweep;
pub(crate) mod unlinked_devices;
pub mod validate;
pub mod webauthn;
mod words;

use tonic::metadata::MetadataMap;

use crate::database::{Backend, DbError, Refusal, RefusalKind};
use model::Caller;

#[doc(hidden)]
pub use crate::aliases::meta::*;

/// Authenticates a call by its `authorization: Bearer <access token, hex>` header.
pub async fn caller(database: &dyn Backend, metadata: &MetadataMap) -> Result<Caller, DbError> {
    let header = metadata.get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|header| {
        let (scheme, token) = header.split_once(' ')?;
        let mut bytes = [0; 32];
        (scheme.eq_ignore_ascii_case("bearer") && hex::decode_to_slice(token.trim(), &mut bytes).is_ok())
            .then_some(bytes)
    });
    let Some(token) = token else {
        let text =
            "This call needs `authorization: Bearer` and an access token of 64 hexadecimal digits. Log in first.";
        return Err(Refusal::new(RefusalKind::Unauthenticated, text).into());
    };
    database.transaction(|tx| sessions::caller(tx, &token)).await
}
