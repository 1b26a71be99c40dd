//! The catalog's key layout, and the writer that schema changes use.
//!
//! ```text
//!   01 00                      version: counter u64, nonce u64, next id u32
//!   01 01 <schema id>          schema
//!   01 02 <table id>           table
//!   01 03 <sequence id>        sequence
//!   01 04 <oid> <column>       comment on an object, or on a column of a table (0: on the object itself)
//!   01 05 <name>               written when a relation of that name is created, dropped or renamed, in any schema
//!   01 06 <table id>           progress of a migration's backfill: see compat/backfill.rs
//!   01 07 <job id>             progress of a schema job: see job_progress.rs
//!   01 08 <schema name>        when a temporary schema's session was last known to run: see jobs/temporary.rs
//!   01 10 to 01 13             access control: see access_storage.rs
//!   01 14 <type id>            enum, domain or composite type
//!   01 15                      written when a user-defined type changes
//!   01 18 <routine id>         function, procedure or aggregate
//!   01 19 <trigger id>         trigger
//!   01 1a                      written when a routine changes
//!   01 1b <queue> <number>     event of a deferred trigger, deleted before commit: see exec/triggers/deferred.rs
//!   01 20, 01 21               statistics of tables and columns: see statistics.rs
//!   01 28 to 01 2b             databases: see database.rs
//!   01 30                      exists once the initial schema `public` has been dropped
//!   01 38 to 01 3b             prepared transactions: see two_phase/mod.rs
//!   02 <sequence id> ...       a sequence's last value and its epoch: see sequences.rs
//!   03 <table id> <index id>   rows and index entries
//! ```
//!
//! Loading the catalog does not add all of it to the read set, or every schema change would conflict with every
//! statement. A statement's read set gets only the entries and name keys of its own tables and of those that its writes
//! reach by foreign keys ([`dependency_keys`]). Only catalog queries and schema changes depend on the whole catalog
//! ([`depend_on_whole_catalog`]). This is why a table's entry is also rewritten when a new foreign key references it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::{DatabaseId, Direction, Pair, Result, Scan, SqlError, SqlState, Store, StoreError};

use super::codec::{decode_schema, decode_sequence, decode_table, encode_schema, encode_sequence, encode_table};
use super::database::{DATABASE_OIDS, Database, Databases, main_database};
use super::{Catalog, DEFAULT_OWNER, PUBLIC_SCHEMA_OID, Schema, Sequence, Table};

/// The key that every schema change writes. It sorts before all rows.
pub const VERSION_KEY: &[u8] = &[1, 0];
const SCHEMA_KEY_TAG: u8 = 1;
pub(super) const TABLE_KEY_TAG: u8 = 2;
const SEQUENCE_KEY_TAG: u8 = 3;
const COMMENT_KEY_TAG: u8 = 4;
const NAME_KEY_TAG: u8 = 5;
const PUBLIC_DROPPED_KEY: [u8; 2] = [1, 0x30];
/// The first byte of the keys of rows and index entries.
pub const ROWS_KEY_TAG: u8 = 3;
/// The routine name that marks the error of a schema change that must wait for a job.
const TABLE_BUSY_ROUTINE: &str = "WaitForSchemaJob";

/// Uniquely identifies one state of the catalog, by a counter and a random nonce. The nonce distinguishes transactions
/// that reached the same counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CatalogVersion {
    counter: u64,
    nonce: u64,
    database: DatabaseId,
    /// In another database, the counter and nonce of the main one, whose roles and list of databases its catalog repeats.
    shared: (u64, u64),
}

fn read_header(store: &dyn Store) -> Result<(CatalogVersion, u32)> {
    let mut version = CatalogVersion { database: store.database(), ..CatalogVersion::default() };
    if !version.database.is_main() {
        version.shared = read_version(&main_database(store)).map(|main| (main.counter, main.nonce))?;
    }
    let Some(bytes) = store.peek(VERSION_KEY)? else {
        return Ok((version, 0));
    };
    let bytes: [u8; 20] =
        bytes.as_slice().try_into().map_err(|_| SqlError::corrupted("the catalog's version is damaged"))?;
    let number = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    let next_id = u32::from_be_bytes(bytes[16..].try_into().expect("four bytes"));
    Ok((CatalogVersion { counter: number(0), nonce: number(8), ..version }, next_id))
}

