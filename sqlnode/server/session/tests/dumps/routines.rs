//! Dumps and psql's descriptions of functions, procedures, aggregates and triggers.

use crate::privileges::check_script;
use crate::{Database, own_file, restore_plain};

/// Compares the output of `NAME.sql` with `NAME.txt`, which was recorded from PostgreSQL 15.
fn assert_recorded_output(database: &Database, name: &str) {
    let read = |extension| std::fs::read_to_string(own_file(&format!("{name}.{extension}"))).unwrap();
    assert_eq!(database.psql(read("sql").lines()), read("txt"));
}

#[test]
fn routines_and_triggers_survive_a_dump() {
    let original = Database::from_script(&own_file("routines.sql"));
    let dump = original.dump(&[]);
    let copy = restore_plain("routines.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    assert_recorded_output(&original, "routines_probes");
    assert_recorded_output(&copy, "routines_probes");
}

#[test]
fn routines_and_triggers_of_postgresql_restore() {
    assert_recorded_output(&Database::from_script(&own_file("routines_from_postgresql.sql")), "routines_probes");
}

#[test]
fn procedures_end_transactions_as_in_postgresql() {
    check_script("routines_with_transactions");
}

#[test]
fn routines_share_cursors_and_settings_with_their_session() {
    check_script("routines_in_sessions");
}

#[test]
fn operators_casts_and_trigger_modes_survive_a_dump() {
    let dump = Database::from_script(&own_file("routines_operators.sql")).dump(&[]);
    let copy = restore_plain("routines_operators.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    let insert = "INSERT INTO diary VALUES (1, 'yes', 'ok'::varchar), (2, 'yes', 'sad'::varchar)";
    assert_eq!(copy.psql([insert, "TABLE summary"]), "1|yes!|t\n3|YES!|f\n");
}

#[test]
fn literals_keep_their_meaning_in_a_dump() {
    let dump = Database::from_script(&own_file("routines_literals.sql")).dump(&[]);
    let copy = restore_plain("routines_literals.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    let row = "2020-01-31 15:00:00+00|z[]|y(z)|{z_counter}";
    assert_eq!(copy.psql(["SELECT a()", "TABLE b"]), format!("1|{row}\n2|{row}\n"));
}

#[test]
fn a_dumped_body_whose_literal_needs_a_search_path_restores() {
    let database = Database::empty();
    database.psql(["SET check_function_bodies = false", "CREATE FUNCTION f() RETURNS bigint RETURN nextval('s')"]);
    assert_eq!(database.psql(["CREATE SEQUENCE s", "SELECT f()"]), "1\n");
}

#[test]
fn a_default_with_a_long_chain_of_operators_restores() {
    let (original, sum) = (Database::empty(), " + 5 - (3 - 1)".repeat(50));
    original.psql([format!("CREATE FUNCTION f(a int = 0{sum}) RETURNS int RETURN a").as_str()]);
    assert_eq!(restore_plain("long_chain.sql", &original.dump(&[])).psql(["SELECT f()"]), "150\n");
}
