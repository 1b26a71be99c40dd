//! Dumps keep collations and their uses.

use super::{Database, restore_plain};

const SCHEMA: &str = r#"
    CREATE COLLATION numbers (provider = icu, locale = 'en-u-kn');
    CREATE COLLATION swedish (locale = 'sv_SE.utf8');
    CREATE TABLE word (a text COLLATE "en_US.utf8", b text COLLATE numbers, c text CHECK (c COLLATE swedish < 'w'));
    CREATE INDEX ON word (c COLLATE "de-x-icu");
    CREATE VIEW last AS SELECT max(a) AS a, max(b) AS b, max(c COLLATE numbers) AS c FROM word;
    INSERT INTO word VALUES ('a', 'v10', 'v10'), ('B', 'v9', 'v9')"#;

#[test]
fn collations_survive_a_dump() {
    let original = Database::empty();
    assert_eq!(original.psql([SCHEMA]), "");
    let dump = original.dump(&[]);
    let copy = restore_plain("collations.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    assert_eq!(copy.psql(["TABLE last", "INSERT INTO word (c) VALUES ('X')"]), "B|v10|v10\n! 23514\n");
    assert!(copy.run("psql", &["-XAt", "-c", "\\d word"]).contains("b|text|numbers"));
}

#[test]
fn uses_that_would_ignore_a_locale_are_refused() {
    let database = Database::empty();
    database.psql([SCHEMA]);
    for sql in [
        "CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "CREATE COLLATION reordered (provider = icu, locale = 'en-u-kr-grek-latn')",
        "CREATE DOMAIN tag AS text COLLATE numbers",
        "CREATE TABLE parts (a text COLLATE numbers) PARTITION BY RANGE (a)",
        "CREATE TABLE checked (a text CHECK (a < 'b')); ALTER TABLE checked ALTER a TYPE text COLLATE numbers",
        "CREATE POLICY early ON word USING (c COLLATE numbers < 'b')",
        "SELECT rank('a') WITHIN GROUP (ORDER BY a) FROM word",
        "SELECT ('a', 1) < (SELECT a, 1 FROM word LIMIT 1)",
        "DROP COLLATION numbers CASCADE",
    ] {
        assert_eq!(database.psql([sql]), "! 0A000\n", "{sql}");
    }
    assert_eq!(database.psql(["SELECT * FROM word ORDER BY word"]), "! 42P22\n");
}

#[test]
fn only_its_owner_changes_a_collation() {
    let database = Database::empty();
    assert_eq!(
        database.psql([super::privileges::ROLES_TABLE, "CREATE ROLE ann", "CREATE COLLATION own FROM \"C\""]),
        ""
    );
    for sql in ["DROP COLLATION own", "ALTER COLLATION own OWNER TO ann", "CREATE COLLATION meta.other FROM own"] {
        assert_eq!(database.psql(["SET ROLE ann", sql]), "! 42501\n", "{sql}");
    }
    let given = ["ALTER COLLATION own OWNER TO ann", "DROP ROLE ann", "DROP OWNED BY ann", "DROP ROLE ann"];
    assert_eq!(database.psql(given), "! 2BP01\n");
}
