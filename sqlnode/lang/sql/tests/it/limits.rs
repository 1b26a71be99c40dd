//! Tests of statement resource limits, and of cached plans across catalog changes.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rockpool_sql::{
    Caches, Prepared, Result, Row, RowSink, SessionInfo, SqlError, SqlState, Value, execute, parse, prepare,
};
use rockpool_stores::MemoryStore;

struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new() -> Self {
        Database { store: MemoryStore::new(), session: SessionInfo::new("root", "rockpool"), caches: Caches::new() }
    }

    fn prepare(&self, sql: &str) -> Result<Arc<Prepared>> {
        prepare(&parse(sql)?[0], &self.store, &self.session, &self.caches, &[])
    }

    fn run(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for statement in parse(sql)? {
            self.session.random_seed[0] = self.session.random_seed[0].wrapping_add(1);
            let prepared = prepare(&statement, &self.store, &self.session, &self.caches, &[])?;
            execute(&prepared, &[], &mut self.store, &self.session, &mut rows)?;
        }
        Ok(rows)
    }
}

fn expect_sqlstate(result: Result<Vec<Row>>) -> SqlState {
    result.expect_err("the statement fails").state
}

#[test]
fn views_do_not_multiply_the_nesting_limits() {
    let run = || {
        for (open, close) in [("abs(".repeat(25), ")".repeat(25)), (String::new(), " + 1".repeat(280))] {
            let mut db = Database::new();
            db.run("CREATE TABLE v0 (a int); INSERT INTO v0 VALUES (1)").unwrap();
            let refused = (1..40).find_map(|n| {
                let view = format!("CREATE VIEW v{n} AS SELECT {open}(SELECT a FROM v{}){close} AS a", n - 1);
                db.run(&format!("{view}; SELECT a FROM v{n}")).err()
            });
            assert_eq!(refused.map(|error| error.state), Some(SqlState::STATEMENT_TOO_COMPLEX));
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn maximum_nesting_fits_a_small_stack() {
    let run = || {
        let mut db = Database::new();
        db.run("CREATE TABLE t (a int PRIMARY KEY)").unwrap();
        for depth in (1..100).step_by(crate::stride()) {
            let shapes = [
                format!("SELECT {}1{}", "(".repeat(depth), ")".repeat(depth)),
                format!("SELECT {}1{}", "(SELECT ".repeat(depth), ")".repeat(depth)),
                format!("SELECT * FROM {}t{}", "(SELECT * FROM ".repeat(depth), ") x".repeat(depth)),
                format!("SELECT {}1{}", "abs(".repeat(depth), ")".repeat(depth)),
                format!("SELECT {}1 {}", "CASE WHEN true THEN ".repeat(depth), "END ".repeat(depth)),
                format!("SELECT 1 WHERE {}true{}", "NOT (".repeat(depth), ")".repeat(depth)),
                format!("SELECT 1{}", " UNION SELECT 1".repeat(depth * 9)),
                format!("SELECT 1{}", " UNION SELECT 1 EXCEPT SELECT 2".repeat(depth * 4)),
                format!("SELECT NULL::int{}", "[]".repeat(depth * 9)),
                format!("SELECT x{} FROM (SELECT '[1]'::jsonb AS x) q", "[1]".repeat(depth * 9)),
                format!("SELECT 1{}", " + 1".repeat(depth * 9)),
                format!(
                    "SELECT {}a{} FROM t",
                    "(".repeat(depth / 2),
                    format!("{})", " + a".repeat(700)).repeat(depth / 2)
                ),
                format!("SELECT true{}", " AND true".repeat(depth * 9)),
                format!("SELECT 1 FROM t{}", (0..depth).map(|n| format!(" JOIN t t{n} ON true")).collect::<String>()),
            ];
            for sql in shapes {
                if let Err(error) = db.run(&sql) {
                    assert_eq!(error.state, SqlState::STATEMENT_TOO_COMPLEX, "{error}: {sql}");
                }
            }
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn sorts_and_aggregates_respect_the_memory_limit() {
    let mut db = Database::new();
    db.session.limits.memory_bytes_max = 100_000;
    let sorted = "SELECT g FROM generate_series(1, 100000) g ORDER BY g DESC";
    assert_eq!(expect_sqlstate(db.run(sorted)), SqlState::OUT_OF_MEMORY);
    let grouped = "SELECT g, count(*) FROM generate_series(1, 100000) g GROUP BY g";
    assert_eq!(expect_sqlstate(db.run(grouped)), SqlState::OUT_OF_MEMORY);
    for collected in [
        "SELECT array_agg(g) FROM generate_series(1, 100000) g",
        "SELECT count(c) FROM (SELECT string_agg(g::text, '') c FROM generate_series(1, 100000) g GROUP BY g % 10) x",
        "SELECT jsonb_agg(g ORDER BY -g) FROM generate_series(1, 100000) g",
        "SELECT count(DISTINCT g) FROM generate_series(1, 100000) g",
        "SELECT g FROM (SELECT g, to_jsonb(repeat('x', 1000)) FROM generate_series(1, 200) g) t(g, j) ORDER BY j, g",
    ] {
        assert_eq!(expect_sqlstate(db.run(collected)), SqlState::OUT_OF_MEMORY, "{collected}");
    }
    // A top-N sort buffers only the rows that it needs.
    assert_eq!(db.run(&format!("{sorted} LIMIT 2")).unwrap(), [[Value::Int4(100_000)], [Value::Int4(99_999)]]);
    assert_eq!(db.run("SELECT count(*) FROM generate_series(1, 100000)").unwrap(), [[Value::Int8(100_000)]]);
}

#[test]
fn subquery_memory_is_released_after_each_run() {
    let mut db = Database::new();
    db.session.limits.memory_bytes_max = 200_000;
    // Each run of these subqueries sorts, groups or joins again, and must release its memory afterwards.
    for inner in [
        "SELECT i FROM generate_series(1, 100) i WHERE i > g % 50 ORDER BY i DESC LIMIT 1",
        "SELECT count(*) FROM (SELECT DISTINCT i % 50 FROM generate_series(1, 100) i WHERE i > g) d",
        "SELECT count(*) FROM generate_series(1, 100) i JOIN generate_series(1, 100) j ON i = j WHERE i <> g",
    ] {
        let rows = db.run(&format!("SELECT count(({inner})) FROM generate_series(1, 500) g")).unwrap();
        assert_eq!(rows, [[Value::Int8(500)]], "{inner}");
        let rows = db.run(&format!("SELECT count(*) FROM generate_series(1, 500) g, LATERAL ({inner}) x")).unwrap();
        assert_eq!(rows, [[Value::Int8(500)]], "{inner}");
    }
}

#[test]
fn lateral_join_buffer_respects_the_memory_limit() {
    let mut db = Database::new();
    db.session.limits.memory_bytes_max = 100_000;
    let lateral = "SELECT count(*) FROM (VALUES (100000), (1)) v (a), LATERAL generate_series(1, a)";
    assert_eq!(expect_sqlstate(db.run(lateral)), SqlState::OUT_OF_MEMORY);
    let in_list = "SELECT count(*) FROM (SELECT generate_series(1, a) FROM (VALUES (100000), (1)) v (a)) s";
    assert_eq!(expect_sqlstate(db.run(in_list)), SqlState::OUT_OF_MEMORY);
}

#[test]
fn record_nesting_depth_is_limited() {
    let mut db = Database::new();
    assert!(db.run(&format!("SELECT {}1{}", "(1, ".repeat(12), ")".repeat(12))).is_ok());
    let deep = format!("SELECT {}1{}", "(1, ".repeat(40), ")".repeat(40));
    assert_eq!(expect_sqlstate(db.run(&deep)), SqlState::PROGRAM_LIMIT_EXCEEDED);
    let deep = (0..20).fold("SELECT 1 AS x".to_string(), |inner, _| format!("SELECT ROW(1, x) AS x FROM ({inner}) s"));
    assert_eq!(expect_sqlstate(db.run(&deep)), SqlState::PROGRAM_LIMIT_EXCEEDED);
}

#[test]
fn rejects_tables_with_too_many_columns() {
    let mut db = Database::new();
    let columns = |count: usize| (0..count).map(|at| format!("c{at} int")).collect::<Vec<_>>().join(", ");
    assert_eq!(expect_sqlstate(db.run(&format!("CREATE TABLE t ({})", columns(100_000)))), SqlState::TOO_MANY_COLUMNS);
    db.run(&format!("CREATE TABLE t ({})", columns(1_599))).unwrap();
    assert_eq!(expect_sqlstate(db.run("ALTER TABLE t ADD COLUMN more int")), SqlState::TOO_MANY_COLUMNS);
}

#[test]
fn a_cancelled_statement_stops() {
    let mut db = Database::new();
    db.session.limits.cancel = Some(Arc::new(AtomicBool::new(true)));
    assert_eq!(
        expect_sqlstate(db.run("SELECT count(*) FROM generate_series(1, 1000000000)")),
        SqlState::QUERY_CANCELED
    );
}

#[test]
fn failed_statement_is_rolled_back() {
    let mut db = Database::new();
    db.run("CREATE TABLE t (a int PRIMARY KEY)").unwrap();
    assert_eq!(expect_sqlstate(db.run("INSERT INTO t VALUES (1), (2), (1)")), SqlState::UNIQUE_VIOLATION);
    assert_eq!(db.run("SELECT count(*) FROM t").unwrap(), [[Value::Int8(0)]]);
    db.run("INSERT INTO t VALUES (1)").unwrap();
    assert_eq!(expect_sqlstate(db.run("CREATE UNIQUE INDEX i ON nowhere (a)")), SqlState::UNDEFINED_TABLE);
}

#[test]
fn stale_plan_is_replanned_unless_its_result_type_changes() {
    let mut db = Database::new();
    db.run("CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t VALUES (1, 10), (2, 20)").unwrap();
    let prepared = db.prepare("SELECT a FROM t WHERE b = $1").unwrap();
    let star = db.prepare("SELECT * FROM t").unwrap();
    assert!(!prepared.is_stale(&db.store).unwrap());
    assert!(Arc::ptr_eq(&prepared, &db.prepare("SELECT a FROM t WHERE b = $1").unwrap()));
    db.run("CREATE INDEX ON t (b); ALTER TABLE t ADD COLUMN c int").unwrap();
    assert!(prepared.is_stale(&db.store).unwrap());
    let mut rows: Vec<Row> = Vec::new();
    execute(&prepared, &[Value::Int4(20)], &mut db.store, &db.session, &mut rows).unwrap();
    assert_eq!(rows, [[Value::Int4(2)]]);
    let error = execute(&star, &[], &mut db.store, &db.session, &mut rows).unwrap_err();
    assert_eq!(error.state, SqlState::FEATURE_NOT_SUPPORTED);
}

/// A sink that stops the statement after one batch.
struct FirstBatchSink(usize);

impl RowSink for FirstBatchSink {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        self.0 += batch.len();
        Ok(ControlFlow::Break(()))
    }
}

#[test]
fn sink_can_stop_a_query_after_one_batch() {
    let mut db = Database::new();
    let prepared = db.prepare("SELECT g FROM generate_series(1, 1000000000) g").unwrap();
    let mut sink = FirstBatchSink(0);
    execute(&prepared, &[], &mut db.store, &db.session, &mut sink).unwrap();
    assert_eq!(sink.0, rockpool_sql::BATCH_ROWS);
}

#[test]
fn catalog_cache_separates_concurrent_uncommitted_schema_changes() {
    // Two transactions with shared caches start from the same catalog and change it differently.
    let mut db = Database::new();
    db.run("CREATE TABLE base (a int)").unwrap();
    db.store.commit();
    let mut other = Database { store: db.store.clone(), session: db.session.clone(), caches: db.caches.clone() };
    other.session.random_seed = [9; 32];
    db.run("CREATE TABLE t (a int); INSERT INTO t VALUES (1)").unwrap();
    other.run("CREATE TABLE t (b text, c text); INSERT INTO t VALUES ('x', 'y')").unwrap();
    assert_eq!(db.run("SELECT * FROM t").unwrap(), [[Value::Int4(1)]]);
    assert_eq!(other.run("SELECT * FROM t").unwrap(), [[Value::text("x"), Value::text("y")]]);
}

#[test]
fn large_temporary_values_respect_the_memory_limit() {
    let mut db = Database::new();
    db.session.limits.memory_bytes_max = 10_000_000;
    let large = "repeat('x', 1000000)";
    for together in [
        format!("SELECT {}", vec![large; 20].join(", ")),
        format!("SELECT length(concat({}))", vec![large; 20].join(", ")),
        format!("SELECT ARRAY[{}]", vec![large; 20].join(", ")),
    ] {
        assert_eq!(expect_sqlstate(db.run(&together)), SqlState::OUT_OF_MEMORY, "{together}");
    }
    // Large values that are evaluated one at a time stay within the limit.
    let rows = db.run(&format!("SELECT count({large}) FROM generate_series(1, 50)")).unwrap();
    assert_eq!(rows, [[Value::Int8(50)]]);
}

/// A sink that records the size of the largest batch.
#[derive(Default)]
struct LargestBatchSink(usize);

impl RowSink for LargestBatchSink {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        self.0 = self.0.max(batch.iter().map(rockpool_sql::row_bytes).sum());
        Ok(ControlFlow::Continue(()))
    }
}

#[test]
fn large_rows_are_sent_in_small_batches() {
    let mut db = Database::new();
    let prepared = db.prepare("SELECT repeat('x', 1000000) FROM generate_series(1, 100)").unwrap();
    let mut largest = LargestBatchSink::default();
    execute(&prepared, &[], &mut db.store, &db.session, &mut largest).unwrap();
    assert!(largest.0 < 4_000_000, "{}", largest.0);
}

#[test]
fn binding_many_wide_tables_respects_the_memory_limit() {
    let mut db = Database::new();
    let columns = (0..1_000).map(|at| format!("c{at} int")).collect::<Vec<_>>().join(", ");
    db.run(&format!("CREATE TABLE wide ({columns})")).unwrap();
    db.session.limits.memory_bytes_max = 10_000_000;
    let many = (0..60).map(|at| format!("wide w{at}")).collect::<Vec<_>>().join(", ");
    assert_eq!(expect_sqlstate(db.run(&format!("SELECT 1 FROM {many}"))), SqlState::OUT_OF_MEMORY);
}

#[test]
fn statement_memory_is_charged_to_the_session_until_it_ends() {
    let mut db = Database::new();
    db.session.limits.memory = rockpool_sql::MemoryBudget::of_node(3_000_000);
    let sorted = |rows: u32| format!("SELECT count(*) FROM (SELECT g FROM generate_series(1, {rows}) g ORDER BY -g) s");
    assert_eq!(expect_sqlstate(db.run(&sorted(100_000))), SqlState::OUT_OF_MEMORY);
    assert_eq!(db.session.limits.memory.bytes(), 0);
    db.run(&sorted(1_000)).unwrap();
    assert_eq!(db.session.limits.memory.bytes(), 0);
}

#[test]
fn set_config_count_and_size_are_limited() {
    let mut db = Database::new();
    let many = "SELECT count(set_config('my.' || g, 'x', false)) FROM generate_series(1, 1000) g";
    assert_eq!(expect_sqlstate(db.run(many)), SqlState::PROGRAM_LIMIT_EXCEEDED);
    let long = "SELECT set_config('my.own', repeat('x', 100000), false)";
    assert_eq!(expect_sqlstate(db.run(long)), SqlState::PROGRAM_LIMIT_EXCEEDED);
    let mut db = Database::new();
    db.run("SELECT count(set_config('my.own', g::text, false)) FROM generate_series(1, 1000) g").unwrap();
}

#[test]
fn json_and_array_nesting_depth_is_limited() {
    let mut db = Database::new();
    let mut repeated = |first: &str, next: &str| {
        let steps = format!("SELECT 1, {first} UNION ALL SELECT n + 1, {next} FROM t WHERE n < 300");
        expect_sqlstate(db.run(&format!("WITH RECURSIVE t (n, v) AS ({steps}) SELECT max(n) FROM t")))
    };
    for next in [
        "jsonb_set(v, array_fill('0'::text, ARRAY[(2 ^ (n - 1))::int]), v)",
        "jsonb_build_object('a', v)",
        "to_jsonb(ARRAY[v])",
        "(SELECT jsonb_agg(x) FROM (SELECT v AS x) one)",
    ] {
        assert_eq!(repeated("'[]'::jsonb", next), SqlState::STATEMENT_TOO_COMPLEX, "{next}");
    }
    assert_eq!(repeated("ARRAY[1]", "ARRAY[v]"), SqlState::PROGRAM_LIMIT_EXCEEDED);
}

/// Oversized values must be rejected before they are allocated. Each one tested here would need at least 100 GB.
#[test]
fn oversized_values_are_rejected_before_allocation() {
    let mut db = Database::new();
    for value in [
        "array_to_string(array_fill(1, ARRAY[100000]), big)",
        "array_fill(big, ARRAY[100000])::text",
        "array_fill(to_jsonb(big), ARRAY[100000])::text",
        "to_jsonb(array_replace(array_fill(''::text, ARRAY[100000]), '', big))",
        r"regexp_replace(big, '.*', repeat('\&', 100000))",
        "ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(ARRAY[ROW(big)])])])])])])])])::text",
    ] {
        let sql = format!("SELECT {value} IS NULL FROM repeat('\"', 1000000) big");
        assert_eq!(expect_sqlstate(db.run(&sql)), SqlState::PROGRAM_LIMIT_EXCEEDED, "{value}");
    }
}
