//! The system tables that list collations.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Collation, DEFAULT_COLLATION_OID};
use rockpool_types::{EvalContext, Result};

use super::TableDefinition;
use super::row::{boolean, char, int4, nullable_text, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[("pg_collation", pg_collation)];

fn pg_collation(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |it: &Collation| {
        let provider = match it.id {
            DEFAULT_COLLATION_OID => 'd',
            _ if it.is_icu => 'i',
            _ => 'c',
        };
        let mut row = vec![oid(it.id), text(&it.name), oid(it.schema), oid(owner_oid(&it.owner))];
        row.extend([char(provider), boolean(true), int4(-1)]);
        row.extend([false, false, true].map(|is_icu| nullable_text((it.is_icu == is_icu).then_some(&it.locale))));
        row.push(nullable_text(it.language_tag().map(|_| &it.version)));
        row
    };
    Ok(catalog.all_collations().map(row).collect())
}

/// Returns the rows of `information_schema.collations`.
pub(super) fn standard_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |it: &Collation| [context.database, catalog.schema_of_collation(it), &it.name, "NO PAD"].map(text).into();
    Ok(catalog.all_collations().map(row).collect())
}
