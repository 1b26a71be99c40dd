//! Tests index use for every pair of comparable types. A comparison must use the index, return the same rows as a full
//! scan, and read only the keys it needs, so that transactions on different rows don't conflict.

use std::cell::RefCell;
use std::sync::Arc;

use proptest::prelude::*;
use rockpool_sql::{
    Caches, Direction, Pair, Prepared, Result, Row, Savepoint, Scan, SessionInfo, Store, StoreError, Type, Value,
    execute, parse, prepare,
};
use rockpool_stores::MemoryStore;

use crate::stride;

/// A store that records its read and write sets, as cluster transactions do.
#[derive(Default)]
struct RecordingStore {
    inner: MemoryStore,
    /// The half-open key ranges that were read.
    read: RefCell<Vec<(Vec<u8>, Vec<u8>)>>,
    written: Vec<Vec<u8>>,
}

impl RecordingStore {
    fn wrapping(store: &MemoryStore) -> RecordingStore {
        RecordingStore { inner: store.clone(), ..RecordingStore::default() }
    }

    /// Returns true if this transaction read a key that the other wrote.
    fn depends_on(&self, other: &RecordingStore) -> bool {
        let read = self.read.borrow();
        read.iter().any(|(from, to)| other.written.iter().any(|key| from <= key && key < to))
    }

    fn conflicts_with(&self, other: &RecordingStore) -> bool {
        self.depends_on(other) || other.depends_on(self) || self.written.iter().any(|key| other.written.contains(key))
    }
}

impl Store for RecordingStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.read.borrow_mut().push((key.to_vec(), successor(key)));
        self.inner.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        let pairs = self.inner.scan(start, end, direction)?;
        let (start, end) = (start.to_vec(), end.to_vec());
        let at = self.read.borrow().len();
        // Record the scan as an empty read range, which grows as the scan advances.
        self.read.borrow_mut().push((vec![0xff; 40], vec![]));
        let note = move |pair: &Option<Result<Pair, StoreError>>| {
            let reached = match (pair, direction) {
                (Some(Ok((key, _))), Direction::Forward) => (start.clone(), successor(key)),
                (Some(Ok((key, _))), Direction::Backward) => (key.clone(), end.clone()),
                _ => (start.clone(), end.clone()),
            };
            self.read.borrow_mut()[at] = reached;
        };
        let mut pairs = pairs;
        Ok(Box::new(std::iter::from_fn(move || {
            let pair = pairs.next();
            note(&pair);
            pair
        })))
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.written.push(key.clone());
        self.inner.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.written.push(key.clone());
        self.inner.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.inner.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.inner.rollback_to(savepoint);
    }
}

/// Returns the smallest key greater than `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new() -> Database {
        Database { store: MemoryStore::new(), session: SessionInfo::new("root", "rockpool"), caches: Caches::new() }
    }

    fn set_setting(&mut self, setting: &str, value: &str) {
        self.session.settings.insert(setting.to_string(), value.to_string());
    }

    fn prepare(&self, sql: &str, hints: &[Option<Type>]) -> Result<Arc<Prepared>> {
        prepare(&parse(sql)?[0], &self.store, &self.session, &self.caches, hints)
    }

    fn run(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for statement in parse(sql)? {
            self.session.random_seed[0] = self.session.random_seed[0].wrapping_add(1);
            let prepared = prepare(&statement, &self.store, &self.session, &self.caches, &[])?;
            execute(&prepared, &[], &mut self.store, &self.session, &mut rows)?;
        }
        self.store.commit();
        Ok(rows)
    }

    fn explain(&mut self, sql: &str) -> String {
        let rows = self.run(&format!("EXPLAIN {sql}")).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let lines = rows.iter().map(|row| row[0].as_str().unwrap().to_string());
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Runs SQL on a copy of the store and returns its read and write sets.
    fn record_access(&self, sql: &str) -> RecordingStore {
        let mut store = RecordingStore::wrapping(&self.store);
        let prepared = self.prepare(sql, &[]).unwrap();
        store.read.borrow_mut().clear();
        execute(&prepared, &[], &mut store, &self.session, &mut Vec::<Row>::new()).unwrap();
        store
    }

    /// Returns a query's sorted rows under the given optimizer setting, or `None` if it fails.
    fn sorted_rows_with_optimizer(&mut self, optimizer: &str, sql: &str) -> Option<Vec<Row>> {
        self.set_setting("optimizer", optimizer);
        let answer = self.run(sql).ok().map(|mut rows| {
            rows.sort();
            rows
        });
        self.set_setting("optimizer", "on");
        answer
    }
}

