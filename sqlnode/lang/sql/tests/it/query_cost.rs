//! The work that queries do, measured in rows with EXPLAIN ANALYZE, and the conditions under which plans are reused.

use rockpool_sql::{Caches, Result, Row, SessionInfo, SqlState, Value, execute, parse, prepare};
use rockpool_stores::MemoryStore;

struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new(setup: &str) -> Self {
        let mut db = Database {
            store: MemoryStore::new(),
            session: SessionInfo::new("root", "rockpool"),
            caches: Caches::new(),
        };
        db.run(setup).unwrap();
        db
    }

    fn run(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for statement in parse(sql)? {
            self.session.statement_time_us += 1_000;
            let prepared = prepare(&statement, &self.store, &self.session, &self.caches, &[])?;
            execute(&prepared, &[], &mut self.store, &self.session, &mut rows)?;
        }
        Ok(rows)
    }

    fn analyze(&mut self, sql: &str) -> String {
        let lines = self.run(&format!("EXPLAIN ANALYZE {sql}")).unwrap();
        lines.iter().map(|line| line[0].as_str().unwrap()).collect::<Vec<_>>().join("\n")
    }
}

/// Returns how often the operator that ran most often was started.
fn most_loops(plan: &str) -> u32 {
    plan.lines().filter_map(|line| line.rsplit_once("loops=")?.1.trim_end_matches(')').parse().ok()).max().unwrap()
}

const TABLES: &str = "CREATE TABLE part (id int PRIMARY KEY, kind int); CREATE TABLE line (part int, amount int); \
                      INSERT INTO part SELECT n, n % 50 FROM generate_series(1, 200) n; \
                      INSERT INTO line SELECT n % 200, n FROM generate_series(1, 1000) n";

#[test]
fn a_condition_in_every_arm_of_an_or_becomes_a_join_key() {
    let plan = Database::new(TABLES).analyze(
        "SELECT count(*) FROM line x, line y \
         WHERE (x.amount = y.part AND x.part = 1) OR (y.part = x.amount AND y.amount = 2)",
    );
    assert!(plan.contains("Hash Join") && !plan.contains("Nested Loop"), "{plan}");
}

#[test]
fn tables_are_joined_along_equalities() {
    let plan = Database::new(TABLES).analyze(
        "SELECT count(*) FROM line a, line b, line c WHERE a.amount = 1 AND b.amount > 0 AND a.part < b.part \
         AND a.part = c.part AND c.amount = b.amount",
    );
    assert!(!plan.contains("Nested Loop"), "{plan}");
}

#[test]
fn a_correlated_aggregate_reads_its_table_at_most_twice() {
    let plan = Database::new(TABLES).analyze(
        "SELECT count(*) FROM line l, part p WHERE p.id = l.part \
         AND l.amount < (SELECT avg(amount) FROM line i WHERE i.part = p.id)",
    );
    assert!(plan.contains("Full Scan on line i (actual rows=1000 loops=2)"), "{plan}");
}

#[test]
fn a_correlated_subquery_runs_only_for_rows_that_pass_the_semi_joins() {
    let plan = Database::new(TABLES).analyze(
        "SELECT count(*) FROM line l WHERE l.amount >= (SELECT sum(amount) FROM line i WHERE i.amount = l.amount) \
         AND l.part IN (SELECT id FROM part WHERE kind = 1)",
    );
    assert_eq!(most_loops(&plan), 20, "{plan}");
}

#[test]
fn a_hash_join_stores_only_the_right_rows_that_a_small_left_side_needs() {
    let mut db = Database::new("");
    db.session.limits.memory_bytes_max = 1 << 20;
    for (kind, left_rows, expected) in [("", 50, 25), ("LEFT", 400, 400)] {
        let sql = format!(
            "SELECT count(*) FROM generate_series(1, {left_rows}) a {kind} JOIN generate_series(30000, 2, -2) b ON a = b"
        );
        assert_eq!(db.run(&sql).unwrap(), [[Value::Int8(expected)]], "{sql}");
    }
}

