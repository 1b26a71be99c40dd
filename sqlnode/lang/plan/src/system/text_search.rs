//! The system tables of text search, all of whose objects are built in.

use rockpool_catalog::Catalog;
use rockpool_catalog::session::Row;
use rockpool_types::func::TEXT_SEARCH_PARSER_OID;
use rockpool_types::{EvalContext, Result, TextSearchConfiguration};

use super::TableDefinition;
use super::operators::{PG_CATALOG_OID, type_support_function_oid};
use super::row::{ROOT_ROLE_OID, int4, nullable_text, oid, text};

const SIMPLE_TEMPLATE_OID: u32 = 3_727;
const SNOWBALL_TEMPLATE_OID: u32 = 13_150;

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_ts_config", pg_ts_config),
    ("pg_ts_config_map", pg_ts_config_map),
    ("pg_ts_dict", pg_ts_dict),
    ("pg_ts_parser", pg_ts_parser),
    ("pg_ts_template", pg_ts_template),
];

fn pg_ts_config(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |it: &TextSearchConfiguration| {
        vec![oid(it.oid), text(it.name), oid(PG_CATALOG_OID), oid(ROOT_ROLE_OID), oid(TEXT_SEARCH_PARSER_OID)]
    };
    Ok(TextSearchConfiguration::all().map(row).collect())
}

fn pg_ts_config_map(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = |it: &'static TextSearchConfiguration| {
        it.mappings().map(|(token, dictionary)| vec![oid(it.oid), int4(token), int4(1), oid(dictionary)])
    };
    Ok(TextSearchConfiguration::all().flat_map(rows).collect())
}

fn pg_ts_dict(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |it: &TextSearchConfiguration| {
        let stop_words = if it.has_stop_words() { format!(", stopwords = '{}'", it.name) } else { String::new() };
        vec![
            oid(it.dictionary_oid),
            text(it.dictionary_name()),
            oid(PG_CATALOG_OID),
            oid(ROOT_ROLE_OID),
            oid(if it.has_stemmer() { SNOWBALL_TEMPLATE_OID } else { SIMPLE_TEMPLATE_OID }),
            nullable_text(it.has_stemmer().then(|| format!("language = '{}'{stop_words}", it.name))),
        ]
    };
    Ok(TextSearchConfiguration::all().map(row).collect())
}

fn with_functions(id: u32, name: &str, functions: &[&str]) -> Row {
    let functions = functions.iter().map(|function| oid(type_support_function_oid(function)));
    [oid(id), text(name), oid(PG_CATALOG_OID)].into_iter().chain(functions).collect()
}

fn pg_ts_parser(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let functions = ["prsd_start", "prsd_nexttoken", "prsd_end", "prsd_headline", "prsd_lextype"];
    Ok(vec![with_functions(TEXT_SEARCH_PARSER_OID, "default", &functions)])
}

fn pg_ts_template(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(vec![
        with_functions(SIMPLE_TEMPLATE_OID, "simple", &["dsimple_init", "dsimple_lexize"]),
        with_functions(SNOWBALL_TEMPLATE_OID, "snowball", &["dsnowball_init", "dsnowball_lexize"]),
    ])
}
