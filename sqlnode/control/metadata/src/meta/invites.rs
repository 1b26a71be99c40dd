//! Pool invites: a 16-byte id and a 16-byte secret, which is stored as a hash and compared in constant time.
//!
//! An invite is valid until it expires, is used up or is revoked, and only while its creator is a member with a role
//! that may invite. A revoked invite has no uses left, and is retained for a while like any used-up one.

use rockpool_proto::limits::POOL_OPEN_INVITES_MAX;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;

use super::accounts::{account_columns, account_from_row, is_active};
use super::model::{Invite, Role};
use super::pools::settings;
use super::secrets;
use super::words::Word;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};

#[doc(hidden)]
pub use crate::aliases::invites::*;

/// How long an expired invite is retained, so that a late user is told that it expired.
const EXPIRED_INVITE_RETENTION_US: i64 = 30 * 24 * 60 * 60 * 1_000_000;
/// Maximum number of unusable invites retained per pool.
const SPENT_RETAINED_MAX: usize = 256;
/// Maximum number of unusable invites deleted when a new one is created.
const PURGED_PER_CREATE_MAX: usize = 64;

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.invite_devices (invite_id uuid PRIMARY KEY, device_id uuid NOT NULL)",
    "CREATE INDEX IF NOT EXISTS invite_devices_by_device ON meta.invite_devices (device_id)",
];

/// A new invite, including its secret.
pub struct NewInvite {
    /// The public part of the invite.
    pub id: [u8; 16],
    /// The secret part, which proves that its holder was invited.
    pub secret: [u8; 16],
    /// Maximum number of times that the invite can be used.
    pub uses: u32,
    /// How long the invite is valid.
    pub ttl_us: i64,
}

