//! Requests row locks from the store. This code never blocks: see [`Store::lock`].

use rockpool_catalog::{Table, index_prefix};
use rockpool_plan::LockedTable;
use rockpool_types::codec::{KeyOrder, encode_key};
use rockpool_types::{LockReason, Result, RowLockStatus, RowLockStrength, Store, Value};

use super::Context;
use super::eval::{Env, eval_all};

/// Locks the stored rows that a result row came from. Returns false if SKIP LOCKED drops the row.
pub(super) fn lock_source_rows(
    tables: &[LockedTable],
    strength: RowLockStrength,
    reason: LockReason,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<bool> {
    for LockedTable { table, key } in tables {
        let parts = eval_all(key, env, ctx)?;
        // A NULL key means that an outer join found no row to lock.
        if parts.iter().all(Value::is_null) {
            continue;
        }
        let mut key = index_prefix(table.id, table.primary_index().id);
        match ctx.runtime.catalog.routes_rows(table) {
            true => key = super::partitions::stored_key(table, &parts, ctx.store, ctx.runtime)?,
            false => parts.iter().try_for_each(|part| encode_key(part, KeyOrder::ASCENDING, &mut key))?,
        }
        match ctx.store.lock(&key, strength, reason)? {
            RowLockStatus::Yes => {}
            RowLockStatus::No => ctx.store.note(&key)?,
            RowLockStatus::Skipped => return Ok(false),
        }
    }
    Ok(true)
}

/// Returns true if an update changes a unique key column, which a foreign key could reference.
pub(super) fn changes_unique_key(table: &Table, old: &[Value], new: &[Value]) -> bool {
    table
        .indexes
        .iter()
        .filter(|index| index.is_immediately_unique())
        .flat_map(|index| &index.columns)
        .any(|&at| old[at] != new[at])
}

/// Locks a row before modifying it: FOR UPDATE if it is deleted or its keys change, otherwise FOR NO KEY UPDATE.
pub(super) fn lock_for_change(store: &dyn Store, key: &[u8], affects_keys: bool) -> Result<()> {
    store.lock(
        key,
        if affects_keys { RowLockStrength::Update } else { RowLockStrength::NoKeyUpdate },
        LockReason::Change,
    )?;
    Ok(())
}
