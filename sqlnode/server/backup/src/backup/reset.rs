//! Clears state that a restored cluster must not inherit from the old one: members, join tokens, locks, leases and
//! presences. Also marks the tables as restored, so that the cluster takes back from devices what it has lost.

use rockpool_cluster::cluster::{Addresses, prepare_database, write_ca_state};
use rockpool_cluster::compat;
use rockpool_cluster::identity::{Identity, Keyring, generate_password};
use rockpool_database::database::{Database, DbError, Environment, count, delete_timeline, time};
use rockpool_database::roles::{self, Verifier};
use rockpool_metadata::meta::restore;
use rockpool_metadata::meta::schema::migrate;
use rockpool_proto::NodeId;
use rockpool_sql::Value;
use zeroize::Zeroizing;

use super::schedule;

/// A restored cluster's node ids start just after a multiple of this.
const NODE_ID_STRIDE: u64 = 1_000;
/// Number of multiples of `NODE_ID_STRIDE` among which a restored cluster's first node id is chosen at random.
const NODE_ID_RANGES: u64 = 999;

/// Statements that advance presence epochs, coordinator lease epochs and pool change numbers to `$1`. Devices may have
/// seen these counters grow since the backup, and would reject lower values. Each statement is repeated until it
/// updates nothing, because one transaction cannot hold all rows of a large cluster.
const ADVANCE_COUNTERS_SQL: [&str; 3] = [
    "UPDATE meta.presence SET pool_id = NULL, presence_epoch = $1
     WHERE device_id IN (SELECT device_id FROM meta.presence WHERE presence_epoch < $1 LIMIT 20000)",
    "UPDATE meta.coordinator_leases SET node_id = NULL, incarnation = NULL, lease_epoch = $1
     WHERE pool_id IN (SELECT pool_id FROM meta.coordinator_leases WHERE lease_epoch < $1 LIMIT 20000)",
    "UPDATE meta.pools SET change_number = $1
     WHERE pool_id IN (SELECT pool_id FROM meta.pools WHERE change_number < $1 LIMIT 20000)",
];
/// Closes the open presence intervals of devices at the time of the restore, since those devices may have stayed
/// present until then.
const END_PRESENCES_SQL: &str = "UPDATE meta.presence_intervals SET left_at = $1 WHERE left_at IS NULL
     AND device_id IN (SELECT device_id FROM meta.presence_intervals WHERE left_at IS NULL LIMIT 20000)";

/// Picks the id of a restored cluster's first node. Old nodes may still be running with valid certificates, but a node
/// accepts only messages addressed to its own id. So the id is far above `highest`, the old cluster's highest, and
/// random, so that two restores of one backup are unlikely to collide.
pub(super) fn first_node_id(highest: NodeId, environment: &dyn Environment) -> NodeId {
    let drawn = u64::from_le_bytes(environment.random()) % NODE_ID_RANGES;
    NodeId((highest.0 / NODE_ID_STRIDE + 2 + drawn) * NODE_ID_STRIDE + 1)
}

/// Resets the restored tables to those of a new single-node cluster. Returns a new root password, unless `password`
/// matches the stored verifier.
pub(super) async fn reset_tables(
    database: &Database,
    identity: Identity,
    keyring: &Keyring,
    password: Option<&str>,
) -> Result<Option<Zeroizing<String>>, DbError> {
    // Migrate the catalog first, because the backup may be from the middle of a rolling upgrade.
    compat::migrate(database).await?;
    let environment = database.environment();
    let stored = roles::root_verifier(database).await?.and_then(|stored| Verifier::parse(&stored));
    let fits = stored.zip(password).is_some_and(|(stored, password)| stored.accepts(password));
    let fresh = Zeroizing::new(generate_password(environment.random()));
    let verifier = Verifier::of_password(&fresh, environment.random());
    let now_us = environment.now_us();
    database
        .transaction(|tx| {
            if !fits {
                let verifier = Value::text(verifier.to_string());
                tx.execute("UPDATE system.roles SET verifier = $1 WHERE name = 'root'", &[verifier])?;
            }
            // Keep the old nodes' rows, marked as removed, so that their certificates are rejected.
            tx.execute("UPDATE system.nodes SET removed_at = $1 WHERE removed_at IS NULL", &[time(now_us)])?;
            // The data may be from before or after a step of a rotation. Only the CAs whose keys are here can be used.
            write_ca_state(tx, keyring.was_rotated().then(|| keyring.state()).as_ref())?;
            // A rehearsal must not write to the live cluster's destination.
            schedule::delete_rows(tx)?;
            delete_timeline(tx)?;
            tx.execute_script(
                "DELETE FROM system.cluster WHERE name IN ('id', 'next_node');
                 DELETE FROM system.join_tokens;
                 DELETE FROM system.advisory_locks;
                 DELETE FROM system.lock_beats;
                 DELETE FROM system.lock_runs;",
            )
        })
        .await?;
    // Leave the first node's addresses empty: it announces them when it starts.
    let first = Addresses { node_id: identity.node_id, grpc: String::new(), pg: String::new(), http: String::new() };
    prepare_database(database, identity.cluster_id, &first, &verifier).await?;
    mark_restored(database, now_us).await?;
    Ok((!fits).then_some(fresh))
}

/// Like `reset_tables`, for an external database that its own tools have restored. The members stay. `highest` is the
/// highest node id that is known to have been given.
pub async fn reset_external_tables(database: &Database, keyring: &Keyring, highest: NodeId) -> Result<(), DbError> {
    let environment = database.environment();
    let authorities = keyring.state();
    database
        .transaction(|tx| {
            write_ca_state(tx, Some(&authorities))?;
            // Nodes that joined after the backup have certificates for ids that the database would give again.
            let stored = NodeId(tx.query_one("SELECT coalesce(max(node_id), 0) FROM system.nodes", &[])?.count(0)?);
            let next = first_node_id(highest.max(stored), &**environment).0.to_string();
            tx.execute("UPDATE system.cluster SET value = $1 WHERE name = 'next_node'", &[Value::text(next)])?;
            tx.execute("DELETE FROM system.join_tokens", &[])
        })
        .await?;
    mark_restored(database, environment.now_us()).await
}

async fn mark_restored(database: &Database, now_us: i64) -> Result<(), DbError> {
    migrate(database).await?;
    database.transaction(|tx| tx.execute("DELETE FROM meta.coordinators", &[])).await?;
    // Advance the counters that devices have seen to the current time in milliseconds. No counter sustains 1,000
    // increments a second, so that value exceeds them all, even after an earlier restore.
    let now_ms = count(now_us.unsigned_abs() / 1_000);
    let advances = ADVANCE_COUNTERS_SQL.map(|statement| (statement, [now_ms.clone()]));
    for (statement, parameters) in advances.into_iter().chain([(END_PRESENCES_SQL, [time(now_us)])]) {
        while database.transaction(|tx| tx.execute(statement, &parameters)).await? > 0 {}
    }
    restore::mark(database, now_us).await
}
