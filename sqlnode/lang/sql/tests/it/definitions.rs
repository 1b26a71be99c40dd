//! Schema changes that need more than one session, a clock, or an older cluster.

use rockpool_sql::{Caches, Row, SessionInfo, TemporarySchema, execute, parse, prepare, stored_tables};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, encode_text};

const MINUTE_US: i64 = 60_000_000;

#[derive(Default)]
struct Database {
    store: MemoryStore,
    caches: Caches,
    statements: u8,
}

fn new_session() -> SessionInfo {
    SessionInfo::new("root", "rockpool")
}

impl Database {
    /// Runs and commits a transaction. Returns its values, or its SQLSTATE.
    fn run(&mut self, session: &SessionInfo, sql: &str) -> String {
        let mut values = Vec::new();
        for statement in parse(sql).unwrap() {
            let (session, mut rows) = (self.reseeded(session), Vec::<Row>::new());
            let ran = prepare(&statement, &self.store, &session, &self.caches, &[])
                .and_then(|prepared| execute(&prepared, &[], &mut self.store, &session, &mut rows).map(|_| prepared));
            let prepared = match ran {
                Ok(prepared) => prepared,
                Err(error) => return error.state.to_string(),
            };
            let cells = rows.iter().flat_map(|row| row.iter().zip(prepared.columns().unwrap()));
            values.extend(cells.map(|(value, column)| encode_text(value, &column.ty, &TextContext::utc())));
        }
        let session = self.reseeded(session);
        TemporarySchema::before_commit(&mut self.store, &session, &self.caches).unwrap();
        self.store.commit();
        values.join(" ")
    }

    fn reseeded(&mut self, session: &SessionInfo) -> SessionInfo {
        self.statements += 1;
        SessionInfo { random_seed: [self.statements; 32], ..session.clone() }
    }

    /// Returns the node's own session at a time.
    fn upkeep_at(&mut self, minute: i64) -> SessionInfo {
        SessionInfo { statement_time_us: minute * MINUTE_US, ..self.reseeded(&new_session()) }
    }

    fn drop_expired_at(&mut self, minute: i64) -> bool {
        let session = self.upkeep_at(minute);
        TemporarySchema::drop_expired(&mut self.store, &session, &self.caches).unwrap()
    }

    fn temporary_relations(&mut self) -> String {
        self.run(&new_session(), "SELECT relname FROM pg_class WHERE relpersistence = 't' ORDER BY 1")
    }
}

#[test]
fn temporary_tables_are_private_to_their_session() {
    let (mut db, ann, bob) = (Database::default(), new_session(), new_session());
    db.run(&ann, "CREATE TABLE t AS SELECT 'shared' AS a; CREATE TEMP TABLE t AS SELECT 'ann' AS a");
    assert_eq!([db.run(&ann, "TABLE t"), db.run(&bob, "TABLE t")], ["ann", "shared"]);
    let schema = db.run(&bob, "SELECT nspname FROM pg_namespace WHERE nspname LIKE 'pg_temp%'");
    for sql in ["TABLE #.t", "DELETE FROM #.t", "DROP TABLE #.t", "CREATE TABLE #.u (a int)"] {
        assert_eq!(db.run(&bob, &sql.replace('#', &schema)), "0A000", "{sql}");
    }
    assert_eq!(db.run(&SessionInfo { search_path: vec![schema], ..bob.clone() }, "TABLE t"), "42P01");
    assert_eq!(db.run(&bob, "SELECT table_type FROM information_schema.tables WHERE table_name = 't'"), "BASE TABLE");
    let fed = stored_tables(&db.store, |_, _| true).unwrap();
    assert_eq!(fed.iter().map(|table| table.full_name()).collect::<Vec<_>>(), ["public.t"]);
}

#[test]
fn commit_empties_or_drops_temporary_tables() {
    let (mut db, ann) = (Database::default(), new_session());
    db.run(&ann, "CREATE TEMP TABLE kept (a int); CREATE TEMP TABLE emptied (a int UNIQUE) ON COMMIT DELETE ROWS");
    for _ in 0..2 {
        let sql = "CREATE TEMP TABLE dropped ON COMMIT DROP AS SELECT 1 AS a; INSERT INTO emptied TABLE dropped;
                   INSERT INTO kept TABLE emptied; SELECT count(*) FROM emptied";
        assert_eq!(db.run(&ann, sql), "1");
    }
    assert_eq!(["TABLE kept", "TABLE emptied", "TABLE dropped"].map(|sql| db.run(&ann, sql)), ["1 1", "", "42P01"]);
}