/// Stores a new invite, and returns its expiry time.
pub fn insert(tx: &mut Tx<'_>, pool: PoolId, by: AccountId, invite: &NewInvite) -> Result<i64, DbError> {
    let now_us = tx.now_us();
    if count_usable_and_prune(tx, pool, now_us)? >= POOL_OPEN_INVITES_MAX {
        let text = format!(
            "This pool has {POOL_OPEN_INVITES_MAX} open invites, which is the most. End some, or let them expire."
        );
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    let expires_us = now_us.saturating_add(invite.ttl_us);
    tx.execute(
        "INSERT INTO meta.invites (invite_id, pool_id, secret_hash, created_by, created_at, expires_at, \
         uses_allowed, uses_left) VALUES ($1, $2, $3, $4, $5, $6, $7, $7)",
        &[
            uuid(&invite.id),
            uuid(pool.as_bytes()),
            Value::bytes(secrets::invite_hash(&invite.secret)),
            uuid(by.as_bytes()),
            time(now_us),
            time(expires_us),
            Value::Int4(i32::try_from(invite.uses).unwrap_or(i32::MAX)),
        ],
    )?;
    Ok(expires_us)
}

fn made_on(tx: &mut Tx<'_>, device: DeviceId) -> Result<Vec<[u8; 16]>, DbError> {
    let rows = tx.query("SELECT invite_id FROM meta.invite_devices WHERE device_id = $1", &[uuid(&device.0)])?;
    rows.iter().map(|row| row.uuid(0)).collect()
}

/// Records which device made an invite, and forgets its invites that are gone.
pub(crate) fn record_device(tx: &mut Tx<'_>, invite: &[u8; 16], device: DeviceId) -> Result<(), DbError> {
    for old in made_on(tx, device)? {
        if tx.query_opt("SELECT pool_id FROM meta.invites WHERE invite_id = $1", &[uuid(&old)])?.is_none() {
            tx.execute("DELETE FROM meta.invite_devices WHERE invite_id = $1", &[uuid(&old)])?;
        }
    }
    let sql = "INSERT INTO meta.invite_devices (device_id, invite_id) VALUES ($1, $2)";
    tx.execute(sql, &[uuid(&device.0), uuid(invite)]).map(drop)
}

pub(crate) fn end_those_of(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    made_on(tx, device)?.iter().try_for_each(|invite| end(tx, invite))
}

/// Refuses to complete a join whose invite a device made that was revoked since. The ledger would accept it.
pub(crate) fn must_have_valid_device(tx: &mut Tx<'_>, invite: &[u8; 16]) -> Result<(), DbError> {
    let row = tx.query_opt("SELECT device_id FROM meta.invite_devices WHERE invite_id = $1", &[uuid(invite)])?;
    let Some(row) = row else { return Ok(()) };
    let device = super::accounts::device(tx, DeviceId(row.uuid(0)?))?;
    device.filter(|it| it.revoked_at_us.is_none()).map(drop).ok_or_else(unknown_invite_error)
}

/// Counts a pool's usable invites. Also deletes unusable ones that are too old or too many, oldest first.
fn count_usable_and_prune(tx: &mut Tx<'_>, pool: PoolId, now_us: i64) -> Result<usize, DbError> {
    let rows = tx.query(
        "SELECT invite_id, uses_left, expires_at FROM meta.invites WHERE pool_id = $1 ORDER BY expires_at DESC",
        &[uuid(pool.as_bytes())],
    )?;
    let expiry_us = tx.expiry_us();
    let (mut open, mut spent) = (0, Vec::new());
    for row in &rows {
        let expires_us = row.time_us(2)?;
        if row.count(1)? > 0 && expires_us > now_us {
            open += 1;
        } else if row.count(1)? == 0 || expires_us <= expiry_us {
            spent.push((row.uuid(0)?, expires_us));
        }
    }
    let old = |expires_us: i64| expires_us < expiry_us.saturating_sub(EXPIRED_INVITE_RETENTION_US);
    let cleared = spent.iter().enumerate().rev();
    let cleared = cleared.filter(|(newer, (_, expires_us))| *newer >= SPENT_RETAINED_MAX || old(*expires_us));
    for (_, (id, _)) in cleared.take(PURGED_PER_CREATE_MAX) {
        tx.execute("DELETE FROM meta.invites WHERE invite_id = $1", &[uuid(id)])?;
    }
    Ok(open)
}

/// An invite whose secret has been verified. It may still be expired or used up.
pub struct VerifiedInvite {
    id: [u8; 16],
    /// The pool that the invite is for.
    pub pool: PoolId,
    created_us: i64,
    expires_us: i64,
    uses_left: u64,
    is_creator_active: bool,
}

fn unknown_invite_error() -> DbError {
    let text = "This invite is not known, or has been used up. Check that it is complete, or ask for a new one.";
    Refusal::new(RefusalKind::NotFound, text).into()
}

/// Looks up an invite by its id, and verifies its secret.
pub fn find(tx: &mut Tx<'_>, invite: &[u8; 32]) -> Result<VerifiedInvite, DbError> {
    if super::sign_up_invites::is_ticket(invite) {
        let text = "This invite is for creating an account, and leads to no pool. Sign up with it, then create a pool.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    let (mut id, mut secret) = ([0; 16], [0; 16]);
    id.copy_from_slice(&invite[..16]);
    secret.copy_from_slice(&invite[16..]);
    let row = tx.query_opt(
        "SELECT pool_id, secret_hash, expires_at, uses_left, created_at, created_by FROM meta.invites WHERE invite_id = $1",
        &[uuid(&id)],
    )?;
    let row = row.ok_or_else(unknown_invite_error)?;
    if !secrets::constant_time_eq(row.bytes(1)?, &secrets::invite_hash(&secret)) {
        return Err(unknown_invite_error());
    }
    Ok(VerifiedInvite {
        id,
        pool: PoolId(row.uuid(0)?),
        expires_us: row.time_us(2)?,
        uses_left: row.count(3)?,
        created_us: row.time_us(4)?,
        is_creator_active: is_active(tx, AccountId(row.uuid(5)?))?,
    })
}

/// Refuses an invite that has expired or is used up, or whose creator is suspended.
pub fn must_be_open(tx: &Tx<'_>, invite: &VerifiedInvite) -> Result<(), DbError> {
    if invite.expires_us <= tx.now_us() {
        let text = "This invite has expired. Ask a member of the pool for a new one.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    if invite.uses_left == 0 {
        return Err(unknown_invite_error());
    }
    if !invite.is_creator_active {
        let text = "Whoever made this invite can't invite at present. Ask another member of the pool for one.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    Ok(())
}

/// Refuses an invite created before the account left the pool, since the account may have saved the invite as a member.
/// This also applies to voluntary leavers, or members would leave just before being removed.
pub fn must_postdate_departure(tx: &mut Tx<'_>, invite: &VerifiedInvite, account: AccountId) -> Result<(), DbError> {
    let sql = "SELECT 1 FROM meta.former_members WHERE pool_id = $1 AND account_id = $2 AND left_at > $3";
    if tx.query_opt(sql, &[uuid(invite.pool.as_bytes()), uuid(account.as_bytes()), time(invite.created_us)])?.is_some()
    {
        let text = "This invite is from before you left the pool or were removed. Ask a member for a new one.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    Ok(())
}

/// Consumes one use of an invite.
pub fn count_use(tx: &mut Tx<'_>, invite: &VerifiedInvite) -> Result<(), DbError> {
    tx.execute("UPDATE meta.invites SET uses_left = uses_left - 1 WHERE invite_id = $1", &[uuid(&invite.id)])?;
    Ok(())
}

/// Lists a pool's usable invites, earliest expiry first.
pub fn open(tx: &mut Tx<'_>, pool: PoolId) -> Result<Vec<Invite>, DbError> {
    let now_us = tx.now_us();
    let sql = concat!(
        "SELECT ",
        account_columns!(),
        ", i.invite_id, i.created_at, i.expires_at, i.uses_allowed, i.uses_left FROM meta.invites i \
         JOIN meta.accounts a ON a.account_id = i.created_by WHERE i.pool_id = $1 ORDER BY i.expires_at, i.invite_id"
    );
    let mut open = Vec::new();
    for row in tx.query(sql, &[uuid(pool.as_bytes())])? {
        let uses = |column| -> Result<u32, DbError> { Ok(u32::try_from(row.count(column)?).unwrap_or(u32::MAX)) };
        let invite = Invite {
            made_by: account_from_row(&row)?,
            id: row.uuid(5)?,
            created_at_us: row.time_us(6)?,
            expires_at_us: row.time_us(7)?,
            uses: uses(8)?,
            uses_left: uses(9)?,
        };
        if invite.uses_left > 0 && invite.expires_at_us > now_us {
            open.push(invite);
        }
    }
    Ok(open)
}

/// Returns the creator of a pool's invite, or `None` if the pool has no such invite.
pub fn made_by(tx: &mut Tx<'_>, pool: PoolId, id: &[u8; 16]) -> Result<Option<AccountId>, DbError> {
    let sql = "SELECT created_by, pool_id FROM meta.invites WHERE invite_id = $1";
    let Some(row) = tx.query_opt(sql, &[uuid(id)])? else { return Ok(None) };
    Ok((row.uuid(1)? == pool.0).then_some(AccountId(row.uuid(0)?)))
}

/// Returns the creator of a verified invite.
pub(crate) fn creator(tx: &mut Tx<'_>, invite: &VerifiedInvite) -> Result<AccountId, DbError> {
    made_by(tx, invite.pool, &invite.id)?.ok_or_else(unknown_invite_error)
}

/// Revokes an invite by setting its remaining uses to zero.
pub fn end(tx: &mut Tx<'_>, id: &[u8; 16]) -> Result<(), DbError> {
    tx.execute("UPDATE meta.invites SET uses_left = 0 WHERE invite_id = $1", &[uuid(id)])?;
    Ok(())
}

/// Revokes the invites whose creators may no longer invite, because they left or their role is now too low.
pub fn revoke_unauthorized(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    let invites_from = settings(tx, pool)?.invites_from;
    let rows = tx.query(
        "SELECT i.invite_id, m.role FROM meta.invites i \
         LEFT JOIN meta.members m ON m.pool_id = i.pool_id AND m.account_id = i.created_by \
         WHERE i.pool_id = $1 AND i.uses_left > 0",
        &[uuid(pool.as_bytes())],
    )?;
    for row in rows {
        let may = !row.value(1)?.is_null() && Role::from_column(&row, 1)? >= invites_from;
        if !may {
            end(tx, &row.uuid(0)?)?;
        }
    }
    Ok(())
}
