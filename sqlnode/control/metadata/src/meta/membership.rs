//! Pool membership changes: joining, role changes and leaving.
//!
//! Ending a membership also ends the account's presence in the pool and revokes its invites. Each change increments the
//! pool's change number, by which its coordinator notices it.

use rockpool_proto::limits::POOL_FORMER_MEMBERS_MAX;
use rockpool_proto::{AccountId, PoolId};
use rockpool_types::Value;

use super::accounts::{devices, touch_pool};
use super::invites;
use super::model::{History, Role};
use super::pictures::{self, PictureOf};
use super::pools::settings;
use super::presence::{self, EndedPresence};
use super::words::Word;
use crate::database::{DbError, Tx, count, time, uuid};

/// Adds a member, recording the pool's change number at which it joined.
pub fn insert(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, role: Role, since_change: u64) -> Result<(), DbError> {
    let now = time(tx.now_us());
    let reads_from = match settings(tx, pool)?.history {
        History::All => Value::Null,
        History::SinceJoining => now.clone(),
    };
    let (pool, account) = (uuid(pool.as_bytes()), uuid(account.as_bytes()));
    tx.execute(
        "INSERT INTO meta.members (pool_id, account_id, role, joined_at, since_change, reads_from) \
         VALUES ($1, $2, $3, $4, $5, $6)",
        &[pool, account, Value::text(role.as_str()), now, count(since_change), reads_from],
    )?;
    Ok(())
}

/// Lists a pool's members with their roles, in order of joining.
pub fn roles(tx: &mut Tx<'_>, pool: PoolId) -> Result<Vec<(AccountId, Role)>, DbError> {
    let sql = "SELECT account_id, role FROM meta.members WHERE pool_id = $1 ORDER BY joined_at, account_id";
    let rows = tx.query(sql, &[uuid(pool.as_bytes())])?;
    rows.iter().map(|row| Ok((AccountId(row.uuid(0)?), Role::from_column(row, 1)?))).collect()
}

/// Sets a member's role, and revokes its invites if the new role may not invite.
pub fn set_role(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, role: Role) -> Result<(), DbError> {
    write_role(tx, pool, account, role)?;
    touch_pool(tx, pool)?;
    invites::revoke_unauthorized(tx, pool)
}

fn write_role(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, role: Role) -> Result<(), DbError> {
    tx.execute(
        "UPDATE meta.members SET role = $3 WHERE pool_id = $1 AND account_id = $2",
        &[uuid(pool.as_bytes()), uuid(account.as_bytes()), Value::text(role.as_str())],
    )?;
    Ok(())
}

/// Ends a membership, without checking permissions. A pool left without an owner gets a new one, and an empty pool is
/// deleted. Returns the ended presences, which the caller must also end at the coordinator. `left_at_us` backdates a
/// departure that the cluster learned of late.
pub fn end(
    tx: &mut Tx<'_>,
    pool: PoolId,
    account: AccountId,
    left_at_us: Option<i64>,
) -> Result<Vec<EndedPresence>, DbError> {
    let mut withdrawn = Vec::new();
    for device in devices(tx, account)? {
        withdrawn.extend(presence::withdraw(tx, device.id, |present| present.pool == pool)?);
    }
    move_to_former_members(tx, pool, account, left_at_us)?;
    super::reports::withdraw(tx, pool, account)?;
    let left = roles(tx, pool)?;
    if left.is_empty() {
        delete_pool(tx, pool)?;
        return Ok(withdrawn);
    }
    if left.iter().all(|(_, role)| *role != Role::Owner) {
        // The longest-standing admin becomes owner, or else the longest-standing member.
        let heir = left.iter().find(|(_, role)| *role == Role::Admin).or(left.first());
        if let Some((heir, _)) = heir {
            write_role(tx, pool, *heir, Role::Owner)?;
        }
    }
    invites::revoke_unauthorized(tx, pool)?;
    Ok(withdrawn)
}

/// Moves a member to the former members, and drops the oldest of those if there are too many.
fn move_to_former_members(
    tx: &mut Tx<'_>,
    pool: PoolId,
    account: AccountId,
    left_at_us: Option<i64>,
) -> Result<(), DbError> {
    let since_change = touch_pool(tx, pool)?;
    let key = [uuid(pool.as_bytes()), uuid(account.as_bytes())];
    let [pool, account] = key.clone();
    let joined = tx.query_one("SELECT joined_at FROM meta.members WHERE pool_id = $1 AND account_id = $2", &key)?;
    // Clamp the leave time between the join time and now, in case a clock is wrong.
    let left_at_us = left_at_us.unwrap_or(i64::MAX).max(joined.time_us(0)?).min(tx.now_us());
    tx.execute(
        "INSERT INTO meta.former_members (pool_id, account_id, joined_at, left_at, since_change) \
         SELECT pool_id, account_id, joined_at, $3, $4 FROM meta.members WHERE pool_id = $1 AND account_id = $2",
        &[pool.clone(), account, time(left_at_us), count(since_change)],
    )?;
    tx.execute("DELETE FROM meta.members WHERE pool_id = $1 AND account_id = $2", &key)?;
    let too_many = tx.query(
        "SELECT account_id FROM meta.former_members WHERE pool_id = $1 ORDER BY since_change DESC LIMIT 16 OFFSET $2",
        &[pool.clone(), count(POOL_FORMER_MEMBERS_MAX as u64)],
    )?;
    for row in too_many {
        let key = [pool.clone(), row.value(0)?.clone()];
        tx.execute("DELETE FROM meta.former_members WHERE pool_id = $1 AND account_id = $2", &key)?;
    }
    Ok(())
}

/// Returns whether an account is a former member of a pool.
pub fn is_former(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<bool, DbError> {
    let sql = "SELECT left_at FROM meta.former_members WHERE pool_id = $1 AND account_id = $2";
    Ok(tx.query_opt(sql, &[uuid(pool.as_bytes()), uuid(account.as_bytes())])?.is_some())
}

/// Deletes a pool that has no members.
pub(crate) fn delete_pool(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    super::restore::record_deletion(tx, pool)?;
    super::pool_changes::mark(tx, pool)?;
    pictures::delete(tx, PictureOf::Pool(pool))?;
    for sql in [
        "DELETE FROM meta.commits WHERE pool_id = $1",
        "DELETE FROM meta.group_infos WHERE pool_id = $1",
        "DELETE FROM meta.invites WHERE pool_id = $1",
        "DELETE FROM meta.presence_intervals WHERE pool_id = $1",
        "DELETE FROM meta.suspensions WHERE pool_id = $1",
        "DELETE FROM meta.coordinator_leases WHERE pool_id = $1",
        "DELETE FROM meta.former_members WHERE pool_id = $1",
        "DELETE FROM meta.pools WHERE pool_id = $1",
    ] {
        tx.execute(sql, &[uuid(pool.as_bytes())])?;
    }
    Ok(())
}