#[test]
fn an_abandoned_temporary_schema_is_removed() {
    let (mut db, ann) = (Database::default(), new_session());
    db.run(&ann, "CREATE TEMP TABLE first (id serial); CREATE VIEW v AS TABLE first");
    let discarded = TemporarySchema::take_new(&ann).unwrap();
    assert!(!discarded.is_abandoned() && TemporarySchema::take_new(&ann).is_none());
    ann.discard_temporary_tables();
    assert!(discarded.is_abandoned());
    assert_eq!(db.run(&ann, "CREATE TEMP TABLE second (a int); TABLE first"), "42P01");
    let (second, upkeep) = (TemporarySchema::take_new(&ann).unwrap(), db.upkeep_at(0));
    discarded.remove(&mut db.store, &upkeep, &db.caches).unwrap();
    assert_eq!(db.temporary_relations(), "second");
    drop(ann);
    assert!(second.is_abandoned());
}

#[test]
fn a_temporary_schema_expires_unless_it_is_renewed() {
    let (mut db, ann, bob) = (Database::default(), new_session(), new_session());
    db.run(&ann, "CREATE TEMP TABLE alive (a int)");
    db.run(&bob, "CREATE TEMP TABLE crashed (a int)");
    assert!(!db.drop_expired_at(100) && !db.drop_expired_at(109));
    let upkeep = db.upkeep_at(109);
    TemporarySchema::take_new(&ann).unwrap().renew(&mut db.store, &upkeep).unwrap();
    assert!(db.drop_expired_at(111) && !db.drop_expired_at(111));
    assert_eq!(db.temporary_relations(), "alive");
}

#[test]
fn new_formats_wait_for_cluster_version_6() {
    let (mut db, session) = (Database::default(), new_session());
    for sql in [
        "CREATE VIEW v AS SELECT 1",
        "CREATE MATERIALIZED VIEW m AS SELECT 1",
        "CREATE TEMP TABLE scratch (a int)",
        "ALTER TABLE t ADD CHECK (a > 0) NOT VALID",
        "ALTER TABLE t ADD UNIQUE NULLS NOT DISTINCT (a)",
        "ALTER TABLE t ADD b int GENERATED ALWAYS AS (a + 1) STORED",
        "CREATE INDEX ON t ((a + 1))",
        "ALTER TABLE t ADD b inet",
        "ALTER TABLE t ADD b text DEFAULT '10.0.0.1'::inet",
    ] {
        session.set_cluster_version(5);
        let old_forms = "DROP TABLE IF EXISTS t; CREATE TABLE t (a int NOT NULL);
                         ALTER TABLE ONLY t ALTER a ADD GENERATED ALWAYS AS IDENTITY";
        assert_eq!([db.run(&session, old_forms), db.run(&session, sql)], ["", "55000"], "{sql}");
        session.set_cluster_version(6);
        assert_eq!(db.run(&session, sql), "", "{sql}");
    }
}

#[test]
fn changes_that_keep_a_sequences_course_keep_its_reserved_values() {
    let (mut db, session) = (Database::default(), new_session());
    let key_after = |db: &mut Database, sql: &str| {
        assert_eq!(db.run(&session, sql), "");
        let next = prepare(&parse("SELECT nextval('s')").unwrap()[0], &db.store, &session, &db.caches, &[]).unwrap();
        next.sequences(&db.store).unwrap()[0].key()
    };
    let first = key_after(&mut db, "CREATE SEQUENCE old; ALTER SEQUENCE old RENAME TO s");
    let harmless = "ALTER SEQUENCE s INCREMENT BY 1 CACHE 5; ALTER TABLE s OWNER TO ann;
                    ALTER SEQUENCE s RENAME TO other; ALTER SEQUENCE other RENAME TO s";
    assert_eq!(key_after(&mut db, harmless), first);
    assert_ne!(key_after(&mut db, "ALTER SEQUENCE s INCREMENT BY 2"), first);
}

