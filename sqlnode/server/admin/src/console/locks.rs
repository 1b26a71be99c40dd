//! Lists the whole cluster's locks for the console, like `pg_locks`, but with each session's row locks grouped by
//! table.

use std::collections::BTreeMap;

use rockpool_database::database::DbError;
use rockpool_sql::{LockKey, LockMode, Value};
use rockpool_types::{DatabaseId, RowLockStrength};
use serde::Serialize;

use super::DataSources;

/// A group of locks with the same session, target, mode and wait state.
#[derive(Debug, Serialize)]
pub(super) struct LockGroup {
    pid: i32,
    node: Option<u64>,
    /// The kind of lock: `row`, `table` or `advisory`.
    pub(super) kind: &'static str,
    /// The table name or the advisory key. A row's key is never shown.
    target: String,
    mode: &'static str,
    pub(super) count: u32,
    pub(super) waits_since_us: Option<i64>,
}

/// Lists all lock groups: the longest waiter first, and granted locks last.
pub(super) async fn list_lock_groups(node: &DataSources) -> Result<Vec<LockGroup>, DbError> {
    // A stateless node has no SQL sessions.
    if node.database.external().is_some() {
        return Ok(Vec::new());
    }
    let (advisory, rows) = tokio::try_join!(node.pg.advisory_locks(), node.database.list_row_locks())?;
    let group = |pid, kind, target, mode, count, waits_since_us| LockGroup {
        pid,
        node: node.pg.node_of_pid(pid).map(|node| node.0),
        kind,
        target,
        mode,
        count,
        waits_since_us,
    };
    let mut groups = Vec::new();
    for lock in advisory {
        let target = match lock.key {
            LockKey::One(key) => key.to_string(),
            LockKey::Two(first, second) => format!("{first}, {second}"),
        };
        let mode = if lock.mode == LockMode::Shared { "shared" } else { "exclusive" };
        groups.push(group(lock.pid, "advisory", target, mode, 1, lock.waits_since_us));
    }
    let mut tables = BTreeMap::<_, BTreeMap<_, u32>>::new();
    for lock in rows {
        let (database, key) = DatabaseId::split_key(&lock.key_prefix);
        let table = tables.entry((database, rockpool_sql::table_of_key(key).unwrap_or_default())).or_default();
        let (kind, mode) = match rockpool_sql::table_lock_mode(&lock.key_prefix) {
            Some(mode) => ("table", mode),
            None => ("row", lock_mode_name(lock.strength)),
        };
        *table.entry((lock.pid, kind, mode, lock.waits_since_us)).or_default() += 1;
    }
    for ((database, table), alike) in tables {
        let database = node.database.open(database);
        let named = database.run_in_open_transaction(&mut database.begin_stale()?, |tx| {
            Ok(tx.query_one("SELECT $1::int8::oid::regclass::text", &[Value::Int8(table.into())])?.text(0)?.to_owned())
        });
        // An uncommitted table's name is not visible to other sessions, so fall back to its id.
        let name = named.unwrap_or_else(|_| table.to_string());
        groups.extend(
            alike
                .into_iter()
                .map(|((pid, kind, mode, since), count)| group(pid, kind, name.clone(), mode, count, since)),
        );
    }
    groups.sort_by_key(|group| (group.waits_since_us.unwrap_or(i64::MAX), group.pid));
    Ok(groups)
}

fn lock_mode_name(strength: RowLockStrength) -> &'static str {
    match strength {
        RowLockStrength::Claim => "unique value",
        RowLockStrength::KeyShare => "for key share",
        RowLockStrength::Share => "for share",
        RowLockStrength::NoKeyUpdate => "for no key update",
        RowLockStrength::Update => "for update",
    }
}
