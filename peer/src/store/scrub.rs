//! Purges deleted messages from the store's file.
//!
//! The database only frees their pages, without overwriting them. So a transaction that deletes a message body sets a
//! flag, and a flagged store is copied row by row into a new file that replaces the old one. The flag survives a crash
//! at any point.

use std::fs;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable, TableDefinition, TableHandle};

use super::{METADATA_TABLE, Result, Store};

/// The key in the `facts` table that is set while the store's file may still contain deleted message text.
pub(super) const NEEDS_SCRUB_KEY: &[u8] = b"erased";

impl Store {
    /// Closes the store, and rewrites its file if any message was deleted. Later writes through a clone of the store
    /// are lost.
    pub fn scrub(self) -> Result<()> {
        if self.database.begin_read()?.open_table(METADATA_TABLE)?.get(NEEDS_SCRUB_KEY)?.is_none() {
            return Ok(());
        }
        let fresh = self.path.with_extension("new");
        // Remove a temporary file left by a crash.
        if fresh.is_file() {
            fs::remove_file(&fresh)?;
        }
        let replaced = self.copy_to(&fresh).and_then(|()| Ok(replace_file_durably(&fresh, &self.path)?));
        if replaced.is_err() {
            let _ = fs::remove_file(&fresh);
        }
        replaced
    }

    fn copy_to(&self, path: &Path) -> Result<()> {
        let fresh = Store::open(path)?;
        let (from, to) = (self.database.begin_read()?, fresh.database.begin_write()?);
        for table in from.list_tables()? {
            let table = TableDefinition::<&[u8], &[u8]>::new(table.name());
            let mut copy = to.open_table(table)?;
            for row in from.open_table(table)?.iter()? {
                let (key, value) = row?;
                copy.insert(key.value(), value.value())?;
            }
        }
        to.open_table(METADATA_TABLE)?.remove(NEEDS_SCRUB_KEY)?;
        Ok(to.commit()?)
    }
}

/// Renames the new store file over the old one, and syncs their folder. If a crash brought the old file back, writes to
/// the new one would be lost.
fn replace_file_durably(fresh: &Path, old: &Path) -> std::io::Result<()> {
    rockpool_os::rename(fresh, old)?;
    rockpool_os::folder::sync_path(&old.with_file_name("."))
}