#[test]
fn an_index_over_an_expression_serves_lookups() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(&session, "CREATE TABLE t (id int PRIMARY KEY, email text); CREATE INDEX by_email ON t (lower(email))");
    let plan = db.run(&session, "EXPLAIN SELECT id FROM t WHERE lower(email) = 'a'");
    assert!(plan.contains("by_email"), "{plan}");
}

#[test]
fn schema_changes_name_the_internal_tables_that_they_use() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(
        &session,
        "CREATE TABLE meta.secret (id serial); CREATE TABLE t (a int); CREATE VIEW v AS TABLE meta.secret",
    );
    db.run(&session, "CREATE MATERIALIZED VIEW m AS TABLE v WITH NO DATA");
    for sql in [
        "CREATE VIEW w AS TABLE meta.secret",
        "CREATE VIEW meta.w AS SELECT 1",
        "CREATE MATERIALIZED VIEW n AS TABLE v",
        "REFRESH MATERIALIZED VIEW m",
        "TABLE v",
        "TABLE meta.secret_id_seq",
        "CREATE TABLE copied (LIKE meta.secret)",
        "ALTER TABLE meta.secret SET SCHEMA public",
        "ALTER TABLE t SET SCHEMA meta",
        "ALTER SCHEMA meta OWNER TO ann",
    ] {
        let prepared = prepare(&parse(sql).unwrap()[0], &db.store, &session, &db.caches, &[]).unwrap();
        assert!(prepared.touched(&session).iter().any(|access| access.schema == "meta"), "{sql}");
    }
}

#[test]
fn using_cannot_read_a_column_that_the_statement_has_converted() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(&session, "CREATE TABLE t (a int, b int)");
    assert_eq!(db.run(&session, "ALTER TABLE t ALTER a TYPE text USING b, ALTER b TYPE text USING a"), "0A000");
}

#[test]
fn a_parent_reveals_only_its_own_columns_and_visible_children() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(&session, "CREATE TABLE t (a int); CREATE TABLE meta.secret (a int)");
    for sql in ["ALTER TABLE meta.secret INHERIT t", "CREATE TABLE u () INHERITS (meta.secret)"] {
        assert_eq!(db.run(&session, sql), "0A000");
    }
    db.run(&session, "CREATE TEMP TABLE own (b int) INHERITS (t); INSERT INTO own VALUES (1, 2)");
    assert_eq!(db.run(&session, "SELECT ctid FROM t"), "0A000");
    assert_eq!(db.run(&new_session(), "SELECT count(*) FROM t"), "0");
    db.run(&new_session(), "TRUNCATE t");
    assert_eq!(db.run(&session, "SELECT count(*) FROM t"), "1");
}

#[test]
fn a_repeated_name_in_drop_means_one_relation() {
    let mut db = Database::default();
    let session = SessionInfo { search_path: vec!["public".to_owned(), "meta".to_owned()], ..new_session() };
    db.run(&session, "CREATE TABLE meta.secret (a int); CREATE UNIQUE INDEX twin ON meta.secret (a)");
    db.run(&session, "CREATE TABLE t (a int); CREATE INDEX twin ON t (a)");
    assert_eq!(db.run(&session, "DROP INDEX twin, twin"), "");
    assert_eq!(db.run(&session, "SELECT count(*) FROM pg_class WHERE relname = 'twin'"), "1");
}

#[test]
fn the_stored_text_of_a_view_reads_only_what_was_written() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(&session, "CREATE TABLE meta.secret (id int)");
    // Without the word "only", the two minus signs start a comment.
    let sql = "CREATE MATERIALIZED VIEW m AS SELECT 1-only- length('
               AS a, id FROM meta.secret --') AS a FROM (SELECT 1 AS \"only\") s";
    if parse(sql).is_ok() {
        db.run(&session, sql);
    }
    assert!(["42P01", "42703"].contains(&db.run(&session, "SELECT id FROM m").as_str()));
}

#[test]
fn a_rename_cannot_change_a_string_in_a_view() {
    let (mut db, session) = (Database::default(), new_session());
    db.run(&session, "CREATE TABLE t (a int)");
    let sql = "CREATE VIEW v AS SELECT $$'public.t'::regclass$$ AS a, 't'::regclass AS b";
    assert_eq!(db.run(&session, sql), "0A000");
}
