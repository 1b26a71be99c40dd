//! The fast paths of reading and loading rows must give the results and conflicts of the general ones.

use rockpool_sql::{SqlState, Value};

use crate::database::Database;

const TABLE: &str = "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t SELECT generate_series(10, 50, 10), 0";

#[test]
fn a_scan_conflicts_with_writes_up_to_its_last_row() {
    for (order, changed, commits) in [("ASC", 20, false), ("ASC", 30, true), ("DESC", 40, false), ("DESC", 30, true)] {
        let mut db = Database::new(&format!("{TABLE}; CREATE TABLE copy (a int)"));
        let mut reader = db.begin();
        db.run_in(&mut reader, &format!("INSERT INTO copy SELECT a FROM t ORDER BY a {order} LIMIT 2")).unwrap();
        db.run(&format!("UPDATE t SET b = 1 WHERE a = {changed}"));
        assert_eq!(db.commit(reader), commits, "{order} {changed}");
    }
}

#[test]
fn scans_find_their_version_among_many() {
    let (mut db, mut readers) = (Database::new(TABLE), Vec::new());
    for _ in 0..40 {
        readers.push(db.begin());
        db.run("UPDATE t SET b = b + 1 WHERE a IN (10, 30, 50)");
    }
    db.run("DELETE FROM t");
    for (count, reader) in (0..).zip(&mut readers) {
        for order in ["ASC", "DESC"] {
            let rows = db.run_in(reader, &format!("SELECT b FROM t ORDER BY a {order}")).unwrap();
            assert_eq!(rows.concat(), [count, 0, count, 0, count].map(Value::Int4));
        }
    }
    assert!(db.run("TABLE t").is_empty());
}

#[test]
fn a_bulk_insert_checks_its_keys_without_reading_each() {
    let mut db = Database::new(&format!("{TABLE}; INSERT INTO t VALUES (500)"));
    for series in ["51, 500", "499, 50, -1"] {
        let refused = db.try_run(&format!("INSERT INTO t SELECT generate_series({series})")).unwrap_err();
        assert_eq!(refused.state, SqlState::UNIQUE_VIOLATION);
    }
    let mut loader = db.begin();
    let (_, work) = db.measure(|db| db.run_in(&mut loader, "INSERT INTO t SELECT generate_series(501, 2500)").unwrap());
    assert!(work < 1_000, "{work}");

    db.run("INSERT INTO t VALUES (3000)");
    assert_eq!(loader.transaction_mut().advance(db.begin().into_transaction(), None).unwrap(), None);
    assert_eq!(db.run_in(&mut loader, "SELECT FROM t WHERE a = 3000").unwrap().len(), 1);
    db.run("INSERT INTO t VALUES (2000)");
    assert!(!db.commit(loader));
}

#[test]
fn a_long_scan_filters_like_a_short_one() {
    let mut db = Database::new(
        "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN small AS int2;
         CREATE TABLE t AS SELECT nullif(n % 7, 0) i, repeat('x', n) long, (n % 9)::small s, (n / 8.0)::float4 f,
             (n - 100) * 1.25 m, date '2020-01-01' + n d, chr(97 + n % 3)::char(3) c, (n % 3 || ' ')::varchar v,
             (ARRAY['sad', 'glad'])[n % 3]::mood e FROM generate_series(1, 200) n;
         ALTER TABLE t ADD late int DEFAULT 4; ANALYZE",
    );
    for condition in [
        "i > 2.5",
        "i = 3.5",
        "i <> 3",
        "i IN (1, NULL, 5) AND m >= 10",
        "i < 3000000000 AND s >= 4::int8",
        "i <> 3 AND 1 / (i - 3) = 1",
        "i > 9 AND s = 1 / 0",
        "f <= 20.125 AND f < 'NaN'",
        "m IN (2.5, 5, -1.250)",
        "d < date '2020-04-01' + interval '36 hours'",
        "d >= timestamptz '2020-05-01'",
        "c = 'a '",
        "c IN ('b ', 'c')",
        "c = 'a '::text",
        "v = '1'::char(2)",
        "v IN ('1', '2 ')",
        "e > 'sad'",
        "late = 4 AND length(long) > 130",
        "i = 1 AND (SELECT s + m) > 9",
    ] {
        db.assert_same_unoptimized(&format!("SELECT * FROM t WHERE {condition}"));
    }
}
