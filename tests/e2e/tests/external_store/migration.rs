//! Migrations that must be refused, and those that are repeated. `manual` migrates a pool that is in use.

use crate::support::{assert_start_refused, exit_status, run, start_node, stop};
use anyhow::{Result, ensure};
use rockpool_e2e::{Cluster, Node, Postgres, sql};

/// Fills tables beyond one page and one transaction, with keys whose order depends on the collation.
const FILL: &str = "
    INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at)
        SELECT gen_random_uuid(), 'u' || n, 'u' || n, 'Ünï ' || n, now() FROM generate_series(1, 450) AS n;
    INSERT INTO system.settings (name, value, changed_at)
        SELECT CASE WHEN n % 2 = 0 THEN 'A ' ELSE 'a_' END || n, decode(repeat('00ff', 5000), 'hex'), now()
        FROM generate_series(1, 450) AS n;
    CREATE TABLE notes (id int8 PRIMARY KEY);
    INSERT INTO notes VALUES (7)";

fn migrate(node: &Node, postgres: &Postgres, code: i32) -> Result<String> {
    let (url, flags) = (postgres.url(), postgres.node_flags());
    run(node, &["migrate", "--to", &url, &flags[1], &flags[2]], code)
}

#[test]
fn all_rows_move_and_only_one_copy_is_ever_in_use() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut cluster = Cluster::start(folder.path(), 1)?;
    let node = &mut cluster.nodes[0];
    sql::run_transaction(node, FILL)?;
    ensure!(migrate(node, &postgres, 3)?.contains("in use"));
    stop(node)?;
    ensure!(run(node, &["migrate", "--to", "embedded"], 3)?.contains("uses the embedded engine"));

    // With the old identity back, the folder is as if the command had died just before its last step.
    let identity = std::fs::read(node.data.join("identity.toml"))?;
    migrate(node, &postgres, 0)?;
    std::fs::write(node.data.join("identity.toml"), &identity)?;
    let report = migrate(node, &postgres, 0)?;
    ensure!(report.contains("meta.accounts: 450 copied") && report.contains("public.notes"), "{report}");
    node.start(None)?;
    node.wait_ready()?;
    postgres.sql(0, "rockpool", "DELETE FROM meta.accounts WHERE login_key = 'u1'")?;

    let mut other = start_node(folder.path(), "other", &postgres, Some(&*node))?;
    stop(node)?;
    ensure!(run(node, &["migrate", "--to", "embedded"], 3)?.contains("also has n2"));
    let stateless = std::fs::read(node.data.join("identity.toml"))?;
    std::fs::write(node.data.join("identity.toml"), &identity)?;
    std::fs::remove_file(node.data.join("nodes.toml"))?;
    ensure!(migrate(node, &postgres, 3)?.contains("is not overwritten"));
    std::fs::write(node.data.join("identity.toml"), stateless)?;

    // The way back works on a node that has never had a store.
    run(&other, &["remove", "n1"], 0)?;
    stop(&mut other)?;
    ensure!(run(&other, &["migrate", "--to", "embedded"], 0)?.contains("meta.accounts: 449 copied"));
    assert_start_refused(node, &[], 3, "was migrated from this database")?;
    other.start(None)?;
    other.wait_ready()?;
    ensure!(run(&other, &["accounts", "show", "u450"], 0)?.contains("u450"));
    Ok(())
}

#[test]
fn a_database_of_another_cluster_is_not_overwritten() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut owner = start_node(folder.path(), "owner", &postgres, None)?;
    let mut cluster = Cluster::start(folder.path(), 1)?;
    let node = &mut cluster.nodes[0];
    stop(node)?;
    ensure!(migrate(node, &postgres, 3)?.contains("each needs its own database"));
    node.start(None)?;
    node.wait_ready()?;
    owner.token()?;

    postgres.sql(0, "rockpool", "UPDATE system.external_store SET phase = 'exported'")?;
    assert_eq!(exit_status(&mut owner)?, Some(3), "a running node leaves a copy that is no longer in use");
    Ok(())
}

#[test]
fn foreign_keys_to_the_metadata_survive_the_way_there_and_back() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut cluster = Cluster::start(folder.path(), 1)?;
    let node = &mut cluster.nodes[0];
    sql::run_transaction(node, FILL)?;
    for (table, login) in [("billing", "u1"), ("orphaned", "u2")] {
        let create = format!("CREATE TABLE {table} (a uuid REFERENCES meta.accounts ON DELETE CASCADE)");
        let fill = format!("INSERT INTO {table} SELECT account_id FROM meta.accounts WHERE login_key = '{login}'");
        sql::run_transaction(node, &format!("{create}; {fill}"))?;
    }
    stop(node)?;
    migrate(node, &postgres, 0)?;
    postgres.sql(0, "rockpool", "DELETE FROM meta.accounts WHERE login_key = 'u2'")?;
    let report = run(node, &["migrate", "--to", "embedded"], 0)?;
    ensure!(report.contains("orphaned_a_fkey") && !report.contains("billing_a_fkey"), "{report}");
    node.start(None)?;
    node.wait_ready()?;
    ensure!(sql::run_transaction(node, "INSERT INTO orphaned VALUES (gen_random_uuid())").is_err());
    sql::run_transaction(
        node,
        "SELECT 1 / count(*) FROM billing, orphaned, pg_constraint WHERE conname = 'billing_a_fkey' AND convalidated",
    )
}
