//! The catalog: definitions of schemas, tables, views, indexes, constraints and sequences.
//!
//! It lives in the same store as the rows, one value per object, so schema changes are transactional. Every statement
//! reads a *version key* and every schema change rewrites it. A transaction can't commit if the definitions that it was
//! planned against have changed. The version is a counter plus a nonce, because two transactions may reach the same
//! counter before one of them fails. The pair identifies one catalog uniquely, so sessions can share decoded catalogs
//! (`rockpool_sql::Caches`) without ever seeing a failed transaction's changes.
//!
//! Rows store columns by position. A dropped column keeps its position and reads as NULL. A new column is appended, and
//! older rows read it from the catalog. Every table has a primary index. Without a declared primary key, it is on a hidden row
//! id column.
//!
//! Expressions are stored bound ([`StoredExpr`]), never as text, so renames and session settings can't change the
//! meaning of a default or a check.

mod access;
mod access_storage;
mod bytes;
mod codec;
mod collation;
mod constants;
mod constraint;
mod database;
mod expression;
mod inheritance;
mod inverted;
mod job;
mod job_progress;
mod partition_bounds;
mod partition_hash;
mod partitions;
mod routines;
mod rows;
mod statistics;
mod statistics_cache;
mod storage;
mod table;
mod table_lock;
mod temporary;
mod tuning;
mod type_changes;
mod types;
mod user_type;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::{INFORMATION_SCHEMA, PG_CATALOG, Result, SqlError, SqlState, Type};

pub use access::{
    ANY_SCHEMA, AccessControl, Acl, DefaultAcl, Membership, ObjectAccess, ObjectClass, Policy, PolicyCondition,
    RoleAccess, column_privileges,
};
pub use access_storage::REVOCATION_KEY;
pub use bytes::{
    CATALOG_FORMAT_VERSION, EXTENDED_TABLE_FORMAT, Reader, VERSION_6_TABLE_FORMAT, VERSION_7_TABLE_FORMAT, Writer,
};
pub use codec::write_expression;
pub use collation::{Collation, DEFAULT_COLLATION_OID};
pub use constraint::{Check, Deferral, ForeignKey, Index, IndexColumnOptions, ReferentialAction};
pub use database::{DEFAULT_TEMPLATE, Database, Databases, is_database_oid, main_database};
pub use database::{dropped_database_key, is_database_dropped};
pub use expression::{StoredExpr, read_node_tree};
pub use inverted::{INVERTED_CLASSES, InvertedClassInfo, index_entry_keys, term_key};
pub use job::{ColumnConversion, JobSession, TableJob};
pub use job_progress::{JobPhase, JobProgress};
pub use partition_bounds::{PartitionBound, PartitionKeyPart, PartitionStrategy, Partitioning, RangeEnd};
pub use partition_hash::is_hashable;
pub use partitions::{BOUND_NODE_TREE, PARTITION_LEVELS_MAX};
pub use routines::*;
pub use rows::{
    decode_columns, decode_stored_row, encode_primary_key_columns, encode_stored_row, index_entry_key, row_storage_key,
};
pub use statistics::{ColumnStatistics, TableStatistics, TableSummary};
pub use statistics_cache::StatisticsCache;
pub use storage::{
    CONSTRAINT_COMMENT_COLUMN, CatalogVersion, CatalogWriter, Entry, ROWS_KEY_TAG, depend_on_whole_catalog,
    dependency_keys, index_prefix, is_empty, read_version, renew_version, require_no_job, scan_raw_entries,
    sequence_epoch_key, sequence_of_epoch_key, sequence_uncalled_key, sequence_value_key, table_busy_error,
    write_sequence_epoch,
};
pub use storage::{VERSION_KEY, is_row_key, is_table_busy, table_entry_key, table_key_range, table_of_key};
pub use table::{Identity, Table, TableColumn};
pub use table_lock::table_lock_mode;
pub use table_lock::{TableLocks, mark_table_written};
use temporary::resolve_schema_name;
pub use temporary::{OnCommit, TEMPORARY_ALIAS, is_temporary_schema};
pub use tuning::{IndexTuning, StatisticsObject, Tuning};
pub use type_changes::TYPES_VERSION_KEY;
pub use types::is_dangling;
pub use user_type::{Domain, EnumLabel, TypeDefinition, UserType};
pub use view::{CheckOption, View, ViewSource};

