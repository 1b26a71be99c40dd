//! User-defined types where a recorded answer cannot show it: wire formats, stale statements, refusals and limits.

use std::sync::Arc;

use rockpool_sql::{
    Caches, Prepared, Row, SessionInfo, SqlError, Type, Value, execute, parse, prepare, stored_tables, undecoded_param,
};
use rockpool_stores::MemoryStore;
use rockpool_types::codec::{KeyOrder, decode_key, encode_key};
use rockpool_types::{EnumLabels, TextContext, decode_binary, encode_binary, encode_text};

struct Database {
    store: MemoryStore,
    caches: Caches,
    session: SessionInfo,
}

impl Database {
    fn new() -> Database {
        let mut db = Database {
            store: MemoryStore::new(),
            caches: Caches::new(),
            session: SessionInfo::new("root", "rockpool"),
        };
        let types = "CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TYPE pair AS (a int, b text); \
                     CREATE DOMAIN positive int NOT NULL CHECK (VALUE > 0); CREATE TABLE t (m mood, p pair)";
        assert_eq!(db.run(types), "");
        db
    }

    fn prepare(&self, sql: &str, hints: &[Option<Type>]) -> Result<Arc<Prepared>, SqlError> {
        prepare(&parse(sql)?[0], &self.store, &self.session, &self.caches, hints)
    }

    fn values(&mut self, prepared: &Prepared, params: &[Value]) -> Result<Row, SqlError> {
        self.session.random_seed[0] += 1;
        let mut rows = Vec::<Row>::new();
        execute(prepared, params, &mut self.store, &self.session, &mut rows).map(|_| rows.concat())
    }

    /// Returns the values, which must be of built-in types, or the SQLSTATE.
    fn execute(&mut self, prepared: &Prepared, params: &[Value]) -> String {
        let print = |values: Row| values.iter().map(|it| encode_text(it, &Type::Text, &TextContext::utc())).collect();
        self.values(prepared, params).map_or_else(|error| error.state.to_string(), print)
    }

    fn run(&mut self, sql: &str) -> String {
        sql.split(';')
            .map(|sql| self.prepare(sql, &[]).map_or_else(|error| error.state.to_string(), |it| self.execute(&it, &[])))
            .collect()
    }
}

#[test]
fn binary_formats_are_those_of_postgresql_and_keys_round_trip() {
    let mut db = Database::new();
    for (literal, expected) in [
        ("'ok'::mood", "6f6b"),
        ("'(1,)'::pair", "0000000200000017000000040000000100000019ffffffff"),
        ("'(1.5,)'::numrange", "100000000c000200000000000100011388"),
        ("'empty'::tsrange", "01"),
        (
            "'{(,1),[2,3]}'::int4multirange",
            "0000000200000009080000000400000001000000110200000004000000020000000400000004",
        ),
    ] {
        let prepared = db.prepare(&format!("SELECT {literal}"), &[]).unwrap();
        let (value, ty) = (db.values(&prepared, &[]).unwrap().remove(0), &prepared.columns().unwrap()[0].ty);
        let (mut bytes, mut key) = (Vec::new(), Vec::new());
        encode_binary(&value, ty, &mut bytes);
        assert_eq!(encode_text(&Value::bytes(&bytes), &Type::Bytea, &TextContext::utc())[2..], *expected);
        assert_eq!(decode_binary(&bytes, ty).unwrap(), value);
        assert!((0..bytes.len()).all(|length| decode_binary(&bytes[..length], ty).is_err()), "{literal}");
        encode_key(&value, KeyOrder::ASCENDING, &mut key).unwrap();
        assert_eq!(decode_key(&mut &key[..], ty, KeyOrder::ASCENDING).unwrap(), value);
    }
}

#[test]
fn a_prepared_statement_takes_the_present_labels() {
    let mut db = Database::new();
    let insert = db.prepare("INSERT INTO t VALUES ($1, ROW($2, 'x')) RETURNING m::text", &[]).unwrap();
    assert_eq!(insert.params().iter().map(Type::to_string).collect::<Vec<_>>(), ["mood", "integer"]);
    db.run("ALTER TYPE mood ADD VALUE 'glad'; ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'");
    for (label, expected) in [("glad", "glad"), ("fine", "fine"), ("ok", "22P02")] {
        assert_eq!(db.execute(&insert, &[undecoded_param(label.as_bytes(), true), Value::Null]), expected);
    }
}

#[test]
fn parameters_are_checked_against_their_domains() {
    let mut db = Database::new();
    let oid = db.run("SELECT 'positive[]'::regtype::int").parse().unwrap();
    let declared = db.prepare("SELECT $1::text", &[Some(Type::unresolved_oid(oid))]).unwrap();
    for (text, expected) in [("{1}", "{1}"), ("{1,0}", "23514"), ("{NULL}", "23502")] {
        assert_eq!(db.execute(&declared, &[undecoded_param(text.as_bytes(), false)]), expected);
    }
    let inferred = db.prepare("SELECT $1::positive", &[]).unwrap();
    assert_eq!(inferred.columns().unwrap()[0].ty, Type::Int4);
    assert!(!inferred.is_short());
    assert_eq!(db.execute(&inferred, &[Value::Null]), "23502");
    db.run("ALTER DOMAIN positive ADD CHECK (VALUE > 1)");
    assert_eq!(db.execute(&inferred, &[Value::Int4(1)]), "23514");
    assert_eq!(db.prepare("SELECT $1", &[Some(Type::unresolved_oid(99_999))]).unwrap_err().state.as_str(), "42704");
}

