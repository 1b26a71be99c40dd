//! Virtual `pg_catalog` and `information_schema` tables, computed from the catalog on each read.
//!
//! ```text
//!   data/columns        all of PostgreSQL 15's system relations, with their columns
//!   relations           rows of pg_class, pg_attribute, pg_index, pg_constraint, pg_attrdef, pg_sequence, ...
//!   views               rows of pg_views, pg_matviews, pg_rewrite and pg_depend
//!   server              rows of pg_namespace, pg_type, pg_database, pg_roles, pg_settings, ...
//!   user_types          rows of pg_enum and pg_range, and those of user-defined types in pg_type
//!   operators           rows of pg_proc, pg_operator, pg_cast, pg_opclass, ...
//!   signature           text forms of regproc and regprocedure
//!   access              rows of pg_policy, pg_auth_members, pg_default_acl; the ACL columns of other tables
//!   privilege_views     rows of the SQL standard's views of privileges and roles
//!   activity            rows of pg_stat_activity
//!   statistics          rows of the other pg_stat views
//!   distributions       rows of pg_stats
//!   information_schema  rows of the SQL standard's views
//! ```
//!
//! Every relation exists with all its columns, so that tools find an empty table rather than an error. Each non-empty
//! one has a function that builds its rows in column order. Columns that don't apply are zero, false or NULL.
//! Expressions (`pg_attrdef.adbin`) are serialized trees, which `pg_get_expr` prints as PostgreSQL does.

mod access;
mod activity;
mod collations;
mod data;
mod distributions;
mod extensions;
mod information_schema;
mod locks;
mod operators;
mod partitions;
mod privilege_views;
mod relations;
mod roles;
mod routines;
mod row;
mod schema_jobs;
mod server;
mod signature;
mod statistics;
mod text_search;
mod user_type_views;
mod user_types;
mod views;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use access::condition_of_node_tree;
pub use operators::{function_name, operator_class};
pub use partitions::{partition_relations, partition_trees};
pub use roles::StoredRole;
pub use roles::{is_stored_superuser, list_roles, role_exists, stored_role, undefined_role_error};
pub use signature::{function_arguments, function_oid, function_result, procedure_oid, procedure_signature};

use rockpool_types::{EvalContext, INFORMATION_SCHEMA, PG_CATALOG, Result, Type};

use rockpool_catalog::Catalog;
use rockpool_catalog::session::Row;

/// A function that computes a system table's rows.
pub type Rows = fn(&Catalog, &EvalContext<'_>) -> Result<Vec<Row>>;

#[derive(Debug)]
pub struct SystemTable {
    pub schema: &'static str,
    pub name: &'static str,
    pub oid: u32,
    pub is_view: bool,
    pub columns: Vec<(&'static str, Type)>,
    pub rows: Rows,
}

impl SystemTable {
    pub fn read(&self, catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
        let mut rows = (self.rows)(catalog, context)?;
        access::fill_access_columns(self, &mut rows, catalog, context)?;
        Ok(rows)
    }
}

/// A system table's name with the function that computes its rows.
type TableDefinition = (&'static str, Rows);

fn no_rows(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(Vec::new())
}

/// Resolves the type of a system column. Unsupported types are replaced with text or `bigint`.
fn column_type(name: &str) -> Type {
    Type::by_name(name).unwrap_or(match name {
        "xid" | "pg_lsn" => Type::Int8,
        "aclitem[]" | "pg_statistic[]" => Type::array_of(Type::Text),
        _ => Type::Text,
    })
}

/// Parses a column list of the form `name type, name type, ...`.
fn parse_column_list(list: &'static str) -> Vec<(&'static str, Type)> {
    let column = |text: &'static str| {
        let (name, ty) = text.trim().split_once(' ').expect("each system column has a name and a type");
        (name, column_type(ty))
    };
    list.split(',').map(column).collect()
}

pub static TABLES: LazyLock<Vec<SystemTable>> = LazyLock::new(|| {
    let ours =
        relations::ROWS.iter().chain(server::ROWS).chain(operators::ROWS).chain(statistics::ROWS).chain(locks::ROWS);
    let ours = ours.chain(user_types::ROWS).chain(access::ROWS);
    let ours = ours.chain(partitions::ROWS).chain(routines::ROWS);
    let ours = ours.chain(text_search::ROWS).chain(collations::ROWS);
    let ours: BTreeMap<&str, Rows> = ours.chain(activity::ROWS).chain(views::ROWS).copied().collect();
    let standard: BTreeMap<&str, Rows> = information_schema::TABLE_DEFINITIONS
        .iter()
        .chain(user_type_views::TABLE_DEFINITIONS)
        .chain(privilege_views::TABLE_DEFINITIONS)
        .chain(routines::TABLE_DEFINITIONS)
        .copied()
        .collect();
    let table = |line: &'static str| {
        let mut words = line.splitn(5, ' ');
        let mut next = || words.next().expect("each system relation has four fields before its columns");
        let (schema, name, oid, kind) = (next(), next(), next(), next());
        let (schema, rows) =
            if schema == "c" { (PG_CATALOG, ours.get(name)) } else { (INFORMATION_SCHEMA, standard.get(name)) };
        SystemTable {
            schema,
            name,
            oid: oid.parse().expect("each system relation has a numeric OID"),
            is_view: kind == "v",
            columns: parse_column_list(next()),
            rows: rows.copied().unwrap_or(no_rows),
        }
    };
    data::data_lines(data::COLUMNS_DATA).map(table).collect()
});

/// Table functions without arguments, which are implemented as system tables.
static TABLE_FUNCTIONS: LazyLock<Vec<SystemTable>> = LazyLock::new(|| {
    let list: [(&'static str, &'static str, Rows); 3] = [
        ("rockpool_schema_jobs", schema_jobs::JOB_COLUMNS, schema_jobs::job_rows),
        (
            "pg_get_keywords",
            "word text, catcode \"char\", barelabel bool, catdesc text, baredesc text",
            server::keywords_rows,
        ),
        (
            "pg_show_all_settings",
            "name text, setting text, unit text, category text, short_desc text, extra_desc text, context text,
             vartype text, source text, min_val text, max_val text, enumvals text[], boot_val text, reset_val text,
             sourcefile text, sourceline int4, pending_restart bool",
            server::settings_rows,
        ),
    ];
    let table = |(name, list, rows)| SystemTable {
        schema: PG_CATALOG,
        name,
        oid: 0,
        is_view: true,
        columns: parse_column_list(list),
        rows,
    };
    list.into_iter().map(table).collect()
});

/// Returns the table with one row for each sequence, which a query reads when it selects from a sequence.
pub fn sequence_states() -> &'static SystemTable {
    static STATES: LazyLock<SystemTable> = LazyLock::new(|| SystemTable {
        schema: PG_CATALOG,
        name: "sequence",
        oid: 0,
        is_view: true,
        columns: parse_column_list("last_value int8, log_cnt int8, is_called bool, oid oid"),
        rows: relations::sequence_state_rows,
    });
    &STATES
}