/// Families of mutually comparable types, each with boundary values.
const COMPARABLE_TYPE_FAMILIES: &[&[(&str, &[&str])]] = &[
    &[
        ("int2", &["-32768", "-1", "0", "1", "5", "32767"]),
        ("int4", &["-2147483648", "-32769", "-1", "0", "1", "5", "32768", "16777216", "16777217", "2147483647"]),
        (
            "int8",
            &[
                "-9223372036854775808",
                "-9007199254740993",
                "-2147483649",
                "-1",
                "0",
                "1",
                "5",
                "2147483648",
                "4294967296",
                "9007199254740992",
                "9007199254740993",
                "9007199254740994",
                "9223372036854775807",
            ],
        ),
        (
            "numeric",
            &[
                "-Infinity",
                "-9223372036854775809",
                "-0.5",
                "0",
                "0.00",
                "0.1",
                "0.1000000000000000055511151231257827",
                "1",
                "1.00",
                "4.5",
                "5",
                "5.0000000000000000000000001",
                "16777217",
                "9007199254740992.5",
                "9007199254740993",
                "9223372036854775807",
                "9223372036854775808",
                "Infinity",
                "NaN",
            ],
        ),
        (
            "float4",
            &[
                "-Infinity",
                "-3.4028235e38",
                "-1",
                "-0",
                "0",
                "1e-45",
                "0.1",
                "1",
                "4.5",
                "5",
                "16777216",
                "3.4028235e38",
            ],
        ),
        (
            "float8",
            &[
                "-Infinity",
                "-9223372036854775808",
                "-0",
                "0",
                "5e-324",
                "0.1",
                "0.10000000149011612",
                "1",
                "4.5",
                "5",
                "32767.5",
                "16777217",
                "2147483648",
                "9007199254740992",
                "9007199254740994",
                "9223372036854775807",
                "1.7976931348623157e308",
                "Infinity",
                "NaN",
            ],
        ),
    ],
    &[
        ("int2", &["0", "1", "5", "32767"]),
        ("int4", &["-2147483648", "-1", "0", "1", "5", "2147483647"]),
        ("int8", &["0", "1", "5", "2147483648", "4294967295"]),
        ("oid", &["0", "1", "5", "2147483647", "2147483648", "4294967295"]),
    ],
    &[
        ("text", &["", " ", "A", "a", "a\t", "a ", "a  ", "a!", "ab", "ab\t ", "b", "é", "~"]),
        ("varchar(9)", &["", " ", "A", "a", "a\t", "a ", "a  ", "a!", "ab", "ab\t", "ab ", "b", "é"]),
        ("char(4)", &["", "A", "a", "a\t", "a!", "ab", "ab\t", "b", "é"]),
        ("name", &["", "A", "a", "a\t", "a ", "ab", "b", "é"]),
    ],
    &[
        (
            "date",
            &[
                "-infinity",
                "4714-11-24 BC",
                "1999-12-31",
                "2000-01-01",
                "2011-12-29",
                "2011-12-30",
                "2011-12-31",
                "2024-03-31",
                "2024-10-27",
                "infinity",
            ],
        ),
        (
            "timestamp",
            &[
                "-infinity",
                "1999-12-31 23:59:59.999999",
                "2000-01-01 00:00:00",
                "2011-12-30 12:00:00",
                "2011-12-31 00:00:00",
                "2024-03-31 01:59:59.999999",
                "2024-03-31 02:00:00",
                "2024-03-31 02:30:00",
                "2024-03-31 03:00:00",
                "2024-03-31 03:30:00",
                "2024-10-27 00:30:00",
                "2024-10-27 01:30:00",
                "2024-10-27 02:00:00",
                "2024-10-27 02:30:00",
                "2024-10-27 03:00:00",
                "infinity",
            ],
        ),
        (
            "timestamptz",
            &[
                "-infinity",
                "1999-12-31 23:00:00+00",
                "2000-01-01 00:00:00+00",
                "2011-12-30 10:00:00+00",
                "2024-03-31 00:30:00+00",
                "2024-03-31 01:00:00+00",
                "2024-03-31 01:30:00+00",
                "2024-10-27 00:30:00+00",
                "2024-10-27 01:30:00+00",
                "infinity",
            ],
        ),
    ],
    &[
        ("time", &["00:00:00", "00:00:00.000001", "12:00:00", "24:00:00"]),
        ("interval", &["-1 hours", "0", "12 hours", "1 day", "24 hours", "1 mon"]),
    ],
];

