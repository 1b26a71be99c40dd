//! Catalog migration tests. `tests/data/format1.hex` holds the keys and values that the first release stored for
//! `tests/data/format1.sql`.

use rockpool_catalog::{Deferral, IndexColumnOptions, Writer};
use rockpool_stores::MemoryStore;
use rockpool_types::{Direction, Pair, TextContext, encode_text};

use super::backfill::backfill_batch;
use super::*;
use crate::{Caches, Row, SessionInfo, execute, execute_without_backfill, parse, prepare};

/// 2024-01-01 00:00 UTC.
const NOW_US: i64 = 1_704_067_200_000_000;

fn format_1_store() -> MemoryStore {
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    let mut store = MemoryStore::new();
    for line in include_str!("../../tests/data/format1.hex").lines() {
        let (key, value) = line.split_once(' ').unwrap();
        store.put(bytes(key), bytes(value)).unwrap();
    }
    store.commit();
    store
}

fn migrated_store() -> MemoryStore {
    let mut store = format_1_store();
    assert_eq!(migrate_catalog(&mut store, 1).unwrap(), 0);
    store
}

fn session() -> SessionInfo {
    SessionInfo { statement_time_us: NOW_US, transaction_time_us: NOW_US, ..SessionInfo::new("root", "rockpool") }
}

/// Runs SQL and returns the last statement's rows as `psql -At` prints them, or the first error's SQLSTATE.
fn run_as(store: &mut MemoryStore, session: &SessionInfo, sql: &str) -> String {
    let mut text = String::new();
    for statement in parse(sql).unwrap() {
        let mut rows: Vec<Row> = Vec::new();
        let ran = prepare(&statement, store, session, &Caches::new(), &[])
            .and_then(|prepared| execute(&prepared, &[], store, session, &mut rows).map(|_| prepared));
        let prepared = match ran {
            Ok(prepared) => prepared,
            Err(error) => return error.state.to_string(),
        };
        let line = |row: &Row| {
            let fields = row.iter().zip(prepared.columns().unwrap());
            let field = |(value, column): (&crate::Value, &crate::Column)| match value.is_null() {
                true => String::new(),
                false => encode_text(value, &column.ty, &TextContext::utc()),
            };
            fields.map(field).collect::<Vec<_>>().join("|")
        };
        text = rows.iter().map(line).collect::<Vec<_>>().join("\n");
    }
    text
}

fn run(store: &mut MemoryStore, sql: &str) -> String {
    run_as(store, &session(), sql)
}

fn scan_pairs_from(store: &MemoryStore, start: &[u8]) -> Vec<Pair> {
    store.scan(start, &[0xff], Direction::Forward).unwrap().map(Result::unwrap).collect()
}

/// Checks rows, defaults, sequences, constraints and comments on a copy of the store.
fn assert_intact(store: &MemoryStore) {
    let store = &mut store.clone();
    for (sql, expected) in [
        ("SELECT * FROM shop.customers WHERE email = 'b@example.org'", "2|b@example.org|basic|2020-02-29|{}"),
        ("SELECT * FROM shop.\"Order Lines\" WHERE price = 9.5", "1|1|100|9.50|t|{\"a\": [1]}"),
        (
            "SELECT * FROM every_type WHERE a AND b = -2 AND c = 3",
            "t|-2|3|-4|1.5|-2.5|12.340|é|five|ab |\\x00ff|a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11|2001-02-03 04:05:06+00|\
             1999-12-31 23:59:59.5|1970-01-01|12:34:56|1 mon 2 days 00:00:03|{\"k\": [null, 1.0]}|{{1,2},{3,NULL}}|7",
        ),
        ("INSERT INTO every_type SELECT * FROM every_type", "23505"),
        (
            "INSERT INTO shop.customers (email) VALUES ('c@example.org') RETURNING id > 2, tier, since",
            "t|basic|2020-02-29",
        ),
        ("INSERT INTO shop.customers (email) VALUES ('a@example.org')", "23505"),
        ("INSERT INTO shop.customers (email) VALUES ('nobody')", "23514"),
        ("UPDATE shop.customers SET tier = 'tin'", "23514"),
        ("UPDATE shop.\"Order Lines\" SET price = 1001", "23514"),
        ("INSERT INTO shop.\"Order Lines\" (customer, price) VALUES (1, 5)", "23505"),
        ("INSERT INTO shop.\"Order Lines\" (customer, price) VALUES (1, 0) RETURNING id > 2, ticket > 105", "t|t"),
        ("INSERT INTO shop.\"Order Lines\" (customer) VALUES (-1)", "23503"),
        ("INSERT INTO shop.\"Order Lines\" (id, customer) VALUES (900, 1)", "428C9"),
        ("DELETE FROM shop.customers WHERE id = 1; SELECT customer FROM shop.\"Order Lines\"", "2"),
        (
            "SELECT obj_description('shop.customers'::regclass), col_description('shop.customers'::regclass, 2)",
            "who buys|where to write",
        ),
    ] {
        assert_eq!(run(store, sql), expected, "{sql}");
    }
}