fn write_header(store: &mut dyn Store, before: CatalogVersion, nonce: u64, next_id: u32) -> Result<()> {
    let bytes = [&(before.counter + 1).to_be_bytes()[..], &nonce.to_be_bytes(), &next_id.to_be_bytes()].concat();
    Ok(store.put(VERSION_KEY.to_vec(), bytes)?)
}

/// Writes a new version of a catalog that was changed without being loaded. `nonce` must be a fresh random number.
pub fn renew_version(store: &mut dyn Store, nonce: u64) -> Result<()> {
    depend_on_whole_catalog(store)?;
    let (before, next_id) = read_header(store)?;
    write_header(store, before, nonce, next_id)
}

/// Returns true if no schema change has ever run in a database.
pub fn is_empty(store: &dyn Store) -> Result<bool> {
    Ok(store.peek(VERSION_KEY)?.is_none())
}

/// Returns the catalog version that this transaction sees.
pub fn read_version(store: &dyn Store) -> Result<CatalogVersion> {
    Ok(read_header(store)?.0)
}

fn name_key(name: &str) -> Vec<u8> {
    let mut key = vec![1, NAME_KEY_TAG];
    key.extend(name.as_bytes());
    key
}

/// Adds the whole catalog to the transaction's read set.
pub fn depend_on_whole_catalog(store: &dyn Store) -> Result<()> {
    Ok(store.note(VERSION_KEY)?)
}

/// Returns the catalog keys that belong in the read set of a statement that uses these tables, each with whether it is
/// changed. A change may cascade to referencing rows, and each changed row looks up the rows that it references.
pub fn dependency_keys<'a>(
    catalog: &'a Catalog,
    tables: impl Iterator<Item = (&'a Arc<Table>, bool)>,
) -> BTreeSet<Vec<u8>> {
    let mut open: Vec<_> = tables.collect();
    let (mut keys, mut changed) = (BTreeSet::new(), BTreeSet::new());
    while let Some((table, is_changed)) = open.pop() {
        keys.insert(object_key(TABLE_KEY_TAG, table.id));
        keys.insert(name_key(&table.name));
        if !catalog.types.resolved.is_empty() && !table.user_types().is_empty() {
            keys.insert(super::TYPES_VERSION_KEY.to_vec());
        }
        if catalog.partitions.is_member(table.id) || catalog.has_children(table.id) {
            // Its rows are subject to the definitions of the whole tree, and of whatever references a member.
            return BTreeSet::from([VERSION_KEY.to_vec()]);
        }
        if is_changed && changed.insert(table.id) {
            let parents = table.foreign_keys.iter().filter_map(|key| catalog.table_by_id(key.parent));
            open.extend(parents.map(|parent| (parent, false)));
            open.extend(catalog.referencing_foreign_keys(table.id).map(|(child, _)| (child, true)));
        }
    }
    keys
}

pub(super) fn object_key(kind: u8, id: u32) -> Vec<u8> {
    let mut key = vec![1, kind];
    key.extend(id.to_be_bytes());
    key
}

/// Identifies a stored catalog object whose value starts with a format byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entry {
    Schema(u32),
    Table(u32),
    Sequence(u32),
}

/// Scans the stored schemas, tables and sequences without decoding them.
pub fn scan_raw_entries(store: &dyn Store) -> Result<Scan<'_>> {
    Ok(store.peek_scan(&[1, SCHEMA_KEY_TAG], &[1, SEQUENCE_KEY_TAG + 1])?)
}

fn comment_key(oid: u32, column: u32) -> Vec<u8> {
    let mut key = object_key(COMMENT_KEY_TAG, oid);
    key.extend(column.to_be_bytes());
    key
}