/// Returns false for the type pairs that these tests skip.
fn is_comparable(column: &str, other: &str) -> bool {
    !matches!((column, other), ("interval", "time"))
}

/// Returns true for type pairs where one value maps to a range of keys, so that a join hashes instead of using the
/// index.
fn joined_by_hash(column: &str, other: &str) -> bool {
    matches!(
        (column, other),
        ("int8" | "numeric", "float4" | "float8") | ("varchar(9)", "char(4)") | ("date" | "timestamp", "timestamptz")
    )
}

const OPERATORS: [&str; 5] = ["=", "<", "<=", ">", ">="];

/// Creates table `t` with the given values in the indexed column `k`, numbered by `n`.
fn database_with_values(column: &str, values: &[&str]) -> Database {
    let mut db = Database::new();
    db.run(&format!("CREATE TABLE t (n int PRIMARY KEY, k {column}, v int); CREATE INDEX t_k ON t (k, n)")).unwrap();
    for (n, value) in values.iter().enumerate() {
        db.run(&format!("INSERT INTO t VALUES ({n}, '{value}', 0)")).unwrap();
    }
    db.run("INSERT INTO t VALUES (1000, NULL, 0)").unwrap();
    db
}

fn for_each_type_pair(mut visit: impl FnMut(&str, &[&str], &str, &[&str])) {
    for family in COMPARABLE_TYPE_FAMILIES {
        for (column, rows) in *family {
            for (other, values) in *family {
                if is_comparable(column, other) {
                    visit(column, rows, other, values);
                }
            }
        }
    }
}

/// Returns the test conditions on column `k` for two constants of type `other`.
fn conditions(other: &str, first: &str, second: &str) -> Vec<String> {
    let (a, b) = (format!("'{first}'::{other}"), format!("'{second}'::{other}"));
    let mut all: Vec<String> = OPERATORS.iter().map(|op| format!("k {op} {a}")).collect();
    all.extend(OPERATORS.iter().map(|op| format!("{b} {op} k")));
    all.push(format!("k BETWEEN {a} AND {b}"));
    all.push(format!("k IN ({a}, {b}, NULL)"));
    all.push(format!("k = ANY (ARRAY[{a}, NULL, {b}])"));
    all.push(format!("k >= ANY (ARRAY[{a}, {b}])"));
    all.push(format!("k = {a} OR k = {b}"));
    all.push(format!("k < {a} OR k > {b}"));
    all.push(format!("k <= {a} OR k >= {b} OR k IS NULL"));
    all.push(format!("k = {a} AND n > 2"));
    all.push(format!("(k, n) > ({a}, 2)"));
    all.push(format!("k IS NOT DISTINCT FROM {a}"));
    all
}

