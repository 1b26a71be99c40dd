//! Presence tables: which device is in which pool under which epoch, and the history of presence intervals.
//!
//! A device is in at most one pool. Each connection gets the next presence epoch in the transaction that records it, so
//! any two connections can be ordered, whichever nodes they arrived at.
//!
//! Intervals show whether a device may have missed messages, because another was present while it was away. To err
//! towards "may have missed", an interval has two end times. `left_at` is when the cluster noticed the departure, and
//! is used for other devices' absences. `heard_at` is the last sign of life, and is used for the device's own. Times
//! come from the nodes' clocks, so the results are off by as much as their skew.

use rockpool_directory::coordinator::OVERLOAD_SILENCE_TIMEOUT;
use rockpool_proto::limits::ABSENCE_DEVICES_MAX;
use rockpool_proto::{DeviceId, NodeId, PoolId, PresenceEpoch};
use rockpool_types::Value;

use super::accounts::{self, touch_pool};
use super::model::{Caller, DeviceKind, SessionId};
use super::restrictions::{self, Subject};
use super::words::Word;
use super::{leases, pools, restore};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

#[doc(hidden)]
pub use crate::aliases::presence::*;

/// A device's current presence in a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentPresence {
    pub pool: PoolId,
    /// The login session that opened the presence.
    pub session: SessionId,
    /// The epoch that orders the device's presences; the higher one wins.
    pub presence_epoch: PresenceEpoch,
}

/// A presence that has ended in the tables, and must now be ended at its pool's coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedPresence {
    pub device: DeviceId,
    pub pool: PoolId,
    /// The epoch of the presence that ended.
    pub presence_epoch: PresenceEpoch,
}

/// A presence that has just been recorded in the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenedPresence {
    /// The new presence epoch, higher than all earlier ones of this device.
    pub presence_epoch: PresenceEpoch,
    /// The device's previous presence, if this one ended it in another pool.
    pub elsewhere: Option<EndedPresence>,
    /// When the presence began, in microseconds since 1970.
    pub joined_at_us: i64,
    /// The device's previous presence in this pool, or `None` on its first visit.
    pub before: Option<PreviousPresence>,
    /// The time at which the device's account expires, which also ends this presence.
    pub expires_us: Option<i64>,
    /// Whether the device is a phone or browser, which by default should not relay for others.
    pub weak_by_kind: bool,
}

/// A device's previous presence in a pool, from which the start of its absence is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviousPresence {
    /// When the presence began, in microseconds since 1970.
    pub joined_at_us: i64,
    /// The device's last sign of life, if the coordinator recorded one.
    pub heard_at_us: Option<i64>,
    /// Whether the presence was still open, because its end had not been noticed.
    pub open: bool,
}

/// The report sent to a returning device about its absence from a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    /// The last time that the device was certainly present, or `None` if it never was.
    pub since_us: Option<i64>,
    /// The other devices that were present during the absence, most recent first.
    pub others: Vec<OverlappingPresence>,
    /// Whether the list of other devices, `others`, was truncated.
    pub and_more: bool,
}

/// A device that was in a pool during another device's absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverlappingPresence {
    pub device: DeviceId,
    /// The time at which the device first arrived.
    pub from_us: i64,
    /// The time at which the device last left, or `None` if it is still present.
    pub until_us: Option<i64>,
}

/// The number of presence intervals retained per device and pool. Only the last is needed; the others are for
/// inspection.
const INTERVALS_RETAINED: usize = 16;
/// Maximum number of a device's old presence intervals that are deleted when it connects.
const INTERVALS_CLEARED_MAX: usize = 64;
/// Maximum intervals of other devices read for one absence report. A device that reconnected has several.
const INTERVALS_READ_MAX: usize = 4 * ABSENCE_DEVICES_MAX;

