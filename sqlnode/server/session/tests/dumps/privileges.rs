//! Access control, through `psql` and `pg_dump`.
//!
//! The scripts in `privileges/` have statements after `>`, rows after `=` and a SQLSTATE after `!`. The answers in
//! `recorded_*` are PostgreSQL 15's.

use super::{Database, own_file, scratch_path};

pub(super) const ROLES_TABLE: &str = "CREATE TABLE system.roles (name text PRIMARY KEY, login bool, superuser bool)";
const SAMPLE_ROLES: [&str; 4] = [ROLES_TABLE, "CREATE ROLE g_keeper", "CREATE ROLE g_clerk", "CREATE ROLE \"g staff\""];

pub(super) fn check_script(name: &str) {
    let script = std::fs::read_to_string(own_file(name)).unwrap();
    let steps: Vec<Vec<&str>> = script.split("\n> ").skip(1).map(|step| step.lines().collect()).collect();
    let commands = steps.iter().flat_map(|step| ["\\set SQLSTATE 00000", step[0], "\\echo @ :SQLSTATE"]);
    let options = ["-XAtq", "-F", " | ", "-P", "null=NULL", "-c", ROLES_TABLE];
    let arguments: Vec<&str> = options.into_iter().chain(commands.flat_map(|command| ["-c", command])).collect();
    let output = Database::empty().run("psql", &arguments);
    let (mut lines, mut different) = (output.lines(), Vec::new());
    for step in &steps {
        let mut answer = Vec::new();
        let state = loop {
            let line = lines.next().expect("each statement is answered");
            match line.strip_prefix("@ ") {
                Some(state) => break state,
                None => answer.push(format!("= {line}").trim_end().to_owned()),
            }
        };
        if state != "00000" {
            answer = vec![format!("! {state}")];
        }
        let expected: Vec<&str> = step[1..].iter().copied().filter(|line| line.starts_with(['=', '!'])).collect();
        if answer != expected {
            different.push(format!("{}\n  expected: {expected:?}\n  here:     {answer:?}", step[0]));
        }
    }
    assert!(steps.len() > 20 && different.is_empty(), "{}", different.join("\n"));
}

#[test]
fn grants_follow_postgresql() {
    check_script("privileges/recorded_grants");
}

#[test]
fn roles_follow_postgresql() {
    check_script("privileges/recorded_roles");
}

#[test]
fn policies_follow_postgresql() {
    check_script("privileges/recorded_policies");
}

#[test]
fn routines_and_types_follow_postgresql() {
    check_script("privileges/recorded_routines");
}

#[test]
fn roles_in_routines_and_search_paths_follow_postgresql() {
    check_script("privileges/recorded_contexts");
}

#[test]
fn open_access_lasts_until_privileges_are_managed() {
    check_script("privileges/open_access");
}

#[test]
fn secrets_of_the_cluster_cannot_be_granted() {
    check_script("privileges/meta");
}

fn restore(path: &str) -> Database {
    let database = Database::empty();
    assert_eq!(database.psql(SAMPLE_ROLES), "");
    database.run("psql", &["-Xq", "-v", "ON_ERROR_STOP=1", "-f", path]);
    database
}

fn sample_file(name: &str) -> String {
    own_file("privileges").join(name).to_str().unwrap().to_owned()
}

#[test]
fn grants_and_policies_survive_dumps() {
    let (original, path) = (restore(&sample_file("sample.sql")), scratch_path("privileges.sql"));
    let dashboard = [
        "CREATE TABLE meta.pools (name text)",
        "GRANT USAGE ON SCHEMA meta TO g_clerk",
        "GRANT SELECT ON meta.pools TO g_clerk",
    ];
    assert_eq!(original.psql(dashboard), "");
    let dump = original.dump(&[]);
    assert!(!dump.contains("meta"), "{dump}");
    std::fs::write(&path, &dump).unwrap();
    let copy = restore(&path);
    assert_eq!(copy.dump(&[]), dump);
    let expected = std::fs::read_to_string(sample_file("answers.txt")).unwrap();
    for database in [original, copy, restore(&sample_file("from_postgresql.sql"))] {
        assert_eq!(database.run("psql", &["-XAtq", "-f", &sample_file("probes.sql")]), expected);
    }
}
