//! GIN indexes find the same rows as a full scan after every kind of write, and the search types keep their limits.

use rockpool_sql::{
    Caches, JobStep, Row, SchemaChangeMode, SessionInfo, execute, parse, prepare, set_schema_change_mode,
    take_started_job,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, Type, decode_binary, decode_text, encode_binary, encode_text};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, a int[], j jsonb, body text)";
const ROWS: &str = "INSERT INTO t SELECT n, (ARRAY[n % 2, n % 7, nullif(n % 50, 3)])[1 : n % 4],
    jsonb_build_object('k' || n % 3, n % 5, 'o', jsonb_build_array('s' || n % 4, jsonb_build_object('n', n % 6))),
    concat('w', n % 11, ' crabs w', n % 13, ' ', repeat('x', 70), n % 2) FROM generate_series(1, 150) n";
const INDEXES: [&str; 2] = [
    "CREATE INDEX ON t USING gin (a, j, to_tsvector('english', body))",
    "CREATE INDEX ON t USING gin (j jsonb_path_ops); CREATE INDEX ON t USING gin (a, j) WHERE id % 9 > 0;
     CREATE INDEX ON t USING gist (to_tsvector('english', body))",
];
const CONDITIONS: &[&str] = &[
    "a @> '{1,47}'",
    "a @> '{}'",
    "a <@ '{0,2}'",
    "'{5,6,NULL}' && a",
    "a = '{}'",
    "a = '{1,3,NULL}'",
    "j @> '{\"k1\": 2.0}'",
    "j @> '{\"o\": [{}]}'",
    "j ? 'k2' AND a @> '{1}'",
    "j ?| '{k0,s1}'",
    "j ?& '{k0,o}' OR a @> '{4}'",
    "j @? '$.o ? (@.n == 3 || @ == \"s0\")'",
    "j @@ '$.**.n == 2 && $.o.size() == 2'",
    "j @@ '!($.k0 == 1)'",
    "to_tsvector('english', body) @@ to_tsquery('w1:* & !w2')",
    "to_tsvector('english', body) @@ 'w3 <-> crab | w5'",
    "to_tsvector('english', body) @@ '!w3 | w5'",
    "to_tsvector('english', body) @@ (repeat('x', 68) || ':*')::tsquery",
];
const WRITES: [&str; 5] = [
    "UPDATE t SET a = a || 5, j = j || '{\"k1\": 2}', body = body || ' w5' WHERE id % 5 = 0",
    "DELETE FROM t WHERE a @> '{6}'",
    "UPDATE t SET id = id + 1000 WHERE id % 8 = 0",
    "INSERT INTO t VALUES (1, '{4}'), (500, NULL) ON CONFLICT (id) DO UPDATE SET a = excluded.a, j = NULL",
    "MERGE INTO t USING generate_series(20, 30) n ON id = n WHEN MATCHED THEN UPDATE SET a = '{}'",
];

struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new() -> Self {
        Database { store: MemoryStore::new(), session: SessionInfo::new("root", "rockpool"), caches: Caches::new() }
    }

    /// Returns the first column's values, or the SQLSTATE.
    fn try_run(&mut self, sql: &str) -> Result<String, String> {
        let mut rows = Vec::<Row>::new();
        for statement in parse(sql).unwrap() {
            self.session.random_seed[0] = self.session.random_seed[0].wrapping_add(1);
            prepare(&statement, &self.store, &self.session, &self.caches, &[])
                .and_then(|prepared| execute(&prepared, &[], &mut self.store, &self.session, &mut rows))
                .map_err(|error| error.state.to_string())?;
        }
        self.store.commit();
        Ok(rows.iter().map(|row| encode_text(&row[0], &Type::Text, &TextContext::utc())).collect::<Vec<_>>().join(" "))
    }

    fn run(&mut self, sql: &str) -> String {
        self.try_run(sql).unwrap_or_else(|state| panic!("{state}: {sql}"))
    }

    fn check_searches(&mut self) {
        for condition in CONDITIONS {
            let indexed = format!("SELECT id FROM t WHERE id % 9 > 0 AND ({condition}) ORDER BY id");
            let scanned = format!("SELECT id FROM t WHERE id % 9 > 0 AND ({condition})::int = 1 ORDER BY id");
            let plan = self.run(&format!("EXPLAIN {indexed}"));
            assert!(plan.contains("Inverted Scan"), "{plan}");
            let expected = self.run(&scanned);
            assert!(!expected.is_empty() && self.run(&indexed) == expected, "{condition}: {expected}");
        }
    }
}

#[test]
fn searches_agree_with_full_scans_after_writes() {
    let partitioned = format!(
        "{TABLE} PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (40) TO (90);
         CREATE TABLE other PARTITION OF t DEFAULT"
    );
    for steps in [[TABLE, INDEXES[0], ROWS], [TABLE, ROWS, INDEXES[1]], [&partitioned, INDEXES[0], ROWS]] {
        let mut db = Database::new();
        db.run(&steps.join(";"));
        db.check_searches();
        db.run(&WRITES.join(";"));
        db.check_searches();
    }
}