/// Starts a device's presence in a pool, and ends its previous presence.
pub fn open(tx: &mut Tx<'_>, caller: &Caller, pool: PoolId, node: NodeId) -> Result<OpenedPresence, DbError> {
    let session =
        tx.query_one("SELECT ended_at FROM meta.sessions WHERE session_id = $1", &[uuid(&caller.session.0)])?;
    if session.time_us_opt(0)?.is_some() {
        let text = "The login session ended while you connected. Log in again.";
        return Err(Refusal::new(RefusalKind::Unauthenticated, text).into());
    }
    let expires_us = accounts::must_not_have_expired(tx, caller.account)?;
    restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
    pools::must_belong(tx, pool, caller.account)?;
    super::reports::must_not_be_suspended(tx, pool, caller.device)?;
    let device = uuid(caller.device.as_bytes());
    let joined_at_us = tx.now_us();
    let now = time(joined_at_us);
    let before = last_interval(tx, caller.device, pool)?;
    let older = tx.query_opt(
        "SELECT pool_id, presence_epoch FROM meta.presence WHERE device_id = $1",
        std::slice::from_ref(&device),
    )?;
    let mut elsewhere = None;
    let older_epoch = PresenceEpoch(older.as_ref().map_or_else(|| restore::epoch_floor(tx), |older| older.count(1))?);
    let presence_epoch = older_epoch.next();
    if let Some(older) = &older
        && let Some(other) = older.uuid_opt(0)?
    {
        close_interval(tx, caller.device, older_epoch, None)?;
        let withdrawn = EndedPresence { device: caller.device, pool: PoolId(other), presence_epoch: older_epoch };
        elsewhere = (withdrawn.pool != pool).then_some(withdrawn);
    }
    if let Some(withdrawn) = elsewhere {
        touch_pool(tx, withdrawn.pool)?;
    }
    let params = [
        device.clone(),
        uuid(caller.account.as_bytes()),
        uuid(pool.as_bytes()),
        count(presence_epoch.0),
        uuid(&caller.session.0),
        count(node.0),
        now.clone(),
    ];
    let sql = if older.is_some() {
        "UPDATE meta.presence SET account_id = $2, pool_id = $3, presence_epoch = $4, session_id = $5, node_id = $6, \
         since = $7 WHERE device_id = $1"
    } else {
        "INSERT INTO meta.presence (device_id, account_id, pool_id, presence_epoch, session_id, node_id, since) \
         VALUES ($1, $2, $3, $4, $5, $6, $7)"
    };
    tx.execute(sql, &params)?;
    tx.execute(
        "INSERT INTO meta.presence_intervals (device_id, presence_epoch, account_id, pool_id, joined_at) \
         VALUES ($1, $2, $3, $4, $5)",
        &[device.clone(), count(presence_epoch.0), uuid(caller.account.as_bytes()), uuid(pool.as_bytes()), now.clone()],
    )?;
    let row =
        tx.query_one("UPDATE meta.devices SET last_seen_at = $2 WHERE device_id = $1 RETURNING kind", &[device, now])?;
    let weak_by_kind = matches!(DeviceKind::from_column(&row, 0)?, DeviceKind::Mobile | DeviceKind::Browser);
    Ok(OpenedPresence { presence_epoch, elsewhere, joined_at_us, before, expires_us, weak_by_kind })
}

/// Returns a device's last presence interval in a pool, and deletes excess old ones.
fn last_interval(tx: &mut Tx<'_>, device: DeviceId, pool: PoolId) -> Result<Option<PreviousPresence>, DbError> {
    let rows = tx.query(
        "SELECT presence_epoch, joined_at, left_at, heard_at FROM meta.presence_intervals \
         WHERE device_id = $1 AND pool_id = $2 ORDER BY presence_epoch DESC",
        &[uuid(device.as_bytes()), uuid(pool.as_bytes())],
    )?;
    for row in rows.iter().skip(INTERVALS_RETAINED - 1).take(INTERVALS_CLEARED_MAX) {
        tx.execute(
            "DELETE FROM meta.presence_intervals WHERE device_id = $1 AND presence_epoch = $2",
            &[uuid(device.as_bytes()), row.value(0)?.clone()],
        )?;
    }
    let Some(last) = rows.first() else { return Ok(None) };
    Ok(Some(PreviousPresence {
        joined_at_us: last.time_us(1)?,
        heard_at_us: last.time_us_opt(3)?,
        open: last.time_us_opt(2)?.is_none(),
    }))
}

/// Reports which devices were present while this one was away. Call it in a separate transaction after [`open`]: every
/// join and leave changes what it reads, so a transaction that also wrote would keep conflicting.
pub fn absence(tx: &mut Tx<'_>, device: DeviceId, pool: PoolId, opened: &OpenedPresence) -> Result<Absence, DbError> {
    let since_us = match opened.before {
        None => None,
        Some(before) => Some(last_certain_presence(tx, pool, before, opened.joined_at_us)?),
    };
    let (pool, device) = (uuid(pool.as_bytes()), uuid(device.as_bytes()));
    let arrived = time(opened.joined_at_us);
    let here = tx.query(
        "SELECT device_id, since, NULL FROM meta.presence WHERE pool_id = $1 AND device_id <> $2 AND since < $3 LIMIT $4",
        &[pool.clone(), device.clone(), arrived.clone(), count(ABSENCE_DEVICES_MAX as u64 + 1)],
    )?;
    let gone = tx.query(
        "SELECT device_id, joined_at, left_at FROM meta.presence_intervals \
         WHERE pool_id = $1 AND left_at > $2 AND device_id <> $3 AND joined_at < $4 ORDER BY left_at DESC LIMIT $5",
        &[pool, time(since_us.unwrap_or(0)), device, arrived, count(INTERVALS_READ_MAX as u64)],
    )?;
    let mut others: Vec<OverlappingPresence> = Vec::new();
    for row in here.iter().chain(&gone) {
        let other = OverlappingPresence {
            device: DeviceId(row.uuid(0)?),
            from_us: row.time_us(1)?,
            until_us: row.time_us_opt(2)?,
        };
        match others.iter_mut().find(|known| known.device == other.device) {
            Some(known) => known.from_us = known.from_us.min(other.from_us),
            None => others.push(other),
        }
    }
    let and_more = others.len() > ABSENCE_DEVICES_MAX || gone.len() == INTERVALS_READ_MAX;
    others.truncate(ABSENCE_DEVICES_MAX);
    Ok(Absence { since_us, others, and_more })
}

