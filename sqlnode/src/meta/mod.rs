//! The metadata in the schema `meta`: who has an account, with which devices, in which pools, and who is present.
//!
//! ```text
//!   schema                        the tables
//!   accounts, exchange_keys       people and their devices          sessions    logins and their tokens
//!   pools, membership, invites    members and their rights          presence    who is where, and was
//!   leases                        which node owns a pool's room     sweep       what has expired goes
//!   ledgers                       the members' own signed word on who belongs
//!   guests, links, webauthn       accounts for a while; mailboxes for linking a device; checking passkeys
//!   reports                       who is accused, who suspended
//!   kept                          saved messages, notices and announcements
//!   broadcasts                    who has a pool's turn to broadcast
//!   model, convert                the rows as values, and as they travel
//!   rights, secrets, validate     no database: who may do what, proofs and hashes, names and ids as clients send them
//!   passwords                     hashing them, a few at a time, in a fair order
//! ```
//!
//! Everything here runs inside somebody's transaction and decides nothing beyond it. The services and the rooms stand on it
//! side by side. They are the first users of our SQL: every row can be looked at with `psql`.

pub mod accounts;
pub mod broadcasts;
pub mod convert;
mod exchange_keys;
pub mod guests;
pub mod invites;
pub mod kept;
pub mod leases;
pub mod ledgers;
pub(crate) mod links;
pub mod membership;
pub mod model;
pub(crate) mod passwords;
pub mod pools;
pub mod presence;
pub mod reports;
pub mod rights;
pub mod schema;
pub mod secrets;
pub mod sessions;
pub mod sweep;
pub mod validate;
pub mod webauthn;

use tonic::metadata::MetadataMap;

use crate::database::{Database, DbError, Refusal, RefusalKind};
use model::Caller;

/// Who makes a call, by its `authorization: Bearer <access token, hex>`.
pub async fn caller(database: &Database, metadata: &MetadataMap) -> Result<Caller, DbError> {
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
