//! The operator's invites, which allow a sign-up and lead to no pool. The first account of a cluster needs one.
//!
//! A restore ends them, because it would give back the uses that were made since the backup.

use rockpool_types::Value;

use super::restore;
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.sign_up_invites (
        ticket_hash bytea PRIMARY KEY,
        restore_id uuid NOT NULL,
        uses_left bigint NOT NULL,
        expires_at timestamptz NOT NULL
    )"];

/// Starts the ticket of such an invite, where a pool's has its random id.
const TICKET_PREFIX: &[u8; 8] = b"sign-up:";

pub(crate) fn is_ticket(ticket: &[u8; 32]) -> bool {
    ticket.starts_with(TICKET_PREFIX)
}

/// Stores an invite, and returns its ticket.
pub fn create(tx: &mut Tx<'_>, random: [u8; 32], uses: u32, expires_us: i64) -> Result<[u8; 32], DbError> {
    let mut ticket = random;
    ticket[..TICKET_PREFIX.len()].copy_from_slice(TICKET_PREFIX);
    let expired = time(tx.expiry_us());
    tx.execute("DELETE FROM meta.sign_up_invites WHERE uses_left = 0 OR expires_at <= $1", &[expired])?;
    let row = [hash(&ticket), uuid(&restore::latest_id(tx)?), count(uses.into()), time(expires_us)];
    let sql =
        "INSERT INTO meta.sign_up_invites (ticket_hash, restore_id, uses_left, expires_at) VALUES ($1, $2, $3, $4)";
    tx.execute(sql, &row).map(|_| ticket)
}

pub fn end_all(tx: &mut Tx<'_>) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.sign_up_invites", &[]).map(drop)
}

pub(crate) fn must_be_open(tx: &mut Tx<'_>, ticket: &[u8; 32]) -> Result<(), DbError> {
    let sql = "SELECT uses_left FROM meta.sign_up_invites \
               WHERE ticket_hash = $1 AND restore_id = $2 AND uses_left > 0 AND expires_at > $3";
    let params = [hash(ticket), uuid(&restore::latest_id(tx)?), time(tx.now_us())];
    let text = "This invite is used up, has expired or was ended. Ask whoever runs this cluster, or somebody in a pool, for a new one.";
    tx.query_opt(sql, &params)?.map(drop).ok_or_else(|| Refusal::new(RefusalKind::FailedPrecondition, text).into())
}

pub(crate) fn use_once(tx: &mut Tx<'_>, ticket: &[u8; 32]) -> Result<(), DbError> {
    must_be_open(tx, ticket)?;
    tx.execute("UPDATE meta.sign_up_invites SET uses_left = uses_left - 1 WHERE ticket_hash = $1", &[hash(ticket)])
        .map(drop)
}

fn hash(ticket: &[u8; 32]) -> Value {
    Value::bytes(blake3::derive_key("rockpool 2026 sign-up invite v1", ticket))
}