#[test]
fn conditions_reach_the_tables_of_a_cte_and_of_a_union_all() {
    let mut db = Database::new(TABLES);
    let sql = "WITH p AS (SELECT id FROM part UNION ALL SELECT id FROM part) SELECT * FROM p WHERE id = 3";
    assert_eq!(db.analyze(sql).matches("Get on part").count(), 2);
    assert_eq!(db.analyze(&sql.replace("p AS", "p AS MATERIALIZED")).matches("Full Scan on part").count(), 2);
}

#[test]
fn a_join_looks_up_the_table_of_a_view_by_its_key() {
    let mut db = Database::new(TABLES);
    db.run("CREATE VIEW small AS SELECT id, kind, 1 / kind AS share FROM part WHERE kind < 10").unwrap();
    let plan = db.analyze("SELECT s.kind FROM (VALUES (3)) v(id) LEFT JOIN small s USING (id)");
    assert!(plan.contains("Get on part"), "{plan}");
}

#[test]
fn views_expand_to_a_bounded_depth_and_size() {
    let deep = |n: usize| format!("CREATE VIEW v{} AS SELECT a FROM v{n}", n + 1);
    let wide = |n: usize| format!("CREATE VIEW v{} AS SELECT x.a FROM v{n} x, v{n} y", n + 1);
    for (define, levels) in [(&deep as &dyn Fn(usize) -> String, 40), (&wide, 12)] {
        let mut db = Database::new("CREATE VIEW v0 AS SELECT 1 AS a");
        let refused = (0..levels).find_map(|n| db.run(&define(n)).err()).unwrap();
        assert_eq!(refused.state, SqlState::STATEMENT_TOO_COMPLEX);
    }
}

#[test]
fn sliding_frames_over_many_rows_finish() {
    // Accumulating each frame separately would take over 10^9 updates.
    let sql = "SELECT sum(most) FROM (SELECT max(n) OVER (ORDER BY n \
               ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING) most \
               FROM generate_series(1, 50000) n) s";
    assert_eq!(Database::new("").run(sql).unwrap(), [[Value::Int8(49_999 * 50_000)]]);
}

#[test]
fn windows_groups_and_undo_logs_count_against_the_memory_limit() {
    let mut db = Database::new(TABLES);
    db.session.limits.memory_bytes_max = 1 << 20;
    for sql in [
        "SELECT count(a) FROM (SELECT array_agg(n) OVER (ORDER BY n) a FROM generate_series(1, 1000) n) s",
        "SELECT count(*) FROM generate_series(1, 1000) n GROUP BY CUBE (n, n + 1, n + 2, n + 3, n + 4)",
        "WITH a AS (INSERT INTO line SELECT * FROM line), \
         b AS (INSERT INTO line SELECT line.* FROM line, generate_series(1, 4)), \
         c AS (INSERT INTO line SELECT line.* FROM line, generate_series(1, 4)) SELECT 1",
    ] {
        assert_eq!(db.run(sql).unwrap_err().state, SqlState::OUT_OF_MEMORY, "{sql}");
    }
}

#[test]
fn a_read_only_transaction_refuses_changes_under_explain_analyze() {
    let mut db = Database::new(TABLES);
    db.session.read_only = true;
    assert_eq!(db.run("EXPLAIN ANALYZE DELETE FROM part").unwrap_err().state, SqlState::READ_ONLY_SQL_TRANSACTION);
    db.run("EXPLAIN DELETE FROM part").unwrap();
}

#[test]
fn a_cached_plan_is_not_reused_under_another_interval_style() {
    let (mut db, sql) = (Database::new(""), "SELECT extract(epoch FROM interval '-1 hour 30 min')::int");
    assert_eq!(db.run(sql).unwrap(), [[Value::Int4(-1800)]]);
    db.session.settings.insert("intervalstyle".to_string(), "sql_standard".to_string());
    assert_eq!(db.run(sql).unwrap(), [[Value::Int4(-5400)]]);
}