#[test]
fn there_is_always_a_short_key_between_two_labels() {
    let places: [fn(usize) -> usize; 5] =
        [|_| 0, |_| 1, |count| count - 1, |count| count, |count| count * 7_919 % 1_009 % count];
    for place in places {
        let mut keys = vec![EnumLabels::key_between(None, None)];
        for count in 1..1_000 {
            let at = place(count);
            keys.insert(
                at,
                EnumLabels::key_between(keys[..at].last().map(Vec::as_slice), keys.get(at).map(Vec::as_slice)),
            );
        }
        assert!(keys.is_sorted_by(|a, b| a < b && a.len() < 32));
    }
}

#[test]
fn the_change_feed_starts_a_table_again_if_its_values_read_differently() {
    let mut db = Database::new();
    let table = |db: &Database| stored_tables(&db.store, |_, _| true).unwrap().remove(0);
    for (change, continues) in [
        ("mood ADD VALUE 'meh' BEFORE 'ok'", true),
        ("mood RENAME VALUE 'ok' TO 'fine'", false),
        ("pair RENAME ATTRIBUTE a TO z", true),
        ("pair ADD ATTRIBUTE c int", false),
    ] {
        let before = table(&db);
        assert_eq!(db.run(&format!("ALTER TYPE {change}")), "");
        assert_eq!(table(&db).continues(&before), continues, "{change}");
    }
}

#[test]
fn changes_that_would_corrupt_values_or_views_are_refused() {
    for (sql, expected) in [
        ("ALTER TYPE pair DROP ATTRIBUTE a", "0A000"),
        ("CREATE TABLE u (a t[]); ALTER TABLE t DROP m", "0A000"),
        ("DROP TABLE t; CREATE DOMAIN d pair CHECK ((VALUE).b > ''); ALTER TYPE pair DROP ATTRIBUTE a", "0A000"),
        ("CREATE VIEW v AS SELECT (p).a FROM t; ALTER TYPE pair RENAME ATTRIBUTE a TO z", "0A000"),
        ("CREATE VIEW v AS SELECT m = 'ok' FROM t; ALTER TYPE mood RENAME VALUE 'ok' TO 'z'", "0A000"),
        ("CREATE VIEW v AS SELECT m = 'ok' FROM t; ALTER TYPE mood RENAME VALUE 'sad' TO 'z'", ""),
        ("CREATE POLICY p ON t USING ((SELECT m = 'ok')); ALTER TYPE mood RENAME VALUE 'ok' TO 'z'", "0A000"),
        (
            "ALTER TABLE t DROP p; CREATE POLICY p ON t USING ((NULL::pair).b > ''); ALTER TYPE pair DROP ATTRIBUTE a",
            "0A000",
        ),
        ("CREATE TEMP TABLE brief (a int); CREATE TABLE u (a brief)", "0A000"),
        ("CREATE TABLE meta.own (a int); CREATE TABLE u (a meta.own)", "42704"),
        ("CREATE TYPE r AS RANGE (subtype = int)", "0A000"),
    ] {
        assert_eq!(Database::new().run(sql), expected, "{sql}");
    }
}

#[test]
fn nesting_is_limited_from_both_ends() {
    let mut db = Database::new();
    db.run("CREATE TYPE n1 AS ()");
    let wrap = |level: usize| format!("CREATE TYPE n{} AS (a n{level}, b n{level}[])", level + 1);
    (1..12).for_each(|level| assert_eq!(db.run(&wrap(level)), ""));
    assert_eq!(db.run("CREATE TABLE deepest (a n12)"), "");
    assert_eq!(db.run(&wrap(12)), "54000");
    assert_eq!(db.run("ALTER TYPE n1 ADD ATTRIBUTE m mood"), "54000");
}

#[test]
fn stored_types_need_cluster_version_7() {
    let mut db = Database::new();
    db.session.set_cluster_version(6);
    for sql in [
        "CREATE DOMAIN d int",
        "CREATE TABLE u (a int4range[])",
        "CREATE TABLE u (a t)",
        "CREATE TABLE u (a int CHECK (int4range(1, 5) @> a))",
        "CREATE TABLE u (a int, b bool GENERATED ALWAYS AS (int4range(1, 5) @> a) STORED)",
        "CREATE VIEW v AS SELECT NULL::t::text AS a",
    ] {
        assert_eq!(db.run(sql), "55000", "{sql}");
    }
    assert_eq!(db.run("SELECT int4range(1, 5)::text"), "[1,5)");
}

#[test]
fn a_view_shows_the_present_name_of_a_type_that_is_a_keyword_of_the_parser() {
    let sql = "CREATE DOMAIN string text; CREATE VIEW v AS SELECT CAST(1::string AS string) AS string; \
               ALTER DOMAIN string RENAME TO s; SELECT pg_get_viewdef('v')";
    assert_eq!(Database::new().run(sql), " SELECT CAST(1::s AS s) AS string;");
}
