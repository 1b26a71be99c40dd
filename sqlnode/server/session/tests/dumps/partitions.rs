//! Dumps and descriptions of partitioned, inheriting and typed tables.

use super::{Database, own_file};

/// Checks the dump of a sample, and that of PostgreSQL's dump of it, against the latter.
fn assert_dumps_as_postgresql(sample: &str, expected: &str) {
    for script in [format!("{sample}.sql"), format!("{sample}_from_postgresql.sql")] {
        let dump = Database::from_script(&own_file(&script)).dump(&["--no-owner"]);
        let lines: Vec<&str> = dump.lines().filter(|line| !line.is_empty() && !line.starts_with("--")).collect();
        assert_eq!(lines, Vec::from_iter(expected.lines()), "{script}");
    }
}

#[test]
fn partitions_dump_exactly_as_in_postgresql() {
    assert_dumps_as_postgresql("partitions", include_str!("partitions_from_postgresql.sql"));
}

#[test]
fn inheritance_and_table_options_dump_exactly_as_in_postgresql() {
    assert_dumps_as_postgresql("inheritance", include_str!("inheritance_from_postgresql.sql"));
}

#[test]
fn psql_describes_partitions() {
    let database = Database::from_script(&own_file("partitions.sql"));
    for (command, expected) in [
        ("\\d+ payment", "Partition key: RANGE (day)"),
        ("\\d+ payment", "payment_new DEFAULT, PARTITIONED"),
        ("\\d+ payment_old", "Partition constraint: ((day IS NOT NULL) AND (day < '2026-01-01'::date))"),
        ("\\d payment_card", "TABLE \"payment\" CONSTRAINT \"payment_customer_fkey\""),
        ("\\dP+", "payment_lower_idx|root|partitioned index"),
    ] {
        let output = database.run("psql", &["-XA", "-c", command]);
        assert!(output.contains(expected), "{command}: {output}");
    }
}

#[test]
fn copy_of_a_partitioned_table_includes_its_partitions() {
    let database = Database::from_script(&own_file("partitions.sql"));
    let [table, query] = ["COPY payment (day) TO STDOUT", "COPY (SELECT day FROM payment) TO STDOUT"]
        .map(|sql| database.run("psql", &["-XA", "-c", sql]));
    assert!(!table.is_empty());
    assert_eq!(table, query);
}