#[test]
fn catalog_is_usable_between_migration_transactions() {
    let mut store = format_1_store();
    let data = scan_pairs_from(&store, &[1, 4]);
    let mut transactions = 0;
    while catalog_format(&store).unwrap() == CatalogFormat::Outdated {
        assert_intact(&store);
        assert_eq!(run(&mut store, "CREATE TABLE t (a int)"), "55000");
        transactions += 1;
        migrate_batch(&mut store, transactions, 1).unwrap();
    }
    assert_eq!(transactions as usize, scan_raw_entries(&store).unwrap().count());
    assert_intact(&store);
    assert_eq!(scan_pairs_from(&store, &[1, 4]), data, "comments, counters and rows are untouched");
    assert_eq!(
        scan_pairs_from(&store, &[1, 1]),
        scan_pairs_from(&migrated_store(), &[1, 1]),
        "batches give what one transaction gives"
    );

    let before = scan_pairs_from(&store, &[]);
    assert_eq!(migrate_catalog(&mut store, 99).unwrap(), 0);
    assert_eq!(scan_pairs_from(&store, &[]), before);
}

#[test]
fn migrated_expressions_survive_renames_and_protect_their_sequences() {
    let store = &mut migrated_store();
    assert_eq!(run(store, "ALTER TABLE shop.\"Order Lines\" RENAME price TO cost"), "");
    let definition = "SELECT pg_get_constraintdef(oid) LIKE '%cost >=%' FROM pg_constraint WHERE conname = 'sane'";
    assert_eq!(run(store, definition), "t");
    assert_eq!(run(store, "DROP SEQUENCE shop.tickets"), "2BP01");
}

#[test]
fn session_dependent_defaults_stay_session_dependent_after_migration() {
    let settings = [("timezone".to_owned(), "GMT-2".to_owned())].into();
    let session = SessionInfo { search_path: vec!["shop".to_owned()], settings, ..session() };
    let inserted = run_as(
        &mut migrated_store(),
        &session,
        "INSERT INTO public.sessional DEFAULT VALUES RETURNING n > 105, at, local",
    );
    assert_eq!(inserted, "t|2024-01-01 00:00:00+00|2019-12-31 22:00:00+00");
}

#[test]
fn tables_with_now_invalid_definitions_stay_readable_after_migration() {
    let store = &mut migrated_store();
    assert_eq!(run(store, "SELECT * FROM dangling"), "1|1");
    assert_eq!(run(store, "INSERT INTO dangling (a) VALUES (2)"), "42P01");
    assert_eq!(run(store, "INSERT INTO dangling VALUES (2, 2) RETURNING b"), "2");

    assert_eq!(run(store, "SELECT * FROM wide"), format!("x{}|yes", " ".repeat(69_999)));
    let definition = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'fits'";
    assert_eq!(run(store, definition), "CHECK (t::CHAR(9000) <> 'no')");
    assert_eq!(run(store, "INSERT INTO wide VALUES ('y', 'no')"), "0A000");
    assert_eq!(
        run(store, "ALTER TABLE wide DROP CONSTRAINT fits; INSERT INTO wide VALUES ('y', 'no') RETURNING t"),
        "no"
    );
}

