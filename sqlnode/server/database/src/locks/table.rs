//! The SQL tables behind advisory locks. In them an incarnation of a node is called a `run`, and its heartbeat a
//! `beat`.
//!
//! ```text
//!   system.lock_runs        one row per incarnation whose sessions use locks; the locks are valid while it exists
//!   system.lock_beats       run -> beat             a counter that advances while the incarnation is alive
//!   system.advisory_locks   key, ticket -> run, process, claim, mode, granted      a key's tickets are its queue
//! ```
//!
//! A session holds a lock if its claim (lock request) is granted and its incarnation's row exists. Each claim has a
//! random id, so repeating one after a lost reply is idempotent.

use std::collections::BTreeSet;

use rockpool_proto::NodeId;
use rockpool_sql::{AdvisoryLockInfo, LockKey, LockMode, Value};
use rockpool_types::DatabaseId;

use crate::database::{DbError, Row, Tx, count, time, uuid};

/// Definitions of the advisory lock tables, part of the system schema.
pub const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS system.lock_runs (
        run uuid PRIMARY KEY,
        node_id int8 NOT NULL,
        began_at timestamptz NOT NULL
    );
    CREATE TABLE IF NOT EXISTS system.lock_beats (
        run uuid PRIMARY KEY,
        beat int8 NOT NULL
    );
    CREATE TABLE IF NOT EXISTS system.advisory_locks (
        kind int4 NOT NULL,
        key int8 NOT NULL,
        ticket int8 NOT NULL,
        run uuid NOT NULL,
        process int4 NOT NULL,
        claim int8 NOT NULL,
        exclusive bool NOT NULL,
        granted bool NOT NULL,
        asked_at timestamptz NOT NULL,
        PRIMARY KEY (kind, key, ticket)
    );
";

/// Query that checks that a node's incarnation as a lock holder is alive. The transactions of its sessions run this
/// query, so that none commits after the incarnation has expired.
pub(super) const FENCING_QUERY: &str = "SELECT 1 FROM system.lock_runs WHERE run = $1";

/// Random id of a node's incarnation as a lock holder. It changes on restart and after a lost lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Incarnation(pub(super) [u8; 16]);

/// Identifies a session in the cluster, by its node's incarnation and its process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LockHolder {
    pub(super) incarnation: Incarnation,
    pub(super) process: i32,
}

/// Identifies a lock. As in PostgreSQL, each database has its own keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LockName(pub(super) DatabaseId, pub(super) LockKey);

/// A session's request for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LockClaim {
    pub(super) number: i64,
    pub(super) key: LockName,
    pub(super) mode: LockMode,
}

/// An observed value of the heartbeat counter of a node's incarnation as a lock holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Heartbeat {
    pub(super) incarnation: Incarnation,
    pub(super) heartbeat: i64,
}

/// The outcome of a lock request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ClaimOutcome {
    Granted,
    /// Another session holds the lock, and the request does not wait. Carries the heartbeats of the node incarnations
    /// that block it.
    Denied(Vec<Heartbeat>),
    /// The lock request is queued. Carries the heartbeats of the node incarnations that block it.
    Waiting(Vec<Heartbeat>),
    /// The requesting node's own incarnation as a lock holder has expired.
    Lost,
}

/// A granted or waiting lock request in the queue of one lock key.
pub(super) struct QueuedClaim {
    pub(super) key: LockName,
    pub(super) ticket: i64,
    pub(super) holder: LockHolder,
    pub(super) number: i64,
    pub(super) mode: LockMode,
    pub(super) granted: bool,
    asked_at_us: i64,
}

impl QueuedClaim {
    /// Returns whether this claim conflicts with a lock of `mode` for `holder`.
    pub(super) fn conflicts_with(&self, holder: LockHolder, mode: LockMode) -> bool {
        self.holder != holder && (self.mode == LockMode::Exclusive || mode == LockMode::Exclusive)
    }
}

/// `kind` is the number of the key's parts, plus twice the OID of any database but the main one. That OID is below 2^30.
fn lock_key_to_values(LockName(database, key): LockName) -> [Value; 2] {
    let base = if database.is_main() { 0 } else { 2 * database.0 as i32 };
    match key {
        LockKey::One(key) => [Value::Int4(base + 1), Value::Int8(key)],
        LockKey::Two(first, second) => {
            let both = (i64::from(first) << 32) | i64::from(second as u32);
            [Value::Int4(base + 2), Value::Int8(both)]
        }
    }
}

fn lock_key_from_columns(kind: i64, key: i64) -> LockName {
    let database = if kind <= 2 { DatabaseId::MAIN } else { DatabaseId(((kind - 1) / 2) as u32) };
    LockName(database, if kind % 2 == 1 { LockKey::One(key) } else { LockKey::Two((key >> 32) as i32, key as i32) })
}

