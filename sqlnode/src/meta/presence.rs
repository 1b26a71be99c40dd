//! Presence in the tables: which device is in which pool, under which epoch, and the intervals behind.
//!
//! A device is in one pool at most. Each connection gets the next presence epoch in the transaction that records it, so
//! of two connections everybody can tell which is newer, on whatever nodes they arrived.
//!
//! Intervals answer whether messages may have been missed: was another device there while this one was away? So that the
//! answer errs on the honest side, an interval has two ends. `left_at` is when the cluster noticed, which counts for the
//! others' absences; `heard_at` is the last sign of life, which counts for the device's own. Times are those of the nodes'
//! clocks: where these disagree, so do the answers, by as much.

use rockpool_directory::room::SILENCE_MAX;
use rockpool_proto::limits::ABSENCE_DEVICES_MAX;
use rockpool_proto::{DeviceId, NodeId, PoolId, PresenceEpoch};
use rockpool_sql::Value;

use super::accounts::{self, touch_pool};
use super::model::{Caller, DeviceKind, SessionId};
use super::{leases, pools};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

/// A device's present presence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Present {
    /// The pool that the presence belongs to.
    pub pool: PoolId,
    /// Under which login session.
    pub session: SessionId,
    /// Orders the device's presences; the higher one wins.
    pub presence_epoch: PresenceEpoch,
}

/// A presence that has ended in the tables, and now has to end in its room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Withdrawn {
    /// The device that the presence belongs to.
    pub device: DeviceId,
    /// The pool that the presence belongs to.
    pub pool: PoolId,
    /// The epoch of the presence that ended.
    pub presence_epoch: PresenceEpoch,
}

/// A presence that has begun in the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// Higher than any before of this device.
    pub presence_epoch: PresenceEpoch,
    /// The presence that this one ended, if it was in another pool.
    pub elsewhere: Option<Withdrawn>,
    /// When the presence began, in microseconds since 1970.
    pub joined_at_us: i64,
    /// The device's presence in this pool before; none when it was never here.
    pub before: Option<Before>,
    /// When the device's account expires, and this presence with it.
    pub expires_us: Option<i64>,
    /// It is a mobile or a browser: unless it says otherwise, it should relay for nobody.
    pub weak_by_kind: bool,
}

/// A device's last presence in a pool, as the device's own absence after it is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Before {
    /// When the presence began, in microseconds since 1970.
    pub joined_at_us: i64,
    /// Its last sign of life, where a room noted one.
    pub heard_at_us: Option<i64>,
    /// Whether it counted as going on until now, because nobody had noticed its end.
    pub open: bool,
}

/// What a device is told of the time that it was away from a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    /// When it was last there for certain; none when it was never there.
    pub since_us: Option<i64>,
    /// Other devices that were there in between, those who were there last first.
    pub others: Vec<Meanwhile>,
    /// Whether there were more than these.
    pub and_more: bool,
}

/// A device that was in a pool while another was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meanwhile {
    /// The device that was present.
    pub device: DeviceId,
    /// When it came first.
    pub from_us: i64,
    /// When it had gone for good; none while it is there.
    pub until_us: Option<i64>,
}

/// Intervals that are kept of one device in one pool. The last one would do; the others are for people who look.
const INTERVALS_KEPT: usize = 16;
/// Older ones that one connection clears away.
const INTERVALS_CLEARED_MAX: usize = 64;
/// Intervals of others that are read for one absence. A device that came and went has several.
const INTERVALS_READ_MAX: usize = 4 * ABSENCE_DEVICES_MAX;

