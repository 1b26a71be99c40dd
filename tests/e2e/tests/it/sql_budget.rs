//! No statement ends a node: generated deep, wide and exponential ones get an answer or an error under a memory cap.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rockpool_e2e::{Node, sql};
use tokio_postgres::{Client, SimpleQueryMessage};

/// The node is killed when its resident memory has passed this.
const MEMORY_CAP_KB: u64 = 768 << 10;
const DEADLINE: Duration = Duration::from_secs(120);
/// The SQLSTATEs of exceeded limits.
const REFUSED: &str = "53200 54000 54001";

/// A statement's name, its text, and the first values or SQLSTATEs that it may give.
type Case = (String, String, &'static str);

/// Puts a form in the place of its own `@`, again and again.
fn nest(form: &str, innermost: &str, depth: usize) -> String {
    (0..depth).fold(innermost.to_owned(), |inner, _| form.replace('@', &inner))
}

/// Repeats a form with the numbers from 1 in the place of `#`, and the preceding number in that of `@`.
fn list(form: &str, count: usize) -> String {
    Vec::from_iter((1..=count).map(|n| form.replace('#', &n.to_string()).replace('@', &(n - 1).to_string()))).join(", ")
}

fn with_chain(query: &str, count: usize) -> String {
    format!(
        "WITH RECURSIVE c0 AS (SELECT g x FROM t), {} SELECT x FROM c{count}",
        list(&format!("c# AS ({query})"), count)
    )
}

fn case(name: &str, sql: impl Into<String>, expected: &'static str) -> Case {
    (name.to_owned(), sql.into(), expected)
}

fn deep() -> Vec<Case> {
    let (chain, sum) = (with_chain("SELECT x + 1 x FROM c@", 800), format!("g{}", "+g".repeat(899)));
    let mut cases = vec![
        case("WITH", &chain, "801"),
        case("cursor", format!("BEGIN; DECLARE c CURSOR FOR {chain}; FETCH c; COMMIT"), "801"),
        case("view", format!("CREATE VIEW v AS {chain}; TABLE v"), "801"),
        case("subqueries", with_chain("SELECT (SELECT x + 1 FROM c@) x", 800), "801"),
        case("copied syntax", format!("WITH c AS (SELECT {sum} BETWEEN SYMMETRIC 0 AND 900 FROM t) TABLE c"), "t"),
        case("stored", format!("CREATE TABLE s (g int CHECK ({sum} > 0)); INSERT INTO s VALUES (0)"), "23514"),
        case("shown", "CREATE TABLE s (g int DEFAULT 1@); SELECT length(pg_get_expr(adbin, adrelid)) > 900 FROM pg_attrdef WHERE adrelid = 's'::regclass".replace('@', &"+1".repeat(900)), "t"),
    ];
    let function =
        |default: &str| format!("CREATE OR REPLACE FUNCTION e(a int = {default}) RETURNS int RETURN 1; COMMIT;");
    let growing = function(&format!("e(){}", "+1".repeat(900)));
    cases.push(case("growing default", function("1") + &growing.repeat(5), "54001"));
    cases.push(case("listed default", "SELECT length(pg_get_function_arguments('e'::regproc)) > 900", "t"));
    for link in [" ISNULL", " NOTNULL", " OPERATOR(+) 1", " XOR 1", " OVERLAPS 1", " MINUS SELECT 1"] {
        cases.push(case(link, format!("SELECT 1{}", link.repeat(30_000)), "54001"));
    }
    cases
}

fn wide() -> Vec<Case> {
    let (row, rows) = (list("g", 1_000), "FROM generate_series(1, 2) g");
    vec![
        case(
            "rows",
            format!("SELECT (({row}, 1) < ({row}, 2), ({row}) >= ({row}), ({row}, NULL, 1) < ({row}, 1, 2)) FROM t"),
            "(t,t,)",
        ),
        case("IN", format!("SELECT g IN ({}) FROM t", list("#", 20_000)), "t"),
        case(
            "CASE",
            format!("SELECT CASE g + 4999 {} END FROM t", list("WHEN # THEN @", 5_000).replace(',', "")),
            "4999",
        ),
        case("column definitions", format!("SELECT FROM json_to_record('{{}}') r({})", list("a# int", 5_000)), "54011"),
        case("NATURAL", format!("SELECT 1 FROM (VALUES ({0})) a NATURAL JOIN (VALUES ({0})) b", list("#", 1_000)), "1"),
        case("named windows", format!("SELECT rank() OVER w1 FROM t WINDOW {}", list("w# AS ()", 5_000)), "1"),
        case(
            "SEARCH",
            format!(
                "WITH RECURSIVE c(g) AS (TABLE t UNION TABLE c) SEARCH DEPTH FIRST BY {} SET s TABLE c",
                list("a#", 5_000)
            ),
            "42601",
        ),
        case("aggregates", format!("SELECT {} {rows}", list("max(repeat('x', 30000000 + g + #))", 100)), "53200"),
        case("windows", format!("SELECT {} {rows}", list("max(repeat('x', 30000000 + g + #)) OVER ()", 100)), "53200"),
        case("constants", format!("SELECT {}", list("repeat('x', 30000000 + #)", 100)), "53200"),
        case("kept plans", list("PREPARE p# AS SELECT repeat('x', 30000000 + #);", 100).replace(";,", ";"), "53200"),
        // These handle more than the quota, but hold little of it at a time.
        case(
            "streamed",
            "BEGIN; DECLARE c CURSOR FOR SELECT repeat('x', 100000 + g) FROM generate_series(1, 3000) g; MOVE ALL c; SELECT 1",
            "1",
        ),
        case(
            "written",
            "BEGIN; CREATE TABLE w AS SELECT repeat('x', 100000 + g) FROM generate_series(1, 1000) g; SELECT 1",
            "1",
        ),
    ]
}

/// Single calls whose results or working memory are many times the quota.
fn calls() -> Vec<Case> {
    [
        ("repeat('x', 60000000)", "53200"),
        ("repeat('x', 25000000)", "f"),
        ("repeat('x', 20000000) || 'y'", "f"),
        ("repeat('x', 20000000) LIKE '_'", "53200"),
        ("to_json(repeat(chr(1), 12000000))", "53200"),
        ("repeat('1 ', 10000000)::timestamp", "22007"),
        ("repeat('a.', 14000000)::regclass", "42602 42P01"),
        ("array_fill(1e130000, ARRAY[60000])", "53200"),
        ("parse_ident(repeat('a.', 14000000))", "53200"),
        ("array_fill(repeat('x', 100)::bytea, ARRAY[400000])::text[]", "53200"),
        ("concat('[', repeat('[[[[[]]]]],', 300000), '1]')::jsonb", "53200"),
        // Parsing would stop at the first element.
        ("concat('[?', repeat(',1', 3000000), ']')::jsonb", "54000"),
    ]
    .map(|(call, expected)| case(call, format!("SELECT ({call}) IS NULL"), expected))
    .into()
}

fn assignments() -> Vec<Case> {
    let table = "BEGIN; CREATE TABLE u (a int[], v varchar(9)[], j jsonb, r t[]); INSERT INTO u DEFAULT VALUES";
    [
        ("a[#] = #", 8_000, "a[30]"),
        ("v[#] = #", 2_000, "v[30]"),
        ("j['#'] = '#'", 2_000, "j['30']"),
        ("r[#].g = #", 30, "r[30].g"),
    ]
    .map(|(form, count, read)| {
        case(form, format!("{table}; UPDATE u SET {} RETURNING {read}", list(form, count)), "30")
    })
    .into()
}

fn exponential() -> Vec<Case> {
    let between = "(@ BETWEEN false AND true)";
    let mut cases = vec![
        case("WITH", with_chain("SELECT x + x x FROM c@", 30) + " WHERE x > 0", "1073741824"),
        case("RECURSIVE", with_chain("SELECT a.x FROM c@ a, c@ b UNION SELECT x FROM c#", 30), "1"),
        case("recursive term", with_chain("SELECT x FROM c@ UNION SELECT a.x FROM c# a, c@", 30), "1"),
        case("CHECK", format!("ALTER TABLE t ADD CHECK {}", nest(between, "(g > 0)", 30)), REFUSED),
    ];
    for (form, innermost, expected) in [
        (between, "(g > 0)", "t"),
        ("nullif(@, 0)", "g", "1"),
        ("CASE @ WHEN 0 THEN 0 WHEN 1 THEN 1 END", "g", "1"),
        ("nullif(@, '')", "g::text", REFUSED),
        ("(@ BETWEEN SYMMETRIC false AND true)", "true", REFUSED),
        ("(@, 1) < (true, 2)", "true", REFUSED),
        ("(@, 1) IN ((true, 1), (false, 2))", "true", REFUSED),
        ("(@)::text::char(4) IN ('a', 'b', 'c')", "true", REFUSED),
        ("missing(@)", "g", "42883 54001"),
        ("CAST(@ AS)", "g", "42601 54001"),
        ("position(@)", "g g g", "42601 54001"),
    ] {
        cases.push(case(form, format!("SELECT {} FROM t", nest(form, innermost, 30)), expected));
    }
    cases
}

fn cancelled() -> Vec<Case> {
    let parsing = format!("SELECT {} +", list("1", 20_000));
    let planning = format!("EXPLAIN SELECT {} FROM t", list(&format!("g{}", "+g".repeat(900)), 4));
    vec![case("parsing", parsing, "57014"), case("planning", planning, "57014")]
}

async fn answer(client: &Client, sql: &str) -> Result<String> {
    let first_value = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some(format!("{:.40}", row.get(0)?)),
        _ => None,
    };
    match tokio::time::timeout(DEADLINE, client.simple_query(sql)).await? {
        Ok(messages) => Ok(messages.iter().find_map(first_value).unwrap_or_default()),
        Err(error) => Ok(error.code().context("the connection has ended")?.code().to_owned()),
    }
}

