//! An index must give rows in the order that sorting them would.

use crate::database::Database;

const ORDERS: [&str; 4] = ["ASC", "DESC", "ASC NULLS FIRST", "DESC NULLS LAST"];

fn table_of(rows: usize) -> Database {
    Database::new(&format!(
        "CREATE TABLE t (id int PRIMARY KEY, a int, b text, c numeric); CREATE INDEX ON t (a, b DESC, c);
         INSERT INTO t SELECT i, nullif(i % 4, 3), repeat('x', nullif(i % 5, 2)), nullif(i % 3, 1) / 2.0
         FROM generate_series(1, {rows}) i"
    ))
}

#[test]
fn every_mix_of_directions_and_null_orders_needs_no_sort() {
    let mut db = table_of(70);
    let conditions = ["true", "a > 0", "a = 1", "a IS NULL", "a IN (0, 2) AND b IN ('', 'xxx')", "a = 2 AND b > ''"];
    for (number, condition) in (0..64).flat_map(|number| conditions.map(|condition| (number, condition))) {
        let [a, b, c] = [0, 2, 4].map(|shift| ORDERS[number >> shift & 3]);
        let query = |key| format!("SELECT a, b, c FROM t WHERE {condition} ORDER BY {key} {a}, b {b}, c {c} LIMIT 99");
        assert!(db.explain(&query("a + 0")).contains("Sort"));
        assert!(!db.explain(&query("a")).contains("Sort"), "{}", query("a"));
        assert_eq!(db.run(&query("a")), db.run(&query("a + 0")), "{}", query("a"));
    }
}

#[test]
fn the_first_rows_of_a_mixed_order_take_few_reads() {
    let mut db = table_of(2_000);
    for order in ["a DESC NULLS LAST", "a, b DESC", "a DESC, b NULLS FIRST, c DESC"] {
        let (rows, work) = db.measure(|db| db.run(&format!("SELECT id FROM t ORDER BY {order} LIMIT 3")));
        assert!(rows.len() == 3 && work < 300, "{order}: {work}");
    }
}

#[test]
fn a_mixed_order_conflicts_with_rows_before_its_last() {
    for (row, commits) in [("9, 'x'", false), ("2, ''", false), ("2, 'y'", true), ("NULL, ''", true), ("1, ''", true)] {
        let mut db = table_of(0);
        db.run("INSERT INTO t VALUES (1, 2, 'x'), (2, 2, 'z'), (3, 1, 'x'); CREATE TABLE copy (id int)");
        let mut reader = db.begin();
        db.run_in(&mut reader, "INSERT INTO copy SELECT id FROM t ORDER BY a DESC NULLS LAST, b LIMIT 1").unwrap();
        db.run(&format!("INSERT INTO t VALUES (0, {row})"));
        assert_eq!(db.commit(reader), commits, "{row}");
    }
}

#[test]
fn an_outer_order_replaces_that_of_a_subquery() {
    let mut db = table_of(9);
    for (inner, outer) in ORDERS.into_iter().flat_map(|inner| ORDERS.map(|outer| (inner, outer))) {
        for (key, limit) in [("id", ""), ("id", "LIMIT 5"), ("a", "LIMIT 5")] {
            let query = |from: &str| format!("SELECT {key} FROM {from} ORDER BY {key} {outer} {limit}");
            let nested = query(&format!("(SELECT * FROM t ORDER BY id {inner}) s"));
            assert_eq!(db.run(&nested), db.run(&query("t")), "{nested}");
        }
    }
}