#[test]
fn an_online_build_includes_concurrent_writes() {
    for (online, before) in [("a, j", "to_tsvector('english', body)"), ("a, to_tsvector('english', body)", "j")] {
        let mut db = Database::new();
        db.run(&format!("{TABLE}; {ROWS}; CREATE INDEX ON t USING gin ({before})"));
        set_schema_change_mode(&db.session, SchemaChangeMode::Online { rows_min: 0 });
        db.run(&format!("CREATE INDEX ON t USING gin ({online})"));
        let mut job = take_started_job(&db.session).unwrap();
        for write in WRITES.iter().cycle() {
            db.run(write);
            if let JobStep::Ended(outcome) = job.step(&mut db.store, &db.session, &db.caches) {
                outcome.unwrap();
                break;
            }
        }
        db.check_searches();
    }
}

#[test]
fn only_rows_with_all_terms_are_read() {
    let mut db = Database::new();
    db.run(&[TABLE, INDEXES[0], ROWS].join(";"));
    // The division fails for any other row.
    let only_47 = "SELECT id FROM t WHERE 1 / (id % 100 = 47)::int = 1 AND a @> '{1,47}'";
    assert_eq!(db.run(only_47), "47 147");
    let joined = "EXPLAIN SELECT id FROM t, to_tsquery('w1') q WHERE q @@ to_tsvector('english', body)";
    assert!(db.run(joined).contains("Inverted Scan"));
}

#[test]
fn stored_uses_wait_for_cluster_version_7() {
    for sql in [
        "CREATE INDEX ON t USING gin (a)",
        "ALTER TABLE t ADD v tsvector",
        "ALTER TABLE t ADD c text COLLATE \"de-x-icu\"",
        "CREATE COLLATION bytes FROM \"C\"",
        "ALTER TABLE t ADD p jsonpath[]",
        "ALTER TABLE t ADD r int4range",
        "ALTER TABLE t ADD CHECK (j @? '$.a')",
        "CREATE INDEX ON t (normalize(body))",
        "ALTER TABLE t ADD n text GENERATED ALWAYS AS (normalize(body)) STORED",
    ] {
        for (version, expected) in [(6, Some("55000")), (7, None)] {
            let mut db = Database::new();
            db.session.set_cluster_version(version);
            assert_eq!(db.try_run(&format!("{TABLE}; {sql}")).err().as_deref(), expected, "{sql}");
        }
    }
}

#[test]
fn paths_and_queries_are_bounded() {
    let mut db = Database::new();
    for (value, deepest) in [
        ("'1' @? ('$' || repeat('?(exists(@', #) || repeat('))', #))::jsonpath", 63),
        ("'1' @? (repeat('(', #) || '1' || repeat(')', #))::jsonpath", 127),
        ("'1' @? ('1' || repeat('+1', #))::jsonpath::text::jsonpath", 126),
        ("'a:1'::tsvector @@ ('a' || repeat('<0>a', #))::tsquery::text::tsquery", 999),
        ("querytree(ts_rewrite((repeat('!', #) || 'a')::tsquery, 'a'::tsquery, 'b')) = 'T'", 999),
    ] {
        let mut at_depth = |depth: usize| db.try_run(&format!("SELECT {}", value.replace('#', &depth.to_string())));
        assert_eq!([at_depth(deepest), at_depth(20_000)], [Ok("t".to_owned()), Err("54001".to_owned())], "{value}");
    }
    let copies =
        "SELECT jsonb_path_query_array(to_jsonb(repeat('x', 1000000)), ('$' || repeat('[0,0]', 10))::jsonpath)";
    assert_eq!(db.try_run(copies), Err("54000".to_owned()));
    assert_eq!(db.run("SELECT length(to_tsvector('simple', repeat('a_', 50000) || repeat('<!--', 50000)))"), "1");
}

#[test]
fn binary_formats_are_those_of_postgresql() {
    let context = TextContext::utc();
    for (ty, text, hex) in [
        (Type::Tsvector, "a:1A,2 bc", "0000000261000002c00100026263000000"),
        (Type::Tsquery, "!a:*B <2> b | c", "000000060203010000630002040002010000620002010104016100"),
        (Type::Jsonpath, "($ + 1)", "012824202b203129"),
    ] {
        let (value, mut bytes) = (decode_text(text, &ty, &context).unwrap(), Vec::new());
        encode_binary(&value, &ty, &mut bytes);
        assert_eq!(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), hex);
        assert_eq!(decode_binary(&bytes, &ty).unwrap(), value);
        assert!((0..bytes.len()).all(|length| decode_binary(&bytes[..length], &ty).is_err()));
    }
}
