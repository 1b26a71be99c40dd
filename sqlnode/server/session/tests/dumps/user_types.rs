//! Enums, domains, composite types and ranges in dumps and in `psql`.

use super::{Database, own_file, restore_plain, scratch_path};

const PROBES: &str = include_str!("user_types_probes.sql");
/// Recorded from PostgreSQL 15.
const ANSWERS: &str = include_str!("user_types_answers.txt");

#[test]
fn types_survive_a_dump() {
    let original = Database::from_script(&own_file("user_types.sql"));
    let dump = original.dump(&[]);
    let copy = restore_plain("user_types.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    let archive = scratch_path("user_types.dump");
    original.run("pg_dump", &["--format", "custom", "--file", &archive]);
    copy.run("pg_restore", &["--clean", "--exit-on-error", &archive]);
    assert_eq!(original.psql(PROBES.lines()), ANSWERS);
    assert_eq!(copy.psql(PROBES.lines()), ANSWERS);
}

#[test]
fn types_restore_from_a_dump_of_postgresql() {
    assert_eq!(Database::from_script(&own_file("user_types_from_postgresql.sql")).psql(PROBES.lines()), ANSWERS);
}
