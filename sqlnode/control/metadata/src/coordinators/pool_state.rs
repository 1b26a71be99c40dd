//! Reads a pool's members and presences from the tables, as input for its coordinator.

use std::collections::BTreeMap;

use rockpool_directory::coordinator::PresenceRecord;
use rockpool_proto::{ChangeNumber, DeviceId, NodeId, PoolId, PresenceEpoch};

use super::convert::{self, Facts};
use crate::database::{DbError, Tx, uuid};
use crate::meta::{leases, pools};

/// The pool state read from the database when a device arrives.
pub(super) enum PoolUpdate {
    /// The full state, because members or devices have changed since the coordinator's last update.
    All(Facts),
    /// Only the arriving device's presence.
    Presence(PresenceRecord),
}

/// What the transaction that opens a presence reads for the steps after it, each of which would otherwise need a
/// transaction of its own.
#[derive(Clone, Copy, Default)]
pub(super) struct JoinHints {
    pub(super) change_number: Option<ChangeNumber>,
    /// The node that had the lease on the pool's coordinator.
    pub(super) owner: Option<NodeId>,
}

pub(super) fn read_join_hints(tx: &mut Tx<'_>, pool: PoolId) -> Result<JoinHints, DbError> {
    let owner = leases::owner(tx, pool)?.map(|owner| owner.node);
    Ok(JoinHints { change_number: read_change_number(tx, pool)?, owner })
}

fn read_change_number(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<ChangeNumber>, DbError> {
    let row = tx.query_opt("SELECT change_number FROM meta.pools WHERE pool_id = $1", &[uuid(pool.as_bytes())])?;
    row.map(|row| row.count(0).map(ChangeNumber)).transpose()
}

/// Reads what a coordinator needs when a device arrives: only that device's presence, unless the pool has changed since
/// `change_number`. Otherwise a pool of hundreds that reconnects would be read hundreds of times.
pub(super) fn read_pool_update(
    tx: &mut Tx<'_>,
    pool: PoolId,
    device: DeviceId,
    change_number: ChangeNumber,
) -> Result<(ChangeNumber, PoolUpdate), DbError> {
    let now = read_change_number(tx, pool)?;
    let presence = tx.query_opt(
        "SELECT presence_epoch, pool_id FROM meta.presence WHERE device_id = $1",
        &[uuid(device.as_bytes())],
    )?;
    match presence {
        Some(row) if now == Some(change_number) => {
            let here = row.uuid_opt(1)? == Some(pool.0);
            Ok((change_number, PoolUpdate::Presence(PresenceRecord { epoch: PresenceEpoch(row.count(0)?), here })))
        }
        _ => read_pool_state(tx, pool).map(|facts| (facts.change_number, PoolUpdate::All(facts))),
    }
}

/// Reads a pool's full state for its coordinator. A deleted pool has no members and the highest possible change number.
pub(super) fn read_pool_state(tx: &mut Tx<'_>, pool: PoolId) -> Result<Facts, DbError> {
    let key = [uuid(pool.as_bytes())];
    let Some(row) = tx.query_opt("SELECT change_number FROM meta.pools WHERE pool_id = $1", &key)? else {
        return Ok(Facts { change_number: ChangeNumber(u64::MAX), ..Facts::default() });
    };
    let members = pools::members(tx, pool)?.into_values().map(convert::to_coordinator_member).collect();
    let former = pools::former_members(tx, pool)?.into_values().map(convert::to_coordinator_member);
    let former = former.map(|(account, member)| (account, member.card)).collect();
    let mut presence = BTreeMap::new();
    // Join presences to members by account, so that devices that have since moved to another pool are found too.
    let rows = tx.query(
        "SELECT p.device_id, p.presence_epoch, p.pool_id FROM meta.members m \
         JOIN meta.presence p ON p.account_id = m.account_id WHERE m.pool_id = $1",
        &key,
    )?;
    for row in rows {
        let here = row.uuid_opt(2)? == Some(pool.0);
        presence.insert(DeviceId(row.uuid(0)?), PresenceRecord { epoch: PresenceEpoch(row.count(1)?), here });
    }
    Ok(Facts { change_number: ChangeNumber(row.count(0)?), members, former, presence })
}