/// The first OID for user objects. Lower OIDs are reserved for built-in objects, as in PostgreSQL.
pub const FIRST_USER_OID: u32 = 16_384;
pub const PUBLIC_SCHEMA_OID: u32 = 2_200;
/// The schemas that every database has, and their OIDs.
const BUILT_IN_SCHEMAS: &[(&str, u32)] =
    &[(PG_CATALOG, 11), (INFORMATION_SCHEMA, 13_000), ("meta", 13_100), ("system", 13_101)];
/// The owner of built-in objects, and of those that were stored without one.
pub const DEFAULT_OWNER: &str = "root";
/// Maximum number of columns in a table, including dropped ones.
pub const TABLE_COLUMNS_MAX: usize = 1_600;
/// Maximum identifier length in bytes. PostgreSQL truncates at this length.
pub const NAME_BYTES_MAX: usize = 63;

/// A sequence definition. The counter has a separate key, so that advancing it does not change the catalog.
#[derive(Clone, Debug, PartialEq)]
pub struct Sequence {
    /// The sequence's OID.
    pub id: u32,
    pub schema: String,
    pub name: String,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub start: i64,
    /// True if the sequence wraps around at its limit.
    pub cycle: bool,
    /// The table OID and position of the owning column. Dropping that column drops the sequence.
    pub owned_by: Option<(u32, usize)>,
    /// The declared integer type, which limits `min` and `max`.
    pub ty: Type,
    /// The declared CACHE option, stored only for display.
    pub cache: i64,
    /// The role that owns the sequence, unless a column does.
    pub owner: String,
}

/// A schema, either built in or created by CREATE SCHEMA.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    /// The schema's OID.
    pub id: u32,
    pub name: String,
    pub owner: String,
}

/// The table, view, index or sequence that a name resolves to.
#[derive(Clone, Debug, PartialEq)]
pub enum Relation {
    /// A table or a materialized view.
    Table(Arc<Table>),
    /// A plain view.
    View(Arc<Table>),
    /// An index, given as its table and its position among the table's indexes.
    Index(Arc<Table>, usize),
    Sequence(Arc<Sequence>),
}

impl Relation {
    pub fn id(&self) -> u32 {
        match self {
            Relation::Table(table) | Relation::View(table) => table.id,
            Relation::Index(table, at) => table.indexes[*at].id,
            Relation::Sequence(sequence) => sequence.id,
        }
    }

    /// Returns PostgreSQL's word for this kind of relation, for error messages.
    pub fn kind_name(&self) -> &'static str {
        match self {
            Relation::Table(table) | Relation::View(table) => table.kind_name(),
            Relation::Index(..) => "index",
            Relation::Sequence(_) => "sequence",
        }
    }
}

/// A decoded snapshot of one catalog version.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    pub version: CatalogVersion,
    /// The node's statistics, which all versions of the catalog share.
    pub statistics: StatisticsCache,
    pub next_id: u32,
    pub access: AccessControl,
    /// The database that this catalog describes.
    pub database: Database,
    pub databases: Databases,
    /// The main database's table `system.roles`, once it exists.
    pub roles_table: Option<Table>,
    schemas: BTreeMap<String, Schema>,
    tables: BTreeMap<u32, Arc<Table>>,
    types: types::Types,
    sequences: BTreeMap<u32, Arc<Sequence>>,
    names: BTreeMap<(String, String), Relation>,
    pub partitions: partitions::Partitions,
    /// The tables that inherit directly from each table, in the order of their OIDs.
    children: BTreeMap<u32, Vec<u32>>,
    /// The collations that are not built in.
    pub collations: BTreeMap<u32, Collation>,
    pub has_collated_columns: bool,
    /// Comments, keyed by OID and column number (0 for the object itself).
    comments: BTreeMap<(u32, u32), String>,
    /// The catalog entries that are still stored in an earlier format.
    pub outdated: BTreeSet<Entry>,
    pub routines: Routines,
}

