//! Settings and databases with which a node must not start.

use crate::support::{DEADLINE, assert_start_refused, flags_with, set, start_node, stop, wait_until_unready};
use anyhow::{Result, ensure};
use rockpool_e2e::{Node, Postgres, wait_until};

#[test]
fn a_server_that_can_lose_commits_is_refused_at_the_start_and_later() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let other = Node::new(&folder.path().join("other"))?;
    let replicated = flags_with(&postgres, "--store-durability=replicated");
    assert_start_refused(&other, &replicated, 2, "synchronous_standby_names is empty")?;

    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    set(&postgres, "fsync", "off")?;
    wait_until("the refusal", DEADLINE, || {
        node.status().ok()?["members"][0]["store"]["problem"].as_str()?.contains("fsync is off").then_some(())
    })?;
    set(&postgres, "fsync", "on")?;
    node.wait_ready()?;

    stop(&mut node)?;
    set(&postgres, "fsync", "off")?;
    node.start(None)?;
    wait_until_unready(&node, "fsync is off")?;
    stop(&mut node)?;
    node.start_with(&["--store-durability=unchecked".to_owned()], None)?;
    node.wait_ready()
}

#[test]
fn tls_verifies_the_server_and_login_errors_name_their_remedy() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut node = Node::new(&folder.path().join("node"))?;
    let (url, authority) = (postgres.url(), postgres.authority_file().display().to_string());
    let wrong_password = folder.path().join("password");
    std::fs::write(&wrong_password, "wrong")?;
    for (flag, advice) in [
        (format!("--store={url}?sslmode=verify-full"), "sslrootcert"),
        (format!("--store={url}?sslrootcert={authority}"), "must name the URL's host"),
        (format!("--store={url}_missing"), "Create the database"),
        (
            format!("--store={}", url.replacen('@', &format!(":{}@", rockpool_e2e::postgres::PASSWORD), 1)),
            "must not hold",
        ),
        (format!("--store-password-file={}", wrong_password.display()), "Check the user"),
    ] {
        assert_start_refused(&node, &flags_with(&postgres, &flag), 2, advice)?;
    }

    let verified =
        format!("--store=postgres://rockpool@localhost:{}/rockpool?sslrootcert={authority}", postgres.port(0));
    node.start_with(&flags_with(&postgres, &verified), None)?;
    node.wait_ready()?;
    let encrypted =
        "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = 'rockpool'";
    assert_eq!(postgres.sql(0, "postgres", encrypted)?, "t");
    Ok(())
}

#[test]
fn folders_and_databases_of_others_are_left_alone() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let (new, flags) = (Node::new(&folder.path().join("new"))?, postgres.node_flags());
    postgres.sql(0, "rockpool", "SET ROLE rockpool; CREATE SCHEMA meta; CREATE TABLE meta.notes (id int)")?;
    assert_start_refused(&new, &flags, 3, "has a table meta.notes")?;
    postgres.sql(0, "rockpool", "DROP SCHEMA meta CASCADE")?;

    let mut member = start_node(folder.path(), "member", &postgres, None)?;
    assert_start_refused(&new, &flags, 3, "To join it")?;
    let token = folder.path().join("token");
    std::fs::write(&token, member.token()?)?;
    let as_embedded = [format!("--join={}", member.grpc), format!("--token-file={}", token.display())];
    assert_start_refused(&new, &as_embedded, 3, "the same --store")?;

    let mut embedded = Node::new(&folder.path().join("embedded"))?;
    embedded.start(None)?;
    embedded.wait_ready()?;
    stop(&mut embedded)?;
    assert_start_refused(&embedded, &flags, 3, "rockpool-node migrate")?;
    let other_keys = flags_with(&postgres, &format!("--ca-from={}", embedded.data.display()));
    assert_start_refused(&new, &other_keys, 3, "lacks the current keys")?;

    stop(&mut member)?;
    assert_start_refused(&member, &["--store=embedded".to_owned()], 3, "belongs to a stateless node")?;
    postgres.sql(0, "postgres", "CREATE DATABASE rockpool_empty OWNER rockpool")?;
    assert_start_refused(&member, &[format!("--store={}_empty", postgres.url())], 3, "does not hold cluster")?;
    postgres.sql(0, "rockpool", "UPDATE system.external_store SET format = 2")?;
    assert_start_refused(&member, &[], 3, "a later release")?;
    postgres.sql(0, "rockpool", "UPDATE system.external_store SET format = 1")?;
    member.start(None)?;
    member.wait_ready()?;
    ensure!(!new.data.join("identity.toml").exists(), "a refused start gives no identity");
    Ok(())
}
