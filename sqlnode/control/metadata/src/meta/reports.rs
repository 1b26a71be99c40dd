//! SQL queries on abuse reports and suspensions. [`Strikes`] decides what the reports add up to.
//!
//! Filing a report reads all other reports on that device in the same transaction. So two concurrent reports conflict,
//! and the retried one sees the other: none is counted twice, and the third strike is never missed.

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_proto::limits::{OPEN_REPORTS_PER_MEMBER_MAX, REPORT_OPEN_MS};
use rockpool_proto::meta::v1::SignedReport;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::{FiledReport, Misbehaviour, Report, Strikes};
use rockpool_types::Value;

use super::accounts::{is_active, list_account_pools, touch_pool};
use super::model::AccountKind;
use super::words::Word;
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

#[doc(hidden)]
pub use crate::aliases::reports::*;

/// How long an abuse report stays open.
pub(super) const REPORT_OPEN_DURATION_US: i64 = REPORT_OPEN_MS.cast_signed() * 1_000;

/// An open report against a device, as shown to members.
#[derive(Clone, Debug)]
pub struct OpenReport {
    /// The reported device.
    pub accused: DeviceId,
    /// The signed report, as it was filed.
    pub signed: SignedReport,
    pub expires_us: i64,
}

fn micros_to_ms(us: i64) -> u64 {
    u64::try_from(us / 1_000).unwrap_or_default()
}

fn pool_device_params(pool: PoolId, device: DeviceId) -> [Value; 2] {
    [uuid(pool.as_bytes()), uuid(device.as_bytes())]
}

fn reports_against(tx: &mut Tx<'_>, pool: PoolId, accused: DeviceId) -> Result<Vec<FiledReport>, DbError> {
    let rows = tx.query(
        "SELECT r.account_id, a.kind, r.cheat, r.filed_at FROM meta.reports r \
         JOIN meta.accounts a ON a.account_id = r.account_id WHERE r.pool_id = $1 AND r.device_id = $2",
        &pool_device_params(pool, accused),
    )?;
    let mut filed = Vec::new();
    for row in rows {
        let by = AccountId(row.uuid(0)?);
        if !is_active(tx, by)? {
            continue;
        }
        let cheat = Misbehaviour::from_column(&row, 2)?;
        let is_full_member = AccountKind::from_column(&row, 1)? == AccountKind::Person;
        filed.push(FiledReport { by, is_full_member, cheat, at_ms: micros_to_ms(row.time_us(3)?) });
    }
    Ok(filed)
}