impl Catalog {
    fn from_parts(
        version: CatalogVersion,
        next_id: u32,
        schemas: Vec<Schema>,
        tables: Vec<Table>,
        sequences: Vec<Sequence>,
    ) -> Self {
        let mut catalog = Catalog { version, next_id: next_id.max(FIRST_USER_OID), ..Catalog::default() };
        for (name, id) in BUILT_IN_SCHEMAS {
            let schema = Schema { id: *id, name: name.to_string(), owner: DEFAULT_OWNER.to_owned() };
            catalog.schemas.insert(name.to_string(), schema);
        }
        catalog.schemas.extend(schemas.into_iter().map(|schema| (schema.name.clone(), schema)));
        for table in tables {
            catalog.has_collated_columns |= table.columns.iter().any(|column| column.collation.is_some());
            table.parents.iter().for_each(|parent| catalog.children.entry(*parent).or_default().push(table.id));
            let table = Arc::new(table);
            let key = |name: &str| (table.schema.clone(), name.to_string());
            for (at, index) in table.indexes.iter().enumerate() {
                if at > 0 || table.has_primary_key() {
                    catalog.names.insert(key(&index.name), Relation::Index(table.clone(), at));
                }
            }
            let relation = if table.is_plain_view() { Relation::View } else { Relation::Table };
            catalog.names.insert(key(&table.name), relation(table.clone()));
            catalog.tables.insert(table.id, table.clone());
        }
        sequences.into_iter().for_each(|sequence| catalog.add_sequence(sequence));
        catalog
    }

    fn add_sequence(&mut self, sequence: Sequence) {
        let sequence = Arc::new(sequence);
        self.names.insert((sequence.schema.clone(), sequence.name.clone()), Relation::Sequence(sequence.clone()));
        self.sequences.insert(sequence.id, sequence);
    }

    /// Returns this catalog with its tables replaced by converted ones, recording which entries have an earlier format.
    pub fn with_converted_tables(self, tables: Vec<Table>, outdated: BTreeSet<Entry>) -> Self {
        let schemas = self.schemas.into_values().collect();
        let sequences = self.sequences.into_values().map(Arc::unwrap_or_clone).collect();
        let assembled = Catalog::from_parts(self.version, self.next_id, schemas, tables, sequences);
        Catalog {
            access: self.access,
            database: self.database,
            databases: self.databases,
            roles_table: self.roles_table,
            collations: self.collations,
            comments: self.comments,
            partitions: self.partitions,
            types: self.types,
            outdated,
            ..assembled
        }
    }

    /// Returns all schemas, ordered by name.
    pub fn schemas(&self) -> impl Iterator<Item = &Schema> {
        self.schemas.values()
    }