fn queued_claim_from_row(row: &Row) -> Result<QueuedClaim, DbError> {
    let process = i32::try_from(row.int(4)?).unwrap_or_default();
    Ok(QueuedClaim {
        key: lock_key_from_columns(row.int(0)?, row.int(1)?),
        ticket: row.int(2)?,
        holder: LockHolder { incarnation: Incarnation(row.uuid(3)?), process },
        number: row.int(5)?,
        mode: if row.bool(6)? { LockMode::Exclusive } else { LockMode::Shared },
        granted: row.bool(7)?,
        asked_at_us: row.time_us(8)?,
    })
}

fn claims_for_key(tx: &mut Tx<'_>, key: LockName) -> Result<Vec<QueuedClaim>, DbError> {
    let rows = tx.query(
        "SELECT kind, key, ticket, run, process, claim, exclusive, granted, asked_at FROM system.advisory_locks \
         WHERE kind = $1 AND key = $2 ORDER BY ticket",
        &lock_key_to_values(key),
    )?;
    rows.iter().map(queued_claim_from_row).collect()
}

/// Returns all lock requests, ordered by lock key and then by position in the key's queue.
pub(super) fn all_claims(tx: &mut Tx<'_>) -> Result<Vec<QueuedClaim>, DbError> {
    let rows = tx.query(
        "SELECT kind, key, ticket, run, process, claim, exclusive, granted, asked_at FROM system.advisory_locks \
         ORDER BY kind, key, ticket",
        &[],
    )?;
    rows.iter().map(queued_claim_from_row).collect()
}

/// Lists the first 10,000 lock requests, omitting those of expired node incarnations. The list is capped because
/// `pg_locks` and every node's console read it.
pub(super) fn list_live_claims(tx: &mut Tx<'_>, only: Option<DatabaseId>) -> Result<Vec<AdvisoryLockInfo>, DbError> {
    let incarnations = tx.query("SELECT run FROM system.lock_runs", &[])?;
    let incarnations =
        incarnations.iter().map(|row| row.uuid(0).map(Incarnation)).collect::<Result<BTreeSet<_>, _>>()?;
    let claims = tx.query(
        "SELECT kind, key, ticket, run, process, claim, exclusive, granted, asked_at FROM system.advisory_locks \
         ORDER BY kind, key, ticket LIMIT 10000",
        &[],
    )?;
    let mut rows = Vec::new();
    for one in claims.iter().map(queued_claim_from_row) {
        let one = one?;
        if incarnations.contains(&one.holder.incarnation) && only.is_none_or(|database| database == one.key.0) {
            let waits_since_us = (!one.granted).then_some(one.asked_at_us);
            let (key, mode, pid, granted) = (one.key.1, one.mode, one.holder.process, one.granted);
            rows.push(AdvisoryLockInfo { key, mode, pid, granted, waits_since_us });
        }
    }
    Ok(rows)
}

/// Returns whether an incarnation is alive, so that its locks are valid.
pub(super) fn is_incarnation_alive(tx: &mut Tx<'_>, incarnation: Incarnation) -> Result<bool, DbError> {
    Ok(tx.query_opt(FENCING_QUERY, &[uuid(&incarnation.0)])?.is_some())
}

fn read_heartbeat(tx: &mut Tx<'_>, incarnation: Incarnation) -> Result<Option<i64>, DbError> {
    let row = tx.query_opt("SELECT beat FROM system.lock_beats WHERE run = $1", &[uuid(&incarnation.0)])?;
    row.map(|row| row.int(0)).transpose()
}

/// Registers a new incarnation, and ends the node's earlier ones.
pub(super) fn begin_incarnation(tx: &mut Tx<'_>, node: NodeId, incarnation: Incarnation) -> Result<(), DbError> {
    for before in tx.query("SELECT run FROM system.lock_runs WHERE node_id = $1", &[count(node.0)])? {
        end_incarnation(tx, Incarnation(before.uuid(0)?))?;
    }
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO system.lock_runs (run, node_id, began_at) VALUES ($1, $2, $3)",
        &[uuid(&incarnation.0), count(node.0), now],
    )?;
    tx.execute("INSERT INTO system.lock_beats (run, beat) VALUES ($1, 1)", &[uuid(&incarnation.0)])?;
    Ok(())
}

/// Increments an incarnation's heartbeat counter. Returns false if the incarnation has expired.
pub(super) fn advance_heartbeat(tx: &mut Tx<'_>, incarnation: Incarnation) -> Result<bool, DbError> {
    if !is_incarnation_alive(tx, incarnation)? {
        return Ok(false);
    }
    tx.execute("UPDATE system.lock_beats SET beat = beat + 1 WHERE run = $1", &[uuid(&incarnation.0)])?;
    Ok(true)
}

