//! The evaluation context of expressions. Time, settings, catalog and randomness are all injected, so evaluation is
//! deterministic.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::acl::{Privileges, RoleMembership};
use crate::backends::{BackendSignal, Backends, CursorInfo};
use crate::error::{Result, SqlError, SqlState};
use crate::locks::AdvisoryLocks;
use crate::store::Store;

/// The schema of the built-in tables, functions and types.
pub const PG_CATALOG: &str = "pg_catalog";
/// The schema of the SQL standard's views on the catalog.
pub const INFORMATION_SCHEMA: &str = "information_schema";
/// The OID of the database `rockpool`.
pub const DATABASE_OID: u32 = crate::store::DatabaseId::MAIN.0;

/// Catalog lookups needed by SQL functions and the `reg*` types. Every method can report a missing object.
pub trait CatalogLookup {
    /// Returns the OID of a relation, given its possibly qualified and quoted name.
    fn relation_oid(&self, name: &str) -> Option<u32>;
    /// Returns a relation's name, schema-qualified if the search path does not find it.
    fn relation_name(&self, oid: u32) -> Option<String>;
    /// Returns whether the search path finds the relation by its unqualified name, or `None` if it does not exist.
    fn relation_is_visible(&self, oid: u32) -> Option<bool>;
    fn schema_oid(&self, name: &str) -> Option<u32>;
    fn schema_name(&self, oid: u32) -> Option<String>;
    /// Returns an index's `CREATE INDEX` statement or, given a 1-based column, only that column's name or expression.
    /// `pretty` omits redundant parentheses.
    fn index_definition(&self, oid: u32, column: i32, pretty: bool) -> Option<String>;
    /// Returns a constraint's SQL definition, such as `PRIMARY KEY (id)`.
    fn constraint_definition(&self, oid: u32, pretty: bool) -> Option<String>;
    /// Renders a `pg_node_tree` over a table's columns as SQL. Returns `None` if the table does not exist.
    fn expression(&self, tree: &str, table: u32, pretty: bool) -> Option<String>;
    /// Returns a column's default expression as SQL.
    fn column_default(&self, table: u32, at: usize) -> Option<String>;
    /// Returns the qualified name of a serial or identity column's sequence. Fails if the column does not exist.
    fn sequence_of(&self, table: u32, column: &str) -> Result<Option<String>>;
    /// Returns whether the OID is a table, an index or a sequence.
    fn relation_kind(&self, oid: u32) -> Option<RelationKind>;
    /// Returns the 1-based number of a relation's named column.
    fn column_number(&self, oid: u32, name: &str) -> Option<i32>;
    /// True if a relation has a column of this number.
    fn has_column(&self, oid: u32, number: i32) -> bool;
    /// Returns the roles. Without a store, only the bootstrap role and the session's own role are available.
    fn roles(&self, store: Option<&dyn Store>) -> Vec<Role>;
    /// Like [`roles`](Self::roles), but fails if the stored roles are unreadable.
    #[doc(hidden)]
    fn try_roles(&self, store: Option<&dyn Store>) -> Result<Vec<Role>> {
        Ok(self.roles(store))
    }
    /// Returns the roles that need each privilege besides the current user, because their code is running.
    #[doc(hidden)]
    fn limiting_roles(&self) -> Vec<String> {
        Vec::new()
    }
    /// Returns the name of the schema that contains a relation.
    fn schema_of(&self, oid: u32) -> Option<String>;
    /// Returns a function's OID, if exactly one function has this name.
    fn function_oid(&self, name: &str) -> Option<u32>;
    fn function_name(&self, oid: u32) -> Option<String>;
    /// Returns the OID of the function with a signature such as `abs(integer)`. Fails if there is none.
    fn procedure_oid(&self, signature: &str) -> Result<u32>;
    /// Returns a function's signature, such as `abs(integer)`.
    fn procedure_signature(&self, oid: u32) -> Option<String>;
    /// Returns a relation's size in bytes, if known.
    fn relation_size(&self, oid: u32) -> Option<i64>;
    /// Returns the comment on an object, or on a table's 1-based column.
    fn comment(&self, oid: u32, column: u32) -> Option<String>;
    /// Returns a setting of the session by its lower-case name. `DateStyle`, `extra_float_digits`, `bytea_output` and
    /// `client_encoding` are read from here, and have their defaults for `None`.
    fn setting(&self, _name: &str) -> Option<&str> {
        None
    }
    /// True if values of type `json` keep their text. Otherwise they are normalized like `jsonb`, the only form that
    /// nodes below cluster version 6 can read.
    fn keeps_json_text(&self) -> bool {
        false
    }
    /// Returns the OID of a user-defined type or an array of one, given its name as SQL writes it.
    fn user_type_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// Returns the name of such a type, schema-qualified if the search path does not find it.
    fn user_type_name(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Returns whether the search path finds such a type by its unqualified name.
    fn user_type_is_visible(&self, _oid: u32) -> Option<bool> {
        None
    }
    /// Returns a role's privileges on an object, or `None` for a built-in object. With a 1-based `column` they include
    /// those on that column, and with 0 those on any column.
    fn privileges(&self, _role: &str, _oid: u32, _column: Option<usize>) -> Option<Privileges> {
        None
    }
    /// Returns the OID of the database with this name.
    fn database_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// Returns the comment on a database, which may have none, or `None` if there is no such database.
    fn database_comment(&self, _oid: u32) -> Option<Option<String>> {
        None
    }
    /// Returns how one role is a member of another, if it is.
    fn membership(&self, member: &Role, group: &str) -> Option<RoleMembership> {
        (member.superuser || member.name == group)
            .then_some(RoleMembership { inherits: true, is_admin: member.superuser })
    }
    /// True if the current user may use tables without a grant.
    fn has_open_access(&self) -> bool {
        true
    }
    /// True if a table's policies apply to the current user.
    fn row_security_is_active(&self, _oid: u32) -> bool {
        false
    }
    /// Fails unless the session may give a setting this value.
    fn authorize_setting(&self, _name: &str, _value: &str, _store: Option<&dyn Store>) -> Result<()> {
        Ok(())
    }
    /// Returns a collation's name, schema-qualified if the search path does not find it.
    fn collation_name(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Returns a view's query as SQL.
    fn view_definition(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Returns the session's named prepared statements.
    fn prepared_statements(&self) -> Vec<crate::backends::StatementInfo> {
        Vec::new()
    }
    /// Returns the session's open cursors.
    fn cursors(&self) -> Vec<CursorInfo> {
        Vec::new()
    }
    /// Returns the bits of `pg_relation_is_updatable` for a relation, or for its column with this number.
    fn updatability(&self, _relation: u32, _column: Option<i64>, _with_triggers: bool) -> i32 {
        0
    }
    /// Returns what follows PARTITION BY in a table's definition.
    fn partition_key_definition(&self, _table: u32) -> Option<String> {
        None
    }
    /// Returns the condition that the rows of a partition satisfy.
    fn partition_constraint(&self, _table: u32) -> Option<String> {
        None
    }
    /// Returns a member of a partition tree followed by its ancestors, and nothing for any other relation.
    fn partition_ancestors(&self, _oid: u32) -> Vec<u32> {
        Vec::new()
    }
    /// Returns the last value that a sequence has handed out or reserved, or `None` if it has not been used.
    fn sequence_last_value(&self, _oid: u32, _store: Option<&dyn Store>) -> Result<Option<i64>> {
        Ok(None)
    }
    /// Returns a function's argument types, separated by commas.
    fn function_arguments(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Renders a part of a routine's or trigger's definition as SQL.
    fn routine_text(&self, _oid: u32, _part: RoutineText) -> Option<String> {
        None
    }
    /// Returns false for a routine that the search path does not find by its unqualified name.
    fn routine_is_visible(&self, _oid: u32) -> bool {
        true
    }
    /// Returns the value of `pg_trigger_depth()`.
    fn trigger_depth(&self) -> usize {
        0
    }
    /// Calls a user-defined routine. `call` is a `func::RoutineCall`, whose types this module can't name.
    fn call_routine(&self, _call: &mut dyn std::any::Any, _store: Option<&dyn Store>) -> Result<()> {
        Err(SqlError::unsupported("calling a user-defined function here"))
    }
    /// Returns whether an index, or its 1-based column, has the named property, if that applies to it.
    fn index_property(&self, _oid: u32, _column: Option<i32>, _name: &str) -> Option<bool> {
        None
    }
    /// Returns a function's result type.
    fn function_result(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Returns the size of a relation's rows, of its indexes, or of both.
    fn stored_bytes(&self, oid: u32, _rows: bool, _indexes: bool, _context: &EvalContext<'_>) -> Result<Option<i64>> {
        Ok(self.relation_size(oid))
    }
}

/// A part of the definition of a routine or a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoutineText {
    Definition,
    IdentityArguments,
    StandardBody,
    /// `VARIADIC ` for a variadic function.
    LastArgumentPrefix,
    /// The default of the parameter at this 0-based position.
    Default(usize),
    Trigger {
        pretty: bool,
    },
    TriggerCondition,
    TriggerAction,
    /// The name of the system table that lists a user-defined routine, operator or cast.
    SystemTable,
}

/// A database role and its attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub oid: u32,
    pub name: String,
    /// True if the role may log in.
    pub login: bool,
    pub superuser: bool,
    /// Maximum number of concurrent sessions per node, if limited.
    pub connection_limit: Option<i32>,
    /// Default settings for the role's sessions, as `name=value`.
    pub settings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationKind {
    /// A table or a system view.
    Table,
    Index,
    Sequence,
}

/// An empty catalog, in which every lookup fails.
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

/// Access to the session's settings and notification channels from SQL functions.
pub trait Settings {
    /// Returns a setting's value as `SHOW` prints it, given its lower-case name.
    fn get(&self, name: &str) -> Option<String>;
    /// Returns the names and values of all settings, as `SHOW` prints them.
    fn all(&self) -> Vec<(String, String)>;
    /// Changes a setting, until the transaction's end if `local`; returns the new value.
    fn set(&self, name: &str, value: &str, local: bool) -> Result<String>;
    /// Returns a setting's value after `RESET`.
    #[doc(hidden)]
    fn default_value(&self, _name: &str) -> Option<String> {
        None
    }
    /// Sends a notification when the session's transaction commits.
    fn notify(&self, _channel: &str, _payload: &str) -> Result<()> {
        Err(crate::error::SqlError::unsupported("pg_notify outside of a session"))
    }
    /// Returns the name of the session's temporary schema, if it has one.
    fn temporary_schema(&self) -> Option<String> {
        None
    }
    /// Returns the state of the generator that `setseed` has started, if it was called.
    fn random_state(&self) -> Option<[u64; 2]> {
        None
    }
    fn set_random_state(&self, _state: [u64; 2]) -> Result<()> {
        Err(SqlError::unsupported("setseed outside of a session"))
    }
    /// Returns the channels that the session listens on.
    fn channels(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A source of random bytes: unpredictable in production, seeded in the simulator.
pub trait Random {
    fn fill(&self, bytes: &mut [u8]);
}

/// The value of the `IntervalStyle` setting, which selects the text format of intervals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IntervalStyle {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

impl IntervalStyle {
    /// The valid values of the `IntervalStyle` setting.
    pub const NAMES: &'static [&'static str] = &["postgres", "postgres_verbose", "sql_standard", "iso_8601"];

    /// Returns the named style. Unknown names give the default, since settings are validated when they are set.
    pub fn by_name(name: &str) -> IntervalStyle {
        match name {
            "postgres_verbose" => IntervalStyle::PostgresVerbose,
            "sql_standard" => IntervalStyle::SqlStandard,
            "iso_8601" => IntervalStyle::Iso8601,
            _ => IntervalStyle::Postgres,
        }
    }
}

/// The session state needed to parse and format values as text.
#[derive(Clone, Copy)]
pub struct TextContext<'a> {
    /// The value of the `TimeZone` setting.
    pub time_zone: &'a str,
    pub interval_style: IntervalStyle,
    /// The start of the transaction, for `'now'` and `'today'`: microseconds since 2000-01-01 00:00 UTC.
    pub now: i64,
    /// Resolves names for `regclass` and the other OID alias types.
    pub catalog: &'a dyn CatalogLookup,
}

impl TextContext<'static> {
    /// Returns a context with UTC, the year 2000 and an empty catalog, for values that depend on none of them.
    pub fn utc() -> Self {
        TextContext { time_zone: "UTC", interval_style: IntervalStyle::Postgres, now: 0, catalog: &NoCatalog }
    }
}

/// Everything that an expression may read besides its arguments. Times are microseconds since 2000-01-01 00:00 UTC.
pub struct EvalContext<'a> {
    /// The start of the transaction: `now()`.
    pub transaction_time: i64,
    /// The time at which the statement was received.
    pub statement_time: i64,
    /// The value of `clock_timestamp()` outside a server, which has a clock.
    pub clock_time: i64,
    /// The value of SQL's `current_user`.
    pub user: &'a str,
    pub session_user: &'a str,
    /// The value of `current_database()`.
    pub database: &'a str,
    /// Schemas searched for unqualified names, excluding the implicit `pg_catalog`.
    pub search_path: &'a [String],
    /// The value of `pg_backend_pid()`.
    pub backend_pid: i32,
    /// The value of the `TimeZone` setting.
    pub time_zone: &'a str,
    pub interval_style: IntervalStyle,
    /// Settings, for `current_setting` and `set_config`.
    pub settings: &'a dyn Settings,
    pub catalog: &'a dyn CatalogLookup,
    /// The only source of randomness for functions.
    pub random: &'a dyn Random,
    /// The session's advisory locks, or `None` outside a session.
    pub locks: Option<&'a dyn AdvisoryLocks>,
    /// The transaction's store, for metadata that is not in the catalog, such as roles.
    pub store: Option<&'a dyn Store>,
    /// A flag that is set when the statement is cancelled.
    pub cancel: Option<&'a AtomicBool>,
}

impl<'a> EvalContext<'a> {
    /// Fails if the statement was cancelled (`57014`) or has exceeded its budget. Call this in loops that can run long
    /// relative to their input size.
    #[inline]
    pub fn check_cancel(&self) -> Result<()> {
        if self.cancel.is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            return Err(rockpool_budget::Exceeded::Cancelled.into());
        }
        Ok(rockpool_budget::check()?)
    }

    /// Returns the server's sessions, or `None` outside a server.
    pub fn backends(&self) -> Option<&'a dyn Backends> {
        self.locks?.backends()
    }