    /// Returns all tables and materialized views, ordered by OID.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values().filter(|table| !table.is_plain_view())
    }

    /// Returns all tables, materialized views and plain views, ordered by OID.
    pub fn tables_and_views(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values()
    }

    /// Returns all plain and materialized views with their definitions, ordered by OID.
    pub fn views(&self) -> impl Iterator<Item = (&Arc<Table>, &View)> {
        self.tables.values().filter_map(|table| Some((table, table.view.as_deref()?)))
    }

    /// Returns the schema and name of a table, view, sequence or index.
    pub fn name_by_id(&self, id: u32) -> Option<(&str, &str)> {
        if let Some(table) = self.tables.get(&id) {
            return Some((&table.schema, &table.name));
        }
        if let Some(sequence) = self.sequences.get(&id) {
            return Some((&sequence.schema, &sequence.name));
        }
        self.tables().find_map(|table| {
            Some((table.schema.as_str(), table.indexes.iter().find(|index| index.id == id)?.name.as_str()))
        })
    }

    /// Returns all sequences, ordered by OID.
    pub fn sequences(&self) -> impl Iterator<Item = &Arc<Sequence>> {
        self.sequences.values()
    }

    pub fn schema(&self, name: &str) -> Option<&Schema> {
        self.schemas.get(name)
    }

    pub fn table_by_id(&self, id: u32) -> Option<&Arc<Table>> {
        self.tables.get(&id)
    }

    /// Replaces the table with the same OID, to preview a schema change. The name index is not updated.
    pub fn replace_table(&mut self, table: Table) {
        self.tables.insert(table.id, Arc::new(table));
    }

    /// Returns a copy in which the names of a table that is being created, and of its sequences, resolve.
    #[doc(hidden)]
    pub fn with_new_table(&self, table: &Table, sequences: &[Sequence]) -> Catalog {
        let (mut catalog, table) = (self.clone(), Arc::new(table.clone()));
        catalog.names.insert((table.schema.clone(), table.name.clone()), Relation::Table(table.clone()));
        catalog.tables.insert(table.id, table);
        sequences.iter().for_each(|sequence| catalog.add_sequence(sequence.clone()));
        catalog
    }

    /// Returns the sequences that a table's columns own.
    pub fn owned_sequences(&self, table: u32) -> impl Iterator<Item = &Arc<Sequence>> {
        self.sequences().filter(move |sequence| sequence.owned_by.is_some_and(|(owner, _)| owner == table))
    }

    pub fn sequence_by_id(&self, id: u32) -> Option<&Arc<Sequence>> {
        self.sequences.get(&id)
    }

    /// Returns the comment on an object (`column` is 0) or on a table's column (numbered from 1).
    pub fn comment(&self, oid: u32, column: u32) -> Option<&str> {
        self.comments.get(&(oid, column)).map(String::as_str)
    }

    /// Returns all comments, ordered by OID and column number.
    pub fn comments(&self) -> impl Iterator<Item = (u32, u32, &str)> {
        self.comments.iter().map(|((oid, column), text)| (*oid, *column, text.as_str()))
    }

    /// Looks up a relation by schema and name.
    pub fn relation(&self, schema: &str, name: &str) -> Option<&Relation> {
        self.names.get(&(schema.to_string(), name.to_string()))
    }

    /// Looks up a relation, using the search path if the name is unqualified.
    pub fn resolve_relation(&self, parts: &[String], search_path: &[String]) -> Result<Option<&Relation>> {
        match parts {
            [name] => Ok(search_path.iter().find_map(|schema| self.relation(schema, name))),
            [schema, name] | [_, schema, name] => Ok(self.relation(resolve_schema_name(schema, search_path)?, name)),
            _ => {
                let message = format!("improper qualified name (too many dotted names): {}", parts.join("."));
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        }
    }

    /// Returns the foreign keys that reference a table, each with the table that declares it.
    pub fn referencing_foreign_keys(&self, parent: u32) -> impl Iterator<Item = (&Arc<Table>, &ForeignKey)> {
        self.tables
            .values()
            .flat_map(|table| table.foreign_keys.iter().map(move |key| (table, key)))
            .filter(move |(_, key)| key.parent == parent)
    }

    /// Returns the schema and name for a new object. The default schema is the first existing one on the search path.
    pub fn resolve_new_name(&self, parts: &[String], search_path: &[String]) -> Result<(String, String)> {
        let (schema, name) = match parts {
            [name] => {
                let place = search_path
                    .iter()
                    .find(|schema| self.schemas.contains_key(*schema) && !is_temporary_schema(schema));
                let missing =
                    || SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in");
                (place.ok_or_else(missing)?.clone(), name.clone())
            }
            [schema, name] | [_, schema, name] => (resolve_schema_name(schema, search_path)?.to_owned(), name.clone()),
            _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "improper qualified name")),
        };
        if !self.schemas.contains_key(&schema) {
            let message = format!("schema \"{schema}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
        }
        if schema == PG_CATALOG || schema == INFORMATION_SCHEMA {
            let message = format!("permission denied to create \"{schema}.{name}\"");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_detail("System catalog modifications are currently disallowed."));
        }
        check_identifier_length(&name)?;
        Ok((schema, name))
    }
}

/// Rejects empty identifiers, and long ones that PostgreSQL would truncate.
pub fn check_identifier_length(name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "zero-length delimited identifier"));
    }
    if name.len() > NAME_BYTES_MAX {
        let message = format!("identifier \"{name}\" is longer than {NAME_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::NAME_TOO_LONG, message));
    }
    Ok(())
}

pub fn truncate_name(name: &str, bytes_max: usize) -> &str {
    let mut end = name.len().min(bytes_max);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    &name[..end]
}

/// Returns true for the system column names that PostgreSQL reserves in every table.
pub fn is_system_column(name: &str) -> bool {
    matches!(name, "tableoid" | "xmin" | "cmin" | "xmax" | "cmax" | "ctid")
}