#[test]
fn every_comparison_uses_the_index() {
    let mut missed = Vec::new();
    for_each_type_pair(|column, rows, other, values| {
        let mut db = database_with_values(column, &rows[..1]);
        db.run("CREATE TABLE u (id int PRIMARY KEY)").unwrap();
        db.run(&format!("ALTER TABLE u ADD COLUMN x {other}")).unwrap();
        for condition in conditions(other, values[values.len() / 2], values[values.len() - 1]) {
            let plan = db.explain(&format!("SELECT n FROM t WHERE {condition}"));
            if !plan.contains("by t_k:") {
                missed.push(format!("{column}, {other}: {condition}\n{plan}"));
            }
        }
        let plan = db.explain("SELECT count(*) FROM u JOIN t ON t.k = u.x WHERE u.id = 1");
        if !plan.contains("by t_k:") && !joined_by_hash(column, other) {
            missed.push(format!("{column}, {other}: a join\n{plan}"));
        }
        // Also test parameters, whose values are unknown at planning time.
        let ty = Type::by_name(other).unwrap();
        for sql in ["EXPLAIN SELECT n FROM t WHERE k = $1", "EXPLAIN SELECT n FROM t WHERE k >= $1"] {
            let prepared = db.prepare(sql, &[Some(ty.clone())]).unwrap();
            let mut lines: Vec<Row> = Vec::new();
            execute(&prepared, &[Value::Null], &mut db.store, &db.session, &mut lines).unwrap();
            if !format!("{lines:?}").contains("by t_k:") {
                missed.push(format!("{column}, {other}: {sql}"));
            }
        }
    });
    assert!(missed.is_empty(), "{} miss the index:\n{}", missed.len(), missed.join("\n"));
}

#[test]
fn index_scan_matches_full_scan_for_every_comparison() {
    let mut different = Vec::new();
    let (mut count, mut cases) = (0, 0..);
    let zones = ["UTC", "Europe/Berlin", "America/New_York", "Pacific/Apia"];
    for_each_type_pair(|column, rows, other, values| {
        let zones = if column.contains("time") || column == "date" { &zones[..] } else { &zones[..1] };
        for zone in zones {
            let mut db = database_with_values(column, rows);
            db.set_setting("timezone", zone);
            for (at, first) in values.iter().enumerate() {
                let second = values[(at + 2) % values.len()];
                for condition in conditions(other, first, second) {
                    if cases.next().is_some_and(|case: usize| !case.is_multiple_of(stride())) {
                        continue;
                    }
                    let sql = format!("SELECT n FROM t WHERE {condition}");
                    // Skip queries that fail in a full scan, since an index scan may never reach the failing row.
                    let Some(expected) = db.sorted_rows_with_optimizer("off", &sql) else { continue };
                    count += 1;
                    let answered = db.sorted_rows_with_optimizer("on", &sql);
                    if answered.as_ref() != Some(&expected) {
                        different.push(format!("{column} {zone}: {condition}\n  {answered:?}, right: {expected:?}"));
                    }
                }
            }
        }
    });
    assert!(count > 5_000 / stride(), "only {count} were answered");
    assert!(different.is_empty(), "{} of {count} differ:\n{}", different.len(), different.join("\n"));
}

