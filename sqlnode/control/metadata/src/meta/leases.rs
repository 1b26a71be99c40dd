//! Leases that record which node owns each pool's coordinator. The protocol is in `rockpool_directory::ownership`.
//!
//! ```text
//!   meta.coordinator_leases   pool -> node, incarnation, lease epoch   written when the owner changes
//!   meta.coordinators         node -> incarnation, heartbeat           written at every heartbeat of a node that owns pools
//! ```
//!
//! Heartbeats update one row per node, not one per pool.

use std::collections::BTreeMap;

use rockpool_directory::ownership::{self, Heartbeat, HeldLease, Incarnation, Lease, LeaseOutcome, Owner};
use rockpool_proto::{ChangeNumber, LeaseEpoch, NodeId, PoolId};

use super::restrictions::{self, Subject};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

#[doc(hidden)]
pub use crate::aliases::leases::*;

/// Finds the owner of a pool's coordinator, and takes ownership if there is none. `hosted` is the lease epoch under
/// which this node already hosts it, and `stopped` is an owner's heartbeat that was seen to stall.
pub fn claim(
    tx: &mut Tx<'_>,
    me: Owner,
    pool: PoolId,
    hosted: Option<LeaseEpoch>,
    stopped: Option<Heartbeat>,
) -> Result<LeaseOutcome, DbError> {
    let lease = read_lease(tx, pool)?;
    let beat = match lease.and_then(|lease| lease.owner) {
        Some(owner) if owner != me => read_heartbeat(tx, owner)?.map(|(beat, _)| beat),
        _ => None,
    };
    let stored = match lease {
        Some(lease) => lease,
        None => Lease { owner: None, epoch: LeaseEpoch(super::restore::epoch_floor(tx)?) },
    };
    let holder = ownership::claim(me, hosted, Some(stored), beat, stopped);
    let LeaseOutcome::Taken { lease_epoch, .. } = holder else { return Ok(holder) };
    ensure_heartbeat_row(tx, me)?;
    if beat.is_some() {
        // The previous owner may only have been presumed dead.
        super::pool_changes::mark(tx, pool)?;
    }
    let sql = if lease.is_some() {
        "UPDATE meta.coordinator_leases SET node_id = $2, incarnation = $3, lease_epoch = $4, acquired_at = $5 \
         WHERE pool_id = $1"
    } else {
        if tx.query_opt("SELECT pool_id FROM meta.pools WHERE pool_id = $1", &[uuid(pool.as_bytes())])?.is_none() {
            // A resuming stream opens no presence, so only here can it learn that the operator deleted the pool.
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            let text = "There is no such pool (any more).";
            return Err(Refusal::new(RefusalKind::Forbidden, text).into());
        }
        "INSERT INTO meta.coordinator_leases (pool_id, node_id, incarnation, lease_epoch, acquired_at) \
         VALUES ($1, $2, $3, $4, $5)"
    };
    let now = time(tx.now_us());
    let params = [uuid(pool.as_bytes()), count(me.node.0), uuid(&me.incarnation.0), count(lease_epoch.0), now];
    tx.execute(sql, &params)?;
    Ok(holder)
}

