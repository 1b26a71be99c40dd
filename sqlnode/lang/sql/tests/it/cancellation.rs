//! Every kind of long loop stops when its statement is cancelled.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use rockpool_sql::{Caches, Result, Row, RowSink, SessionInfo, SqlState, Value, execute, parse, prepare};
use rockpool_stores::MemoryStore;

/// Time for a statement to get into its long loop.
const HEAD_START: Duration = Duration::from_millis(250);
/// Far less than any of the statements would run, and generous for one that stops.
const DEADLINE: Duration = Duration::from_secs(60);

/// A text of about 2,000,000 letters in irregular order, for which a lazy DFA needs ever more states.
const IRREGULAR: &str = "repeat((SELECT translate(string_agg(md5(g::text), ''), '0123456789cdef', 'abababababab') \
                         FROM generate_series(1, 700) g), 100)";

/// Statements that would run for many minutes. `{irregular}` stands for [`IRREGULAR`].
const LONG_STATEMENTS: &[&str] = &[
    "SELECT regexp_count(repeat('A', 400000), '.*[^A-Z]|[A-Z]')",
    "SELECT regexp_replace(repeat('A', 900000), '.*[^A-Z]|[A-Z]', 'x', 'g')",
    "SELECT regexp_instr(repeat('A', 900000), '.*[^A-Z]|[A-Z]', 1, 899999)",
    "SELECT regexp_substr(repeat('A', 900000), '.*[^A-Z]|[A-Z]', 1, 899999)",
    "SELECT regexp_matches(repeat('A', 900000), '.*[^A-Z]|[A-Z]', 'g')",
    "SELECT regexp_split_to_array(repeat('A', 900000), '.*[^A-Z]|[A-Z]')",
    "SELECT regexp_split_to_table(repeat('A', 900000), '.*[^A-Z]|[A-Z]')",
    "SELECT {irregular} ~ 'a[ab]{9000}[^ab]'",
    "SELECT {irregular} SIMILAR TO '%a[ab]{9000}[^ab]'",
    "SELECT regexp_match({irregular}, '[^ab]([ab]{9000})(a)')",
    "SELECT substring({irregular} FROM '[^ab][ab]{9000}a')",
    "SELECT repeat('a', 2000000) LIKE '%' || repeat('a', 1000000) || '_b'",
    "SELECT repeat('a', 2000000) ILIKE '%' || repeat('_', 1000000) || 'b'",
    "SELECT array_fill(1, ARRAY[500000]) && array_fill(2, ARRAY[500000])",
    "SELECT array_position(array_fill(1.0, ARRAY[900000]), 1 + 1e-16000)",
    "SELECT array_remove(array_fill(1.0, ARRAY[900000]), 1 + 1e-16000)",
    "SELECT array_replace(array_fill(1.0, ARRAY[900000]), 1 + 1e-16000, 2.0)",
    "SELECT 1 + 1e-16000 = ANY (array_fill(1.0, ARRAY[900000]))",
    "SELECT to_jsonb(array_fill(1, ARRAY[200000]) || 2) @> to_jsonb(array_fill(2, ARRAY[200000]))",
    "SELECT to_jsonb(array_fill('a'::text, ARRAY[400000])) ?| array_fill('b'::text, ARRAY[400000])",
    "SELECT to_jsonb(array_fill('a'::text, ARRAY[200000])) - array_fill('b'::text, ARRAY[200000])",
    "SELECT '1' @? ('$' || repeat('[0,0]', 60) || '.a')::jsonpath",
    "SELECT ts_headline(repeat('x ', 100000), 'x & y'::tsquery, 'MaxWords=100000')",
    "SELECT count(*) FROM generate_series(1, 20000000000)",
    "SELECT count(*) FROM generate_series(1.0, 1e30)",
    "SELECT count(*) FROM generate_series(timestamp '2000-01-01', '9000-01-01', '1 microsecond')",
    "SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b, generate_series(1, 100000) c",
    "SELECT g FROM generate_series(1, 20000000000) g ORDER BY g DESC LIMIT 1",
    "SELECT DISTINCT true FROM generate_series(1, 20000000000)",
    "WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT count(*) FROM r",
    "WITH c AS MATERIALIZED (SELECT generate_series(1, 5000) n) \
     SELECT (SELECT count((SELECT count(*) FROM c d WHERE d.n > b.n OR d.n > a.n)) FROM c b) FROM c a",
    "WITH t AS MATERIALIZED (SELECT 1 + 1e-16000 AS x) SELECT CASE WHEN g % 2 = 0 THEN x ELSE g % 97 END \
     FROM generate_series(1, 20000) g, t ORDER BY 1",
];

