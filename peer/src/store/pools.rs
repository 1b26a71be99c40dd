//! Operations on whole pools: listing, copying and erasing them, and the rows that a backup holds.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{ReadableDatabase, ReadableTable, TableDefinition, TableHandle};
use rockpool_peer_core::Table as CoreTable;
use rockpool_proto::PoolId;

use super::error::{Result, StoreError};
use super::scrub::NEEDS_SCRUB_KEY;
use super::{
    DISPLACED_TABLE, DOWNLOADS_TABLE, LEFTOVERS_TABLE, MEMBERS_TABLE, METADATA_TABLE, OFFERS_TABLE, PARTS_TABLE,
    ROOT_HASH_CACHE_TABLE, Store, Table, check, compat, core_table,
};

/// The prefix of the keys in the `facts` table that hold the pools' names. The pool's id follows.
const POOL_NAME_PREFIX: &[u8] = b"name of ";

/// One row of the store.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) table: String,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Store {
    /// Opens the store at `path` so that changes stay in memory; `None` if there is none.
    pub(crate) fn open_unchanged(path: &Path) -> Result<Option<Store>> {
        check::open_unchanged(path)?.map(|database| Store::initialize(database, path)).transpose()
    }

    /// Opens a file that [`Store::write_snapshot`] has filled.
    pub(crate) fn open_snapshot(file: File) -> Result<Store> {
        Store::initialize(check::open_file_unchanged(file, true)?, Path::new(""))
    }

    /// Copies the rows of one pool or of all, as of one moment, into an empty file.
    pub(crate) fn write_snapshot(&self, file: File, pool: Option<PoolId>) -> Result<()> {
        let copy = check::builder().create_with_backend(FileBackend::new(file)?)?;
        let (from, to) = (self.database.begin_read()?, copy.begin_write()?);
        for table in pool_tables().chain([METADATA_TABLE]) {
            let prefix = pool.as_ref().filter(|_| table.name() != METADATA_TABLE.name()).map_or(&[][..], |it| &it.0);
            let mut copy = to.open_table(table)?;
            for row in from.open_table(table)?.range(prefix..)? {
                let (key, value) = row?;
                if !key.value().starts_with(prefix) {
                    break;
                }
                copy.insert(key.value(), value.value())?;
            }
        }
        Ok(to.commit()?)
    }

    /// Visits the rows of all tables except caches, as of one moment.
    pub(crate) fn for_each_row(&self, mut visit: impl FnMut(&str, &[u8], &[u8]) -> bool) -> Result<()> {
        let transaction = self.database.begin_read()?;
        for table in transaction.list_tables()?.filter(|table| table.name() != ROOT_HASH_CACHE_TABLE.name()) {
            for row in transaction.open_table(TableDefinition::<&[u8], &[u8]>::new(table.name()))?.iter()? {
                let (key, value) = row?;
                if !visit(table.name(), key.value(), value.value()) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Writes rows in one durable transaction.
    pub(crate) fn put_rows(&self, rows: &[Row]) -> Result<()> {
        let transaction = self.database.begin_write()?;
        for rows in rows.chunk_by(|one, next| one.table == next.table) {
            let name = Some(rows[0].table.as_str()).filter(|name| !name.is_empty());
            let mut table = transaction
                .open_table(TableDefinition::<&[u8], &[u8]>::new(name.ok_or(StoreError::Damaged("table"))?))?;
            for row in rows {
                table.insert(row.key.as_slice(), row.value.as_slice())?;
            }
        }
        self.commit(transaction)
    }

    /// Returns the pools that have members or entries.
    pub(crate) fn pools(&self) -> Result<BTreeSet<PoolId>> {
        let transaction = self.database.begin_read()?;
        let entries = transaction.open_table(core_table(CoreTable::Entries))?;
        compat::stored_pool_ids(&transaction.open_table(MEMBERS_TABLE)?, &entries)
    }

    /// Returns the name that a pool had when it was last opened.
    pub(crate) fn pool_name(&self, pool: PoolId) -> Result<Option<String>> {
        let facts = self.database.begin_read()?.open_table(METADATA_TABLE)?;
        Ok(facts.get(name_key(pool).as_slice())?.map(|name| String::from_utf8_lossy(name.value()).into_owned()))
    }

    pub(crate) fn put_pool_name(&self, pool: PoolId, name: &str) -> Result<()> {
        if self.pool_name(pool)?.as_deref() == Some(name) {
            return Ok(());
        }
        self.write_rows(METADATA_TABLE, [(name_key(pool), Some(name.into()))])
    }

    /// Deletes all rows of a pool. They leave the file at the next [`Store::scrub`].
    pub(crate) fn erase_pool(&self, pool: PoolId) -> Result<()> {
        let transaction = self.database.begin_write()?;
        for table in pool_tables() {
            transaction.open_table(table)?.retain_in(pool.0.as_slice().., |key, _| !key.starts_with(&pool.0))?;
        }
        let mut facts = transaction.open_table(METADATA_TABLE)?;
        facts.remove(name_key(pool).as_slice())?;
        facts.insert(NEEDS_SCRUB_KEY, [].as_slice())?;
        drop(facts);
        self.commit(transaction)
    }
}

/// Returns the tables whose keys begin with a pool's id.
fn pool_tables() -> impl Iterator<Item = Table> {
    CoreTable::ALL.map(core_table).into_iter().chain([
        MEMBERS_TABLE,
        OFFERS_TABLE,
        DOWNLOADS_TABLE,
        DISPLACED_TABLE,
        LEFTOVERS_TABLE,
        PARTS_TABLE,
    ])
}

fn name_key(pool: PoolId) -> Vec<u8> {
    [POOL_NAME_PREFIX, pool.as_bytes()].concat()
}
