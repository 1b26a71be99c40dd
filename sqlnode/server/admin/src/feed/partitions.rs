//! Refuses a feed that would silently lack rows: those of a partitioned table are reported under its partitions' names.

use std::collections::BTreeSet;

use rockpool_database::database::{DbError, Refusal, RefusalKind, Tx};
use rockpool_types::{name_parts, quote_identifier};

/// Each partitioned table with each of its partitions, or with NULL.
const PARTITIONS_QUERY: &str = "SELECT pn.nspname::text, p.relname::text, cn.nspname::text, c.relname::text \
    FROM pg_catalog.pg_class p JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace \
    LEFT JOIN pg_catalog.pg_inherits i ON i.inhparent = p.oid LEFT JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid \
    LEFT JOIN pg_catalog.pg_namespace cn ON cn.oid = c.relnamespace WHERE p.relkind = 'p' ORDER BY 1, 2, 3, 4";

fn full_name(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_identifier(schema), quote_identifier(name))
}

/// Fails if `tables` names a partitioned table without all its partitions.
pub(super) fn check_partitions(tx: &mut Tx<'_>, tables: &[String]) -> Result<(), DbError> {
    let normalize = |text: &String| match name_parts(text).as_deref()? {
        [(name, _)] => Some(full_name("public", name)),
        [(schema, _), (name, _)] => Some(full_name(schema, name)),
        _ => None,
    };
    let named: BTreeSet<String> = tables.iter().filter_map(normalize).collect();
    for row in tx.query(PARTITIONS_QUERY, &[])? {
        let table = full_name(row.text(0)?, row.text(1)?);
        let partition = if row.value(3)?.is_null() { None } else { Some(full_name(row.text(2)?, row.text(3)?)) };
        if named.contains(&table) && partition.as_ref().is_none_or(|partition| !named.contains(partition)) {
            let example = partition.map(|partition| format!(", such as {partition}")).unwrap_or_default();
            let text = format!(
                "{table} is partitioned, and has no rows of its own: follow all tables, or its partitions{example}"
            );
            return Err(Refusal::new(RefusalKind::Invalid, text).into());
        }
    }
    Ok(())
}