fn read_comments(store: &dyn Store) -> Result<BTreeMap<(u32, u32), String>> {
    let damaged = || SqlError::corrupted("a comment is damaged");
    let comment = |pair: std::result::Result<Pair, StoreError>| -> Result<((u32, u32), String)> {
        let (key, text) = pair?;
        let numbers: [u8; 8] = key[2..].try_into().map_err(|_| damaged())?;
        let number = |at: usize| u32::from_be_bytes(numbers[at..at + 4].try_into().expect("four bytes"));
        Ok(((number(0), number(4)), String::from_utf8(text).map_err(|_| damaged())?))
    };
    store.peek_scan(&[1, COMMENT_KEY_TAG], &[1, COMMENT_KEY_TAG + 1])?.map(comment).collect()
}

/// Finds `system.roles` in the main database. `own` are the tables of the store's database.
fn find_roles_table(store: &dyn Store, own: &[Table]) -> Result<Option<Table>> {
    let is_wanted = |table: &Table| table.schema == "system" && table.name == "roles" && table.view.is_none();
    if store.database().is_main() {
        return Ok(own.iter().find(|table| is_wanted(table)).cloned());
    }
    // It is among the first tables that a cluster creates.
    let main = main_database(store);
    let mut tables = main.peek_scan(&[1, TABLE_KEY_TAG], &[1, TABLE_KEY_TAG + 1])?.map(|pair| decode_table(&pair?.1));
    tables.find(|table| table.as_ref().map_or(true, is_wanted)).transpose()
}

impl Catalog {
    /// Reads the whole catalog.
    pub fn read(store: &dyn Store) -> Result<Catalog> {
        Catalog::read_with_conversion(store, &mut |_, bytes| Ok(bytes))
    }

    /// Reads the whole catalog, passing each entry's bytes through `convert` before they are decoded.
    pub fn read_with_conversion(
        store: &dyn Store,
        convert: &mut dyn FnMut(Entry, Vec<u8>) -> Result<Vec<u8>>,
    ) -> Result<Catalog> {
        let (version, next_id) = read_header(store)?;
        let databases = Databases::read(store, DEFAULT_OWNER)?;
        // A snapshot of the past may precede the database.
        let unlisted = || Database { id: version.database, owner: DEFAULT_OWNER.to_owned(), ..Database::default() };
        let database = databases.by_id.get(&version.database).cloned().unwrap_or_else(unlisted);
        let (mut schemas, mut tables, mut sequences) = (vec![], vec![], vec![]);
        for pair in scan_raw_entries(store)? {
            let (key, bytes) = pair?;
            let id = key[2..].try_into().map_err(|_| SqlError::corrupted("a key of the catalog is damaged"))?;
            let id = u32::from_be_bytes(id);
            match key[1] {
                SCHEMA_KEY_TAG => schemas.push(decode_schema(&convert(Entry::Schema(id), bytes)?)?),
                TABLE_KEY_TAG => tables.push(decode_table(&convert(Entry::Table(id), bytes)?)?),
                _ => sequences.push(decode_sequence(&convert(Entry::Sequence(id), bytes)?)?),
            }
        }
        let has_public = store.peek(&PUBLIC_DROPPED_KEY)?.is_none();
        // `public` belongs to the database's owner, until a change to it is stored.
        if has_public && schemas.iter().all(|schema| schema.id != PUBLIC_SCHEMA_OID) {
            schemas.push(Schema { id: PUBLIC_SCHEMA_OID, name: "public".to_owned(), owner: database.owner.clone() });
        }
        let types = super::types::Types::resolve(super::UserType::read_all(store)?, &mut tables)?;
        let roles_table = find_roles_table(store, &tables)?;
        let mut catalog = Catalog::from_parts(version, next_id, schemas, tables, sequences);
        (catalog.database, catalog.databases, catalog.roles_table) = (database, databases, roles_table);
        catalog.types = types;
        catalog.collations = super::Collation::read_all(store)?;
        catalog.comments = read_comments(store)?;
        catalog.routines = super::Routines::read(store, &catalog)?;
        if has_public {
            // `pg_dump` expects this comment, and writes a statement for any other.
            catalog.comments.entry((PUBLIC_SCHEMA_OID, 0)).or_insert_with(|| "standard public schema".to_owned());
        }
        catalog.partitions = super::partitions::Partitions::read(store, &catalog)?;
        catalog.access = super::AccessControl::read(store, &catalog)?;
        Ok(catalog)
    }
}