/// Begins a device's presence in a pool and ends the one that it had.
pub fn open(tx: &mut Tx<'_>, caller: &Caller, pool: PoolId, node: NodeId) -> Result<Opened, DbError> {
    let session =
        tx.query_one("SELECT ended_at FROM meta.sessions WHERE session_id = $1", &[uuid(&caller.session.0)])?;
    if session.time_us_opt(0)?.is_some() {
        let text = "The login session ended while you connected. Log in again.";
        return Err(Refusal::new(RefusalKind::Unauthenticated, text).into());
    }
    let expires_us = accounts::must_not_have_expired(tx, caller.account)?;
    pools::must_belong(tx, pool, caller.account)?;
    super::reports::must_not_be_suspended(tx, pool, caller.device)?;
    let device = uuid(caller.device.as_bytes());
    let joined_at_us = tx.now_us();
    let now = time(joined_at_us);
    let before = intervals_before(tx, caller.device, pool)?;
    let older = tx.query_opt(
        "SELECT pool_id, presence_epoch FROM meta.presence WHERE device_id = $1",
        std::slice::from_ref(&device),
    )?;
    let mut elsewhere = None;
    let mut presence_epoch = PresenceEpoch(1);
    if let Some(older) = &older {
        let older_epoch = PresenceEpoch(older.count(1)?);
        presence_epoch = older_epoch.next();
        if let Some(other) = older.uuid_opt(0)? {
            close_interval(tx, caller.device, older_epoch, None)?;
            let withdrawn = Withdrawn { device: caller.device, pool: PoolId(other), presence_epoch: older_epoch };
            elsewhere = (withdrawn.pool != pool).then_some(withdrawn);
        }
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
    tx.execute("UPDATE meta.devices SET last_seen_at = $2 WHERE device_id = $1", &[device, now])?;
    let row = tx.query_one("SELECT kind FROM meta.devices WHERE device_id = $1", &[uuid(caller.device.as_bytes())])?;
    let weak_by_kind = matches!(DeviceKind::from_word(row.text(0)?), DeviceKind::Mobile | DeviceKind::Browser);
    Ok(Opened { presence_epoch, elsewhere, joined_at_us, before, expires_us, weak_by_kind })
}

/// The last of a device's intervals in a pool. Clears away those that are too many.
fn intervals_before(tx: &mut Tx<'_>, device: DeviceId, pool: PoolId) -> Result<Option<Before>, DbError> {
    let rows = tx.query(
        "SELECT presence_epoch, joined_at, left_at, heard_at FROM meta.presence_intervals \
         WHERE device_id = $1 AND pool_id = $2 ORDER BY presence_epoch DESC",
        &[uuid(device.as_bytes()), uuid(pool.as_bytes())],
    )?;
    for row in rows.iter().skip(INTERVALS_KEPT - 1).take(INTERVALS_CLEARED_MAX) {
        tx.execute(
            "DELETE FROM meta.presence_intervals WHERE device_id = $1 AND presence_epoch = $2",
            &[uuid(device.as_bytes()), row.value(0)?.clone()],
        )?;
    }
    let Some(last) = rows.first() else { return Ok(None) };
    Ok(Some(Before {
        joined_at_us: last.time_us(1)?,
        heard_at_us: last.time_us_opt(3)?,
        open: last.time_us_opt(2)?.is_none(),
    }))
}

/// What happened while a device was away. To be asked in a transaction of its own after [`open`]: what it reads is changed
/// by everybody who comes and goes, so a transaction that also writes would have to be repeated all the time.
pub fn absence(tx: &mut Tx<'_>, device: DeviceId, pool: PoolId, opened: &Opened) -> Result<Absence, DbError> {
    let since_us = match opened.before {
        None => None,
        Some(before) => Some(last_there(tx, pool, before, opened.joined_at_us)?),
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
    let mut others: Vec<Meanwhile> = Vec::new();
    for row in here.iter().chain(&gone) {
        let other =
            Meanwhile { device: DeviceId(row.uuid(0)?), from_us: row.time_us(1)?, until_us: row.time_us_opt(2)? };
        match others.iter_mut().find(|known| known.device == other.device) {
            Some(known) => known.from_us = known.from_us.min(other.from_us),
            None => others.push(other),
        }
    }
    let and_more = others.len() > ABSENCE_DEVICES_MAX || gone.len() == INTERVALS_READ_MAX;
    others.truncate(ABSENCE_DEVICES_MAX);
    Ok(Absence { since_us, others, and_more })
}

/// When a device was last in a pool for certain.
fn last_there(tx: &mut Tx<'_>, pool: PoolId, before: Before, now_us: i64) -> Result<i64, DbError> {
    let heard_us = match before {
        Before { heard_at_us: Some(heard_us), .. } => heard_us,
        // A room misses a silent device after `SILENCE_MAX`, as long as it is alive itself.
        Before { open: true, .. } => match leases::last_beat_us(tx, pool)? {
            Some(beat_us) => beat_us.min(now_us).saturating_sub(SILENCE_MAX.as_micros() as i64),
            None => before.joined_at_us,
        },
        Before { .. } => before.joined_at_us,
    };
    Ok(heard_us.max(before.joined_at_us))
}

/// Ends a device's presence, if it has one that `concerns` says yes to. Its room's owner hears of it at the latest with
/// its next beat.
pub fn withdraw(
    tx: &mut Tx<'_>,
    device: DeviceId,
    concerns: impl Fn(&Present) -> bool,
) -> Result<Option<Withdrawn>, DbError> {
    let row = tx.query_opt(
        "SELECT pool_id, presence_epoch, session_id FROM meta.presence WHERE device_id = $1",
        &[uuid(device.as_bytes())],
    )?;
    let Some(row) = row else { return Ok(None) };
    let Some(pool) = row.uuid_opt(0)? else { return Ok(None) };
    let presence_epoch = PresenceEpoch(row.count(1)?);
    let present = Present { pool: PoolId(pool), session: SessionId(row.uuid(2)?), presence_epoch };
    if !concerns(&present) {
        return Ok(None);
    }
    let now_us = tx.now_us();
    clear(tx, device, presence_epoch, Some(now_us))?;
    touch_pool(tx, present.pool)?;
    Ok(Some(Withdrawn { device, pool: present.pool, presence_epoch }))
}

/// Notes that a presence ended in its room, and when the device was last heard there; nothing where a newer one began, or
/// it ended already.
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
        clear(tx, device, presence_epoch, heard_at_us)?;
    }
    Ok(())
}

fn clear(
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
