//! Property tests: optimized subqueries and lateral joins must return the same results as naive per-row evaluation.
//!
//! The queries come from `tests/answers/subqueries`, which records PostgreSQL's results on fixed rows. Here they run on
//! random rows that include NULLs, with the optimizer off as the reference and with several rule sets.

use proptest::prelude::*;
use rockpool_sql::{Caches, Row, SessionInfo, SqlError, SqlState, execute, parse, prepare};
use rockpool_stores::MemoryStore;

const QUERIES: &str = include_str!("../answers/subqueries");

/// The optimizer settings that are compared against `off`.
const OPTIMIZER_SETTINGS: [&str; 5] = ["on", "push,unnest", "unnest,joins", "keep", "push,keep,joins,access"];

type Numbers = [Option<i32>; 3];

fn run(store: &mut MemoryStore, optimizer: &str, memory: usize, sql: &str) -> Result<Vec<Row>, SqlError> {
    let mut session = SessionInfo::new("root", "rockpool");
    session.settings.insert("optimizer".to_string(), optimizer.to_string());
    session.limits.memory_bytes_max = memory;
    let mut rows: Vec<Row> = Vec::new();
    for statement in parse(sql)? {
        let prepared = prepare(&statement, store, &session, &Caches::new(), &[])?;
        execute(&prepared, &[], store, &session, &mut rows)?;
    }
    Ok(rows)
}

fn sql_literal(number: Option<i32>) -> String {
    number.map_or("NULL".to_string(), |number| number.to_string())
}

fn store_with_rows(p: &[Numbers], k: &[Numbers], i: &[[Option<i32>; 2]]) -> MemoryStore {
    let mut store = MemoryStore::new();
    let mut row_id = 0;
    let mut fill = |table: &str, rows: Vec<String>| {
        let definition = match table {
            "i" => "CREATE TABLE i (id int PRIMARY KEY, x int, y int); CREATE INDEX i_x ON i (x)".to_string(),
            table => format!("CREATE TABLE {table} (a int, b int, c int)"),
        };
        run(&mut store, "on", 1 << 20, &definition).unwrap();
        for row in rows {
            // Hidden row ids come from the clock, so give each insert its own time.
            row_id += 1;
            let mut session = SessionInfo::new("root", "rockpool");
            session.statement_time_us = row_id;
            let statement = parse(&format!("INSERT INTO {table} VALUES ({row})")).unwrap().remove(0);
            let prepared = prepare(&statement, &store, &session, &Caches::new(), &[]).unwrap();
            execute(&prepared, &[], &mut store, &session, &mut Vec::<Row>::new()).unwrap();
        }
    };
    let show = |row: &Numbers| row.map(sql_literal).join(", ");
    fill("p", p.iter().map(show).collect());
    fill("k", k.iter().map(show).collect());
    fill("i", i.iter().enumerate().map(|(id, row)| format!("{id}, {}", row.map(sql_literal).join(", "))).collect());
    store
}

fn queries() -> impl Iterator<Item = &'static str> {
    QUERIES.lines().filter_map(|line| line.strip_prefix("> ")).filter(|sql| {
        // UPDATE and DELETE are compared by their RETURNING rows.
        ["SELECT", "WITH", "UPDATE", "DELETE"].iter().any(|word| sql.starts_with(word))
    })
}

fn format_sorted_rows(result: Result<Vec<Row>, SqlError>) -> String {
    match result {
        Ok(rows) => {
            let mut rows: Vec<String> = rows.iter().map(|row| format!("{row:?}")).collect();
            rows.sort();
            rows.join("\n")
        }
        Err(error) => error.state.to_string(),
    }
}

fn arbitrary_nullable_int() -> impl Strategy<Value = Option<i32>> {
    prop_oneof![1 => Just(None), 5 => (-1..5i32).prop_map(Some)]
}

fn arbitrary_rows() -> impl Strategy<Value = Vec<Numbers>> {
    prop::collection::vec([arbitrary_nullable_int(), arbitrary_nullable_int(), arbitrary_nullable_int()], 0..9)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16_u32.div_ceil(crate::stride() as u32)))]

    #[test]
    fn optimized_subqueries_match_naive_evaluation(
        p in arbitrary_rows(),
        k in arbitrary_rows(),
        i in prop::collection::vec([arbitrary_nullable_int(), arbitrary_nullable_int()], 0..7),
    ) {
        let store = store_with_rows(&p, &k, &i);
        for sql in queries() {
            let plain = format_sorted_rows(run(&mut store.clone(), "off", 1 << 20, sql));
            // Skip queries that divide by zero when unoptimized. The evaluation order of conditions is unspecified, so
            // an optimized plan may avoid the error.
            if plain == SqlState::DIVISION_BY_ZERO.to_string() {
                continue;
            }
            for rules in OPTIMIZER_SETTINGS {
                let found = format_sorted_rows(run(&mut store.clone(), rules, 1 << 20, sql));
                prop_assert_eq!(&plain, &found, "{}: {}", rules, sql);
            }
        }
    }
}

#[test]
fn materialization_falls_back_to_rescanning_when_too_large() {
    let mut store = store_with_rows(&[], &[], &[]);
    let rows: Vec<String> = (0..300).map(|n| format!("({n}, {}, {n})", n % 7)).collect();
    run(&mut store, "on", 1 << 20, "CREATE TABLE big (id int PRIMARY KEY, a int, b int)").unwrap();
    run(&mut store, "on", 1 << 20, &format!("INSERT INTO big VALUES {}", rows.join(", "))).unwrap();
    let sql = "SELECT sum((SELECT count(*) FROM big y WHERE y.a = x.a AND y.b <= x.b)) FROM big x";
    let whole = format_sorted_rows(run(&mut store, "on", 1 << 20, sql));
    // The rows don't fit in half of this memory limit, so materialization falls back to rescanning. The unoptimized
    // plan buffers nothing, so it fits too.
    assert_eq!(whole, format_sorted_rows(run(&mut store, "on", 30_000, sql)));
    assert_eq!(whole, format_sorted_rows(run(&mut store, "off", 30_000, sql)));
}
