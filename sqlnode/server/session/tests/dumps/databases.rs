//! `createdb`, `dropdb`, and dumps that create their database.

use std::process::Command;

use super::{Database, restore_plain};

/// Runs a program that connects to `postgres` by itself.
fn run_tool(server: &Database, program: &str, arguments: &[&str]) {
    let target = ["-h", "127.0.0.1", "-U", "root", "-p", &server.port.to_string()];
    let output = Command::new(program).args(target).args(arguments).output().expect(program);
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
}

fn dump_shop(server: &Database) -> String {
    server.dump(&["--create", "-d", &format!("host=127.0.0.1 port={} user=root dbname=shop", server.port)])
}

#[test]
fn a_dump_creates_its_database_with_all_properties() {
    let original = Database::empty();
    run_tool(&original, "createdb", &["--encoding=UTF8", "--template=template0", "shop", "for sale"]);
    let filled = original.psql([
        "ALTER DATABASE shop SET search_path = \"$user\", public; ALTER DATABASE shop CONNECTION LIMIT 9",
        "REVOKE TEMP ON DATABASE shop FROM PUBLIC",
        "\\connect shop",
        "CREATE TABLE item (id serial PRIMARY KEY); INSERT INTO item DEFAULT VALUES",
    ]);
    assert_eq!(filled, "");
    let dump = dump_shop(&original);
    for part in ["CREATE DATABASE shop", "'for sale'", "LIMIT = 9", "search_path TO '$user', 'public'", "FROM PUBLIC"] {
        assert!(dump.contains(part), "{part}: {dump}");
    }
    let copy = restore_plain("create.sql", &dump);
    assert_eq!(dump_shop(&copy), dump);
    assert!(copy.psql(["\\l+"]).contains("for sale"));
    assert_eq!(copy.psql(["TABLE item", "SELECT 0", "\\connect shop", "TABLE item"]), "! 42P01\n0\n1\n");
    run_tool(&copy, "dropdb", &["--force", "shop"]);
    assert!(!copy.psql(["\\l"]).contains("shop"));
}

#[test]
fn the_session_refuses_invalid_settings_and_transaction_blocks() {
    let answers = Database::empty().psql([
        "ALTER DATABASE postgres SET statement_timeout = 'soon'",
        "ALTER DATABASE postgres SET no_such_setting = 1",
        "SET lock_timeout = '3s'; ALTER DATABASE postgres SET lock_timeout FROM CURRENT",
        "SELECT setconfig FROM pg_db_role_setting",
        "CREATE DATABASE a; SELECT 1",
        "BEGIN",
        "DROP DATABASE postgres",
    ]);
    assert_eq!(answers, "! 22023\n! 42704\n{lock_timeout=3s}\n! 25001\n! 25001\n");
}
