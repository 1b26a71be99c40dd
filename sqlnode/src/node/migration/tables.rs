//! Finds the tables that a migration copies, orders them by their foreign keys, and writes their statements.
//!
//! Everything comes from the two catalogs, so a table that a later change adds is copied without being listed here.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_database::database::{DbError, Refusal, RefusalKind, Tx};

use crate::node::stateless::record::OWN_TABLES;

const COLUMNS_QUERY: &str = "SELECT table_schema::text || '.' || table_name::text, column_name::text, udt_name::text \
    FROM information_schema.columns WHERE table_schema::text NOT IN ('pg_catalog', 'information_schema')";
const KEYS_QUERY: &str = "SELECT k.table_schema::text || '.' || k.table_name::text, k.column_name::text \
    FROM information_schema.table_constraints c JOIN information_schema.key_column_usage k \
    ON (k.table_schema, k.table_name, k.constraint_name) = (c.table_schema, c.table_name, c.constraint_name) \
    WHERE c.constraint_type::text = 'PRIMARY KEY' ORDER BY k.ordinal_position";
const REFERENCES_QUERY: &str = "SELECT cn.nspname::text || '.' || c.relname::text, pn.nspname::text || '.' || p.relname::text \
    FROM pg_catalog.pg_constraint f \
    JOIN pg_catalog.pg_class c ON c.oid = f.conrelid JOIN pg_catalog.pg_namespace cn ON cn.oid = c.relnamespace \
    JOIN pg_catalog.pg_class p ON p.oid = f.confrelid JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace \
    WHERE f.contype = 'f'";

/// The type of each column, by the table's qualified name and the column's name.
pub(super) type Columns = BTreeMap<String, BTreeMap<String, String>>;

/// The keys of the external database's tables, as pairs.
pub(super) struct Constraints {
    /// A table and a column of its primary key, in the key's order.
    keys: Vec<(String, String)>,
    /// A table and one that it refers to.
    references: Vec<(String, String)>,
}

pub(super) fn read_columns(tx: &mut Tx<'_>) -> Result<Columns, DbError> {
    let mut tables = Columns::new();
    for row in tx.query(COLUMNS_QUERY, &[])? {
        tables.entry(row.text(0)?.to_owned()).or_default().insert(row.text(1)?.to_owned(), row.text(2)?.to_owned());
    }
    Ok(tables)
}

pub(super) fn read_constraints(tx: &mut Tx<'_>) -> Result<Constraints, DbError> {
    Ok(Constraints { keys: read_pairs(tx, KEYS_QUERY)?, references: read_pairs(tx, REFERENCES_QUERY)? })
}

fn read_pairs(tx: &mut Tx<'_>, sql: &'static str) -> Result<Vec<(String, String)>, DbError> {
    tx.query(sql, &[])?.iter().map(|row| Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned()))).collect()
}

/// Returns true for a table in the schemas that the nodes create.
pub(super) fn is_metadata(table: &str) -> bool {
    table.starts_with("meta.") || table.starts_with("system.")
}

/// Returns true for a table that describes its own store, and so is neither copied nor emptied.
pub(super) fn describes_store(table: &str) -> bool {
    OWN_TABLES.contains(&table) || table == "meta.migrations"
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) name: String,
    /// The name and the type of each column, those of the primary key first.
    columns: Vec<(String, String)>,
    pub(super) key_columns: usize,
}

/// Returns the metadata tables that both stores have, each after those that it refers to.
pub(super) fn plan(embedded: &Columns, external: &Columns, constraints: &Constraints) -> Result<Vec<Table>, DbError> {
    let refuse = |text: String| DbError::from(Refusal::new(RefusalKind::FailedPrecondition, text));
    let mut waiting: BTreeSet<&String> = external
        .keys()
        .filter(|name| is_metadata(name) && !describes_store(name) && embedded.contains_key(*name))
        .collect();
    let mut tables = Vec::new();
    while !waiting.is_empty() {
        let is_blocked = |name: &String| {
            constraints.references.iter().any(|(child, parent)| child == name && waiting.contains(parent))
        };
        let next = waiting.iter().copied().find(|name| !is_blocked(name));
        let name = next.ok_or_else(|| refuse("the tables' foreign keys form a cycle".to_owned()))?;
        waiting.remove(name);
        if !embedded[name].keys().eq(external[name].keys()) {
            return Err(refuse(format!("{name} has other columns in the two stores; undo manual changes to it")));
        }
        let mut others = external[name].clone();
        let key = constraints.keys.iter().filter(|(table, _)| table == name);
        let mut columns: Vec<_> = key.filter_map(|(_, column)| others.remove_entry(column)).collect();
        let key_columns = columns.len();
        if key_columns == 0 {
            return Err(refuse(format!("{name} has no primary key")));
        }
        columns.extend(others);
        tables.push(Table { name: name.clone(), columns, key_columns });
    }
    Ok(tables)
}

pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Table {
    pub(super) fn quoted_name(&self) -> String {
        self.name.splitn(2, '.').map(quote).collect::<Vec<_>>().join(".")
    }

    pub(super) fn column_count(&self) -> usize {
        self.columns.len()
    }

    fn names(&self, count: usize) -> String {
        self.columns[..count].iter().map(|(name, _)| quote(name)).collect::<Vec<_>>().join(", ")
    }

    /// Returns parameters for the first `count` columns, numbered after `before`. All integers are passed as `int8`.
    fn parameters(&self, count: usize, before: usize) -> String {
        let parameter = |(at, (_, ty)): (usize, &(String, String))| {
            let number = before + at + 1;
            match (ty.as_str(), ty.strip_prefix('_')) {
                ("int2" | "int4", _) => format!("${number}::int8"),
                (_, Some(element)) => format!("${number}::{element}[]"),
                _ => format!("${number}::{ty}"),
            }
        };
        self.columns[..count].iter().enumerate().map(parameter).collect::<Vec<_>>().join(", ")
    }

    /// Returns the query for a page in key order: the first one, or the one after the key in the parameters.
    pub(super) fn select(&self, is_first: bool, rows: usize) -> String {
        let (all, key) = (self.names(self.columns.len()), self.names(self.key_columns));
        let after = if is_first {
            String::new()
        } else {
            format!(" WHERE ({key}) > ({})", self.parameters(self.key_columns, 0))
        };
        format!("SELECT {all} FROM {}{after} ORDER BY {key} LIMIT {rows}", self.quoted_name())
    }

    pub(super) fn insert(&self, rows: usize) -> String {
        let count = self.columns.len();
        let rows: Vec<String> = (0..rows).map(|row| format!("({})", self.parameters(count, row * count))).collect();
        format!("INSERT INTO {} ({}) VALUES {}", self.quoted_name(), self.names(count), rows.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(one, other)| (one.to_string(), other.to_string())).collect()
    }

    fn columns(tables: &[&str]) -> Columns {
        let columns = || pairs(&[("a", "_text"), ("k", "int4"), ("z", "uuid")]).into_iter().collect();
        tables.iter().map(|name| (name.to_string(), columns())).collect()
    }

    fn constraints(references: &[(&str, &str)]) -> Constraints {
        Constraints { keys: pairs(&[("meta.a", "z"), ("meta.b", "k"), ("meta.a", "k")]), references: pairs(references) }
    }

    #[test]
    fn shared_tables_are_copied_parents_first_and_in_key_order() {
        let embedded = columns(&["meta.a", "meta.b", "meta.only_here", "public.notes", "meta.migrations"]);
        let external = columns(&["meta.a", "meta.b", "public.notes", "meta.migrations"]);
        let tables = plan(&embedded, &external, &constraints(&[("meta.a", "meta.b")])).unwrap();
        assert_eq!(tables.iter().map(|table| table.name.as_str()).collect::<Vec<_>>(), ["meta.b", "meta.a"]);
        assert_eq!(
            tables[1].select(false, 9),
            r#"SELECT "z", "k", "a" FROM "meta"."a" WHERE ("z", "k") > ($1::uuid, $2::int8) ORDER BY "z", "k" LIMIT 9"#
        );
        assert!(tables[1].insert(2).ends_with("($1::uuid, $2::int8, $3::text[]), ($4::uuid, $5::int8, $6::text[])"));
    }

    #[test]
    fn tables_that_cannot_be_copied_whole_are_refused() {
        let both = columns(&["meta.a", "meta.b"]);
        let refusal = |embedded: &Columns, external: &Columns, references: &[(&str, &str)]| {
            plan(embedded, external, &constraints(references)).unwrap_err().to_string()
        };
        assert!(refusal(&both, &both, &[("meta.a", "meta.b"), ("meta.b", "meta.a")]).contains("cycle"));
        let mut changed = both.clone();
        changed.get_mut("meta.b").unwrap().insert("extra".to_owned(), "text".to_owned());
        assert!(refusal(&changed, &both, &[]).contains("meta.b has other columns"));
        assert!(refusal(&columns(&["meta.c"]), &columns(&["meta.c"]), &[]).contains("no primary key"));
    }
}
