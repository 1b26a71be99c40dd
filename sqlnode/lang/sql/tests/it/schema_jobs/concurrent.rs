//! Jobs under concurrent writes and kills, compared with the same change made in one transaction after those writes.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rockpool_sql::{JobRunner, JobStep, SchemaChangeMode};

use super::database::{Database, ONLINE, Transaction};

const ROWS: u32 = 60;

fn setup(key: &str) -> String {
    format!(
        "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(0, 200);
         CREATE TABLE t (id int {key}, a int, b text); CREATE INDEX by_b ON t (b);
         INSERT INTO t SELECT n, n, 'b' || n % 7 FROM generate_series(1, {ROWS}) n"
    )
}

fn random_write(rng: &mut ChaCha8Rng) -> String {
    let (id, other, value) = (rng.next_u32() % (ROWS + 20), rng.next_u32() % 200, rng.next_u32() % 210);
    match rng.next_u32() % 16 {
        0..3 => format!("INSERT INTO t (id, a, b) VALUES ({other}, {value}, 'new')"),
        3..6 => format!("DELETE FROM t WHERE id = {id}"),
        6..9 => format!("UPDATE t SET a = {value} WHERE id = {id}"),
        9..11 => format!("UPDATE t SET id = {other} WHERE id = {id}"),
        11 => format!("UPDATE t SET b = 'b{}' WHERE id BETWEEN {id} AND {id} + 3", value % 9),
        12 => format!("UPDATE t SET a = NULL WHERE id = {id}"),
        13 => format!("DELETE FROM p WHERE id = {value}"),
        14 => format!("DELETE FROM t WHERE id = {id}; INSERT INTO t (id, a, b) VALUES ({id}, {value}, 'again')"),
        _ => format!("UPDATE t SET a = a + 1000 WHERE id = {id}; UPDATE t SET a = a - 1000 WHERE id = {id}"),
    }
}

/// Runs `change` with two runners that are killed at random, among overlapping writes. Returns whether the job
/// succeeded, and the database after the same writes and outcome without a job.
fn interleave(database: &mut Database, setup: &str, change: &str, seed: u64) -> (bool, Database) {
    let mut reference = Database::new(SchemaChangeMode::Eager, setup);
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // This write is planned before the job starts, and must not commit after it.
    let (mut early, early_sql) = (database.begin(), "UPDATE t SET a = 199 WHERE id = 1".to_owned());
    database.execute(&mut early, &early_sql).unwrap();
    let mut writers = vec![(early, early_sql)];
    let first = database.start(change);
    let job = first.job();
    let mut runners: [(JobRunner, Option<Transaction>); 2] = [(first, None), (JobRunner::new(job, 1), None)];
    let mut outcome = None;
    for _ in 0..10_000 {
        let (runner, pending) = &mut runners[usize::from(rng.next_u32() % 3 == 0)];
        match rng.next_u32() % 40 {
            0 => (*runner, *pending) = (JobRunner::new(job, rng.next_u64()), None),
            1..10 => {
                let (mut transaction, sql) = (database.begin(), random_write(&mut rng));
                match database.execute(&mut transaction, &sql) {
                    Ok(_) => writers.push((transaction, sql)),
                    Err(error) => assert!(error.state.as_str().starts_with("23"), "{change}, {sql}: {error}"),
                }
            }
            10..22 if !writers.is_empty() => {
                let (transaction, sql) = writers.swap_remove(rng.next_u32() as usize % writers.len());
                if database.commit(transaction).is_ok() {
                    reference.query(&sql);
                }
            }
            _ => match pending.take() {
                Some(transaction) => {
                    runner.handle_commit(database.commit(transaction));
                    if database.query("SELECT state FROM rockpool_schema_jobs()") != "running" {
                        outcome = Some(database.finish(JobRunner::new(job, 0)));
                        break;
                    }
                }
                None => *pending = Some(database.step(runner)).filter(|it| it.0 == JobStep::Commit).map(|it| it.1),
            },
        }
    }
    // Only a foreign key concerns the parent table.
    writers.retain(|(_, sql)| change.contains("REFERENCES p") || !sql.contains("FROM p"));
    for (transaction, sql) in writers.into_iter().filter(|(transaction, _)| !transaction.writes.is_empty()) {
        assert!(database.commit(transaction).is_err(), "{sql} committed across the end of {change}");
    }
    match outcome.expect("the job ends") {
        Ok(()) => (reference.run(change).map(|_| true).unwrap_or_else(|error| panic!("{change}: {error}")), reference),
        Err(error) => {
            assert!(error.state.as_str().starts_with("23"), "{change}: {error}");
            (false, reference)
        }
    }
}

