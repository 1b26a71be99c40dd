//! Schema changes that touch no rows, and the reclaiming of the keys that they leave.

use rockpool_sql::{Caches, Reclaimer, SchemaChangeMode};

use super::database::Database;

const SETUP: &str = "CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY, a int UNIQUE, b varchar(9));
    CREATE INDEX i ON s.t (b); INSERT INTO s.t SELECT n, n, 'row' FROM generate_series(1, 300) n;
    CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1)";

#[test]
fn cost_does_not_depend_on_the_rows_and_exactly_the_unused_keys_are_reclaimed() {
    for (sql, unused) in [
        ("DROP TABLE s.t", 3),
        ("DROP SCHEMA s CASCADE", 3),
        ("DROP INDEX s.i", 1),
        ("TRUNCATE s.t, s.t", 3),
        ("ALTER TABLE s.t DROP COLUMN a", 1),
        ("ALTER TABLE s.t DROP CONSTRAINT t_a_key", 1),
        ("ALTER TABLE s.t ADD COLUMN c int NOT NULL DEFAULT 1", 0),
        ("ALTER TABLE s.t ADD COLUMN c timestamptz DEFAULT now()", 0),
        ("ALTER TABLE s.t ADD COLUMN c int REFERENCES other", 0),
        ("ALTER TABLE s.t ALTER COLUMN b TYPE text", 0),
    ] {
        let mut database = Database::new(SchemaChangeMode::Transactional, SETUP);
        let mut transaction = database.begin();
        database.execute(&mut transaction, sql).unwrap();
        assert!(transaction.writes.len() + transaction.scanned.get() < 20, "{sql}");
        assert_eq!(database.reclaim(), 0, "{sql} has not committed");
        database.commit(transaction).unwrap();
        assert_eq!(database.reclaim(), unused, "{sql}");

        let mut eager = Database::new(SchemaChangeMode::Eager, SETUP);
        eager.query(sql);
        assert_eq!(database.index_keys(), eager.index_keys(), "{sql}");
        assert_eq!(eager.reclaim(), 0, "{sql}");
        assert!(eager.pairs(&[1, 2], &[1, 3]).iter().all(|(_, table)| table[0] == 3), "older nodes read {sql}");
    }
}

#[test]
fn older_rows_keep_the_default_that_a_column_was_added_with() {
    let mut database = Database::new(SchemaChangeMode::Transactional, SETUP);
    database.query("ALTER TABLE s.t ADD COLUMN c int DEFAULT 7; ALTER TABLE s.t ALTER c SET DEFAULT 8");
    database.query(
        "INSERT INTO s.t (id) VALUES (301); UPDATE s.t SET c = NULL WHERE id = 1; UPDATE s.t SET a = -2 WHERE id = 2",
    );
    let counts = "SELECT c, count(*) FROM s.t WHERE c IS NOT NULL GROUP BY c ORDER BY c";
    assert_eq!(database.query(counts), "7|299\n8|1");
    database.query("CREATE INDEX ON s.t (c); ALTER TABLE s.t ALTER c TYPE text USING 'n' || c");
    assert_eq!(database.query(counts), "n7|299\nn8|1");
    assert_eq!(database.sqlstate("ALTER TABLE s.t ADD COLUMN d int NOT NULL"), "23502");
    assert_eq!(database.sqlstate("ALTER TABLE s.t ADD COLUMN d int DEFAULT 1 UNIQUE"), "23505");
    assert_eq!(database.sqlstate("ALTER TABLE s.t ADD COLUMN d int DEFAULT 2 REFERENCES other"), "23503");
}

#[test]
fn truncate_is_transactional_keeps_comments_and_stops_earlier_writers() {
    let mut database = Database::new(SchemaChangeMode::Transactional, SETUP);
    database.query("COMMENT ON INDEX s.i IS 'kept'");
    assert_eq!(database.sqlstate("TRUNCATE s.t; SELECT 1 / 0"), "22012");
    let (mut reader, mut writer) = (database.begin(), database.begin());
    database.execute(&mut writer, "INSERT INTO s.t VALUES (0, 0, 'late')").unwrap();
    database.query("TRUNCATE s.t; INSERT INTO s.t VALUES (1, 1, 'new')");
    assert!(database.commit(writer).is_err());
    assert_eq!(database.execute(&mut reader, "SELECT count(*) FROM s.t").unwrap(), ["300"]);
    assert_eq!(
        database.query("SELECT b, obj_description('s.i'::regclass, 'pg_class') FROM s.t WHERE a = 1"),
        "new|kept"
    );
}

#[test]
fn a_range_is_unused_from_the_first_snapshot_that_shows_it() {
    let mut database = Database::new(SchemaChangeMode::Transactional, SETUP);
    let (mut reclaimer, caches) = (Reclaimer::default(), Caches::new());
    for (at, sql) in [(1, "SELECT 1"), (2, "DROP INDEX s.i"), (3, "DROP TABLE s.t")] {
        database.query(sql);
        reclaimer.observe(&database.begin(), &caches, at).unwrap();
    }
    for expected in [Some((2, 1)), Some((3, 2)), None] {
        let unused = reclaimer.oldest_unused(10);
        assert_eq!(unused.as_ref().map(|unused| (unused.since, unused.ranges.len())), expected);
        unused.iter().for_each(|unused| reclaimer.handle_dropped(unused));
    }
}
