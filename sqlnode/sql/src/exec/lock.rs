//! Tells the store which rows are to be locked. Nothing waits here: see [`Store::lock`].

use rockpool_types::codec::{KeyOrder, encode_key};
use rockpool_types::{LockReason, Result, RowLocked, RowStrength, Store, Value};

use super::Context;
use super::eval::{Env, eval_all};
use crate::catalog::{Table, index_prefix};
use crate::plan::LockedTable;

/// Locks the stored rows that a query's row was made of. False if it is to be skipped.
pub(super) fn lock_sources(
    tables: &[LockedTable],
    strength: RowStrength,
    reason: LockReason,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<bool> {
    for LockedTable { table, key, .. } in tables {
        let parts = eval_all(key, env, ctx)?;
        // An outer join found no row.
        if parts.iter().any(Value::is_null) {
            continue;
        }
        let mut key = index_prefix(table.id, table.primary().id);
        parts.iter().try_for_each(|part| encode_key(part, KeyOrder::ASCENDING, &mut key))?;
        match ctx.store.lock(&key, strength, reason)? {
            RowLocked::Yes => {}
            RowLocked::No => ctx.store.note(&key)?,
            RowLocked::Skipped => return Ok(false),
        }
    }
    Ok(true)
}

/// Whether a change touches columns by which the row can be referred to.
pub(super) fn changes_keys(table: &Table, old: &[Value], new: &[Value]) -> bool {
    table
        .indexes
        .iter()
        .filter(|index| index.is_exclusive())
        .flat_map(|index| &index.columns)
        .any(|&at| old[at] != new[at])
}

/// Locks a row that is about to be changed; `wholly` if it goes, or its keys change.
pub(super) fn lock_for_change(store: &dyn Store, key: &[u8], wholly: bool) -> Result<()> {
    store.lock(key, if wholly { RowStrength::Update } else { RowStrength::NoKeyUpdate }, LockReason::Change)?;
    Ok(())
}
