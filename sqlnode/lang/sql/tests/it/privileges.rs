//! Access control where scripts cannot reach: kept plans, the past, error details and cluster versions.

use std::sync::Arc;

use rockpool_sql::{
    Caches, DatabaseInfo, Direction, JobStep, Prepared, Result, RoleChange, Row, SchemaChangeMode, SessionInfo, Store,
    execute, parse, prepare, set_schema_change_mode, take_started_job, use_privileges_of,
};
use rockpool_stores::MemoryStore;

const DENIED: &str = "42501";

struct Database {
    store: MemoryStore,
    caches: Caches,
    statements: u8,
}

fn session(role: &str) -> SessionInfo {
    let mut session = SessionInfo::new(role, "rockpool");
    session.set_roles(role, role, role);
    session
}

fn state<T>(result: Result<T>) -> String {
    result.err().map(|error| error.state.to_string()).unwrap_or_default()
}

impl Database {
    fn new(sql: &str) -> Self {
        let mut db = Database { store: MemoryStore::new(), caches: Caches::new(), statements: 0 };
        db.root("CREATE TABLE system.roles (name text PRIMARY KEY, superuser bool); INSERT INTO system.roles VALUES ('ann'), ('bob');
             CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n > 0), secret text);
             INSERT INTO t VALUES (1, 1, 'first'), (2, 2, 'second')");
        db.root(sql);
        db
    }

    fn prepare(&self, session: &SessionInfo, sql: &str) -> Arc<Prepared> {
        prepare(&parse(sql).unwrap()[0], &self.store, session, &self.caches, &[]).unwrap()
    }

    fn execute(&mut self, session: &SessionInfo, prepared: &Prepared) -> Result<Vec<Row>> {
        self.statements += 1;
        let (session, mut rows) = (SessionInfo { random_seed: [self.statements; 32], ..session.clone() }, Vec::new());
        execute(prepared, &[], &mut self.store, &session, &mut rows).map(|_| rows)
    }

    fn run(&mut self, session: &SessionInfo, sql: &str) -> Result<Vec<Row>> {
        self.execute(session, &self.prepare(session, sql))
    }

    fn root(&mut self, sql: &str) {
        for statement in parse(sql).unwrap() {
            self.run(&session("root"), statement.text()).unwrap();
        }
    }

    fn snapshot(&self) -> Database {
        let mut store = MemoryStore::new();
        for (key, value) in self.store.scan(&[], &[u8::MAX], Direction::Forward).unwrap().flatten() {
            store.put(key, value).unwrap();
        }
        Database { store, caches: self.caches.clone(), statements: 0 }
    }
}

#[test]
fn a_kept_plan_follows_revocations_policies_and_its_user() {
    let (mut db, ann) = (Database::new("GRANT SELECT ON t TO ann"), session("ann"));
    let own = db.prepare(&ann, "TABLE t");
    db.root("CREATE POLICY p ON t USING (id = 1); ALTER TABLE t ENABLE ROW LEVEL SECURITY");
    let of_root = db.prepare(&session("root"), "TABLE t");
    for plan in [&own, &of_root] {
        assert_eq!(db.execute(&ann, plan).unwrap().len(), 1);
    }
    db.root("REVOKE SELECT ON t FROM ann");
    assert_eq!(state(db.execute(&ann, &own)), DENIED);
}

