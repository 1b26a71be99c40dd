//! Collecting, storing and showing statistics.

use std::sync::Arc;

use rockpool_sql::{AutoAnalysis, Caches, Store, parse, prepare, replan_if_stale};

use crate::database::Database;

const TABLE: &str = "CREATE TABLE t (a int PRIMARY KEY, b int); CREATE INDEX ON t (b);
    INSERT INTO t SELECT generate_series(1, 1000), 0";
const ROW_COUNT: &str = "SELECT reltuples::text FROM pg_class WHERE relname = 't'";
const COMMON_VALUE: &str = "SELECT * FROM t WHERE b = 0";

/// Does one round of a node's background work, and returns the number of tables whose statistics it stored.
fn maintain(db: &mut Database, is_leader: bool) -> usize {
    let (mut store, mut stored) = (db.begin(), 0);
    AutoAnalysis::refresh(&store, &db.session, &db.caches).unwrap();
    for table in AutoAnalysis::take_due_tables(&store, &db.caches, is_leader).unwrap() {
        if let Some(analysis) = AutoAnalysis::collect(table, &store, &db.session, &db.caches).unwrap() {
            analysis.write(&mut store, &db.session).unwrap();
            stored += 1;
        }
    }
    while AutoAnalysis::delete_unused(&mut store, &db.caches).unwrap() {}
    assert!(db.commit(store));
    stored
}

fn stored_key_count(db: &mut Database) -> usize {
    db.begin().peek_scan(&[1, 0x20], &[1, 0x22]).unwrap().count()
}

#[test]
fn analyses_conflict_with_nothing() {
    let mut db = Database::new(&format!("{TABLE}; ANALYZE"));
    let work = ["ANALYZE t", "ANALYZE", "TABLE pg_stats; UPDATE t SET b = 1 WHERE a = 1"];
    let open = work.map(|sql| {
        let mut store = db.begin();
        db.run_in(&mut store, sql).unwrap();
        store
    });
    db.run("UPDATE t SET b = 2 WHERE a > 1");
    assert_eq!(maintain(&mut db, true), 1);
    assert_eq!(open.map(|store| db.commit(store)), [true; 3]);
}

#[test]
fn a_table_is_analyzed_after_enough_changes() {
    let mut db =
        Database::new(&format!("{TABLE}; CREATE TABLE tiny AS SELECT 1; CREATE TABLE meta.own AS SELECT * FROM t"));
    assert_eq!((maintain(&mut db, false), maintain(&mut db, true)), (1, 0));
    for (last, row_count) in [(400, "1000"), (700, "300")] {
        db.run(&format!("DELETE FROM t WHERE a <= {last}"));
        maintain(&mut db, false);
        assert_eq!(db.text(ROW_COUNT), row_count);
    }
    assert_eq!(stored_key_count(&mut db), 3);
    db.run("DROP TABLE t");
    maintain(&mut db, true);
    assert_eq!(stored_key_count(&mut db), 0);
}

#[test]
fn the_leader_analyzes_uncounted_rows_and_other_nodes_load_the_result() {
    let mut db = Database::new(TABLE);
    db.caches = Caches::new();
    assert_eq!((maintain(&mut db, false), maintain(&mut db, true)), (0, 1));
    db.caches = Caches::new();
    assert!(db.explain(COMMON_VALUE).contains("Range Scan"));
    maintain(&mut db, false);
    assert!(db.explain(COMMON_VALUE).contains("Full Scan"));
}

#[test]
fn changes_of_partitions_count_for_their_table() {
    let mut db = Database::new(
        "CREATE TABLE t (a int, b text) PARTITION BY RANGE (a); CREATE TABLE low PARTITION OF t DEFAULT;
         CREATE TABLE high (b text, a int); ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (300) TO (900);
         INSERT INTO t SELECT generate_series(1, 600), 'x'",
    );
    assert_eq!(maintain(&mut db, false), 1);
    assert_eq!(db.text(ROW_COUNT), "600");
    assert_eq!(db.text("SELECT n_distinct::text FROM pg_stats WHERE inherited"), "-1\n1");
}

#[test]
fn prepared_statements_are_planned_again_unless_they_read_one_row() {
    let mut db = Database::new(TABLE);
    for (sql, is_kept) in [(COMMON_VALUE, false), ("SELECT * FROM t WHERE a = 1", true)] {
        let before = prepare(&parse(sql).unwrap()[0], &db.begin(), &db.session, &db.caches, &[]).unwrap();
        db.run("ANALYZE");
        let after = replan_if_stale(&before, &db.begin(), &db.session, &db.caches).unwrap();
        assert_eq!(Arc::ptr_eq(&before, &after), is_kept, "{sql}");
    }
}

#[test]
fn nothing_is_stored_by_a_read_only_transaction_or_an_older_cluster() {
    for (read_only, version) in [(true, 7), (false, 6)] {
        let mut db = Database::new(TABLE);
        db.session.read_only = read_only;
        db.session.set_cluster_version(version);
        db.run("ANALYZE");
        assert_eq!(stored_key_count(&mut db), 0);
        assert!(db.explain(COMMON_VALUE).contains("Full Scan"));
    }
}

#[test]
fn a_role_sees_only_the_statistics_of_what_it_may_read() {
    let mut db = Database::new(&format!("{TABLE}; CREATE TABLE meta.own AS SELECT * FROM t; ANALYZE; DELETE FROM t"));
    for (change, visible) in [
        ("REVOKE ALL ON t FROM PUBLIC", ""),
        ("GRANT SELECT (b) ON t TO PUBLIC", "b"),
        ("GRANT SELECT ON t TO PUBLIC", "a\nb"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", ""),
    ] {
        db.session.user = "root".to_owned();
        db.run(change);
        db.session.user = "guest".to_owned();
        assert_eq!(db.text("SELECT attname FROM pg_stats"), visible, "{change}");
    }
    db.run("ANALYZE");
    assert_eq!(db.text(ROW_COUNT), "1000");
}

#[test]
fn a_sample_estimates_the_number_of_distinct_values() {
    let mut db =
        Database::new("CREATE TABLE t AS SELECT n a, n / 4 b, n % 300 c FROM generate_series(1, 25000) n; ANALYZE");
    assert_eq!(db.text("SELECT round(n_distinct::numeric * 4, 0)::text FROM pg_stats"), "-4\n-1\n1200");
}