fn read_lease(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<Lease>, DbError> {
    let row = tx.query_opt(
        "SELECT node_id, incarnation, lease_epoch FROM meta.coordinator_leases WHERE pool_id = $1",
        &[uuid(pool.as_bytes())],
    )?;
    let Some(row) = row else { return Ok(None) };
    let owner = match row.uuid_opt(1)? {
        Some(incarnation) => Some(Owner { node: NodeId(row.count(0)?), incarnation: Incarnation(incarnation) }),
        None => None,
    };
    Ok(Some(Lease { owner, epoch: LeaseEpoch(row.count(2)?) }))
}

/// Returns the last owner of a pool's coordinator, unless it released the lease. Only its heartbeat shows whether that
/// owner is still alive.
pub fn owner(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<Owner>, DbError> {
    Ok(read_lease(tx, pool)?.and_then(|lease| lease.owner))
}

/// Returns an owner's heartbeat counter and the time of its last update by that node's clock, or `None` if that
/// incarnation has ended.
fn read_heartbeat(tx: &mut Tx<'_>, owner: Owner) -> Result<Option<(Heartbeat, i64)>, DbError> {
    let row = tx.query_opt(
        "SELECT incarnation, beat, beat_at FROM meta.coordinators WHERE node_id = $1",
        &[count(owner.node.0)],
    )?;
    match row {
        Some(row) if Incarnation(row.uuid(0)?) == owner.incarnation => {
            Ok(Some((Heartbeat { owner, beat: row.count(1)? }, row.time_us(2)?)))
        }
        _ => Ok(None),
    }
}

/// Returns the heartbeat of a node's latest incarnation, or `None` if that has stopped cleanly.
pub(crate) fn latest_heartbeat(tx: &mut Tx<'_>, node: NodeId) -> Result<Option<Heartbeat>, DbError> {
    let row = tx.query_opt("SELECT incarnation, beat FROM meta.coordinators WHERE node_id = $1", &[count(node.0)])?;
    let Some(row) = row else { return Ok(None) };
    Ok(Some(Heartbeat { owner: Owner { node, incarnation: Incarnation(row.uuid(0)?) }, beat: row.count(1)? }))
}

/// Returns the time of the last heartbeat of a pool coordinator's owner, by its own clock, or `None` if that
/// incarnation has ended.
pub fn last_heartbeat_us(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<i64>, DbError> {
    let Some(owner) = owner(tx, pool)? else { return Ok(None) };
    Ok(read_heartbeat(tx, owner)?.map(|(_, moved_at_us)| moved_at_us))
}

/// Ensures that this incarnation (run) of the node has a heartbeat row.
fn ensure_heartbeat_row(tx: &mut Tx<'_>, me: Owner) -> Result<(), DbError> {
    if read_heartbeat(tx, me)?.is_some() {
        return Ok(());
    }
    tx.execute("DELETE FROM meta.coordinators WHERE node_id = $1", &[count(me.node.0)])?;
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO meta.coordinators (node_id, incarnation, beat, beat_at) VALUES ($1, $2, 1, $3)",
        &[count(me.node.0), uuid(&me.incarnation.0), now],
    )?;
    Ok(())
}

/// Increments this incarnation's heartbeat counter. It touches only its own row: reading pools too would conflict with
/// every pool change, so a client that changes many pools could block the heartbeat.
pub fn heartbeat(tx: &mut Tx<'_>, me: Owner) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute(
        "UPDATE meta.coordinators SET beat = beat + 1, beat_at = $3 WHERE node_id = $1 AND incarnation = $2",
        &[count(me.node.0), uuid(&me.incarnation.0), now],
    )?;
    Ok(())
}

/// Lists the coordinator leases that this incarnation (run) of the node holds.
pub fn held_leases(tx: &mut Tx<'_>, me: Owner) -> Result<BTreeMap<PoolId, HeldLease>, DbError> {
    let rows = tx.query(
        "SELECT l.pool_id, l.incarnation, l.lease_epoch, p.change_number FROM meta.coordinator_leases l \
         JOIN meta.pools p ON p.pool_id = l.pool_id WHERE l.node_id = $1",
        &[count(me.node.0)],
    )?;
    let mut held = BTreeMap::new();
    for row in rows {
        if row.uuid_opt(1)? == Some(me.incarnation.0) {
            let one = HeldLease { lease_epoch: LeaseEpoch(row.count(2)?), change_number: ChangeNumber(row.count(3)?) };
            held.insert(PoolId(row.uuid(0)?), one);
        }
    }
    Ok(held)
}

/// Releases the lease on an empty pool's coordinator, so that the next owner starts from scratch.
pub fn release(tx: &mut Tx<'_>, me: Owner, pool: PoolId, lease_epoch: LeaseEpoch) -> Result<(), DbError> {
    tx.execute(
        "UPDATE meta.coordinator_leases SET node_id = NULL, incarnation = NULL \
         WHERE pool_id = $1 AND node_id = $2 AND lease_epoch = $3",
        &[uuid(pool.as_bytes()), count(me.node.0), count(lease_epoch.0)],
    )?;
    Ok(())
}

/// Deletes the heartbeat row of this run of the node. Other nodes can then take over its coordinators immediately, and
/// devices return to their seats.
pub fn release_all(tx: &mut Tx<'_>, me: Owner) -> Result<(), DbError> {
    tx.execute(
        "DELETE FROM meta.coordinators WHERE node_id = $1 AND incarnation = $2",
        &[count(me.node.0), uuid(&me.incarnation.0)],
    )?;
    Ok(())
}