struct Discard;

impl RowSink for Discard {
    fn rows(&mut self, _: Vec<Row>) -> Result<ControlFlow<()>> {
        Ok(ControlFlow::Continue(()))
    }
}

fn run(sql: &str, cancel: Option<Arc<AtomicBool>>, sink: &mut dyn RowSink) -> Result<()> {
    let (mut store, mut session) = (MemoryStore::new(), SessionInfo::new("root", "rockpool"));
    session.limits.cancel = cancel;
    let prepared = prepare(&parse(sql)?[0], &store, &session, &Caches::new(), &[])?;
    execute(&prepared, &[], &mut store, &session, sink).map(drop)
}

fn only_value(sql: &str) -> Value {
    let mut rows = Vec::new();
    run(sql, None, &mut rows).unwrap_or_else(|error| panic!("{sql}: {error}"));
    rows.remove(0).remove(0)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test is the driver that cancels a statement")]
fn long_statements_stop_when_cancelled() {
    for sql in LONG_STATEMENTS {
        let (cancel, (ended, end)) = (Arc::new(AtomicBool::new(false)), mpsc::channel());
        let flag = Arc::clone(&cancel);
        std::thread::spawn(move || ended.send(run(&sql.replace("{irregular}", IRREGULAR), Some(flag), &mut Discard)));
        if let Ok(early) = end.recv_timeout(HEAD_START) {
            panic!("{sql} ended by itself: {early:?}");
        }
        cancel.store(true, Ordering::SeqCst);
        let result = end.recv_timeout(DEADLINE).unwrap_or_else(|_| panic!("{sql} did not stop"));
        assert_eq!(result.map_err(|error| error.state), Err(SqlState::QUERY_CANCELED), "{sql}");
    }
}

/// With a search through the second argument for each character of the first, these would take hours.
#[test]
fn trim_and_translate_are_not_quadratic() {
    let arguments = "repeat('a', 1000000), repeat('b', 1000000) || 'a'";
    for call in [format!("btrim({arguments})"), format!("rtrim({arguments})"), format!("translate({arguments}, '')")] {
        assert_eq!(only_value(&format!("SELECT {call}")), Value::text(""), "{call}");
    }
}

#[test]
fn overlong_templates_are_refused() {
    for call in ["to_char(now(), {})", "to_char(1, {})", "to_date('1', {})", "to_number('1', {})"] {
        let sql = format!("SELECT {}", call.replace("{}", "repeat('9', 100000)"));
        assert_eq!(run(&sql, None, &mut Discard).unwrap_err().state, SqlState::PROGRAM_LIMIT_EXCEEDED, "{sql}");
    }
}

#[test]
fn a_search_that_can_be_cancelled_finds_its_groups() {
    let sql = "SELECT regexp_replace(repeat('-', 40000) || 'Ab12', '^-*(a)(x{2000}|b)(\\d+)', '\\3\\2\\1', 'i')";
    assert_eq!(only_value(sql), Value::text("12bA"));
}

#[test]
fn a_sort_of_many_runs_is_ordered_and_stable() {
    let mut rows = Vec::new();
    run("SELECT g FROM generate_series(1, 5000) g ORDER BY g * 7919 % 101", None, &mut rows).unwrap();
    let mut expected: Vec<i32> = (1..=5000).collect();
    expected.sort_by_key(|g| g * 7919 % 101);
    assert_eq!(rows, expected.into_iter().map(|g| vec![Value::Int4(g)]).collect::<Vec<_>>());
}
