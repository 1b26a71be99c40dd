//! `pg_extension`. `CREATE EXTENSION` stores nothing, because what it would add is built in. An extension is listed while a
//! table needs it in PostgreSQL, so that a dump creates it there.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Index, Table};
use rockpool_types::{EvalContext, Result, TypeKind, Value};

use super::row::{INTERNAL_EXTENSION_OID, ROOT_ROLE_OID, boolean, oid, text};

const PLPGSQL_OID: u32 = 13_563;
/// `pg_dump` leaves out extensions with the OIDs of built-in objects.
const UUID_OSSP_OID: u32 = i32::MAX as u32 - 1;
const BTREE_GIST_OID: u32 = i32::MAX as u32;

pub(super) fn pg_extension(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let extensions = [
        (PLPGSQL_OID, "plpgsql", true),
        (INTERNAL_EXTENSION_OID, "rockpool", true),
        (UUID_OSSP_OID, "uuid-ossp", catalog.tables().any(|table| needs_uuid_ossp(table))),
        (BTREE_GIST_OID, "btree_gist", catalog.tables().any(|table| needs_btree_gist(table))),
    ];
    // They are in `pg_catalog`, because dumps call built-in functions without a schema.
    let row = |(id, name, _): (u32, &str, bool)| {
        vec![oid(id), text(name), oid(ROOT_ROLE_OID), oid(11), boolean(false), text("1.0"), Value::Null, Value::Null]
    };
    Ok(extensions.into_iter().filter(|(.., is_listed)| *is_listed).map(row).collect())
}

/// A stored tree holds the names of its built-in functions. A false match only adds an unused extension to a dump.
fn needs_uuid_ossp(table: &Table) -> bool {
    let name = b"uuid_generate_v4";
    table.stored_expressions().iter().any(|expr| expr.serialized_tree().windows(name.len()).any(|part| part == name))
}

fn needs_btree_gist(table: &Table) -> bool {
    let is_gist = |index: &&Index| index.tuning.method.as_deref() == Some("gist");
    let is_range = |at: &usize| {
        matches!(table.columns[*at].ty.without_domain().kind(), Some(TypeKind::Range(..) | TypeKind::Multirange(..)))
    };
    table.indexes.iter().filter(is_gist).any(|index| !index.columns.iter().all(is_range))
}
