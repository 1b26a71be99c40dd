//! A dirty set for each node: the pools that have changed, or were taken from it, since its coordinators last looked.
//!
//! With it a heartbeat reads only those pools, and not all that the node owns. A transaction that changes a pool marks
//! it for the owner of its coordinator, who deletes the mark once it has read the pool.

use std::collections::BTreeMap;

use rockpool_directory::ownership::{HeldLease, Owner};
use rockpool_proto::{ChangeNumber, ClusterVersion, LeaseEpoch, NodeId, PoolId};

use crate::database::{DbError, Tx, count, time, uuid};

/// The cluster version from which every node marks its changes.
pub(crate) const COMPLETE_FROM: ClusterVersion = ClusterVersion(5);
/// The most marks that one heartbeat reads. The others wait for the next.
const MARKS_READ_MAX: u64 = 512;

// No foreign key, since the deletion of a pool is marked too.
pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.pool_changes (
        node_id bigint NOT NULL,
        pool_id uuid NOT NULL,
        marked_at timestamptz NOT NULL,
        PRIMARY KEY (node_id, pool_id)
    )"];

/// A row of the dirty set. A later change of the pool gives it another time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pool: PoolId,
    marked_at_us: i64,
}

/// What a heartbeat has read.
pub(crate) struct Changes {
    pub(crate) marks: Vec<Mark>,
    /// For each pool that was read, its lease if this incarnation of the node holds it.
    pub(crate) leases: BTreeMap<PoolId, Option<HeldLease>>,
}

/// Marks a pool for the node that has the lease on its coordinator, if any.
pub(crate) fn mark(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    let pool = uuid(pool.as_bytes());
    let sql = "SELECT node_id FROM meta.coordinator_leases WHERE pool_id = $1";
    let Some(lease) = tx.query_opt(sql, std::slice::from_ref(&pool))? else { return Ok(()) };
    if !lease.value(0)?.is_null() {
        let now = time(tx.now_us());
        tx.execute(
            "INSERT INTO meta.pool_changes (node_id, pool_id, marked_at) VALUES ($1, $2, $3) \
             ON CONFLICT (node_id, pool_id) DO UPDATE SET marked_at = excluded.marked_at",
            &[count(lease.count(0)?), pool, now],
        )?;
    }
    Ok(())
}

/// Reads the leases of the node's marked pools, and of the pools in `also`. It writes nothing, so it never conflicts.
pub(crate) fn read(tx: &mut Tx<'_>, me: Owner, also: &[PoolId]) -> Result<Changes, DbError> {
    let sql = "SELECT pool_id, marked_at FROM meta.pool_changes WHERE node_id = $1 LIMIT $2";
    let mut marks = Vec::new();
    for row in tx.query(sql, &[count(me.node.0), count(MARKS_READ_MAX)])? {
        marks.push(Mark { pool: PoolId(row.uuid(0)?), marked_at_us: row.time_us(1)? });
    }
    let mut leases = BTreeMap::new();
    for pool in marks.iter().map(|mark| mark.pool).chain(also.iter().copied()) {
        leases.insert(pool, held_lease(tx, me, pool)?);
    }
    Ok(Changes { marks, leases })
}

fn held_lease(tx: &mut Tx<'_>, me: Owner, pool: PoolId) -> Result<Option<HeldLease>, DbError> {
    let row = tx.query_opt(
        "SELECT l.incarnation, l.lease_epoch, p.change_number FROM meta.coordinator_leases l \
         JOIN meta.pools p ON p.pool_id = l.pool_id WHERE l.pool_id = $1",
        &[uuid(pool.as_bytes())],
    )?;
    match row {
        Some(row) if row.uuid_opt(0)? == Some(me.incarnation.0) => {
            Ok(Some(HeldLease { lease_epoch: LeaseEpoch(row.count(1)?), change_number: ChangeNumber(row.count(2)?) }))
        }
        _ => Ok(None),
    }
}

/// Deletes marks that were read, except for pools that have changed again since.
pub(crate) fn clear(tx: &mut Tx<'_>, node: NodeId, marks: &[Mark]) -> Result<(), DbError> {
    for mark in marks {
        tx.execute(
            "DELETE FROM meta.pool_changes WHERE node_id = $1 AND pool_id = $2 AND marked_at = $3",
            &[count(node.0), uuid(mark.pool.as_bytes()), time(mark.marked_at_us)],
        )?;
    }
    Ok(())
}
