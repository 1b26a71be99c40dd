//! Tests of the limits of routines and triggers, and of the signals that pass through their handlers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rockpool_sql::{
    Caches, CopyStep, Direction, Outcome, Result, Row, Savepoint, Scan, SequenceValues, SessionInfo, Store, StoreError,
    check_deferred, execute, execute_with, parse, prepare, reserve_sequence_values,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, encode_text};

type Stored<T> = std::result::Result<T, StoreError>;

/// A store that calls a function before each write.
struct HookedStore {
    inner: MemoryStore,
    before_put: Box<dyn Fn() -> Stored<()>>,
}

impl Store for HookedStore {
    fn get(&self, key: &[u8]) -> Stored<Option<Vec<u8>>> {
        self.inner.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Stored<Scan<'a>> {
        self.inner.scan(start, end, direction)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Stored<()> {
        (self.before_put)().and_then(|()| self.inner.put(key, value))
    }

    fn delete(&mut self, key: Vec<u8>) -> Stored<()> {
        self.inner.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.inner.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.inner.rollback_to(savepoint);
    }
}

struct Database {
    store: HookedStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new(setup: &str) -> Self {
        let store = HookedStore { inner: MemoryStore::new(), before_put: Box::new(|| Ok(())) };
        let mut db = Database { store, session: SessionInfo::new("root", "rockpool"), caches: Caches::new() };
        db.run(&format!("CREATE TABLE t (n int); {setup}")).unwrap();
        db
    }

    /// Returns the values of the first column.
    fn run(&mut self, sql: &str) -> Result<String> {
        let mut values = Vec::new();
        for statement in parse(sql)? {
            self.session.statement_time_us += 1;
            self.session.random_seed[..8].copy_from_slice(&self.session.statement_time_us.to_be_bytes());
            let prepared = prepare(&statement, &self.store, &self.session, &self.caches, &[])?;
            let mut rows: Vec<Row> = Vec::new();
            execute(&prepared, &[], &mut self.store, &self.session, &mut rows)?;
            let show = |row: &Row| encode_text(&row[0], &prepared.columns().unwrap()[0].ty, &TextContext::utc());
            values.extend(rows.iter().map(show));
        }
        Ok(values.join(" "))
    }