/// Ends an incarnation and deletes all its claims.
pub(super) fn end_incarnation(tx: &mut Tx<'_>, incarnation: Incarnation) -> Result<(), DbError> {
    tx.execute("DELETE FROM system.lock_runs WHERE run = $1", &[uuid(&incarnation.0)])?;
    tx.execute("DELETE FROM system.lock_beats WHERE run = $1", &[uuid(&incarnation.0)])?;
    tx.execute("DELETE FROM system.advisory_locks WHERE run = $1", &[uuid(&incarnation.0)])?;
    Ok(())
}

/// Submits a lock request or polls an earlier one. Another node's incarnation with a request for the same key is
/// expired if its heartbeat still has the value given in `stopped`.
pub(super) fn submit_or_poll_claim(
    tx: &mut Tx<'_>,
    me: LockHolder,
    claim: LockClaim,
    wait: bool,
    stopped: &[Heartbeat],
) -> Result<ClaimOutcome, DbError> {
    if !is_incarnation_alive(tx, me.incarnation)? {
        return Ok(ClaimOutcome::Lost);
    }
    let mut rows = Vec::new();
    for row in claims_for_key(tx, claim.key)? {
        if row.holder.incarnation != me.incarnation {
            if let Some(seen) = stopped.iter().find(|seen| seen.incarnation == row.holder.incarnation)
                && read_heartbeat(tx, row.holder.incarnation)? == Some(seen.heartbeat)
            {
                end_incarnation(tx, row.holder.incarnation)?;
            }
            if !is_incarnation_alive(tx, row.holder.incarnation)? {
                delete_claim(tx, row.key, row.number)?;
                continue;
            }
        }
        rows.push(row);
    }
    let mine = rows.iter().find(|row| row.holder == me && row.number == claim.number);
    if mine.is_some_and(|mine| mine.granted) {
        return Ok(ClaimOutcome::Granted);
    }
    let ticket = mine.map(|mine| mine.ticket);
    // A session that already holds the key in the other mode skips the queue of waiters.
    let holds = rows.iter().any(|row| row.holder == me && row.granted);
    let blockers: Vec<&QueuedClaim> = rows
        .iter()
        .filter(|row| row.conflicts_with(me, claim.mode))
        .filter(|row| row.granted || (!holds && ticket.is_none_or(|ticket| row.ticket < ticket)))
        .collect();
    let granted = blockers.is_empty();
    if !granted && (!wait || ticket.is_some()) {
        let incarnations: BTreeSet<Incarnation> = blockers
            .iter()
            .map(|row| row.holder.incarnation)
            .filter(|incarnation| *incarnation != me.incarnation)
            .collect();
        let mut heartbeats = Vec::new();
        for incarnation in incarnations {
            heartbeats.extend(read_heartbeat(tx, incarnation)?.map(|heartbeat| Heartbeat { incarnation, heartbeat }));
        }
        return Ok(if wait { ClaimOutcome::Waiting(heartbeats) } else { ClaimOutcome::Denied(heartbeats) });
    }
    match ticket {
        Some(ticket) => {
            let [kind, key] = lock_key_to_values(claim.key);
            let sql = "UPDATE system.advisory_locks SET granted = true WHERE kind = $1 AND key = $2 AND ticket = $3";
            tx.execute(sql, &[kind, key, Value::Int8(ticket)])?;
        }
        None => {
            let next = rows.last().map_or(1, |row| row.ticket + 1);
            let [kind, key] = lock_key_to_values(claim.key);
            let now = time(tx.now_us());
            tx.execute(
                "INSERT INTO system.advisory_locks \
                 (kind, key, ticket, run, process, claim, exclusive, granted, asked_at) \
                 VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)",
                &[
                    kind,
                    key,
                    Value::Int8(next),
                    uuid(&me.incarnation.0),
                    Value::Int4(me.process),
                    Value::Int8(claim.number),
                    Value::Bool(claim.mode == LockMode::Exclusive),
                    Value::Bool(granted),
                    now,
                ],
            )?;
        }
    }
    Ok(if granted { ClaimOutcome::Granted } else { ClaimOutcome::Waiting(Vec::new()) })
}

/// Deletes a claim, whether granted or waiting.
pub(super) fn delete_claim(tx: &mut Tx<'_>, key: LockName, number: i64) -> Result<(), DbError> {
    let [kind, key] = lock_key_to_values(key);
    tx.execute(
        "DELETE FROM system.advisory_locks WHERE kind = $1 AND key = $2 AND claim = $3",
        &[kind, key, Value::Int8(number)],
    )?;
    Ok(())
}
