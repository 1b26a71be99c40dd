//! What an evaluation may know of the world: all of it handed in, so that the same inputs give the same answer.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::{Result, SqlError, SqlState};
use crate::locks::AdvisoryLocks;
use crate::store::Store;

/// The schema of the system's own tables, functions and types.
pub const PG_CATALOG: &str = "pg_catalog";
/// The schema of the SQL standard's views on the catalog.
pub const INFORMATION_SCHEMA: &str = "information_schema";
/// The oid of the database: there is one in a cluster.
pub const DATABASE: u32 = 5;

/// Names and definitions that some functions ask of the catalog. Everything has an answer for "not there".
pub trait CatalogLookup {
    /// The oid of a relation by its written, possibly qualified and quoted name.
    fn relation_oid(&self, name: &str) -> Option<u32>;
    /// The name of a relation, qualified when it isn't visible without.
    fn relation_name(&self, oid: u32) -> Option<String>;
    /// True if the relation is found by its bare name; `None` if there is none.
    fn relation_is_visible(&self, oid: u32) -> Option<bool>;
    /// The oid of a schema.
    fn schema_oid(&self, name: &str) -> Option<u32>;
    /// The name of a schema.
    fn schema_name(&self, oid: u32) -> Option<String>;
    /// `CREATE INDEX ...`; with a column (1-based) only that column's name or expression; with few brackets if `pretty`.
    fn index_definition(&self, oid: u32, column: i32, pretty: bool) -> Option<String>;
    /// `PRIMARY KEY (id)` and the like.
    fn constraint_definition(&self, oid: u32, pretty: bool) -> Option<String>;
    /// A `pg_node_tree` over a table's columns as SQL; nothing if there is no such table.
    fn expression(&self, tree: &str, table: u32, pretty: bool) -> Option<String>;
    /// The default of a table's column as SQL.
    fn column_default(&self, table: u32, at: usize) -> Option<String>;
    /// The qualified name of the sequence that numbers a column of a table; an error if there is no such column.
    fn sequence_of(&self, table: u32, column: &str) -> Result<Option<String>>;
    /// What a relation's oid stands for.
    fn relation_kind(&self, oid: u32) -> Option<RelationKind>;
    /// The number (from 1) of a relation's column that can be named.
    fn column_number(&self, oid: u32, name: &str) -> Option<i32>;
    /// True if a relation has a column of this number.
    fn has_column(&self, oid: u32, number: i32) -> bool;
    /// The roles, as far as they can be read: without a store, the first one and the session's own.
    fn roles(&self, store: Option<&dyn Store>) -> Vec<Role>;
    /// The schema that a relation is in.
    fn schema_of(&self, oid: u32) -> Option<String>;
    /// The oid of the only function of this name.
    fn function_oid(&self, name: &str) -> Option<u32>;
    /// The name of a function.
    fn function_name(&self, oid: u32) -> Option<String>;
    /// The oid of a function by its written name and the types of its arguments, `abs(integer)`; an error if there is none.
    fn procedure_oid(&self, signature: &str) -> Result<u32>;
    /// A function written so.
    fn procedure_signature(&self, oid: u32) -> Option<String>;
    /// The bytes that a relation takes, as far as is known.
    fn relation_size(&self, oid: u32) -> Option<i64>;
    /// The comment on an object, or on a table's column (from 1).
    fn comment(&self, oid: u32, column: u32) -> Option<String>;
}

/// A role that is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// Its oid.
    pub oid: u32,
    /// Its name.
    pub name: String,
    /// It may open a session.
    pub login: bool,
    /// It may do anything.
    pub superuser: bool,
    /// Sessions that it may have at once at a node, where that is bounded.
    pub connection_limit: Option<i32>,
    /// What its sessions begin with, as `name=value`.
    pub settings: Vec<String>,
}

/// What a relation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationKind {
    /// A table, or one of the system's views.
    Table,
    /// An index.
    Index,
    /// A sequence.
    Sequence,
}

/// A catalog in which nothing is found.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoCatalog;

impl CatalogLookup for NoCatalog {
    fn relation_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    fn relation_name(&self, _oid: u32) -> Option<String> {
        None
    }
    fn relation_is_visible(&self, _oid: u32) -> Option<bool> {
        None
    }
    fn schema_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    fn schema_name(&self, _oid: u32) -> Option<String> {
        None
    }
    fn index_definition(&self, _oid: u32, _column: i32, _pretty: bool) -> Option<String> {
        None
    }
    fn constraint_definition(&self, _oid: u32, _pretty: bool) -> Option<String> {
        None
    }
    fn expression(&self, _tree: &str, _table: u32, _pretty: bool) -> Option<String> {
        None
    }
    fn column_default(&self, _table: u32, _at: usize) -> Option<String> {
        None
    }
    fn sequence_of(&self, _table: u32, _column: &str) -> Result<Option<String>> {
        Ok(None)
    }
    fn relation_kind(&self, _oid: u32) -> Option<RelationKind> {
        None
    }
    fn column_number(&self, _oid: u32, _name: &str) -> Option<i32> {
        None
    }
    fn has_column(&self, _oid: u32, _number: i32) -> bool {
        false
    }
    fn roles(&self, _store: Option<&dyn Store>) -> Vec<Role> {
        Vec::new()
    }
    fn schema_of(&self, _oid: u32) -> Option<String> {
        None
    }
    fn function_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    fn function_name(&self, _oid: u32) -> Option<String> {
        None
    }
    fn procedure_oid(&self, signature: &str) -> Result<u32> {
        Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{signature}\" does not exist")))
    }
    fn procedure_signature(&self, _oid: u32) -> Option<String> {
        None
    }
    fn comment(&self, _oid: u32, _column: u32) -> Option<String> {
        None
    }
    fn relation_size(&self, _oid: u32) -> Option<i64> {
        None
    }
}