/// Returns only with an error, after which dropping the node kills it.
async fn enforce_memory_cap(pid: u32) -> Result<String> {
    loop {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("the node has ended")?;
        ensure!(peak.trim_end_matches("kB").trim().parse::<u64>()? < MEMORY_CAP_KB, "the node has used {peak}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Runs each case in a new session of an ordinary role, after `settings`.
fn check(settings: &str, cases: Vec<Case>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start_with(&["--sql-memory=512MB".to_owned()], None)?;
    node.wait_ready()?;
    let pid = node.process.as_ref().context("the node is not running")?.pid();
    sql::run_transaction(
        &node,
        "CREATE TABLE t AS SELECT 1 g; CREATE USER app PASSWORD 'x'; ALTER ROLE app SET quota.memory = '64MB'",
    )?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut wrong = Vec::new();
        for (name, statement, expected) in cases {
            let client = sql::connect_url(&format!("postgres://app:x@127.0.0.1:{}/rockpool", node.pg_port)).await?;
            client.batch_execute(settings).await?;
            let started = Instant::now();
            let found = tokio::select! {
                found = answer(&client, &statement) => found,
                exceeded = enforce_memory_cap(pid) => exceeded,
            };
            let found = found.context(name.clone())?;
            println!("{name}: {found} after {:.2?}", started.elapsed());
            wrong.extend(expected.split(' ').all(|it| it != found).then_some((name, found)));
            // The next session must not depend on how soon this one's memory is released.
            answer(&client, "ROLLBACK; DEALLOCATE ALL").await?;
        }
        ensure!(wrong.is_empty(), "{wrong:?}");
        ensure!(answer(&sql::connect(&node).await?, "TABLE t").await? == "1");
        Ok(())
    })
}

#[test]
fn deep_statements_do_not_overflow_the_stack() -> Result<()> {
    check("", deep())
}

#[test]
fn wide_statements_work_within_their_memory() -> Result<()> {
    check("", wide())
}

#[test]
fn exponential_statements_are_shared_or_refused() -> Result<()> {
    check("", exponential())
}

#[test]
fn a_single_call_stops_at_the_quota() -> Result<()> {
    check("", calls())
}

#[test]
fn assignments_to_subscripts_do_not_copy_each_other() -> Result<()> {
    check("", assignments())
}

#[test]
fn loops_over_long_lists_time_out() -> Result<()> {
    let row = list("1", 20_000);
    let cases = vec![
        case("NATURAL", format!("SELECT FROM (VALUES ({row})) a NATURAL JOIN (VALUES ({row})) b"), "57014 53200"),
        case("default names", format!("CREATE TABLE c ({})", list("CHECK (true)", 5_000)), "57014"),
    ];
    check("SET statement_timeout = 1000", cases)
}

#[test]
fn a_row_that_is_too_large_to_print_fails_its_statement_alone() -> Result<()> {
    // Each level doubles the quotes. Earlier rows have been sent by then.
    let value = nest("ROW(@)", "repeat('\"', CASE g WHEN 100 THEN 2000 ELSE 0 END)", 10);
    let query = format!("SELECT {} FROM (SELECT {value} x FROM generate_series(1, 100) g OFFSET 0) s", list("x", 40));
    check(
        "",
        vec![
            case("query", &query, "53200"),
            case("one value", format!("SELECT {}", nest("ROW(@)", "repeat('\"', 1000000)", 11)), REFUSED),
            case("cursor", format!("DECLARE c CURSOR WITH HOLD FOR {query}; FETCH ALL c"), "53200"),
        ],
    )
}

#[test]
fn parsing_and_planning_time_out() -> Result<()> {
    check("SET statement_timeout = 1", cancelled())
}
