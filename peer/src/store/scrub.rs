//! Takes erased messages out of the store's file.
//!
//! The database only frees the pages that held them. So the transaction that removes a body leaves a mark, and a store with that
//! mark is copied, row by row, into a new file that takes the old one's place. A crash at any point leaves the mark.

use std::fs;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable, TableDefinition, TableHandle};

use super::{FACTS, Result, Store};

/// Among the facts while the file may hold words that were erased.
pub(super) const ERASED_KEY: &[u8] = b"erased";

impl Store {
    /// Closes the store, and writes it anew if anything was erased. What a clone of it writes from now on is lost.
    pub fn scrub(self) -> Result<()> {
        if self.database.begin_read()?.open_table(FACTS)?.get(ERASED_KEY)?.is_none() {
            return Ok(());
        }
        let fresh = self.path.with_extension("new");
        // Only a crash leaves one.
        if fresh.is_file() {
            fs::remove_file(&fresh)?;
        }
        let replaced = self.copy_to(&fresh).and_then(|()| Ok(replace(&fresh, &self.path)?));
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
        to.open_table(FACTS)?.remove(ERASED_KEY)?;
        Ok(to.commit()?)
    }
}

/// Durably: if the old file came back, what is written into the new one would be lost.
fn replace(fresh: &Path, old: &Path) -> std::io::Result<()> {
    fs::rename(fresh, old)?;
    fs::File::open(old.with_file_name("."))?.sync_all()
}