    /// Returns whether the session's role is a superuser, as its transaction sees it.
    pub fn is_superuser(&self) -> bool {
        self.catalog.roles(self.store).iter().any(|role| role.superuser && role.name == self.user)
    }

    /// Returns the current user and the [limiting roles](CatalogLookup::limiting_roles), except for superusers.
    #[doc(hidden)]
    pub fn restricted_roles(&self) -> Result<Vec<String>> {
        let (all, mut acting) = (self.catalog.try_roles(self.store)?, self.catalog.limiting_roles());
        acting.push(self.user.to_owned());
        acting.retain(|name| !all.iter().any(|role| role.superuser && role.name == *name));
        Ok(acting)
    }

    /// Signals a session with the privileges of the running code, which need not be those of the login role.
    #[doc(hidden)]
    pub fn signal_backend(&self, pid: i32, signal: BackendSignal, wait: Duration) -> Result<bool> {
        let backends = self.backends().ok_or_else(|| SqlError::unsupported("signalling outside of a session"))?;
        let roles = self.restricted_roles()?;
        if roles.iter().any(|role| *role != roles[0]) {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "code of another role's table may not signal sessions",
            ));
        }
        backends.signal_as(pid, signal, roles.first().map(String::as_str), wait)
    }

    /// Returns the part of the context needed to parse and format values as text.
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

/// Like [`Iterator::any`], for a test that can fail, as one that checks for cancellation does.
pub(crate) fn try_any<T, E>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> std::result::Result<bool, E>,
) -> std::result::Result<bool, E> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