#[test]
fn format_2_keeps_index_options_and_deferral() {
    let mut fields = Writer::new();
    fields.write_u32(20_000);
    ["public", "t", "root"].iter().for_each(|text| fields.write_text(text));
    fields.write_count(1);
    fields.write_text("a");
    fields.write_type(&crate::Type::Int4);
    [1, 0, 0, 0].into_iter().for_each(|flag| fields.write_byte(flag));
    fields.write_optional(Some(&"6 * 7"), |fields, sql| fields.write_text(sql));
    fields.write_count(1);
    fields.write_u32(20_001);
    fields.write_text("t_pkey");
    fields.write_column_positions(&[0]);
    [1, 1, 1, 0].into_iter().for_each(|flag| fields.write_byte(flag));
    fields.write_count(1);
    [0, 1, 0].into_iter().for_each(|flag| fields.write_byte(flag));
    fields.write_column_positions(&[0]);
    fields.write_byte(1);
    fields.write_count(0);
    fields.write_count(0);
    let mut entry = fields.finish();
    entry[0] = 2;
    let mut store = MemoryStore::new();
    store.put([&[1, 2][..], &20_000u32.to_be_bytes()].concat(), entry).unwrap();

    assert_eq!(migrate_catalog(&mut store, 1).unwrap(), 0);
    let catalog = Catalog::read(&store).unwrap();
    let index = catalog.table_by_id(20_000).unwrap().primary_index();
    assert_eq!(index.forms, [IndexColumnOptions { descending: true, ..IndexColumnOptions::default() }]);
    assert_eq!((&index.included[..], index.deferral), (&[0][..], Deferral::Immediate));
    assert_eq!(
        run(&mut store, "SELECT column_default FROM information_schema.columns WHERE table_name = 't'"),
        "(6 * 7)"
    );
}

#[test]
fn unknown_formats_and_truncated_entries_are_errors() {
    let store = format_1_store();
    for (key, bytes) in scan_raw_entries(&store).unwrap().map(Result::unwrap).take(3) {
        let with = |bytes: &[u8]| {
            let mut changed = MemoryStore::new();
            changed.put(key.clone(), bytes.to_vec()).unwrap();
            changed
        };
        assert_eq!(
            catalog_format(&with(&[VERSION_7_TABLE_FORMAT + 1])).unwrap(),
            CatalogFormat::Unknown(VERSION_7_TABLE_FORMAT + 1)
        );
        assert!((0..bytes.len()).all(|length| read_catalog(&with(&bytes[..length])).is_err()));
    }
}

#[test]
fn batched_backfill_matches_single_transaction() {
    let mut whole = MemoryStore::new();
    run(
        &mut whole,
        "CREATE TABLE t (a int PRIMARY KEY, b int UNIQUE); INSERT INTO t SELECT n, -n FROM generate_series(1, 50) n",
    );
    let mut batched = whole.clone();
    let changes = "ALTER TABLE t ADD c text NOT NULL DEFAULT 'x'; CREATE INDEX ON t (c, b); CREATE INDEX ON t (b)";
    assert_eq!(run(&mut whole, changes), "");

    let rows = scan_pairs_from(&batched, &[3]);
    for statement in parse(changes).unwrap() {
        let prepared = prepare(&statement, &batched, &session(), &Caches::new(), &[]).unwrap();
        execute_without_backfill(&prepared, &mut batched, &session()).unwrap();
    }
    assert_eq!(scan_pairs_from(&batched, &[3]), rows);
    let mut batches = 0;
    while backfill_batch(&mut batched, &session(), 500).unwrap() {
        batches += 1;
    }
    assert!(batches > 5, "{batches}");
    assert_eq!(scan_pairs_from(&batched, &[]), scan_pairs_from(&whole, &[]));
}