#[test]
fn transactions_on_different_rows_do_not_conflict() {
    let mut conflicts = Vec::new();
    for_each_type_pair(|column, _, other, _| {
        let (stored, asked): (&[&str], [&str; 2]) = match column {
            "date" | "timestamp" | "timestamptz" => {
                (&["2024-05-01", "2024-05-03", "2024-05-05", "2024-05-07"], ["2024-05-03", "2024-05-05"])
            }
            "time" => (&["01:00", "02:00", "03:00", "04:00"], ["02:00", "03:00"]),
            _ => (&["1", "3", "5", "7"], ["3", "5"]),
        };
        let mut db = database_with_values(column, stored);
        db.run(&format!(
            "CREATE TABLE p (k {column} PRIMARY KEY, v int); INSERT INTO p SELECT k, v FROM t WHERE n < 9"
        ))
        .unwrap();
        let [a, b] = asked.map(|value| format!("'{value}'::{other}"));
        for table in ["t", "p"] {
            for (left, right) in [
                (format!("k = {a}"), format!("k = {b}")),
                (format!("k <= {a}"), format!("k >= {b}")),
                (format!("k = ANY (ARRAY[{a}])"), format!("k IN ({b}, {b})")),
                (format!("k < {b}"), format!("k > {a} AND k > {b}")),
            ] {
                let update = |condition: &str| format!("UPDATE {table} SET v = v + 1 WHERE {condition}");
                let (first, second) = (db.record_access(&update(&left)), db.record_access(&update(&right)));
                if first.written.is_empty() || second.written.is_empty() {
                    conflicts.push(format!("{column}, {other}: {left} or {right} find no rows in {table}"));
                } else if first.conflicts_with(&second) {
                    conflicts.push(format!("{column}, {other}: {left}, {right} in {table}"));
                }
            }
        }
    });
    assert!(conflicts.is_empty(), "{} conflict:\n{}", conflicts.len(), conflicts.join("\n"));
}

#[test]
fn foreign_key_between_integer_widths_reads_one_key() {
    let mut db = Database::new();
    db.run("CREATE TABLE p (id int8 PRIMARY KEY); CREATE TABLE c (n int PRIMARY KEY, p int4 REFERENCES p)").unwrap();
    db.run("CREATE INDEX c_p ON c (p); INSERT INTO p VALUES (1), (2), (3000000000); INSERT INTO c VALUES (1, 1)")
        .unwrap();
    let (first, second) =
        (db.record_access("INSERT INTO c VALUES (2, 2)"), db.record_access("DELETE FROM p WHERE id = 3000000000"));
    assert!(!first.conflicts_with(&second));
    // This key is outside the `int4` range, so no row can reference it.
    db.run("DELETE FROM p WHERE id = 3000000000").unwrap();
    assert_eq!(db.run("DELETE FROM p WHERE id = 1").unwrap_err().state.as_str(), "23503");
}

#[test]
fn min_max_and_key_lists_read_only_the_needed_keys() {
    let mut db = Database::new();
    db.run("CREATE TABLE t (a int, b int, v varchar(9), PRIMARY KEY (a, b)); CREATE INDEX t_v ON t (v)").unwrap();
    db.run("INSERT INTO t SELECT g / 10, g % 10, 'v' || g FROM generate_series(0, 99) g").unwrap();
    db.run("INSERT INTO t VALUES (50, 1, NULL)").unwrap();
    let keys = |db: &Database, sql: &str| {
        let notes = db.record_access(sql);
        let read = notes.read.borrow();
        // Count only row and index keys (prefix 3), not catalog entries.
        let count = |(from, to): &(Vec<u8>, Vec<u8>)| {
            if from.first() != Some(&3) {
                return 0;
            }
            db.store.scan(from, to, Direction::Forward).unwrap().count()
        };
        read.iter().map(count).sum::<usize>()
    };
    for (sql, most) in [
        ("SELECT max(a) FROM t", 1),
        ("SELECT min(a) FROM t", 1),
        ("SELECT min(a), max(a) FROM t", 2),
        ("SELECT max(b) FROM t WHERE a = 3", 1),
        ("SELECT max(b) FROM t WHERE a = 3::int8 AND b < 7.5", 1),
        ("SELECT max(v) FROM t", 2),
        ("SELECT min(v) FROM t WHERE v > 'v5'", 2),
        ("SELECT max(a) FROM t WHERE a = 3 AND b < 0", 0),
        ("SELECT b FROM t WHERE a = 3 ORDER BY b DESC LIMIT 1", 1),
        ("SELECT b FROM t WHERE a = 3 OR a = 40 ORDER BY a LIMIT 1", 1),
        ("SELECT v FROM t WHERE a = 5 AND b = 1 OR a = 7 AND b = 2", 2),
        ("SELECT v FROM t WHERE a = 5 AND (b = 1 OR b = 7.0)", 2),
        ("SELECT v FROM t WHERE (a, b) > (9, 7)", 3),
        ("SELECT v FROM t WHERE v LIKE 'v1_'", 22),
        ("SELECT a FROM t WHERE v IS NULL", 2),
    ] {
        assert!(keys(&db, sql) <= most, "{sql}: {} keys\n{}", keys(&db, sql), db.explain(sql));
    }
}

