//! The `pg_locks` view, with advisory, row and table locks, and `pg_prepared_xacts`.

use rockpool_catalog::session::Row;
use rockpool_catalog::two_phase::{PreparedList, PreparedTransaction};
use rockpool_catalog::{Catalog, table_lock_mode, table_of_key};
use rockpool_types::{DatabaseId, EvalContext, Result, RowLockInfo, RowLockStrength, UNIX_OFFSET_MICROS, Value};

use super::TableDefinition;
use super::row::{boolean, int4, nullable_text, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[("pg_locks", pg_locks), ("pg_prepared_xacts", pg_prepared_xacts)];

fn pg_prepared_xacts(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let Some(store) = context.store else { return Ok(Vec::new()) };
    let row = |it: PreparedTransaction| {
        let database = nullable_text(catalog.databases.by_id.get(&it.database).map(|database| &database.name));
        let prepared = Value::Timestamptz(it.prepared_us - UNIX_OFFSET_MICROS);
        vec![Value::Int8(it.id.into()), text(it.gid), prepared, text(it.owner), database]
    };
    Ok(PreparedList::read(store)?.transactions.into_iter().map(row).collect())
}

fn pg_locks(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let Some(locks) = context.locks else { return Ok(Vec::new()) };
    let row = |lock: rockpool_types::AdvisoryLockInfo| {
        let (class, object, number) = lock.key.parts();
        let since = lock.waits_since_us.map_or(Value::Null, |at| Value::Timestamptz(at - UNIX_OFFSET_MICROS));
        let nothing = || Value::Null;
        vec![
            text("advisory"),
            oid(catalog.database.id.0),
            nothing(),
            nothing(),
            nothing(),
            nothing(),
            nothing(),
            oid(class),
            oid(object),
            Value::Int2(number),
            text(format!("{}/0", lock.pid)),
            int4(lock.pid),
            text(lock.mode.name()),
            boolean(lock.granted),
            boolean(false),
            since,
        ]
    };
    Ok(locks.list()?.into_iter().map(row).chain(locks.list_rows()?.into_iter().map(row_lock_row)).collect())
}

/// Builds the `pg_locks` row for a table or row lock. The latter has the mode names that PostgreSQL shows for tuple locks.
fn row_lock_row(lock: RowLockInfo) -> Row {
    let mode = match lock.strength {
        RowLockStrength::KeyShare => "AccessShareLock",
        RowLockStrength::Share => "RowShareLock",
        RowLockStrength::Claim | RowLockStrength::NoKeyUpdate => "ExclusiveLock",
        RowLockStrength::Update => "AccessExclusiveLock",
    };
    let since = lock.waits_since_us.map_or(Value::Null, |at| Value::Timestamptz(at - UNIX_OFFSET_MICROS));
    let (kind, mode) = table_lock_mode(&lock.key_prefix).map_or(("tuple", mode), |mode| ("relation", mode));
    let (database, key) = DatabaseId::split_key(&lock.key_prefix);
    let mut row = vec![text(kind), oid(database.0), table_of_key(key).map_or(Value::Null, oid)];
    // The columns from `page` to `objsubid` are NULL.
    row.extend(std::iter::repeat_n(Value::Null, 7));
    row.extend([
        text(format!("{}/0", lock.pid)),
        int4(lock.pid),
        text(mode),
        boolean(since.is_null()),
        boolean(false),
        since,
    ]);
    row
}