static TABLE_INDEX_BY_NAME: LazyLock<BTreeMap<(&'static str, &'static str), usize>> =
    LazyLock::new(|| TABLES.iter().enumerate().map(|(at, table)| ((table.schema, table.name), at)).collect());

/// Looks up a system table by schema and name.
pub fn find_table(schema: &str, name: &str) -> Option<&'static SystemTable> {
    TABLE_INDEX_BY_NAME.get(&(schema, name)).map(|at| &TABLES[*at])
}

/// Looks up a table function without arguments, such as `pg_get_keywords`.
pub fn find_table_function(name: &str) -> Option<&'static SystemTable> {
    TABLE_FUNCTIONS.iter().find(|table| table.name == name)
}

/// Fails unless a name is that of a known setting, or has the form of a custom one.
pub fn check_setting_name(name: &str, session: &rockpool_catalog::session::SessionInfo) -> Result<()> {
    let mut listed = data::data_lines(data::SETTINGS_DATA).filter_map(|line| line.split('|').next());
    if name.contains('.') || session.settings.contains_key(name) || listed.any(|it| it.eq_ignore_ascii_case(name)) {
        return Ok(());
    }
    Err(rockpool_types::SqlError::new(
        rockpool_types::SqlState::UNDEFINED_OBJECT,
        format!("unrecognized configuration parameter \"{name}\""),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Runtime;
    use rockpool_catalog::session::SessionInfo;
    use rockpool_types::{CastContext, Value, cast};

    #[test]
    fn system_table_rows_match_their_column_types() {
        let (catalog, session) = (Catalog::default(), SessionInfo::new("root", "rockpool"));
        Runtime::new(&catalog, &session, &[]).with_eval_context(|context| {
            let mut oids = std::collections::BTreeSet::new();
            for table in TABLES.iter().chain(TABLE_FUNCTIONS.iter()) {
                assert!(table.oid == 0 || oids.insert(table.oid), "{} has the oid of another table", table.name);
                for row in (table.rows)(&catalog, context).unwrap() {
                    assert_eq!(row.len(), table.columns.len(), "{}", table.name);
                    for (value, (column, ty)) in row.iter().zip(&table.columns) {
                        let same = value.is_null()
                            || *ty == Type::NodeTree
                            || cast(value, ty, ty, CastContext::Explicit, context).as_ref() == Ok(value);
                        let is_text = ty.is_text() || *ty == Type::NodeTree;
                        let text = matches!(value, Value::Text(_)) == is_text || value.is_null();
                        assert!(same && text, "{}.{column} {ty} {value:?}", table.name);
                    }
                }
            }
        });
    }

    #[test]
    fn every_row_function_belongs_to_a_system_table() {
        let named = |schema: &str, rows: &[TableDefinition]| {
            for (name, _) in rows {
                assert!(find_table(schema, name).is_some(), "{schema}.{name}");
            }
        };
        for rows in [relations::ROWS, server::ROWS, operators::ROWS, statistics::ROWS, views::ROWS] {
            named(PG_CATALOG, rows);
        }
        named(INFORMATION_SCHEMA, information_schema::TABLE_DEFINITIONS);
        assert!(TABLES.len() > 200, "{}", TABLES.len());
    }
}
