//! What devices and operators can do with stateless nodes.

use crate::support::{DEADLINE, console, exit_status, join, log_in_as_root, run, sign_up, start_node};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Postgres, sql, wait_until};

#[test]
fn devices_meet_across_nodes_and_the_last_node_serves_alone() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let root = folder.path();
    let mut first = start_node(root, "first", &postgres, None)?;
    let second = start_node(root, "second", &postgres, Some(&first))?;
    let (ann, bob) = (sign_up(root, "ann", &first)?, sign_up(root, "bob", &second)?);
    ann.must(&["pool", "create", "reef"])?;
    join(&ann, &bob, "reef")?;
    let (mut at_ann, mut at_bob) = (ann.open("reef")?, bob.open("reef")?);
    at_ann.wait_linked("bob")?;
    ann.must(&["say", "hello"])?;
    at_bob.wait_message("hello")?;

    first.kill9()?;
    let cid = sign_up(root, "cid", &second)?;
    join(&ann, &cid, "reef")?;
    let mut at_cid = cid.open("reef")?;
    at_cid.wait_linked("bob")?;
    bob.must(&["say", "welcome"])?;
    at_cid.wait_message("welcome")?;

    let status = second.status()?;
    assert_eq!([&status["members"][0]["role"], &status["members"][1]["role"]], ["unreachable", "stateless"]);
    ensure!(run(&second, &["status"], 0)?.contains(&postgres.url()));
    run(&second, &["remove", "n1"], 0)?;
    first.start(None)?;
    assert_eq!(exit_status(&mut first)?, Some(3));
    Ok(())
}

#[test]
fn console_and_administration_work_and_the_rest_says_why_not() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let node = start_node(folder.path(), "node", &postgres, None)?;
    let ann = sign_up(folder.path(), "ann", &node)?;
    ann.must(&["pool", "create", "reef"])?;

    run(&node, &["accounts", "suspend", "ann", "--reason", "spam"], 0)?;
    ensure!(ann.run(&["pool", "create", "other"])?.code != Some(0));
    ensure!(run(&node, &["audit"], 0)?.contains("suspend"));
    let ticket = log_in_as_root(&node)?;
    let get = |path: &str| console(&node, &format!("GET /api/{path}"), &ticket, "");
    assert_eq!(get("administration/accounts")?["accounts"][0]["suspension"]["reason"], "spam");
    // The console shows a periodic sample, which may be from before the node was ready.
    let overview =
        wait_until("a ready node", DEADLINE, || get("overview").ok().filter(|it| it["not_ready"].is_null()))?;
    assert_eq!(overview["cluster"]["external_store"], postgres.url());
    assert_eq!(overview["cluster"]["members"][0]["role"], "stateless");
    let tables = get("tables")?;
    let accounts = tables["rows"].as_array().context("rows")?.iter().find(|table| table["name"] == "accounts");
    assert!(accounts.context("meta.accounts")?["bytes"].as_u64() > Some(0), "{tables}");
    ensure!(get("statements")?.to_string().contains("meta.accounts"));
    let metrics = wait_until("the count of pools", DEADLINE, || {
        Some(http_get(&node.http, "/metrics").ok()?.1).filter(|text| text.contains("\nrockpool_pools 1"))
    })?;
    ensure!(metrics.contains("\nrockpool_external_store_retries_total ") && !metrics.contains("rockpool_backup_"));

    let backup = folder.path().join("backup").display().to_string();
    ensure!(run(&node, &["backup", "--to", &backup], 3)?.contains("pg_dump"));
    ensure!(run(&node, &["backup", "--local", "--to", &backup], 3)?.contains("pg_dump"));
    ensure!(run(&node, &["scrub"], 3)?.contains("external database"));
    let refusal = format!("{:?}", sql::run_transaction(&node, "SELECT 1").unwrap_err());
    ensure!(refusal.contains("serves no SQL"), "{refusal}");
    Ok(())
}

#[test]
fn authority_is_rotated_and_a_node_that_missed_it_is_told() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let first = start_node(folder.path(), "first", &postgres, None)?;
    let second = start_node(folder.path(), "second", &postgres, Some(&first))?;
    let mut absent = start_node(folder.path(), "absent", &postgres, Some(&second))?;
    absent.kill9()?;
    let authority = |data: &std::path::Path| std::fs::read_to_string(data.join("ca.crt")).ok();
    run(&first, &["ca", "rotate"], 0)?;
    run(&first, &["ca", "retire", "--force"], 0)?;
    wait_until("the new CA", DEADLINE, || (authority(&second.data) == authority(&first.data)).then_some(()))?;
    assert_ne!(authority(&first.data), authority(&absent.data));

    absent.start(None)?;
    assert_eq!(exit_status(&mut absent)?, Some(3));
    ensure!(std::fs::read_to_string(&absent.log)?.contains("retired the CA"));
    for file in ["ca.crt", "tls/ca.key"] {
        std::fs::copy(first.data.join(file), absent.data.join(file))?;
    }
    absent.start(None)?;
    absent.wait_ready()?;
    run(&second, &["remove", "n3"], 0)?;
    assert_eq!(exit_status(&mut absent)?, Some(3));
    Ok(())
}
