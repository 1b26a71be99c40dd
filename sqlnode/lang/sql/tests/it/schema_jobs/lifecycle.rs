//! How a job starts, shows its progress, meets other schema changes, and ends.

use rockpool_sql::{JobRunner, JobStep, SchemaChangeMode, SqlError, SqlState, is_table_busy};

use super::database::{Database, ONLINE};

const SETUP: &str = "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(1, 100);
    CREATE TABLE t (id int PRIMARY KEY, a int, b text); INSERT INTO t SELECT n, n, n FROM generate_series(1, 100) n";
const JOBS: &str = "SELECT table_name, command, state, rows_done, sqlstate FROM rockpool_schema_jobs()";

#[test]
fn failure_reports_the_error_of_the_transactional_change_and_leaves_nothing() {
    for change in [
        "CREATE UNIQUE INDEX ON t (a)",
        "ALTER TABLE t ADD COLUMN s serial, ADD CHECK (id < 100)",
        "ALTER TABLE t ALTER b SET NOT NULL, DROP COLUMN a",
        "ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES p ON DELETE CASCADE",
        "ALTER TABLE t ALTER a TYPE int USING 1 / (id - 100)",
        "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a)",
    ] {
        let setup = format!("{SETUP}; UPDATE t SET a = 1, b = NULL WHERE id = 100; DELETE FROM p WHERE id = 100");
        let (mut database, mut eager) = (Database::new(ONLINE, &setup), Database::new(SchemaChangeMode::Eager, &setup));
        let runner = database.start(change);
        let (error, expected) = (database.finish(runner).unwrap_err(), eager.run(change).unwrap_err());
        assert_eq!((error.state, &error.message, &error.detail), (expected.state, &expected.message, &expected.detail));
        database.reclaim();
        assert_eq!(
            (database.definitions(), database.index_keys()),
            (eager.definitions(), eager.index_keys()),
            "{change}"
        );
        assert!(database.query(JOBS).ends_with(expected.state.as_str()));
    }
}

#[test]
fn progress_is_visible_and_the_result_is_not_until_the_job_ends() {
    let mut database = Database::new(ONLINE, SETUP);
    let before = database.definitions();
    let mut runner = database.start("CREATE INDEX i ON t (a)");
    database.advance(&mut runner);
    assert_eq!(database.query(JOBS), "public.t|CREATE INDEX|running|16|NULL");
    let progress = "SELECT relid = 't'::regclass, tuples_done FROM pg_stat_progress_create_index";
    assert_eq!(database.query(progress), "t|16");
    assert_eq!((database.definitions(), database.reclaim()), (before, 0));
    assert_eq!(database.query("SELECT count(*) FROM t WHERE a > 0"), "100");

    database.finish(JobRunner::new(runner.job(), 7)).unwrap();
    assert_eq!(database.advance(&mut runner), Some(Ok(())));
    assert_eq!(database.query(JOBS), "public.t|CREATE INDEX|succeeded|100|NULL");
    assert_eq!(database.query(progress), "");
}

#[test]
fn a_second_runner_only_watches_while_the_first_makes_progress() {
    let mut database = Database::new(ONLINE, SETUP);
    let mut first = database.start("CREATE INDEX ON t (a)");
    let mut second = JobRunner::new(first.job(), 7);
    for _ in 0..3 {
        (0..10).for_each(|_| assert!(matches!(database.step(&mut second).0, JobStep::Wait(_))));
        database.advance(&mut first);
    }
    // Faults of the watcher's own node leave the job alone.
    second.handle_error(SqlError::new(SqlState::DISK_FULL, "full"));
    assert!(matches!(database.step(&mut second).0, JobStep::Wait(_)));
    assert_eq!(database.finish(first), Ok(()));
}

#[test]
fn cancel_undoes_the_job_and_defeats_a_batch_in_flight() {
    let mut database = Database::new(ONLINE, SETUP);
    let before = (database.definitions(), database.index_keys());
    let mut runner = database.start("ALTER TABLE t ALTER a TYPE text, ADD COLUMN s serial");
    database.advance(&mut runner);
    let (_, in_flight) = database.step(&mut runner.clone());
    let cancelled = SqlError::new(SqlState::QUERY_CANCELED, "cancelled");
    runner.cancel(cancelled.clone());
    assert_eq!(database.finish(runner), Err(cancelled));
    assert!(database.commit(in_flight).is_err());
    assert_eq!(database.reclaim(), 1);
    assert_eq!((database.definitions(), database.index_keys()), before);
}

