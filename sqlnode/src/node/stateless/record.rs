//! The row of `system.external_store`: which cluster a database holds, and whether that copy is the one in use.
//!
//! ```text
//!   first node:        Filling ────────────> Active
//!   migration to it:   Filling ──> Filled ──> Active      a member's start takes the last step
//!   migration from it: Active ──> Exporting ──> Exported   a member's start undoes the first
//! ```
//!
//! Nodes serve only from an active database, so a migration never leaves two copies in use.

use rockpool_cluster::identity::ClusterId;
use rockpool_database::database::{DbError, ExternalStore, Refusal, RefusalKind, Tx, count};
use rockpool_metadata::database::Backend;
use rockpool_metadata::meta::schema;
use rockpool_runtime::{ClusterVersion, VersionRange};
use rockpool_sql::Value;

/// The version of the row, and of the way in which nodes use the database.
const FORMAT: u64 = 1;
const TABLE: &str = "system.external_store";
/// The tables that belong to the database itself, and hold none of the cluster's data.
pub(in crate::node) const OWN_TABLES: [&str; 2] = [TABLE, "system.commit_outcomes"];
const CREATE_TABLE: &str = "
    CREATE TABLE IF NOT EXISTS system.external_store (
        format int8 PRIMARY KEY,
        cluster_id bytea NOT NULL,
        phase text NOT NULL,
        cluster_version int8 NOT NULL
    )
";
const LIST_TABLES: &str = "SELECT table_schema::text || '.' || table_name::text FROM information_schema.tables \
                           WHERE table_schema::text IN ('meta', 'system') ORDER BY 1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Phase {
    Filling,
    Filled,
    Active,
    Exporting,
    Exported,
}

impl Phase {
    const ALL: [Phase; 5] = [Phase::Filling, Phase::Filled, Phase::Active, Phase::Exporting, Phase::Exported];
    /// The phases in which a stateless member may start. Its folder shows that the migration is over.
    pub(in crate::node) const RESUMABLE: [Phase; 3] = [Phase::Filled, Phase::Active, Phase::Exporting];
    /// The phases in which the cluster's data is elsewhere, so that this copy may be overwritten.
    const UNUSED: [Phase; 3] = [Phase::Filling, Phase::Filled, Phase::Exported];

