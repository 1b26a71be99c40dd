//! What databases share and what they keep apart.

use rockpool_session::LockingMode;
use rockpool_sql::{
    DatabaseInfo, Reclaimer, RoleChange, Row, Store, Value, execute, is_database_dropped, parse, prepare,
};
use rockpool_sqlstore::StoreSnapshot;
use rockpool_types::DatabaseId;

use crate::cluster::Cluster;

fn change_role(cluster: &mut Cluster, sql: &str) -> String {
    let mut root = cluster.begin("root", "rockpool");
    let checked = RoleChange::check(&parse(sql).unwrap()[0], &root.store, &root.session, &root.caches);
    let applied = checked.and_then(|change| change.apply(&mut root.store, &root.session, &root.caches));
    assert!(cluster.commit(root));
    applied.err().map(|error| error.state.to_string()).unwrap_or_default()
}

#[test]
fn the_script_gets_its_answers() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/transactions/databases.txt");
    let (mut cluster, script, mut wrong) = (Cluster::new(""), std::fs::read_to_string(path).unwrap(), Vec::new());
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (who, rest) = line.split_once(": ").unwrap();
        let (sql, expected) = rest.split_once(" => ").unwrap_or((rest, ""));
        let answer = match who.split_once('@') {
            Some((user, database)) => cluster.run(user, database, sql),
            None => change_role(&mut cluster, sql),
        };
        wrong.extend((answer != expected).then(|| format!("{line}\n  got {answer}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_schema_change_conflicts_with_nothing_in_other_databases() {
    let mut cluster = Cluster::new("CREATE DATABASE a; CREATE DATABASE b");
    let mut open = cluster.begin("ann", "a");
    assert_eq!(open.run("CREATE TABLE t (n int); INSERT INTO t VALUES (1)"), "");
    for database in ["b", "rockpool"] {
        assert_eq!(cluster.run("root", database, "CREATE TABLE t (n int)"), "");
    }
    assert_eq!(cluster.run("root", "postgres", "CREATE DATABASE c; DROP DATABASE b"), "");
    assert!(cluster.commit(open));
}

#[test]
fn statements_about_databases_conflict_wherever_they_run() {
    let mut cluster = Cluster::new("");
    let mut open = cluster.begin("root", "postgres");
    assert_eq!(open.run("CREATE DATABASE a"), "");
    assert_eq!(cluster.run("root", "rockpool", "CREATE DATABASE b"), "");
    assert!(!cluster.commit(open));
}

#[test]
fn nothing_commits_after_its_database_or_its_membership_is_gone() {
    let changes =
        [("ALTER DATABASE a SET jit = off", true), ("REVOKE bob FROM ann", false), ("DROP DATABASE a", false)];
    for (change, commits) in changes {
        let mut cluster = Cluster::new("CREATE DATABASE a; GRANT bob TO ann");
        assert_eq!(cluster.run("root", "a", "CREATE TABLE t (n int); GRANT INSERT ON t TO bob"), "");
        let mut open = cluster.begin("ann", "a");
        let id = open.store.database();
        assert!(!is_database_dropped(id, &open.store).unwrap());
        assert_eq!(open.run("INSERT INTO t VALUES (1)"), "");
        assert_eq!(cluster.run("root", "postgres", change), "");
        assert_eq!(cluster.commit(open), commits, "{change}");
        let is_dropped = is_database_dropped(id, &cluster.begin("root", "rockpool").store).unwrap();
        assert_eq!(is_dropped, change.starts_with("DROP"));
    }
}

#[test]
fn a_reclaimer_finds_only_the_unused_keys_of_its_own_database() {
    let mut cluster = Cluster::new("CREATE DATABASE a; CREATE DATABASE b");
    let unused = |cluster: &mut Cluster, database: &str| -> Vec<Vec<u8>> {
        let (client, mut reclaimer) = (cluster.begin("root", database), Reclaimer::default());
        reclaimer.observe(&client.store, &client.caches, 1).unwrap();
        reclaimer.oldest_unused(9).into_iter().flat_map(|it| it.ranges).map(|(start, _)| start).collect()
    };
    for database in ["a", "b"] {
        assert_eq!(cluster.run("root", database, "CREATE TABLE t (n int); INSERT INTO t VALUES (1)"), "");
    }
    let id = cluster.begin("root", "a").store.database();
    assert_eq!(cluster.run("root", "a", "DROP TABLE t"), "");
    assert_eq!(unused(&mut cluster, "a").iter().map(|key| DatabaseId::split_key(key).0).collect::<Vec<_>>(), [id]);
    assert!(unused(&mut cluster, "b").is_empty() && unused(&mut cluster, "rockpool").is_empty());
    assert_eq!(cluster.run("root", "b", "DROP DATABASE a"), "");
    assert_eq!(unused(&mut cluster, "rockpool"), DatabaseId::AREAS.map(|area| id.prefix_in(area)));
}

#[test]
fn a_streamed_query_reads_and_depends_on_its_own_database() {
    let mut cluster = Cluster::new("");
    assert_eq!(cluster.run("root", "postgres", "CREATE TABLE t AS SELECT 7 n; CREATE TABLE u (n int)"), "");
    let (mut open, mut rows) = (cluster.begin("root", "postgres"), Vec::<Row>::new());
    let query = prepare(&parse("TABLE t").unwrap()[0], &open.store, &open.session, &open.caches, &[]).unwrap();
    let snapshot = StoreSnapshot::of(&mut open.store, LockingMode::default());
    execute(&query, &[], &mut &snapshot, &open.session, &mut rows).unwrap();
    assert_eq!(rows, [[Value::Int4(7)]]);
    snapshot.take_reads().add_to(&mut open.store).unwrap();
    assert_eq!(open.run("INSERT INTO u VALUES (1)") + &cluster.run("root", "postgres", "DELETE FROM t"), "");
    assert!(!cluster.commit(open));
}

#[test]
fn other_databases_need_version_7() {
    let mut root = Cluster::new("").begin("root", "rockpool");
    root.session.set_cluster_version(6);
    assert_eq!(root.run("CREATE DATABASE a"), "55000");
    assert_eq!(root.run("DROP DATABASE IF EXISTS a"), "");
    root.session.database = "postgres".to_owned();
    assert_eq!(
        DatabaseInfo::for_session(&root.session, &root.store, &root.caches).unwrap_err().state.as_str(),
        "3D000"
    );
}

#[test]
fn databases_are_limited_in_number_and_in_their_texts() {
    let mut cluster = Cluster::new(&(0..252).map(|n| format!("CREATE DATABASE d{n}")).collect::<Vec<_>>().join(";"));
    assert_eq!(cluster.run("root", "d0", "CREATE DATABASE more"), "54000");
    assert_eq!(cluster.run("root", "d0", &format!("COMMENT ON DATABASE d1 IS '{}'", "x".repeat(20_000))), "54000");
}