/// Generates random conditions on several columns, only partly covered by any one index.
fn arbitrary_condition() -> impl Strategy<Value = String> {
    let constant = prop_oneof![
        (-1i32..6).prop_map(|n| n.to_string()),
        (-1i32..6).prop_map(|n| format!("{n}::int8")),
        (-3i32..12).prop_map(|n| format!("{}", f64::from(n) / 2.0)),
        (-3i32..12).prop_map(|n| format!("{}::float8", f64::from(n) / 2.0)),
        Just("NULL".to_string()),
    ];
    let column = prop_oneof![Just("a"), Just("b"), Just("c")];
    let op = prop::sample::select(OPERATORS.to_vec());
    let leaf = prop_oneof![
        (column.clone(), op, constant.clone()).prop_map(|(column, op, value)| format!("{column} {op} {value}")),
        (column.clone(), prop::collection::vec(constant.clone(), 1..4))
            .prop_map(|(column, list)| format!("{column} IN ({})", list.join(", "))),
        (constant.clone(), constant.clone()).prop_map(|(a, b)| format!("(a, b) > ({a}, {b})")),
        (constant.clone(), constant.clone()).prop_map(|(a, b)| format!("(b, a) <= ({a}, {b})")),
        (column.clone(), constant.clone(), constant).prop_map(|(column, a, b)| format!("{column} BETWEEN {a} AND {b}")),
        column.clone().prop_map(|column| format!("{column} IS NULL")),
        column.prop_map(|column| format!("{column} IS NOT NULL")),
        prop_oneof![Just("f"), Just("NOT f"), Just("f IS TRUE"), Just("f IS NOT FALSE")].prop_map(str::to_string),
        prop::sample::select(vec!["a%", "ab", "", "%", "a_%", "\\%%"]).prop_map(|like| format!("s LIKE '{like}'")),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 1..4).prop_map(|list| format!("({})", list.join(" AND "))),
            prop::collection::vec(inner, 1..4).prop_map(|list| format!("({})", list.join(" OR "))),
        ]
    })
}

fn database_with_many_indexes() -> Database {
    let mut db = Database::new();
    db.run("CREATE TABLE t (n int PRIMARY KEY, a int2, b int8, c numeric, f bool, s varchar(5))").unwrap();
    db.run("CREATE INDEX t_ab ON t (a, b); CREATE UNIQUE INDEX t_ba ON t (b, a, c); CREATE INDEX t_c ON t (c, f)")
        .unwrap();
    db.run("CREATE INDEX t_f ON t (f, a); CREATE INDEX t_s ON t (s, b)").unwrap();
    db.run(
        "INSERT INTO t SELECT g, nullif(g % 5, 4), nullif(g % 7, 6), nullif(g % 9, 8) / 2.0,
         CASE g % 3 WHEN 0 THEN true WHEN 1 THEN false END, (ARRAY['a', 'ab', 'abc', 'b', '%', '', NULL])[g % 7 + 1]
         FROM generate_series(1, 200) g ON CONFLICT DO NOTHING",
    )
    .unwrap();
    db
}