/// The pseudo column number under which comments on constraints are stored. The OID alone is ambiguous: a key
/// constraint shares it with its index, which can have its own comment.
pub const CONSTRAINT_COMMENT_COLUMN: u32 = 10_000;

/// Builds the error for a schema change that cannot run until the job on `table` has ended.
pub fn table_busy_error(table: &Table) -> SqlError {
    let message = format!("another schema change is running on table \"{}\"", table.name);
    SqlError::new(SqlState::OBJECT_IN_USE, message)
        .with_hint("Run the transaction again when rockpool_schema_jobs() shows that it has ended.")
        .with_table(&table.schema, &table.name)
        .with_routine(TABLE_BUSY_ROUTINE)
}

/// Returns true if a statement failed only because a schema job is running, and may be run again after a pause.
pub fn is_table_busy(error: &SqlError) -> bool {
    error.routine == Some(TABLE_BUSY_ROUTINE)
}

pub fn require_no_job(table: &Table) -> Result<()> {
    table.job.as_ref().map_or(Ok(()), |_| Err(table_busy_error(table)))
}

/// Writes the catalog objects of one schema change, followed by a new catalog version.
pub struct CatalogWriter<'a> {
    store: &'a mut dyn Store,
    pub(super) catalog: &'a Catalog,
    pub next_id: u32,
    /// The first thing written that needs cluster version 6.
    pub version_6_feature: Option<&'static str>,
    pub version_7_feature: Option<&'static str>,
}

impl<'a> CatalogWriter<'a> {
    pub fn new(store: &'a mut dyn Store, catalog: &'a Catalog) -> Self {
        CatalogWriter { store, catalog, next_id: catalog.next_id, version_6_feature: None, version_7_feature: None }
    }

    /// Writes the storage key that stands for a name, so that transactions that resolved this name conflict with the
    /// schema change.
    fn invalidate_name(&mut self, name: &str) -> Result<()> {
        Ok(self.store.put(name_key(name), Vec::new())?)
    }

    pub fn store(&mut self) -> &mut dyn Store {
        self.store
    }

    pub fn allocate_oid(&mut self) -> u32 {
        let id = if DATABASE_OIDS.contains(&self.next_id) { DATABASE_OIDS.end } else { self.next_id };
        self.next_id = id.saturating_add(1);
        id
    }

    /// Stores an unchanged object again, in the current format. Returns its size in bytes.
    pub fn rewrite_in_current_format(&mut self, entry: Entry) -> Result<usize> {
        let catalog = self.catalog;
        let (key, bytes) = match entry {
            Entry::Schema(id) => {
                (object_key(SCHEMA_KEY_TAG, id), catalog.schemas().find(|schema| schema.id == id).map(encode_schema))
            }
            Entry::Table(id) => {
                (object_key(TABLE_KEY_TAG, id), catalog.table_by_id(id).map(|table| encode_table(table)).transpose()?)
            }
            Entry::Sequence(id) => {
                (object_key(SEQUENCE_KEY_TAG, id), catalog.sequence_by_id(id).map(|found| encode_sequence(found)))
            }
        };
        let bytes = bytes.ok_or_else(|| SqlError::corrupted(format!("{entry:?} is stored under another id")))?;
        let size = bytes.len();
        self.store.put(key, bytes)?;
        Ok(size)
    }

    pub fn put_schema(&mut self, schema: &Schema) -> Result<()> {
        if schema.id == PUBLIC_SCHEMA_OID && schema.name != "public" {
            self.version_7_feature = Some("renaming the schema public");
        }
        Ok(self.store.put(object_key(SCHEMA_KEY_TAG, schema.id), encode_schema(schema))?)
    }

    /// Sets the comment on an object or a table's column. `None` removes it.
    pub fn put_comment(&mut self, oid: u32, column: u32, text: Option<&str>) -> Result<()> {
        let key = comment_key(oid, column);
        match text {
            Some(text) => self.store.put(key, text.as_bytes().to_vec())?,
            None => self.store.delete(key)?,
        }
        Ok(())
    }

