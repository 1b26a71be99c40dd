//! Nested statements in the engine's transactions: conflicts, savepoints and spilled writes.

use crate::database::Database;

const SETUP: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE log (id int PRIMARY KEY);
    CREATE TABLE plain (id int PRIMARY KEY); CREATE TABLE rates (n int); INSERT INTO rates VALUES (1);
    CREATE FUNCTION rate() RETURNS int STABLE LANGUAGE sql AS 'TABLE rates';
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO log VALUES (NEW.id); PERFORM rate() / (NEW.id % 2); RETURN NEW;
        EXCEPTION WHEN division_by_zero THEN RETURN NEW; END $$;
    CREATE TRIGGER note BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION note()";

#[test]
fn a_transaction_conflicts_with_changes_to_what_its_routines_used() {
    const REPLACE: &str = "CREATE OR REPLACE FUNCTION rate() RETURNS int RETURN 2";
    for (running, concurrent, commits) in [
        ("INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (3)", true),
        ("INSERT INTO t VALUES (1)", "UPDATE rates SET n = 2", false),
        // The read counts although its block was rolled back.
        ("INSERT INTO t VALUES (2)", "UPDATE rates SET n = 2", false),
        ("INSERT INTO t VALUES (1)", "ALTER TABLE log ADD n int", false),
        ("INSERT INTO t VALUES (1)", REPLACE, false),
        ("INSERT INTO plain VALUES (1)", REPLACE, true),
        ("INSERT INTO plain VALUES (1)", "CREATE TRIGGER note AFTER INSERT ON plain EXECUTE FUNCTION note()", false),
    ] {
        let mut db = Database::new(SETUP);
        let mut store = db.begin();
        db.run_in(&mut store, running).unwrap();
        db.run(concurrent);
        assert_eq!(db.commit(store), commits, "{running}; {concurrent}");
    }
}

#[test]
fn savepoints_and_statement_snapshots_hold_when_writes_spill() {
    let mut db = Database::new(SETUP);
    db.can_spill = true;
    let mut store = db.begin();
    let sql = "INSERT INTO t SELECT g, 1 FROM generate_series(1, 2000) g;
        CREATE FUNCTION change_next(i int) RETURNS int LANGUAGE sql
            AS 'UPDATE t SET n = 5 WHERE id = 2001 - i; INSERT INTO t VALUES (i + 2000, 0); SELECT 0';
        SELECT sum(n + change_next(id)) FROM t; SELECT sum(n) FROM t; SELECT count(*) FROM log";
    let values: Vec<_> = db.run_in(&mut store, sql).unwrap().iter().filter_map(|row| row[0].as_i64()).collect();
    assert_eq!(values, [2_000, 10_000, 2_000]);
}