/// Computes a device's strikes towards suspension from the open abuse reports against it.
pub fn strikes(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<Strikes, DbError> {
    Ok(Strikes::of(&reports_against(tx, pool, device)?, micros_to_ms(tx.expiry_us())))
}

/// Stores a member's verified report unless it duplicates an open one, and suspends the reported device on the third
/// strike.
pub fn file(tx: &mut Tx<'_>, by: AccountId, kind: AccountKind, report: &Report) -> Result<Strikes, DbError> {
    let now_us = tx.now_us();
    let new = FiledReport {
        by,
        is_full_member: kind == AccountKind::Person,
        cheat: report.cheat,
        at_ms: micros_to_ms(now_us),
    };
    if !new.repeats(&reports_against(tx, report.pool, report.accused)?) {
        let ([pool, device], by) = (pool_device_params(report.pool, report.accused), uuid(by.as_bytes()));
        let open = tx.query_one(
            "SELECT count(*) FROM meta.reports WHERE pool_id = $1 AND account_id = $2 AND filed_at > $3",
            &[pool.clone(), by.clone(), time(now_us - REPORT_OPEN_DURATION_US)],
        )?;
        if open.count(0)? >= OPEN_REPORTS_PER_MEMBER_MAX as u64 {
            let text =
                format!("You have {OPEN_REPORTS_PER_MEMBER_MAX} reports open in this pool. Wait until one expires.");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
        }
        let SignedReport { content, signature } = report.to_wire();
        tx.execute(
            "INSERT INTO meta.reports (pool_id, device_id, account_id, cheat, filed_at, content, signature) \
             VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (pool_id, device_id, account_id, cheat) \
             DO UPDATE SET filed_at = $5, content = $6, signature = $7",
            &[
                pool,
                device,
                by,
                Value::text(report.cheat.name()),
                time(now_us),
                Value::bytes(content),
                Value::bytes(signature),
            ],
        )?;
    }
    update_suspension(tx, report.pool, report.accused)
}

/// Updates a device's suspension to match its reports. Other devices learn of a change through the pool's member list.
fn update_suspension(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<Strikes, DbError> {
    let strikes = strikes(tx, pool, device)?;
    let until_us = strikes.suspended_until_ms.map(|ms| ms.cast_signed().saturating_mul(1_000));
    if until_us != suspension_end_time(tx, pool, device)? {
        tx.execute(
            "DELETE FROM meta.suspensions WHERE pool_id = $1 AND device_id = $2",
            &pool_device_params(pool, device),
        )?;
        if let Some(until_us) = until_us {
            let [pool, device] = pool_device_params(pool, device);
            let sql = "INSERT INTO meta.suspensions (pool_id, device_id, ends_at) VALUES ($1, $2, $3)";
            tx.execute(sql, &[pool, device, time(until_us)])?;
        }
        touch_pool(tx, pool)?;
    }
    Ok(strikes)
}

/// Counts the strikes again to which an account has contributed, after it was suspended or resumed.
pub(crate) fn recount_filed_by(tx: &mut Tx<'_>, by: AccountId) -> Result<(), DbError> {
    for pool in list_account_pools(tx, by)? {
        let sql = "SELECT device_id FROM meta.reports WHERE pool_id = $1 AND account_id = $2";
        for row in tx.query(sql, &[uuid(&pool.0), uuid(&by.0)])? {
            let device = DeviceId(row.uuid(0)?);
            let is_out = update_suspension(tx, pool, device)?.suspended_until_ms.is_some();
            super::presence::withdraw(tx, device, |present| is_out && present.pool == pool)?;
        }
    }
    Ok(())
}

fn suspension_end_time(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<Option<i64>, DbError> {
    let sql = "SELECT ends_at FROM meta.suspensions WHERE pool_id = $1 AND device_id = $2";
    tx.query_opt(sql, &pool_device_params(pool, device))?.map(|row| row.time_us(0)).transpose()
}

/// Returns a pool's suspended devices, with the end of each suspension.
pub fn suspensions(tx: &mut Tx<'_>, pool: PoolId) -> Result<BTreeMap<DeviceId, i64>, DbError> {
    let rows =
        tx.query("SELECT device_id, ends_at FROM meta.suspensions WHERE pool_id = $1", &[uuid(pool.as_bytes())])?;
    rows.iter().map(|row| Ok((DeviceId(row.uuid(0)?), row.time_us(1)?))).collect()
}

/// Refuses a suspended device, and lifts a suspension that has expired.
pub fn must_not_be_suspended(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<(), DbError> {
    if suspension_end_time(tx, pool, device)?.is_none() {
        return Ok(());
    }
    let Strikes { count, suspended_until_ms: Some(until_ms) } = update_suspension(tx, pool, device)? else {
        return Ok(());
    };
    let hours = until_ms.saturating_sub(micros_to_ms(tx.now_us())).div_ceil(60 * 60 * 1_000);
    let text = format!(
        "This device is suspended from the pool for up to {hours} h, because {count} members reported it. See why with \
         `rockpool reports --pool POOL`; an owner of the pool can dismiss the reports."
    );
    Err(Refusal::new(RefusalKind::Forbidden, text).into())
}

/// Lists a pool's newest open reports.
pub fn open(tx: &mut Tx<'_>, pool: PoolId, limit: usize) -> Result<Vec<OpenReport>, DbError> {
    let since = time(tx.now_us() - REPORT_OPEN_DURATION_US);
    let rows = tx.query(
        "SELECT device_id, content, signature, filed_at FROM meta.reports WHERE pool_id = $1 AND filed_at > $2 \
         ORDER BY filed_at DESC LIMIT $3",
        &[uuid(pool.as_bytes()), since, count(limit as u64)],
    )?;
    let open = rows.iter().map(|row| {
        let bytes = |column| row.bytes(column).map(Bytes::copy_from_slice);
        let signed = SignedReport { content: bytes(1)?, signature: bytes(2)? };
        Ok(OpenReport {
            accused: DeviceId(row.uuid(0)?),
            signed,
            expires_us: row.time_us(3)? + REPORT_OPEN_DURATION_US,
        })
    });
    open.collect()
}

/// Dismisses all reports against a device.
pub fn dismiss(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<Strikes, DbError> {
    tx.execute("DELETE FROM meta.reports WHERE pool_id = $1 AND device_id = $2", &pool_device_params(pool, device))?;
    update_suspension(tx, pool, device)
}

/// Deletes the reports that an account filed, when its membership ends. Reports against it remain, so leaving does not
/// clear them.
pub fn withdraw(tx: &mut Tx<'_>, pool: PoolId, by: AccountId) -> Result<(), DbError> {
    let sql = "DELETE FROM meta.reports WHERE pool_id = $1 AND account_id = $2";
    tx.execute(sql, &[uuid(pool.as_bytes()), uuid(by.as_bytes())]).map(drop)
}