/// Returns the last time that a device was certainly in a pool.
fn last_certain_presence(tx: &mut Tx<'_>, pool: PoolId, before: PreviousPresence, now_us: i64) -> Result<i64, DbError> {
    let heard_us = match before {
        PreviousPresence { heard_at_us: Some(heard_us), .. } => heard_us,
        // A live coordinator detects a silent device within `OVERLOAD_SILENCE_TIMEOUT`.
        PreviousPresence { open: true, .. } => match leases::last_heartbeat_us(tx, pool)? {
            Some(heartbeat_us) => heartbeat_us.min(now_us).saturating_sub(OVERLOAD_SILENCE_TIMEOUT.as_micros() as i64),
            None => before.joined_at_us,
        },
        PreviousPresence { .. } => before.joined_at_us,
    };
    Ok(heard_us.max(before.joined_at_us))
}

/// Ends a device's presence, if it has one that matches `concerns`. The pool's coordinator notices by its next
/// heartbeat.
pub fn withdraw(
    tx: &mut Tx<'_>,
    device: DeviceId,
    concerns: impl Fn(&CurrentPresence) -> bool,
) -> Result<Option<EndedPresence>, DbError> {
    let row = tx.query_opt(
        "SELECT pool_id, presence_epoch, session_id FROM meta.presence WHERE device_id = $1",
        &[uuid(device.as_bytes())],
    )?;
    let Some(row) = row else { return Ok(None) };
    let Some(pool) = row.uuid_opt(0)? else { return Ok(None) };
    let presence_epoch = PresenceEpoch(row.count(1)?);
    let present = CurrentPresence { pool: PoolId(pool), session: SessionId(row.uuid(2)?), presence_epoch };
    if !concerns(&present) {
        return Ok(None);
    }
    let now_us = tx.now_us();
    clear_presence(tx, device, presence_epoch, Some(now_us))?;
    touch_pool(tx, present.pool)?;
    Ok(Some(EndedPresence { device, pool: present.pool, presence_epoch }))
}

/// Records that the coordinator ended a presence, and when it last received from the device. Does nothing if that
/// presence has already ended or been superseded.
pub fn depart(
    tx: &mut Tx<'_>,
    device: DeviceId,
    presence_epoch: PresenceEpoch,
    heard_at_us: Option<i64>,
) -> Result<(), DbError> {
    let row = tx.query_opt(
        "SELECT pool_id, presence_epoch FROM meta.presence WHERE device_id = $1",
        &[uuid(device.as_bytes())],
    )?;
    if let Some(row) = row
        && row.count(1)? == presence_epoch.0
        && row.uuid_opt(0)?.is_some()
    {
        clear_presence(tx, device, presence_epoch, heard_at_us)?;
    }
    Ok(())
}

fn clear_presence(
    tx: &mut Tx<'_>,
    device: DeviceId,
    presence_epoch: PresenceEpoch,
    heard_at_us: Option<i64>,
) -> Result<(), DbError> {
    tx.execute("UPDATE meta.presence SET pool_id = NULL WHERE device_id = $1", &[uuid(device.as_bytes())])?;
    close_interval(tx, device, presence_epoch, heard_at_us)
}

fn close_interval(
    tx: &mut Tx<'_>,
    device: DeviceId,
    presence_epoch: PresenceEpoch,
    heard_at_us: Option<i64>,
) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute(
        "UPDATE meta.presence_intervals SET left_at = $3, heard_at = $4 \
         WHERE device_id = $1 AND presence_epoch = $2 AND left_at IS NULL",
        &[uuid(device.as_bytes()), count(presence_epoch.0), now, heard_at_us.map_or(Value::Null, time)],
    )?;
    Ok(())
}
