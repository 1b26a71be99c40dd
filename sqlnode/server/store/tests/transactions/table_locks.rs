//! What `LOCK TABLE` blocks, in the main database and in another.

use rockpool_engine::{Config, Input, LockCall, LockOutcome, Reply};
use rockpool_session::LockResult;
use rockpool_sql::table_lock_mode;

use crate::cluster::{Client, Cluster};

/// Each mode, with an `x` for the modes that PostgreSQL makes wait for it.
const MODES: [(&str, &str); 8] = [
    ("ACCESS SHARE", ".......x"),
    ("ROW SHARE", "......xx"),
    ("ROW EXCLUSIVE", "....xxxx"),
    ("SHARE UPDATE EXCLUSIVE", "...xxxxx"),
    ("SHARE", "..xx.xxx"),
    ("SHARE ROW EXCLUSIVE", "..xxxxxx"),
    ("EXCLUSIVE", ".xxxxxxx"),
    ("ACCESS EXCLUSIVE", "xxxxxxxx"),
];
const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'x'); CREATE TABLE keyless (n int);
    CREATE TABLE whole (n int) PARTITION BY LIST (n); CREATE TABLE part PARTITION OF whole DEFAULT;
    CREATE VIEW shown AS SELECT n FROM whole";

fn in_each_database(test: impl Fn(&mut Cluster, &str, [Client; 2])) {
    for database in ["rockpool", "postgres"] {
        let mut cluster = Cluster::new("");
        assert_eq!(cluster.run("root", database, TABLES), "");
        let clients = [(); 2].map(|()| cluster.begin("root", database));
        test(&mut cluster, database, clients);
    }
}

/// Runs a statement and requests its locks. Returns `granted`, `waits` or a SQLSTATE.
fn lock(cluster: &mut Cluster, client: &mut Client, sql: &str) -> String {
    let answer = client.run(sql);
    assert!(client.store.state().wants_locks, "{sql}: {answer}");
    match cluster.request_locks(client) {
        None => "waits".to_owned(),
        Some(Ok(_)) => "granted".to_owned(),
        Some(Err(error)) => error.state.to_string(),
    }
}

fn unlock(cluster: &mut Cluster, client: &mut Client) {
    client.store.drop_locks_since_savepoint();
    cluster.request_locks(client).unwrap().unwrap();
}

#[test]
fn modes_conflict_as_in_postgresql() {
    in_each_database(|cluster, _, [mut one, mut other]| {
        for (held, conflicts) in MODES {
            assert_eq!(lock(cluster, &mut one, &format!("LOCK t IN {held} MODE")), "granted");
            for ((wanted, _), conflict) in MODES.iter().zip(conflicts.chars()) {
                let answer = lock(cluster, &mut other, &format!("LOCK t IN {wanted} MODE NOWAIT"));
                assert_eq!(answer, if conflict == 'x' { "55P03" } else { "granted" }, "{held}, {wanted}");
                unlock(cluster, &mut other);
            }
            unlock(cluster, &mut one);
        }
    });
}

#[test]
fn only_the_holder_of_a_share_lock_commits_writes() {
    in_each_database(|cluster, database, [mut holder, _]| {
        assert_eq!(holder.run("LOCK t, shown IN SHARE MODE; LOCK keyless IN SHARE UPDATE EXCLUSIVE MODE"), "");
        assert_eq!(cluster.request_locks(&mut holder), Some(Ok(LockResult::Changed)), "it needs a new snapshot");
        let writes =
            ["INSERT INTO part VALUES (1)", "INSERT INTO t VALUES (2)", "DELETE FROM t", "TRUNCATE t", "DROP TABLE t"];
        for sql in writes {
            assert_eq!(cluster.run("root", database, sql), "40001", "{sql}");
        }
        assert_eq!(cluster.run("root", database, "INSERT INTO keyless VALUES (1); SELECT v FROM t"), "x");
        assert_eq!(cluster.run("root", "template1", TABLES), "", "the same OIDs in another database");
        assert_eq!(lock(cluster, &mut holder, "UPDATE t SET v = 'y'"), "granted");
        assert!(cluster.commit(holder));
        assert_eq!(cluster.run("root", database, &writes.join(";")), "");
    });
}

#[test]
fn row_locks_and_table_locks_wait_for_each_other() {
    in_each_database(|cluster, _, [mut one, mut other]| {
        assert_eq!(lock(cluster, &mut one, "LOCK t IN SHARE MODE"), "granted");
        assert_eq!(lock(cluster, &mut other, "SELECT v FROM t FOR KEY SHARE"), "granted");
        assert_eq!(lock(cluster, &mut other, "UPDATE t SET v = 'y'"), "waits");
        let call = LockCall::List { owner: u64::MAX };
        let reply = cluster.request(|request| Input::Lock { request, group: Config::FIRST_GROUP, call });
        let Reply::Lock { outcome: LockOutcome::Listed(listed), .. } = reply else { panic!("{reply:?}") };
        let modes: Vec<_> = listed.iter().map(|lock| table_lock_mode(&lock.region)).collect();
        assert_eq!(modes, [Some("RowExclusiveLock"), None, Some("ShareLock")]);
        assert_eq!(lock(cluster, &mut one, "LOCK t IN EXCLUSIVE MODE"), "40P01");
        unlock(cluster, &mut one);
        assert_eq!(cluster.lock_answer(&mut other), Some(Ok(LockResult::Waited)));
        assert_eq!(lock(cluster, &mut one, "LOCK t IN SHARE MODE"), "waits");
        assert!(cluster.commit(other));
        assert_eq!(cluster.lock_answer(&mut one), Some(Ok(LockResult::Changed)));
    });
}

#[test]
fn a_statement_without_row_locks_calls_the_leader_only_after_a_conflict() {
    in_each_database(|cluster, _, [mut holder, mut writer]| {
        assert_eq!(lock(cluster, &mut holder, "LOCK keyless, ONLY whole"), "granted");
        assert_eq!(writer.run("INSERT INTO keyless VALUES (1); SELECT v FROM t"), "x");
        assert!(!writer.store.state().wants_locks);
        writer.is_retry = true;
        assert_eq!(lock(cluster, &mut writer, "INSERT INTO part VALUES (1)"), "granted");
        assert_eq!(lock(cluster, &mut writer, "INSERT INTO keyless VALUES (1)"), "waits");
    });
}

#[test]
fn a_view_locks_nothing_that_its_owner_could_not() {
    let mut cluster = Cluster::new(
        "CREATE TABLE t (n int); GRANT SELECT ON t TO ann; GRANT CREATE ON SCHEMA public TO ann;
         CREATE VIEW names AS SELECT name FROM system.roles; GRANT ALL ON names TO ann",
    );
    assert_eq!(cluster.run("ann", "rockpool", "CREATE VIEW own AS SELECT n FROM t; LOCK own IN ACCESS SHARE MODE"), "");
    for relation in ["t", "own", "names", "system.roles"] {
        assert_eq!(cluster.run("ann", "rockpool", &format!("LOCK {relation}")), "42501", "{relation}");
    }
}