#[test]
fn other_schema_changes_wait_except_dropping_the_table() {
    let mut database = Database::new(ONLINE, &format!("{SETUP}; CREATE SEQUENCE q"));
    let mut runner = database.start("ALTER TABLE t ADD COLUMN n int DEFAULT nextval('q'), ADD COLUMN s serial");
    database.advance(&mut runner);
    for sql in [
        "CREATE INDEX ON t (a)",
        "ALTER TABLE t RENAME TO u",
        "ALTER INDEX t_pkey RENAME TO k",
        "TRUNCATE t",
        "DROP SEQUENCE q",
        "CREATE TABLE c (id int REFERENCES t)",
    ] {
        assert!(is_table_busy(&database.run(sql).unwrap_err()), "{sql}");
    }
    database.query("DROP TABLE t, p; DROP SEQUENCE q");
    assert_eq!(database.finish(runner).unwrap_err().state, SqlState::UNDEFINED_TABLE);
    database.reclaim();
    assert_eq!((database.definitions(), database.index_keys()), (String::new(), vec![]));
}

#[test]
fn a_name_taken_during_the_job_fails_it() {
    let mut database = Database::new(ONLINE, SETUP);
    let runner = database.start("CREATE INDEX i ON t (a)");
    database.query("CREATE TABLE i (id int REFERENCES t)");
    assert_eq!(database.finish(runner).unwrap_err().state, SqlState::DUPLICATE_TABLE);
}

#[test]
fn a_foreign_key_cascades_only_once_it_is_validated() {
    let mut database = Database::new(ONLINE, SETUP);
    let runner = database.start("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES p ON DELETE CASCADE");
    assert_eq!(database.sqlstate("DELETE FROM p WHERE id = 1"), "23503");
    database.finish(runner).unwrap();
    assert_eq!(database.query("DELETE FROM p WHERE id = 1; SELECT count(*) FROM t"), "99");
}

#[test]
fn conversions_use_the_settings_of_the_statement_that_started_the_job() {
    let setup = "CREATE TABLE t (id serial PRIMARY KEY, at timestamp); INSERT INTO t (at) VALUES ('2020-01-01 12:00')";
    let mut database = Database::new(ONLINE, setup);
    database.session.settings.insert("timezone".to_owned(), "Asia/Tokyo".to_owned());
    let runner =
        database.start("ALTER TABLE t ALTER at TYPE timestamptz, ADD n int GENERATED ALWAYS AS IDENTITY (START 50)");
    database.session.settings.clear();
    assert_eq!(database.query("INSERT INTO t (at) VALUES ('2020-01-01 12:00'); SELECT lastval()"), "2");
    database.finish(runner).unwrap();
    assert_eq!(database.query("SELECT DISTINCT at FROM t"), "2020-01-01 03:00:00+00");
    assert_eq!(database.query("INSERT INTO t (at) VALUES (NULL) RETURNING n"), "52");
    database.query("DROP TABLE t");
    assert_eq!(database.definitions(), "");
}

#[test]
fn small_tables_and_changes_that_no_job_can_make_stay_in_the_transaction() {
    for (mode, change) in [
        (SchemaChangeMode::for_statement(true, false), "CREATE INDEX ON t (a)"),
        (SchemaChangeMode::for_statement(false, true), "CREATE INDEX ON t (a)"),
        (ONLINE, "ALTER TABLE t ADD UNIQUE (a) DEFERRABLE"),
        (ONLINE, "ALTER TABLE t ADD COLUMN s serial REFERENCES p"),
    ] {
        let (mut database, mut eager) = (Database::new(mode, SETUP), Database::new(SchemaChangeMode::Eager, SETUP));
        database.query(change);
        eager.query(change);
        assert_eq!(database.query(JOBS), "", "{change}");
        assert_eq!(
            (database.definitions(), database.index_keys()),
            (eager.definitions(), eager.index_keys()),
            "{change}"
        );
    }
}

#[test]
fn work_is_linear_and_each_batch_is_bounded() {
    const ROWS: usize = 3_000;
    let setup = format!(
        "CREATE TABLE t (id int, b text); INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, {ROWS}) n"
    );
    let mut database = Database::new(SchemaChangeMode::for_statement(true, false), &setup);
    let (mut runner, mut scanned) = (database.start("ALTER TABLE t ADD PRIMARY KEY (id)"), 0);
    while let (JobStep::Commit, batch) = database.step(&mut runner) {
        assert!(batch.writes.len() < 2_200, "a batch writes about 1 MiB");
        scanned += batch.scanned.get();
        runner.handle_commit(database.commit(batch));
    }
    assert!((ROWS..ROWS * 11 / 10).contains(&scanned), "{scanned}");
    assert_eq!(database.query("SELECT count(*) FROM t WHERE id > 0"), ROWS.to_string());
}

#[test]
fn only_the_latest_ended_jobs_are_listed() {
    let mut database = Database::new(ONLINE, "CREATE TABLE t (a int)");
    (0..80).for_each(|_| drop(database.query("ALTER TABLE t ALTER a TYPE int")));
    assert_eq!(database.query("SELECT count(*) FROM rockpool_schema_jobs()"), "65");
}
