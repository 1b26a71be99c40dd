//! The `pg_stat` views. Besides what ANALYZE finds, nothing is counted per table, so the counters are zero, which
//! monitoring tools can still aggregate.

use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Index, Sequence, Table};
use rockpool_types::{EvalContext, PG_CATALOG, Result, Type, UNIX_OFFSET_MICROS, Value};

use super::distributions::{pg_stats, table_summaries};
use super::relations::visible_indexes;
use super::row::{boolean, int4, oid, text};
use super::{TableDefinition, find_table};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_stat_all_tables", |catalog, context| table_stats("pg_stat_all_tables", catalog, context)),
    ("pg_stat_user_tables", |catalog, context| table_stats("pg_stat_user_tables", catalog, context)),
    ("pg_stat_xact_all_tables", |catalog, context| table_stats("pg_stat_xact_all_tables", catalog, context)),
    ("pg_stat_xact_user_tables", |catalog, context| table_stats("pg_stat_xact_user_tables", catalog, context)),
    ("pg_statio_all_tables", |catalog, context| table_stats("pg_statio_all_tables", catalog, context)),
    ("pg_statio_user_tables", |catalog, context| table_stats("pg_statio_user_tables", catalog, context)),
    ("pg_stat_all_indexes", |catalog, _| index_stats("pg_stat_all_indexes", catalog)),
    ("pg_stat_user_indexes", |catalog, _| index_stats("pg_stat_user_indexes", catalog)),
    ("pg_statio_all_indexes", |catalog, _| index_stats("pg_statio_all_indexes", catalog)),
    ("pg_statio_user_indexes", |catalog, _| index_stats("pg_statio_user_indexes", catalog)),
    ("pg_statio_all_sequences", |catalog, _| sequence_stats("pg_statio_all_sequences", catalog)),
    ("pg_statio_user_sequences", |catalog, _| sequence_stats("pg_statio_user_sequences", catalog)),
    ("pg_stat_database", database_stats),
    ("pg_stat_database_conflicts", conflict_stats),
    ("pg_stat_gssapi", |_, context| {
        Ok(vec![vec![int4(context.backend_pid), boolean(false), Value::Null, boolean(false)]])
    }),
    ("pg_stat_progress_create_index", super::schema_jobs::index_progress_rows),
    ("pg_stat_ssl", ssl),
    ("pg_stats", pg_stats),
];

/// Builds a view's row from the `known` columns, with zero for other counters and NULL for the rest.
fn build_view_row(view: &str, known: &[(&str, Value)]) -> Row {
    let columns = find_table(PG_CATALOG, view).map_or(&[][..], |table| table.columns.as_slice());
    let value = |(name, ty): &(&'static str, Type)| match known.iter().find(|(known, _)| known == name) {
        Some((_, value)) => value.clone(),
        None => match ty {
            Type::Int8 => Value::Int8(0),
            Type::Float8 => Value::Float8(0.0),
            _ => Value::Null,
        },
    };
    columns.iter().map(value).collect()
}

fn table_stats(view: &str, catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let summaries = table_summaries(catalog, context)?;
    let of = |table: &Arc<Table>| {
        let mut known =
            vec![("relid", oid(table.id)), ("schemaname", text(&table.schema)), ("relname", text(&table.name))];
        if let Some(summary) = summaries.get(&table.id) {
            let time = if summary.is_automatic { "last_autoanalyze" } else { "last_analyze" };
            known.push((time, Value::Timestamptz(summary.time_us - UNIX_OFFSET_MICROS)));
            known.push(("n_live_tup", Value::Int8(summary.rows)));
        }
        build_view_row(view, &known)
    };
    Ok(catalog.tables().map(of).collect())
}

fn index_stats(view: &str, catalog: &Catalog) -> Result<Vec<Row>> {
    let of = |table: &Arc<Table>, index: &Index| {
        let names = [("schemaname", text(&table.schema)), ("relname", text(&table.name))];
        let ids = [("relid", oid(table.id)), ("indexrelid", oid(index.id)), ("indexrelname", text(&index.name))];
        build_view_row(view, &[&names[..], &ids].concat())
    };
    Ok(catalog.tables().flat_map(|table| visible_indexes(table).map(move |index| of(table, index))).collect())
}

fn sequence_stats(view: &str, catalog: &Catalog) -> Result<Vec<Row>> {
    let of = |sequence: &Arc<Sequence>| {
        let names = [("schemaname", text(&sequence.schema)), ("relname", text(&sequence.name))];
        build_view_row(view, &[&names[..], &[("relid", oid(sequence.id))]].concat())
    };
    Ok(catalog.sequences().map(of).collect())
}

fn database_stats(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let known = [("datid", oid(catalog.database.id.0)), ("datname", text(context.database)), ("numbackends", int4(1))];
    Ok(vec![build_view_row("pg_stat_database", &known)])
}

fn conflict_stats(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(vec![build_view_row(
        "pg_stat_database_conflicts",
        &[("datid", oid(catalog.database.id.0)), ("datname", text(context.database))],
    )])
}

/// Builds the `pg_stat_ssl` row for the current session. Only the server layer knows its TLS status, so that is NULL.
fn ssl(_: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(vec![build_view_row("pg_stat_ssl", &[("pid", int4(context.backend_pid))])])
}