#[test]
fn multi_column_conditions_match_full_scan() {
    let db = RefCell::new(database_with_many_indexes());
    let config =
        ProptestConfig { cases: 600 / stride() as u32, failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |(condition in arbitrary_condition(), order in prop::sample::select(vec!["a", "b, a", "c DESC", "s", "f"]))| {
        let mut db = db.borrow_mut();
        let sql = format!("SELECT n FROM t WHERE {condition}");
        let expected = db.sorted_rows_with_optimizer("off", &sql);
        prop_assert_eq!(db.sorted_rows_with_optimizer("on", &sql), expected, "{}\n{}", &sql, db.explain(&sql));
        for sql in [
            format!("SELECT min(a), max(b), min(s), max(c) FROM t WHERE {condition}"),
            format!("SELECT max(n) FROM t WHERE {condition}"),
        ] {
            let expected = db.sorted_rows_with_optimizer("off", &sql);
            prop_assert_eq!(db.sorted_rows_with_optimizer("on", &sql), expected, "{}\n{}", &sql, db.explain(&sql));
        }
        // Select only the sort columns, so that ties can't make the ordered results differ.
        let columns = order.trim_end_matches(" DESC");
        for tail in ["", " LIMIT 3"] {
            let sql = format!("SELECT {columns} FROM t WHERE {condition} ORDER BY {order}{tail}");
            db.set_setting("optimizer", "off");
            let expected = db.run(&sql).unwrap();
            db.set_setting("optimizer", "on");
            prop_assert_eq!(db.run(&sql).unwrap(), expected, "{}\n{}", &sql, db.explain(&sql));
        }
    });
}

#[test]
fn a_scan_reads_only_the_partitions_that_can_match() {
    let mut db = Database::new();
    db.run(
        "CREATE TABLE t (day date, kind varchar(5), n int) PARTITION BY RANGE (day);
         CREATE TABLE past PARTITION OF t FOR VALUES FROM (MINVALUE) TO ('2020-01-01') PARTITION BY HASH (n);
         CREATE TABLE past0 PARTITION OF past FOR VALUES WITH (MODULUS 2, REMAINDER 0);
         CREATE TABLE past1 PARTITION OF past FOR VALUES WITH (MODULUS 2, REMAINDER 1);
         CREATE TABLE recent PARTITION OF t FOR VALUES FROM ('2020-01-01') TO ('2021-01-01') PARTITION BY LIST (kind);
         CREATE TABLE a PARTITION OF recent FOR VALUES IN ('a'); CREATE TABLE b PARTITION OF recent FOR VALUES IN ('b');
         CREATE TABLE rest PARTITION OF t DEFAULT; CREATE INDEX ON t (day)",
    )
    .unwrap();
    let rows = ["'1960-01-01', 'a', 1", "'1960-01-01', 'a', 3", "'2020-06-01', 'a'", "'2020-06-01', 'b'", "NULL"];
    let leaves = rows
        .map(|row| rockpool_sql::table_of_key(&db.record_access(&format!("INSERT INTO t VALUES ({row})")).written[0]));
    for (condition, expected) in [
        ("true", "+++++"),
        ("day < current_date", "++---"),
        ("day < '2020-01-01' AND n = 3::bigint", "-+---"),
        ("day >= '2020-01-01' AND kind > 'a'", "---++"),
        ("day IN ('2020-02-02', '2020-03-03') AND kind = 'a'", "--+--"),
        ("day IS NULL", "----+"),
    ] {
        let read = db.record_access(&format!("SELECT * FROM t WHERE {condition}")).read.take();
        let is_read = |leaf| read.iter().any(|(start, _)| rockpool_sql::table_of_key(start) == leaf);
        assert_eq!(
            String::from_iter(leaves.map(|leaf| if is_read(leaf) { '+' } else { '-' })),
            expected,
            "{condition}"
        );
    }
}

#[test]
fn a_new_partition_conflicts_with_writes_to_its_range() {
    let mut db = Database::new();
    db.run("CREATE TABLE t (n int) PARTITION BY LIST (n); CREATE TABLE rest PARTITION OF t DEFAULT; CREATE TABLE u (n int)").unwrap();
    let attach = db.record_access("ALTER TABLE t ATTACH PARTITION u FOR VALUES IN (1)");
    for sql in ["INSERT INTO t VALUES (1)", "INSERT INTO rest VALUES (1)", "INSERT INTO u VALUES (2)"] {
        let insert = db.record_access(sql);
        assert!(insert.depends_on(&attach) && attach.depends_on(&insert), "{sql}");
    }
}