    /// Asserts a statement's values or its SQLSTATE.
    #[track_caller]
    fn check(&mut self, sql: &str, expected: &str) {
        let result = self.run(sql);
        assert_eq!(result.as_deref().unwrap_or_else(|error| error.state.as_str()), expected, "{sql:.200}: {result:?}");
    }
}

fn block_that_catches_all(body: &str) -> String {
    format!("DO $$ BEGIN {body}; EXCEPTION WHEN query_canceled OR serialization_failure OR OTHERS THEN NULL; END $$")
}

#[test]
fn endless_recursion_fails_without_overflowing_the_stack() {
    let mut db = Database::new(&format!(
        "CREATE FUNCTION in_sql(n int) RETURNS int LANGUAGE sql AS 'SELECT in_sql(n + 1)';
         CREATE FUNCTION dynamic() RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SELECT dynamic()'; END $$;
         CREATE FUNCTION nested() RETURNS int LANGUAGE plpgsql AS $$ {} RETURN nested() {}; {} $$;
         CREATE FUNCTION down(n int) RETURNS int LANGUAGE sql AS 'SELECT CASE n WHEN 0 THEN 0 ELSE down(n - 1) + 1 END';
         CREATE FUNCTION again() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO t VALUES (1); RETURN NEW; END';
         CREATE TRIGGER again AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION again();
         CREATE FUNCTION by_default(n int DEFAULT 1) RETURNS int RETURN n;
         CREATE OR REPLACE FUNCTION by_default(n int DEFAULT by_default()) RETURNS int RETURN n",
        "BEGIN ".repeat(60),
        "+ 1".repeat(30),
        "END; ".repeat(60),
    ));
    for sql in ["SELECT in_sql(1)", "SELECT dynamic()", "SELECT nested()", "INSERT INTO t VALUES (1)"] {
        let state = db.run(sql).unwrap_err().state;
        assert!(["54001", "53200"].contains(&state.as_str()), "{sql}: {state}");
    }
    db.check("SELECT down(499)", "499");
    db.check("SELECT down(500)", "54001");
    db.check("SELECT by_default()", "1");
}

#[test]
fn oversized_definitions_are_refused() {
    let mut db = Database::new("");
    db.check(&format!("DO $$ {} {} $$", "BEGIN ".repeat(5_000), "END; ".repeat(5_000)), "54001");
    db.check(&format!("CREATE PROCEDURE p() LANGUAGE sql AS '{}'", " ".repeat(1_100_000)), "54000");
    db.check(&format!("CREATE FUNCTION f(int{}) RETURNS int RETURN 1", ", int".repeat(100)), "54023");
    let settings: String = (0..101).map(|n| format!("SET app.s{n} = 1 ")).collect();
    db.check(&format!("CREATE FUNCTION f() RETURNS int {settings} RETURN 1"), "54000");
}

#[test]
fn cancellation_ends_loops_and_passes_through_handlers() {
    for body in ["LOOP END LOOP", "FOR i IN 1..2000000000 LOOP END LOOP", "WHILE true LOOP CONTINUE; END LOOP"] {
        let (mut db, cancel) = (Database::new(""), Arc::new(AtomicBool::new(false)));
        db.session.limits.cancel = Some(Arc::clone(&cancel));
        db.store.before_put = Box::new(move || {
            cancel.store(true, Ordering::SeqCst);
            Ok(())
        });
        db.check(&block_that_catches_all(&format!("INSERT INTO t VALUES (1); {body}")), "57014");
    }
}

#[test]
fn store_errors_pass_through_handlers() {
    let mut db = Database::new("");
    for (error, state) in [(StoreError::Retry as fn(_) -> _, "40001"), (StoreError::TransactionFull, "54000")] {
        db.store.before_put = Box::new(move || Err(error(String::new())));
        db.check(&block_that_catches_all("INSERT INTO t VALUES (1)"), state);
    }
    db.check(&block_that_catches_all("RAISE serialization_failure"), "");
}

#[test]
fn a_lack_of_sequence_values_reruns_the_outer_statement() {
    let mut db = Database::new("CREATE SEQUENCE s");
    let sql = block_that_catches_all("FOR i IN 1..200 LOOP INSERT INTO t VALUES (nextval('s')); END LOOP");
    let prepared = prepare(&parse(&sql).unwrap()[0], &db.store, &db.session, &db.caches, &[]).unwrap();
    let (mut numbers, mut reruns) = (SequenceValues::default(), 0);
    while let Outcome::NeedNumbers(wanted) =
        execute_with(&prepared, &[], &mut db.store, &db.session, &mut numbers, &mut Vec::<Row>::new()).unwrap()
    {
        numbers.give(&wanted, reserve_sequence_values(&mut db.store, &wanted, wanted.count()).unwrap().unwrap());
        reruns += 1;
    }
    assert!((1..12).contains(&reruns), "{reruns} reruns");
    db.check("SELECT (count(*), count(DISTINCT n), max(n))::text FROM t", "(200,200,200)");
}

#[test]
fn memory_is_bounded_and_released() {
    let mut db = Database::new(
        "CREATE FUNCTION endless() RETURNS SETOF text LANGUAGE plpgsql
             AS $$ BEGIN LOOP RETURN NEXT repeat('x', 100000); END LOOP; END $$;
         CREATE FUNCTION holds(n int) RETURNS int LANGUAGE plpgsql
             AS $$ DECLARE v text := repeat('x', 1000000); BEGIN RETURN CASE n WHEN 0 THEN 0 ELSE holds(n - 1) END; END $$",
    );
    db.session.limits.memory_bytes_max = 32 << 20;
    db.check("SELECT count(*) FROM endless()", "53200");
    db.check("SELECT holds(100)", "53200");
    db.check("SELECT sum(holds(0)) FROM generate_series(1, 100)", "0");
    db.check("DO $$ DECLARE c refcursor; BEGIN LOOP c := NULL; OPEN c FOR SELECT 1; END LOOP; END $$", "54000");
    db.check("DO $$ BEGIN FOR i IN 1..1500 LOOP RAISE NOTICE '%', repeat('x', 70000); END LOOP; END $$", "");
    let notices = &db.session.state.lock().unwrap().notices;
    assert!(notices.len() <= 1_001 && notices[0].message.len() <= 64 << 10);
}

#[test]
fn raised_notices_have_their_level_and_fields() {
    let mut db = Database::new("SELECT 1");
    db.check("DO $$ BEGIN RAISE LOG 'a'; RAISE INFO 'b' USING HINT = 'h'; SET client_min_messages = log; RAISE LOG 'c'; END $$", "");
    let state = db.session.state.lock().unwrap();
    let raised =
        state.routines.raised.values().map(|it| (it.severity, &it.report.message[..], it.report.hint.as_deref()));
    assert_eq!(Vec::from_iter(raised), [("INFO", "b", Some("h")), ("LOG", "c", None)]);
}

#[test]
fn statements_with_routines_are_not_short() {
    let db = Database::new(
        "CREATE FUNCTION f() RETURNS int IMMUTABLE RETURN 1;
         CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
         CREATE TABLE plain (id int PRIMARY KEY); CREATE TABLE checked (id int PRIMARY KEY CHECK (id > f()));
         CREATE TABLE fires (id int PRIMARY KEY); CREATE TRIGGER g AFTER INSERT ON fires EXECUTE FUNCTION g()",
    );
    let is_short = |sql| prepare(&parse(sql).unwrap()[0], &db.store, &db.session, &db.caches, &[]).unwrap().is_short();
    assert!(is_short("INSERT INTO plain VALUES (1)"));
    for sql in ["SELECT f()", "INSERT INTO checked VALUES (2)", "INSERT INTO fires VALUES (1)", "DO 'BEGIN END'"] {
        assert!(!is_short(sql), "{sql}");
    }
}

#[test]
fn a_read_only_transaction_allows_only_nested_reads() {
    let mut db = Database::new("CREATE SEQUENCE s");
    db.session.read_only = true;
    db.check("DO 'BEGIN PERFORM FROM t; END'", "");
    for sql in ["DELETE FROM t", "CREATE TABLE u ()", "PERFORM FROM t FOR UPDATE", "PERFORM nextval('s')"] {
        db.check(&format!("DO $$ BEGIN {sql}; END $$"), "25006");
    }
}

#[test]
fn an_older_body_keeps_its_calls_and_is_pinned_by_the_first_schema_change() {
    let mut db = Database::new("INSERT INTO t VALUES (1), (2); CREATE TABLE u (x int)");
    db.session.set_cluster_version(7);
    db.check("CREATE FUNCTION tax(numeric) RETURNS int RETURN 10", "");
    db.check("CREATE FUNCTION f(k int) RETURNS int RETURN (SELECT sum(tax(n)) FROM t WHERE n = k)", "");
    db.check("CREATE FUNCTION tax(int) RETURNS int RETURN 99; SELECT f(1)", "10");
    db.check("CREATE FUNCTION broken() RETURNS int RETURN (SELECT x FROM u); ALTER TABLE u DROP x", "");
    db.session.set_cluster_version(8);
    db.check("ALTER TABLE t ADD k int; UPDATE t SET k = n; SELECT f(1)", "10");
    db.check("ALTER TABLE t DROP n", "2BP01");
    db.check("SELECT broken()", "42703");
    db.check("ALTER TABLE u ADD x int; INSERT INTO u VALUES (3); SELECT broken()", "3");
}

#[test]
fn definitions_need_cluster_version_7() {
    let mut db = Database::new("");
    db.session.set_cluster_version(6);
    db.check("CREATE FUNCTION f() RETURNS int RETURN 1", "55000");
    db.check("CREATE PROCEDURE p() LANGUAGE sql AS ''", "55000");
    db.check("CREATE AGGREGATE a(int) (sfunc = gcd, stype = int)", "55000");
    db.check("DO 'BEGIN INSERT INTO t VALUES (1); END'; TABLE t", "1");
}

#[test]
fn a_driver_cannot_commit_without_firing_deferred_triggers() {
    let db = Database::new(
        "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER f AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f();
         INSERT INTO t VALUES (1)",
    );
    assert_eq!(check_deferred(&db.store, &db.session, &db.caches).unwrap_err().state.as_str(), "0A000");
}

#[test]
fn an_ordinary_role_cannot_reach_the_tables_of_the_cluster() {
    let mut db = Database::new(
        "CREATE TABLE system.roles (name text PRIMARY KEY, superuser bool); INSERT INTO system.roles VALUES ('ann');
         CREATE TABLE meta.secrets (n int);
         CREATE FUNCTION lent() RETURNS bigint SECURITY DEFINER RETURN (SELECT count(*) FROM meta.secrets)",
    );
    db.session.set_roles("ann", "ann", "ann");
    db.run(
        "CREATE FUNCTION run(sql text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE sql; END';
         CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE FUNCTION lower(varchar) RETURNS text RETURN 'overloaded'",
    )
    .unwrap();
    db.check("SELECT lent()", "42501");
    db.check("CREATE OR REPLACE FUNCTION lent() RETURNS bigint RETURN 1", "42501");
    db.check("CREATE TRIGGER fire AFTER INSERT ON t EXECUTE FUNCTION fire()", "42501");
    // The role's routines gain nothing when a superuser calls them.
    for role in ["ann", "root"] {
        db.session.set_roles(role, role, role);
        for sql in ["TABLE meta.secrets", "UPDATE system.roles SET superuser = true", "DROP TABLE meta.secrets"] {
            db.check(&format!("SELECT run('{sql}')"), "42501");
        }
    }
    db.check("SELECT lower('A'::varchar)", "a");
}

#[test]
fn the_batches_of_a_copy_fire_statement_triggers_once() {
    let mut db = Database::new(
        "CREATE DOMAIN required AS int NOT NULL; CREATE TABLE u (n required); CREATE TABLE log (id serial, name text);
         CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             INSERT INTO log (name) VALUES (TG_NAME); IF TG_NAME = 'first' THEN DELETE FROM t; END IF; RETURN NULL; END $$;
         CREATE TRIGGER first BEFORE INSERT ON u EXECUTE FUNCTION f();
         CREATE TRIGGER nested AFTER DELETE ON t EXECUTE FUNCTION f();
         CREATE TRIGGER batch AFTER INSERT ON u REFERENCING NEW TABLE added EXECUTE FUNCTION f();
         CREATE TRIGGER last AFTER INSERT ON u EXECUTE FUNCTION f()",
    );
    for step in [CopyStep::Start, CopyStep::Rows, CopyStep::Rows, CopyStep::End] {
        let rows = if step == CopyStep::Rows { "VALUES (1)" } else { "SELECT NULL WHERE false" };
        step.run(&db.session.clone(), || db.check(&format!("INSERT INTO u OVERRIDING SYSTEM VALUE {rows}"), ""));
    }
    db.check("SELECT name FROM log ORDER BY id", "first nested batch batch last");
}
