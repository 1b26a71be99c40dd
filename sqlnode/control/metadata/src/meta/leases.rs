//! Leases that record which node owns each pool's coordinator. The protocol is in `rockpool_directory::ownership`.
//!
//! ```text
//!   meta.coordinator_leases   pool -> node, incarnation, lease epoch   written when the owner changes
//!   meta.coordinators         node -> incarnation, heartbeat           written by a challenge, and by its answer
//! ```
//!
//! Heartbeats update one row per node, not one per pool.

use std::collections::BTreeMap;

use rockpool_directory::ownership::{self, Heartbeat, HeldLease, Incarnation, Lease, LeaseOutcome, Owner};
use rockpool_proto::{ChangeNumber, ClusterVersion, LeaseEpoch, NodeId, PoolId};

use super::restrictions::{self, Subject};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

#[doc(hidden)]
pub use crate::aliases::leases::*;

/// The cluster version from which every node challenges a heartbeat before it times it.
pub(crate) const CHALLENGES_FROM: ClusterVersion = ClusterVersion(8);

/// Finds the owner of a pool's coordinator, and takes ownership if there is none. `hosted` is the lease epoch under
/// which this node already hosts it, and `stopped` is an owner's heartbeat that was seen to stall. Another
/// owner's heartbeat is challenged.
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
    let lease_epoch = match holder {
        LeaseOutcome::Here => return Ok(holder),
        LeaseOutcome::There(heartbeat) => return challenge(tx, heartbeat).map(LeaseOutcome::There),
        LeaseOutcome::Taken { lease_epoch, .. } => lease_epoch,
    };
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

/// Makes an owner advance its heartbeat, and returns the value at which that stays if the owner is dead.
fn challenge(tx: &mut Tx<'_>, heartbeat: Heartbeat) -> Result<Heartbeat, DbError> {
    let Some(challenged) = heartbeat.challenge() else { return Ok(heartbeat) };
    let params = [count(challenged.owner.node.0), count(challenged.beat)];
    tx.execute("UPDATE meta.coordinators SET beat = $2 WHERE node_id = $1", &params).map(|_| challenged)
}

/// Advances this incarnation's heartbeat if another node waits for that.
pub(crate) fn answer_challenge(tx: &mut Tx<'_>, me: Owner) -> Result<(), DbError> {
    if read_heartbeat(tx, me)?.is_some_and(|(beat, _)| beat.is_challenged()) { heartbeat(tx, me) } else { Ok(()) }
}

/// Challenges and returns the heartbeat of a node's latest incarnation, or `None` if that has stopped cleanly.
pub(crate) fn challenge_node(tx: &mut Tx<'_>, node: NodeId) -> Result<Option<Heartbeat>, DbError> {
    let row = tx.query_opt("SELECT incarnation, beat FROM meta.coordinators WHERE node_id = $1", &[count(node.0)])?;
    let Some(row) = row else { return Ok(None) };
    let owner = Owner { node, incarnation: Incarnation(row.uuid(0)?) };
    challenge(tx, Heartbeat { owner, beat: row.count(1)? }).map(Some)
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

/// Advances this incarnation's heartbeat to the next unchallenged value. It touches only its own row: reading pools too
/// would conflict with every pool change, so a client that changes many pools could block the heartbeat.
pub fn heartbeat(tx: &mut Tx<'_>, me: Owner) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute(
        "UPDATE meta.coordinators SET beat = beat + 1 + beat % 2, beat_at = $3 WHERE node_id = $1 AND incarnation = $2",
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
