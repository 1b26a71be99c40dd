//! Foreign keys from an operator's own tables to the metadata, which a migration replaces under them.

use rockpool_database::database::{Database, DbError, Refusal, RefusalKind};
use rockpool_metadata::database::Backend;

use super::tables::{Table, quote};

const KEYS_QUERY: &str = "SELECT cn.nspname::text, c.relname::text, f.conname::text, pg_get_constraintdef(f.oid), \
    pn.nspname::text || '.' || p.relname::text FROM pg_catalog.pg_constraint f \
    JOIN pg_catalog.pg_class c ON c.oid = f.conrelid JOIN pg_catalog.pg_namespace cn ON cn.oid = c.relnamespace \
    JOIN pg_catalog.pg_class p ON p.oid = f.confrelid JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace \
    WHERE f.contype = 'f' AND f.conparentid = 0";

/// Its parts are SQL.
pub(super) struct ForeignKey {
    table: String,
    name: String,
    definition: String,
}

/// Empties the tables, and returns the other tables' keys to them. These become `NOT VALID` in the same transaction, so
/// that an interrupted migration loses none.
pub(super) async fn truncate(database: &Database, tables: &[Table]) -> Result<Vec<ForeignKey>, DbError> {
    let is_emptied = |name: &str| tables.iter().any(|table| table.name == name);
    let mut keys = Vec::new();
    for row in database.transaction(|tx| tx.query(KEYS_QUERY, &[])).await? {
        let (schema, table) = (row.text(0)?, row.text(1)?);
        if is_emptied(row.text(4)?) && !is_emptied(&format!("{schema}.{table}")) {
            let definition = row.text(3)?.trim_end_matches(" NOT VALID").to_owned();
            keys.push(ForeignKey {
                table: format!("{}.{}", quote(schema), quote(table)),
                name: quote(row.text(2)?),
                definition,
            });
        }
    }
    let mut script = format!("TRUNCATE {}", tables.iter().map(Table::quoted_name).collect::<Vec<_>>().join(", "));
    if keys.is_empty() {
        return database.change_schema(&script).await.map(|()| keys);
    }
    for ForeignKey { table, name, definition } in &keys {
        script = format!(
            "ALTER TABLE {table} DROP CONSTRAINT {name}; {script}; \
             ALTER TABLE {table} ADD CONSTRAINT {name} {definition} NOT VALID"
        );
    }
    if let Err(error) = database.transaction(|tx| tx.execute_script(&script)).await {
        let names: Vec<_> = keys.iter().map(|key| format!("{} of {}", key.name, key.table)).collect();
        let text = format!("the metadata can't be replaced under the foreign keys {}: {error}", names.join(", "));
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    Ok(keys)
}

/// Checks the keys against the new rows, and returns a note for each that stays `NOT VALID`.
pub(super) async fn validate(database: &Database, keys: &[ForeignKey]) -> Result<Vec<String>, DbError> {
    let mut notes = Vec::new();
    for ForeignKey { table, name, .. } in keys {
        match database.change_schema(&format!("ALTER TABLE {table} VALIDATE CONSTRAINT {name}")).await {
            Err(DbError::Sql(error)) => {
                notes.push(format!("The foreign key {name} of {table} is left NOT VALID: {error}"))
            }
            other => other?,
        }
    }
    Ok(notes)
}
