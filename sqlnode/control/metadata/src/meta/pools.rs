//! SQL queries on pools, their settings and their members.
//!
//! *Former members* are retained because later joiners need their keys to verify their messages. They have their own
//! table, so that no query on members can include them by mistake.

use std::collections::BTreeMap;

use rockpool_proto::{AccountId, PoolId};
use rockpool_types::Value;

use super::accounts::{account_columns, account_from_row, device_columns, device_from_row, key_of_device, touch_pool};
use super::model::{Device, History, Member, Pool, PoolSettings, Retention, Role};
use super::words::Word;
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

/// Clock skew allowed between nodes when selecting the devices that a former member had before leaving.
const CLOCK_SKEW_US: i64 = 60 * 1_000_000;

/// Returns an account's role in a pool, or `None` if it is not a member or the pool does not exist.
pub fn role_of(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Option<Role>, DbError> {
    let row = tx.query_opt(
        "SELECT role FROM meta.members WHERE pool_id = $1 AND account_id = $2",
        &[uuid(pool.as_bytes()), uuid(account.as_bytes())],
    )?;
    row.map(|row| Role::from_column(&row, 0)).transpose()
}

/// Returns an account's role in a pool, or refuses if it is not a member.
pub fn must_belong(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Role, DbError> {
    role_of(tx, pool, account)?.ok_or_else(|| {
        let text = "You do not belong to such a pool. Ask one of its members for an invite.";
        Refusal::new(RefusalKind::Forbidden, text).into()
    })
}

pub fn member_count(tx: &mut Tx<'_>, pool: PoolId) -> Result<u64, DbError> {
    tx.query_one("SELECT count(*) FROM meta.members WHERE pool_id = $1", &[uuid(pool.as_bytes())])?.count(0)
}

/// Loads a pool's settings.
pub fn settings(tx: &mut Tx<'_>, pool: PoolId) -> Result<PoolSettings, DbError> {
    let sql = "SELECT invites_from, history FROM meta.pools WHERE pool_id = $1";
    let row = tx.query_one(sql, &[uuid(pool.as_bytes())])?;
    Ok(PoolSettings {
        invites_from: Role::from_column(&row, 0)?,
        history: History::from_column(&row, 1)?,
        retention: read_retention(tx, pool)?,
    })
}

fn read_retention(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<Retention>, DbError> {
    let sql = "SELECT keep_seconds, keep_since FROM meta.pools WHERE pool_id = $1 AND keep_seconds IS NOT NULL";
    let row = tx.query_opt(sql, &[uuid(pool.as_bytes())])?;
    row.map(|row| Ok(Retention { keep_seconds: row.count(0)?, since_us: row.time_us(1)? })).transpose()
}

/// Stores a pool's new settings. Opening up the history also lifts existing members' read restrictions.
pub fn change_settings(tx: &mut Tx<'_>, pool: PoolId, to: PoolSettings) -> Result<(), DbError> {
    let key = uuid(pool.as_bytes());
    tx.execute(
        "UPDATE meta.pools SET invites_from = $2, history = $3 WHERE pool_id = $1",
        &[key.clone(), Value::text(to.invites_from.as_str()), Value::text(to.history.as_str())],
    )?;
    if to.retention != read_retention(tx, pool)? {
        let (seconds, since) =
            to.retention.map_or((Value::Null, Value::Null), |to| (count(to.keep_seconds), time(to.since_us)));
        let sql = "UPDATE meta.pools SET keep_seconds = $2, keep_since = $3 WHERE pool_id = $1";
        tx.execute(sql, &[key.clone(), seconds, since])?;
        touch_pool(tx, pool)?;
    }
    if to.history == History::All {
        let sql = "UPDATE meta.members SET reads_from = NULL WHERE pool_id = $1 AND reads_from IS NOT NULL";
        if tx.execute(sql, &[key])? > 0 {
            touch_pool(tx, pool)?;
        }
    }
    Ok(())
}

/// Loads a pool as the given member sees it.
pub fn pool_of(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Pool, DbError> {
    let my_role = must_belong(tx, pool, account)?;
    let row = tx.query_one("SELECT name, created_at FROM meta.pools WHERE pool_id = $1", &[uuid(pool.as_bytes())])?;
    Ok(Pool {
        id: pool,
        name: row.text(0)?.to_owned(),
        my_role,
        member_count: u32::try_from(member_count(tx, pool)?).unwrap_or(u32::MAX),
        created_at_us: row.time_us(1)?,
        settings: settings(tx, pool)?,
    })
}

/// Builds the two queries for [`read_pool`]. One reads the members in a table (alias `m`) with five extra columns, and
/// the other reads their devices.
macro_rules! people {
    ($table:literal, $columns:literal) => {
        [
            concat!(
                "SELECT ",
                account_columns!(),
                ", ",
                $columns,
                " FROM ",
                $table,
                " m JOIN meta.accounts a ON a.account_id = m.account_id WHERE m.pool_id = $1"
            ),
            concat!(
                "SELECT ",
                device_columns!(),
                " FROM ",
                $table,
                " m JOIN meta.devices d ON d.account_id = m.account_id",
                key_of_device!(),
                "WHERE m.pool_id = $1 ORDER BY d.created_at, d.device_id"
            ),
        ]
    };
}

/// Loads a pool's members with all their devices.
pub fn members(tx: &mut Tx<'_>, pool: PoolId) -> Result<BTreeMap<AccountId, Member>, DbError> {
    let retention = read_retention(tx, pool)?;
    let mut members = read_pool(
        tx,
        pool,
        retention,
        people!("meta.members", "m.role, m.joined_at, m.since_change, NULL, m.reads_from"),
    )?;
    // Other devices must shut a suspended account out too, or it could reach them without the cluster.
    for account in super::restrictions::restricted_members(tx, pool)? {
        let devices = members.get_mut(&account).into_iter().flat_map(|member| &mut member.devices);
        devices.for_each(|device| device.suspended_until_us = Some(i64::MAX));
    }
    Ok(members)
}

/// Loads a pool's former members with the devices that they had.
pub fn former_members(tx: &mut Tx<'_>, pool: PoolId) -> Result<BTreeMap<AccountId, Member>, DbError> {
    read_pool(tx, pool, None, people!("meta.former_members", "'member', m.joined_at, m.since_change, m.left_at, NULL"))
}

fn read_pool(
    tx: &mut Tx<'_>,
    pool: PoolId,
    retention: Option<Retention>,
    [people, devices]: [&'static str; 2],
) -> Result<BTreeMap<AccountId, Member>, DbError> {
    let key = [uuid(pool.as_bytes())];
    let mut members = BTreeMap::new();
    for row in tx.query(people, &key)? {
        let member = Member {
            account: account_from_row(&row)?,
            role: Role::from_column(&row, 5)?,
            joined_at_us: row.time_us(6)?,
            since_change: row.count(7)?,
            left_at_us: row.time_us_opt(8)?,
            reads_from_us: row.time_us_opt(9)?,
            retention,
            devices: Vec::new(),
        };
        members.insert(member.account.id, member);
    }
    let suspensions = super::reports::suspensions(tx, pool)?;
    for row in tx.query(devices, &key)? {
        // A device's last contact time is private to its owner.
        let mut device = Device { last_seen_us: None, ..device_from_row(&row)? };
        device.suspended_until_us = suspensions.get(&device.id).copied();
        let Some(member) = members.get_mut(&device.account) else { continue };
        // Hide the devices that a former member added after leaving.
        if member.left_at_us.is_none_or(|left_us| device.created_at_us <= left_us.saturating_add(CLOCK_SKEW_US)) {
            member.devices.push(device);
        }
    }
    Ok(members)
}