#[test]
fn the_past_is_read_with_the_privileges_of_the_present() {
    const VIEW: &str = "CREATE VIEW v AS TABLE t; GRANT SELECT ON v TO ann";
    const READER: &str = "CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM t'";
    let definer = format!("{READER} SECURITY DEFINER; REVOKE ALL ON t FROM ann");
    for (before, since, query, expected) in [
        ("GRANT SELECT ON t TO ann", "REVOKE SELECT ON t FROM ann", "TABLE t", DENIED),
        ("REVOKE SELECT ON t FROM ann", "GRANT SELECT ON t TO ann", "TABLE t", ""),
        ("", "GRANT SELECT (id) ON t TO ann", "SELECT secret FROM t", DENIED),
        ("", "REVOKE ALL ON t FROM PUBLIC; DROP TABLE t", "TABLE t", DENIED),
        ("", "GRANT SELECT ON t TO bob; DROP TABLE t", "TABLE t", ""),
        ("GRANT SELECT ON t TO ann", "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "TABLE t", "0A000"),
        (VIEW, "CREATE TABLE other ()", "TABLE v", ""),
        (VIEW, "CREATE OR REPLACE VIEW v AS SELECT * FROM t WHERE id = 1", "TABLE v", DENIED),
        (READER, "REVOKE SELECT ON t FROM ann", "SELECT f()", DENIED),
        (READER, "REVOKE EXECUTE ON FUNCTION f FROM PUBLIC", "SELECT f()", DENIED),
        (&definer, "ALTER FUNCTION f() SECURITY INVOKER", "SELECT f()", "0A000"),
    ] {
        let (mut present, ann) = (Database::new(before), session("ann"));
        let mut past = present.snapshot();
        present.root(since);
        use_privileges_of(Some(&present.store), &ann, &present.caches).unwrap();
        assert_eq!(state(past.run(&ann, query)), expected, "{since}");
    }
}

#[test]
fn an_error_shows_only_values_that_the_role_may_read() {
    let mut db = Database::new("GRANT UPDATE (n) ON t TO ann; GRANT SELECT, UPDATE ON t TO bob");
    for (role, is_shown) in [("ann", false), ("bob", true)] {
        let error = db.run(&session(role), "UPDATE t SET n = 0").unwrap_err();
        assert_eq!(error.detail.as_ref().unwrap().contains("first"), is_shown, "{role}");
    }
}

#[test]
fn a_lookup_by_key_stays_short_under_a_simple_policy() {
    let db = Database::new("CREATE POLICY p ON t USING (n = 1); ALTER TABLE t ENABLE ROW LEVEL SECURITY");
    assert!(db.prepare(&session("ann"), "SELECT n FROM t WHERE id = 2").is_short());
}

#[test]
fn connecting_needs_a_privilege() {
    let db =
        Database::new("REVOKE CONNECT ON DATABASE rockpool FROM PUBLIC; GRANT CONNECT ON DATABASE rockpool TO bob");
    let answers =
        ["ann", "bob", "root"].map(|role| state(DatabaseInfo::for_session(&session(role), &db.store, &db.caches)));
    assert_eq!(answers, [DENIED, "", ""]);
}

#[test]
fn nothing_is_stored_that_an_older_node_would_ignore() {
    let (mut db, root) = (Database::new(""), session("root"));
    root.set_cluster_version(6);
    for sql in [
        "GRANT SELECT ON t TO ann",
        "REVOKE ALL ON t FROM PUBLIC",
        "GRANT ann TO bob",
        "CREATE POLICY p ON t USING (true)",
        "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC",
        "REVOKE pg_open_access FROM PUBLIC",
        "CREATE VIEW v WITH (security_barrier) AS TABLE t",
        "CREATE VIEW v WITH (security_invoker) AS TABLE t",
    ] {
        assert_eq!(state(db.run(&root, sql)), "55000", "{sql}");
    }
    for sql in ["CREATE VIEW v WITH (security_barrier = off) AS TABLE t", "DROP POLICY IF EXISTS p ON t"] {
        assert_eq!(state(db.run(&root, sql)), "", "{sql}");
    }
}

const PEEK: &str = "CREATE FUNCTION peek() RETURNS text STABLE LANGUAGE sql AS 'SELECT max(secret) FROM t';
                    REVOKE ALL ON t FROM PUBLIC; CREATE TABLE own (a int PRIMARY KEY); INSERT INTO own VALUES (1)";

#[test]
fn a_schema_job_has_no_more_privileges_than_its_starter_or_the_owner() {
    for (starter, owner, expected) in [("ann", "root", DENIED), ("root", "ann", DENIED), ("root", "root", "")] {
        let mut db = Database::new(&format!("{PEEK}; ALTER TABLE own OWNER TO {owner}"));
        let (starter, node) = (session(starter), SessionInfo::new("root", "rockpool"));
        set_schema_change_mode(&starter, SchemaChangeMode::Online { rows_min: 0 });
        db.run(&starter, "ALTER TABLE own ADD CHECK (peek() <> a::text)").unwrap();
        let mut runner = take_started_job(&starter).unwrap();
        let outcome = (0..100).find_map(|_| match runner.step(&mut db.store, &node, &db.caches) {
            JobStep::Ended(outcome) => Some(outcome),
            _ => None,
        });
        assert_eq!(state(outcome.unwrap()), expected);
    }
}

#[test]
fn open_access_does_not_lend_the_owner_to_a_planted_check() {
    let (mut db, ann) = (Database::new(PEEK), session("ann"));
    db.root("CREATE TABLE child (a int REFERENCES own ON UPDATE CASCADE); INSERT INTO child VALUES (1)");
    db.run(&ann, "ALTER TABLE child ADD CONSTRAINT c CHECK (peek() <> a::text) NOT VALID").unwrap();
    for sql in ["ALTER TABLE child VALIDATE CONSTRAINT c", "UPDATE own SET a = 2"] {
        assert_eq!(state(db.run(&ann, sql)), DENIED, "{sql}");
    }
}

#[test]
fn giving_a_table_away_does_not_lend_its_new_owner() {
    let trigger = "CREATE TRIGGER p BEFORE UPDATE ON child FOR EACH ROW EXECUTE FUNCTION fired()";
    for planted in [trigger, "ALTER TABLE child ADD CHECK (checked()) NOT VALID"] {
        for (owner, caller) in [("root", "ann"), ("root", "eve"), ("bob", "ann"), ("bob", "eve")] {
            let (mut db, ann) = (Database::new(PEEK), session("ann"));
            db.root("INSERT INTO system.roles VALUES ('eve'); GRANT SELECT ON t TO bob; GRANT ALL ON own TO eve");
            for sql in [
                "CREATE FUNCTION fired() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM peek(); RETURN NEW; END'",
                "CREATE FUNCTION checked() RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN peek() IS NOT NULL; END'",
                "CREATE TABLE child (a int REFERENCES own ON UPDATE CASCADE)",
                "INSERT INTO child VALUES (1)",
                planted,
                &format!("ALTER TABLE child ENABLE ROW LEVEL SECURITY, OWNER TO {owner}"),
            ] {
                db.run(&ann, sql).unwrap();
            }
            let error = db.run(&session(caller), "UPDATE own SET a = 2").unwrap_err();
            assert_eq!(error.message, "permission denied for table t", "{planted}, {owner}, {caller}");
        }
    }
}

#[test]
fn open_access_runs_the_triggers_of_an_action_as_any_owner_but_a_superuser() {
    for (owner, expected) in [("bob", "bob"), ("root", "ann")] {
        let mut db = Database::new(&format!(
            "CREATE TABLE child (a int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1);
             CREATE FUNCTION who() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE '%', current_user; END $$;
             CREATE TRIGGER p BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION who();
             ALTER TABLE child OWNER TO {owner}"
        ));
        assert_eq!(db.run(&session("ann"), "DELETE FROM t").unwrap_err().message, expected);
    }
}

#[test]
fn a_caller_with_open_access_lends_nothing_to_the_code_of_a_table() {
    let mut wrong = Vec::new();
    for (query, expected) in [
        ("max(secret) FROM t", DENIED),
        ("hidden()", DENIED),
        ("max(a) FROM secured", DENIED),
        ("max(a) FROM own", ""),
        ("offered()", ""),
    ] {
        let mut db = Database::new(&format!(
            "CREATE TABLE own (a int PRIMARY KEY); INSERT INTO own VALUES (1); CREATE TABLE secured AS TABLE own;
             ALTER TABLE secured ENABLE ROW LEVEL SECURITY, OWNER TO bob; GRANT SELECT ON own, secured TO ann;
             CREATE FUNCTION offered() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT max(secret) FROM t';
             CREATE FUNCTION hidden() RETURNS int LANGUAGE sql AS 'SELECT 1'; REVOKE ALL ON FUNCTION hidden FROM PUBLIC;
             ALTER FUNCTION offered OWNER TO bob; ALTER FUNCTION hidden OWNER TO bob;
             CREATE FUNCTION f(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM {query}; RETURN true; END';
             CREATE TABLE child (a int REFERENCES own ON UPDATE CASCADE CHECK (f(a))); INSERT INTO child VALUES (1);
             CREATE MATERIALIZED VIEW m AS SELECT f(1);
             ALTER TABLE child OWNER TO ann; ALTER MATERIALIZED VIEW m OWNER TO ann; ALTER FUNCTION f OWNER TO ann"
        ));
        for sql in ["UPDATE own SET a = 2", "CREATE INDEX ON child (f(a))", "REFRESH MATERIALIZED VIEW m"] {
            let found = state(db.run(&session("bob"), sql));
            wrong.extend((found != expected).then_some((query, sql, found)));
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn a_refresh_by_open_access_reads_only_what_the_owner_may() {
    let mut db = Database::new("CREATE MATERIALIZED VIEW m AS TABLE t; ALTER MATERIALIZED VIEW m OWNER TO ann");
    for (change, expected) in [("GRANT SELECT ON t TO ann", ""), ("REVOKE SELECT ON t FROM ann", DENIED)] {
        db.root(change);
        assert_eq!(state(db.run(&session("bob"), "REFRESH MATERIALIZED VIEW m")), expected);
    }
}

#[test]
fn a_default_that_an_action_evaluates_is_limited_by_its_owner() {
    for (default, statement) in [
        ("nextval('s')", "NULL"),
        ("f()", "PERFORM nextval('s')"),
        ("f()", "DROP SEQUENCE s"),
        ("f()", "ALTER ROLE bob PASSWORD 'x'"),
    ] {
        let mut db = Database::new(&format!(
            "CREATE SEQUENCE s; CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN 1; END $$;
             CREATE TABLE child (a int DEFAULT {default} REFERENCES t ON DELETE SET DEFAULT); INSERT INTO child VALUES (2);
             ALTER TABLE child OWNER TO ann; GRANT REFERENCES ON t TO ann"
        ));
        assert_eq!(state(db.run(&session("bob"), "DELETE FROM t WHERE id = 2")), DENIED, "{default}, {statement}");
    }
}

#[test]
fn a_role_option_that_older_nodes_would_ignore_is_refused() {
    let (db, root) = (Database::new(""), session("root"));
    for (version, options, expected) in [
        (6, "NOINHERIT", "55000"),
        (6, "IN ROLE ann", "55000"),
        (6, "NOCREATEDB VALID UNTIL 'infinity'", ""),
        (7, "VALID UNTIL '2031-01-01'", "55000"),
        (8, "VALID UNTIL '2031-01-01'", ""),
    ] {
        root.set_cluster_version(version);
        let statement = &parse(&format!("CREATE ROLE eve {options}")).unwrap()[0];
        assert_eq!(state(RoleChange::check(statement, &db.store, &root, &db.caches)), expected, "{options}");
    }
}

#[test]
fn an_unreadable_role_is_an_error() {
    let mut db = Database::new("");
    let pairs = db.store.scan(&[], &[u8::MAX], Direction::Forward).unwrap();
    let keys = Vec::from_iter(pairs.flatten().map(|(key, _)| key).filter(|key| key.windows(3).any(|it| it == b"bob")));
    keys.into_iter().for_each(|key| db.store.put(key, vec![u8::MAX]).unwrap());
    for sql in ["TABLE pg_roles", "SELECT relowner FROM pg_class", "SELECT pg_has_role('bob', 'member')"] {
        assert_eq!(state(db.run(&session("root"), sql)), "XX001", "{sql}");
    }
}
