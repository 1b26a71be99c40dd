//! Tests that an update writes only the index entries that it changes, and that the indexes stay complete.

use rockpool_sql::{Caches, Row, SessionInfo, Store, execute, parse, prepare};
use rockpool_stores::MemoryStore;

/// Runs statements. Returns their rows and the number of their puts and deletes.
fn run(store: &mut MemoryStore, caches: &Caches, sql: &str) -> (Vec<Row>, usize) {
    let (session, mut rows, before) = (SessionInfo::new("root", "rockpool"), Vec::new(), store.savepoint().0);
    for statement in parse(sql).unwrap() {
        let prepared = prepare(&statement, &*store, &session, caches, &[]).unwrap();
        execute(&prepared, &[], &mut *store, &session, &mut rows).unwrap();
    }
    (rows, store.savepoint().0 - before)
}

#[test]
fn update_leaves_unchanged_index_entries_alone() {
    let (mut store, caches) = (MemoryStore::new(), Caches::new());
    let mut run = |sql: &str| run(&mut store, &caches, sql);
    run("CREATE TABLE t (id int PRIMARY KEY, name text UNIQUE, a int, b int); CREATE INDEX ON t (a); \
         INSERT INTO t VALUES (1, 'x', 1, 1), (2, NULL, 1, 1)");
    for (statement, writes) in [
        ("UPDATE t SET b = 2", Some(2)),
        ("UPDATE t SET id = id, name = name, a = a WHERE id = 1", Some(1)),
        ("UPDATE t SET a = 2 WHERE id = 2", Some(3)),
        ("INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET b = 3", Some(1)),
        ("UPDATE t SET name = 'y' WHERE id = 2", Some(6)),
        ("CREATE INDEX ON t (b) WHERE a = 1", None),
        ("UPDATE t SET a = 3 - a", None),
        ("UPDATE t SET b = b + 1", None),
    ] {
        let (_, written) = run(statement);
        assert!(writes.is_none_or(|writes| writes == written), "{statement}: {written} writes");
        for condition in ["a = 1", "a = 2", "name = 'x'", "name = 'y'", "a = 1 AND b BETWEEN 0 AND 9"] {
            let indexed = run(&format!("SELECT * FROM t WHERE {condition} ORDER BY id + 0")).0;
            let scanned = run(&format!("SELECT * FROM t WHERE coalesce({condition}, false) ORDER BY id + 0")).0;
            assert_eq!(indexed, scanned, "{condition} after {statement}");
        }
    }
}