/// The session's settings.
pub trait Settings {
    /// A setting as `SHOW` prints it, by its lower-case name.
    fn get(&self, name: &str) -> Option<String>;
    /// All settings by name, as `SHOW` prints them.
    fn all(&self) -> Vec<(String, String)>;
    /// Changes a setting, until the transaction's end if `local`; returns the new value.
    fn set(&self, name: &str, value: &str, local: bool) -> Result<String>;
}

/// Bytes that nobody can guess (in production), or that come from a seed (in the simulator).
pub trait Random {
    /// Fills the buffer.
    fn fill(&self, bytes: &mut [u8]);
}

/// The setting `IntervalStyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IntervalStyle {
    /// `postgres`, the default.
    #[default]
    Postgres,
    /// `postgres_verbose`
    PostgresVerbose,
    /// `sql_standard`
    SqlStandard,
    /// `iso_8601`
    Iso8601,
}

impl IntervalStyle {
    /// The names that the setting takes.
    pub const NAMES: &'static [&'static str] = &["postgres", "postgres_verbose", "sql_standard", "iso_8601"];

    /// The style of this name; the default for any other, since settings are checked when they are set.
    pub fn by_name(name: &str) -> IntervalStyle {
        match name {
            "postgres_verbose" => IntervalStyle::PostgresVerbose,
            "sql_standard" => IntervalStyle::SqlStandard,
            "iso_8601" => IntervalStyle::Iso8601,
            _ => IntervalStyle::Postgres,
        }
    }
}

/// What reading and printing text depends on.
#[derive(Clone, Copy)]
pub struct TextContext<'a> {
    /// The setting `TimeZone`.
    pub time_zone: &'a str,
    /// The setting `IntervalStyle`.
    pub interval_style: IntervalStyle,
    /// The start of the transaction, for `'now'` and `'today'`: microseconds since 2000-01-01 00:00 UTC.
    pub now: i64,
    /// Names behind `regclass` and the like.
    pub catalog: &'a dyn CatalogLookup,
}

impl TextContext<'static> {
    /// UTC, the year 2000, and an empty catalog: for what depends on none of them.
    pub fn utc() -> Self {
        TextContext { time_zone: "UTC", interval_style: IntervalStyle::Postgres, now: 0, catalog: &NoCatalog }
    }
}

/// Everything that an expression may read besides its arguments. Times are microseconds since 2000-01-01 00:00 UTC.
pub struct EvalContext<'a> {
    /// The start of the transaction: `now()`.
    pub transaction_time: i64,
    /// The arrival of the statement.
    pub statement_time: i64,
    /// The time when this batch began: `clock_timestamp()`.
    pub clock_time: i64,
    /// `current_user`
    pub user: &'a str,
    /// `session_user`
    pub session_user: &'a str,
    /// `current_database()`
    pub database: &'a str,
    /// Schemas in which bare names are looked up, without the implicit `pg_catalog`.
    pub search_path: &'a [String],
    /// `pg_backend_pid()`
    pub backend_pid: i32,
    /// The setting `TimeZone`.
    pub time_zone: &'a str,
    /// The setting `IntervalStyle`.
    pub interval_style: IntervalStyle,
    /// Settings, for `current_setting` and `set_config`.
    pub settings: &'a dyn Settings,
    /// The catalog.
    pub catalog: &'a dyn CatalogLookup,
    /// The only source of randomness for functions.
    pub random: &'a dyn Random,
    /// Advisory locks, where a session keeps some.
    pub locks: Option<&'a dyn AdvisoryLocks>,
    /// Where the transaction's rows are, for what the catalog itself does not keep.
    pub store: Option<&'a dyn Store>,
    /// Set when the statement is to stop.
    pub cancel: Option<&'a AtomicBool>,
}

impl<'a> EvalContext<'a> {
    /// Fails with `57014` once the statement is to stop. For loops that run long beside the size of their input.
    #[inline]
    pub fn check_cancel(&self) -> Result<()> {
        if self.cancel.is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            return Err(SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
        }
        Ok(())
    }

    /// The part that reading and printing text depends on.
    #[inline]
    pub fn text(&self) -> TextContext<'a> {
        TextContext {
            time_zone: self.time_zone,
            interval_style: self.interval_style,
            now: self.transaction_time,
            catalog: self.catalog,
        }
    }
}