    /// Removes the comments on an object and its columns, and its place in a partition tree.
    pub fn drop_comments(&mut self, oid: u32) -> Result<()> {
        rockpool_budget::checkpoint();
        self.drop_partition_entries(oid)?;
        let end = comment_key(oid + 1, 0);
        let found = self.store.scan(&comment_key(oid, 0), &end, Direction::Forward)?;
        let keys: Vec<Vec<u8>> = found.map(|pair| Ok(pair?.0)).collect::<Result<_>>()?;
        keys.into_iter().try_for_each(|key| Ok(self.store.delete(key)?))
    }

    /// Moves the comments on an index and on its constraint, and its link to a parent index, to its new OID.
    pub fn move_index_comments(&mut self, old: u32, new: u32) -> Result<()> {
        if !self.catalog.partitions.is_empty() {
            self.move_link(old, new)?;
        }
        for column in [0, CONSTRAINT_COMMENT_COLUMN] {
            if let Some(text) = self.store.get(&comment_key(old, column))? {
                self.store.delete(comment_key(old, column))?;
                self.store.put(comment_key(new, column), text)?;
            }
        }
        Ok(())
    }

    pub fn drop_schema(&mut self, id: u32) -> Result<()> {
        if id == PUBLIC_SCHEMA_OID {
            self.version_7_feature = Some("dropping the schema public");
            self.store.put(PUBLIC_DROPPED_KEY.to_vec(), Vec::new())?;
        }
        self.drop_comments(id)?;
        Ok(self.store.delete(object_key(SCHEMA_KEY_TAG, id))?)
    }

    /// Stores a table. Fails while it has a job, whose end would undo the change.
    pub fn put_table(&mut self, table: &Table) -> Result<()> {
        rockpool_budget::checkpoint();
        self.catalog.table_by_id(table.id).map_or(Ok(()), |before| require_no_job(before))?;
        self.put_table_after_job(table)
    }

    /// Stores a table in place of one that may have a job.
    pub fn put_table_after_job(&mut self, table: &Table) -> Result<()> {
        self.version_6_feature = self.version_6_feature.or(table.version_6_feature());
        self.change_row_type(table)?;
        self.version_7_feature = self.version_7_feature.or(table.version_7_feature());
        let before = self.catalog.table_by_id(table.id);
        before.map_or(Ok(()), |before| self.drop_constraint_comments(before, Some(table)))?;
        let place = |table: &Table| (table.schema.clone(), table.name.clone());
        if before.is_none_or(|before| place(before) != place(table)) {
            self.invalidate_name(&table.name)?;
            if let Some(before) = before {
                self.invalidate_name(&before.name)?;
            }
        }
        for foreign in table.foreign_keys.iter().filter(|foreign| foreign.parent != table.id) {
            if before.is_some_and(|before| before.foreign_keys.iter().any(|known| known.id == foreign.id)) {
                continue;
            }
            // A job that only adds to the referenced table keeps the columns and the index that the key relies on.
            if let Some(parent) = self.catalog.table_by_id(foreign.parent)
                && let Some(job) = &parent.job
                && !parent.indexes.iter().all(|index| job.target.has_index(index.id))
            {
                return Err(table_busy_error(parent));
            }
            let parent = object_key(TABLE_KEY_TAG, foreign.parent);
            if let Some(bytes) = self.store.get(&parent)? {
                self.store.put(parent, bytes)?;
            }
        }
        Ok(self.store.put(object_key(TABLE_KEY_TAG, table.id), encode_table(table)?)?)
    }

    pub fn drop_table(&mut self, id: u32) -> Result<()> {
        self.drop_triggers_of(id)?;
        self.drop_comments(id)?;
        if let Some(table) = self.catalog.table_by_id(id) {
            self.invalidate_name(&table.name)?;
            self.drop_constraint_comments(table, None)?;
        }
        Ok(self.store.delete(object_key(TABLE_KEY_TAG, id))?)
    }

    /// Removes the comments on the checks and foreign keys that a table no longer has.
    fn drop_constraint_comments(&mut self, before: &Table, after: Option<&Table>) -> Result<()> {
        let ids = |table: &Table| -> BTreeSet<u32> {
            table.checks.iter().map(|check| check.id).chain(table.foreign_keys.iter().map(|key| key.id)).collect()
        };
        let gone = &ids(before) - &after.map(ids).unwrap_or_default();
        gone.iter().try_for_each(|id| self.unlink(*id))?;
        gone.into_iter().try_for_each(|id| self.put_comment(id, CONSTRAINT_COMMENT_COLUMN, None))
    }