    fn name(self) -> &'static str {
        match self {
            Phase::Filling => "filling",
            Phase::Filled => "filled",
            Phase::Active => "active",
            Phase::Exporting => "exporting",
            Phase::Exported => "exported",
        }
    }

    fn refusal(self) -> &'static str {
        match self {
            Phase::Filling => "the database is incomplete: finish the first node's start, or `rockpool-node migrate`",
            Phase::Filled => "the database is not in use yet: start the node that was migrated",
            Phase::Active => "the cluster runs on this database already, and its data is not overwritten",
            Phase::Exporting => "the cluster is being migrated from this database to the embedded engine",
            Phase::Exported => {
                "the cluster was migrated from this database to the embedded engine. If that was interrupted, run \
                 `rockpool-node migrate --to embedded` again"
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) struct StoreRecord {
    pub(in crate::node) cluster_id: ClusterId,
    pub(in crate::node) phase: Phase,
    pub(in crate::node) version: ClusterVersion,
}

fn refusal(text: impl Into<String>) -> DbError {
    Refusal::new(RefusalKind::FailedPrecondition, text).into()
}

fn later_release() -> DbError {
    refusal("a later release has written the database: start this node with that release. Nothing was changed")
}

/// Returns the record if it is that of `cluster`, in one of `phases`.
pub(in crate::node) fn check(
    found: Option<StoreRecord>,
    cluster: ClusterId,
    phases: &[Phase],
) -> Result<StoreRecord, DbError> {
    let Some(record) = found else {
        return Err(refusal(format!(
            "the database does not hold cluster {cluster}: check --store, or restore its backup"
        )));
    };
    if record.cluster_id != cluster {
        let other = record.cluster_id;
        return Err(refusal(format!("the database holds cluster {other}, not {cluster}: each needs its own database")));
    }
    VersionRange::KNOWN.check(record.version).map_err(|unknown| refusal(unknown.to_string()))?;
    if phases.contains(&record.phase) { Ok(record) } else { Err(refusal(record.phase.refusal())) }
}

pub(in crate::node) fn list_tables(tx: &mut Tx<'_>) -> Result<Vec<String>, DbError> {
    tx.query(LIST_TABLES, &[])?.iter().map(|row| row.text(0).map(str::to_owned)).collect()
}

pub(super) fn read(tx: &mut Tx<'_>) -> Result<Option<StoreRecord>, DbError> {
    let sql =
        "SELECT format, cluster_id, phase, cluster_version FROM system.external_store ORDER BY format DESC LIMIT 1";
    let Some(row) = tx.query_opt(sql, &[])? else { return Ok(None) };
    if row.count(0)? != FORMAT {
        return Err(later_release());
    }
    let name = row.text(2)?;
    let phase = Phase::ALL.into_iter().find(|phase| phase.name() == name).ok_or_else(later_release)?;
    Ok(Some(StoreRecord { cluster_id: ClusterId(row.array(1)?), phase, version: ClusterVersion(row.count(3)?) }))
}

pub(super) fn write(tx: &mut Tx<'_>, record: StoreRecord) -> Result<(), DbError> {
    let sql = "INSERT INTO system.external_store (format, cluster_id, phase, cluster_version) VALUES ($1, $2, $3, $4) \
               ON CONFLICT (format) DO UPDATE SET phase = $3, cluster_version = $4";
    let StoreRecord { cluster_id, phase, version } = record;
    tx.execute(sql, &[count(FORMAT), Value::bytes(cluster_id.0), Value::text(phase.name()), count(version.0)]).map(drop)
}

/// Reads the record of any database without changing it. Refuses one with tables of somebody else or of a later release.
pub(in crate::node) async fn inspect(store: &ExternalStore) -> Result<Option<StoreRecord>, DbError> {
    store
        .report(|tx| {
            let tables = list_tables(tx)?;
            let has = |name: &str| tables.iter().any(|table| table == name);
            let found = if has(TABLE) { read(tx)? } else { None };
            if found.is_none()
                && let Some(table) = tables.iter().find(|table| !OWN_TABLES.contains(&table.as_str()))
            {
                return Err(refusal(format!("the database has a table {table} but no cluster: use an empty database")));
            }
            let applied = "SELECT coalesce(max(version), 0)::int8 FROM meta.migrations";
            if has("meta.migrations") && tx.query_one(applied, &[])?.count(0)? > schema::VERSION as u64 {
                return Err(later_release());
            }
            Ok(found)
        })
        .await
}

/// Reserves a database for a cluster, which may then fill it. It must be empty, or hold an unused copy of that cluster.
pub(in crate::node) async fn claim(
    store: &ExternalStore,
    cluster_id: ClusterId,
    version: ClusterVersion,
) -> Result<(), DbError> {
    if let Some(found) = inspect(store).await? {
        check(Some(found), cluster_id, &Phase::UNUSED)?;
    }
    store.create_outcome_table().await?;
    store.change_schema(CREATE_TABLE).await?;
    let reserve = |tx: &mut Tx<'_>| -> Result<(), DbError> {
        // Another node may have claimed it since the inspection.
        if let Some(found) = read(tx)? {
            check(Some(found), cluster_id, &Phase::UNUSED)?;
        }
        write(tx, StoreRecord { cluster_id, phase: Phase::Filling, version })
    };
    store.backend().transaction(reserve).await
}

/// Moves the cluster's record from one of the phases `from` to the phase `to`, and returns it.
pub(in crate::node) async fn advance(
    store: &ExternalStore,
    cluster_id: ClusterId,
    from: &[Phase],
    to: Phase,
) -> Result<StoreRecord, DbError> {
    check(inspect(store).await?, cluster_id, from)?;
    let change = |tx: &mut Tx<'_>| -> Result<StoreRecord, DbError> {
        let before = check(read(tx)?, cluster_id, from)?;
        let after = StoreRecord { phase: to, ..before };
        if after != before {
            write(tx, after)?;
        }
        Ok(after)
    };
    store.backend().transaction(change).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId([1; 16]);

    fn record(phase: Phase) -> Option<StoreRecord> {
        Some(StoreRecord { cluster_id: OWN, phase, version: VersionRange::KNOWN.newest })
    }

    #[test]
    fn only_the_own_cluster_in_a_known_version_is_accepted() {
        let refused = |found, cluster| check(found, cluster, &Phase::ALL).unwrap_err().to_string();
        assert!(refused(None, OWN).contains("check --store"));
        assert!(refused(record(Phase::Exported), ClusterId([2; 16])).contains("each needs its own database"));
        let later = record(Phase::Active).map(|record| StoreRecord { version: ClusterVersion(999), ..record });
        assert!(refused(later, OWN).contains("999"));
    }

    #[test]
    fn a_copy_in_use_is_never_overwritten_and_a_stale_one_is_never_served() {
        let allowed = |phases: &[Phase]| Phase::ALL.map(|phase| check(record(phase), OWN, phases).is_ok());
        assert_eq!(allowed(&Phase::UNUSED), [true, true, false, false, true]);
        assert_eq!(allowed(&Phase::RESUMABLE), [false, true, true, true, false]);
    }
}
