//! Table locks. SQL requests one as a row lock on a special key, which the engine's lock table recognizes.

use rockpool_types::{DatabaseId, LockReason, Result, RowLockStrength, Store};

use super::storage::index_prefix;

/// The modes' names in `pg_locks`. A mode's number is its position.
const MODE_NAMES: [&str; 8] = [
    "AccessShareLock",
    "RowShareLock",
    "RowExclusiveLock",
    "ShareUpdateExclusiveLock",
    "ShareLock",
    "ShareRowExclusiveLock",
    "ExclusiveLock",
    "AccessExclusiveLock",
];

/// The locks of one `LOCK TABLE`.
#[derive(Debug)]
pub struct TableLocks {
    pub tables: Vec<u32>,
    pub mode: u8,
    pub reason: LockReason,
}

impl TableLocks {
    pub fn request(&self, store: &dyn Store) -> Result<()> {
        for table in &self.tables {
            let key = index_prefix(*table, u32::from_be_bytes([0xff, 0xff, 1, self.mode]));
            store.lock(&key, RowLockStrength::KeyShare, self.reason)?;
        }
        Ok(())
    }
}

/// Returns the name of a listed lock's mode if it locks a whole table.
pub fn table_lock_mode(key_prefix: &[u8]) -> Option<&'static str> {
    match *DatabaseId::split_key(key_prefix).1 {
        [_, _, _, _, _, 0xff, 0xff, _, mode] => MODE_NAMES.get(usize::from(mode)).copied(),
        _ => None,
    }
}

/// Deletes a key of a table that no row has, so that table locks treat a change of the catalog alone as a write.
pub fn mark_table_written(table: u32, store: &mut dyn Store) -> Result<()> {
    Ok(store.delete([&index_prefix(table, 0)[..], &[0]].concat())?)
}