    /// Stores a new sequence. `epoch`, which tags the values reserved from it, must be a fresh random number.
    pub fn put_sequence(&mut self, sequence: &Sequence, epoch: u64) -> Result<()> {
        write_sequence_epoch(self.store, sequence.id, epoch)?;
        self.put_sequence_keeping_values(sequence)
    }

    /// Stores a sequence after a change that leaves its reserved values valid.
    pub fn put_sequence_keeping_values(&mut self, sequence: &Sequence) -> Result<()> {
        Ok(self.store.put(object_key(SEQUENCE_KEY_TAG, sequence.id), encode_sequence(sequence))?)
    }

    pub fn drop_sequence(&mut self, id: u32) -> Result<()> {
        self.drop_comments(id)?;
        self.store.delete(sequence_value_key(id))?;
        self.store.delete(sequence_epoch_key(id))?;
        self.store.delete(sequence_uncalled_key(id))?;
        Ok(self.store.delete(object_key(SEQUENCE_KEY_TAG, id))?)
    }

    /// Writes the new catalog version. `nonce` must be a fresh random number.
    pub fn write_new_version(self, before: CatalogVersion, nonce: u64) -> Result<()> {
        // OIDs never wrap around, since the keys of a dropped table or index may still exist under its OID.
        if self.next_id == u32::MAX {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the cluster has used up all object ids")
                .with_hint("Copy the tables to a new cluster."));
        }
        write_header(self.store, before, nonce, self.next_id)
    }
}

/// Returns the key that stores a sequence's last value.
pub fn sequence_value_key(id: u32) -> Vec<u8> {
    let mut key = vec![2];
    key.extend(id.to_be_bytes());
    key
}

/// Returns the key that stores a sequence's epoch: a random number that is replaced whenever the sequence is reset.
pub fn sequence_epoch_key(id: u32) -> Vec<u8> {
    let mut key = sequence_value_key(id);
    key.push(0);
    key
}

/// Returns the sequence's OID if this is a [`sequence_epoch_key`].
pub fn sequence_of_epoch_key(key: &[u8]) -> Option<u32> {
    let [2, id @ .., 0] = key else { return None };
    id.try_into().ok().map(u32::from_be_bytes)
}

/// Returns the key that repeats a sequence's last value if that was never returned, but only precedes the next one.
pub fn sequence_uncalled_key(id: u32) -> Vec<u8> {
    let mut key = sequence_value_key(id);
    key.push(1);
    key
}

/// Starts a new epoch of a sequence, which invalidates the values reserved earlier. `epoch` must be a fresh random
/// number.
pub fn write_sequence_epoch(store: &mut dyn Store, id: u32, epoch: u64) -> Result<()> {
    Ok(store.put(sequence_epoch_key(id), epoch.to_be_bytes().to_vec())?)
}

/// The space reserved for a key, so that appending its columns rarely reallocates it.
pub(super) const TYPICAL_KEY_BYTES: usize = 32;

/// Returns the key prefix of an index's entries.
pub fn index_prefix(table: u32, index: u32) -> Vec<u8> {
    let mut key = Vec::with_capacity(TYPICAL_KEY_BYTES);
    key.push(ROWS_KEY_TAG);
    key.extend(table.to_be_bytes());
    key.extend(index.to_be_bytes());
    key
}

/// Returns the key of a table's definition.
pub fn table_entry_key(table: u32) -> Vec<u8> {
    object_key(TABLE_KEY_TAG, table)
}

/// Returns the key range of a table's rows and index entries.
pub fn table_key_range(table: u32) -> std::ops::Range<Vec<u8>> {
    let mut end = index_prefix(table, u32::MAX);
    end.push(u8::MAX);
    index_prefix(table, 0)..end
}

/// Returns true for the key of a row or an index entry.
pub fn is_row_key(key: &[u8]) -> bool {
    key.first() == Some(&ROWS_KEY_TAG)
}

/// Returns the table OID in a row or index key, which starts with an `index_prefix`.
pub fn table_of_key(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*key.get(1..)?.first_chunk()?))
}