/// Checks each change under several seeds. With `same_keys`, the stored keys must equal the reference's. Otherwise, as
/// they depend on generated values, their numbers must, and `check` must return the same.
fn compare(key: &str, changes: &[&str], same_keys: bool, check: &str) {
    for change in changes {
        let mut successes = 0;
        for seed in 0..8 {
            let mut database = Database::new(ONLINE, &setup(key));
            let (succeeded, mut reference) = interleave(&mut database, &setup(key), change, seed);
            database.reclaim();
            let context = format!("{change}, seed {seed}");
            assert_eq!(database.definitions(), reference.definitions(), "{context}");
            let (keys, expected) = (database.index_keys(), reference.index_keys());
            assert!(keys.iter().map(Vec::len).eq(expected.iter().map(Vec::len)), "{context}");
            assert!(keys == expected || !(same_keys && succeeded), "{context}");
            let check = if succeeded { check } else { "SELECT * FROM t ORDER BY 1, 2, 3" };
            assert_eq!(database.query(check), reference.query(check), "{context}");
            successes += usize::from(succeeded);
        }
        assert!(successes > 0, "{change} never succeeded");
    }
}

const ALL_ROWS: &str = "SELECT * FROM t ORDER BY 1, 2, 3; SELECT id, b FROM t WHERE b >= '' ORDER BY 1, 2";

#[test]
fn indexes_match_their_table() {
    let changes = [
        "CREATE INDEX ON t (a)",
        "CREATE UNIQUE INDEX CONCURRENTLY ON t (a)",
        "CREATE UNIQUE INDEX ON t (a) WHERE b <> 'b1'",
        "ALTER TABLE t ADD COLUMN c int DEFAULT 5, ADD UNIQUE (c, a)",
    ];
    compare("PRIMARY KEY", &changes, true, &format!("{ALL_ROWS}; SELECT id, a FROM t WHERE a >= 0 ORDER BY 1"));
}

#[test]
fn validated_constraints_hold_for_every_row() {
    let changes = [
        "ALTER TABLE t ADD CHECK (a < 190)",
        "ALTER TABLE t ALTER a SET NOT NULL",
        "ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES p",
    ];
    compare("PRIMARY KEY", &changes, true, ALL_ROWS);
}

#[test]
fn rewrites_keep_every_write() {
    let changes = [
        "ALTER TABLE t ALTER a TYPE text",
        "ALTER TABLE t ALTER b TYPE int USING length(b) + a",
        "ALTER TABLE t ALTER id TYPE bigint USING -id",
        "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a)",
        "ALTER TABLE t ADD COLUMN c int DEFAULT 5, ALTER c TYPE text USING c + a, DROP COLUMN b",
    ];
    compare("PRIMARY KEY", &changes, true, "SELECT * FROM t ORDER BY 1, 2, 3");
    compare("", &["ALTER TABLE t ADD PRIMARY KEY (id)"], true, ALL_ROWS);
}

#[test]
fn generated_values_are_distinct_and_indexed() {
    let check =
        "SELECT count(*), count(DISTINCT c) FROM t; SELECT count(*) FROM t x JOIN t y USING (c) WHERE x.id = y.id";
    compare("", &["ALTER TABLE t ADD COLUMN c serial PRIMARY KEY"], false, check);
    compare("PRIMARY KEY", &["ALTER TABLE t ADD COLUMN c uuid DEFAULT gen_random_uuid() UNIQUE"], false, check);
    compare("PRIMARY KEY", &["ALTER TABLE t DROP CONSTRAINT t_pkey"], false, ALL_ROWS);
}

#[test]
fn hot_rows_and_appends_do_not_starve_a_job() {
    for change in [
        "CREATE INDEX ON t (a)",
        "CREATE UNIQUE INDEX ON t (a)",
        "ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES p",
        "ALTER TABLE t ALTER id TYPE bigint",
    ] {
        let mut database = Database::new(ONLINE, &setup("PRIMARY KEY"));
        let mut runner = database.start(change);
        let ended = (100..120).find_map(|round| {
            let (step, batch) = database.step(&mut runner);
            database.query(&format!(
                "UPDATE t SET a = a + 1000 WHERE id % 2 = 0; UPDATE p SET id = id; INSERT INTO t VALUES ({round}, -{round})"
            ));
            match step {
                JobStep::Ended(outcome) => return Some(outcome),
                JobStep::Commit => drop(runner.handle_commit(database.commit(batch))),
                JobStep::Wait(_) => {}
            }
            None
        });
        assert_eq!(ended, Some(Ok(())), "{change}");
    }
}
