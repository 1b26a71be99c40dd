//! Tests which clients, devices and nodes keep working when a restored cluster replaces the original.

mod departed;
mod pools;
mod saved;
mod scene;
mod sessions;

use super::{assert_exit, backup_command, query_text, restore_and_start, restore_command};
use anyhow::Result;
use rockpool_e2e::{Cluster, Node, sql};

/// Configures a node with an empty folder on the addresses of `old`.
fn on_addresses_of(old: &Node) -> Result<Node> {
    Ok(Node { grpc: old.grpc.clone(), pg_port: old.pg_port, ..Node::new(&old.data.with_file_name("restored"))? })
}

#[tokio::test]
async fn restore_keeps_client_credentials_but_invalidates_old_nodes_tokens_and_locks() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut old = Cluster::start(folder.path(), 2)?;
    let holder = sql::connect(&old.nodes[1]).await?;
    holder.batch_execute("CREATE TABLE notes (id int PRIMARY KEY); INSERT INTO notes VALUES (1)").await?;
    holder.batch_execute("SELECT pg_advisory_lock(7)").await?;
    let (old_token, to) = (old.nodes[0].token()?, folder.path().join("backup"));
    assert_exit(backup_command(&old.nodes[1], &to)?, 0, "is written")?;
    holder.batch_execute("INSERT INTO notes VALUES (2)").await?;

    // The old second node keeps running, and connects to the address that the restored node takes over.
    old.nodes[0].kill9()?;
    let first = restore_and_start(&to, on_addresses_of(&old.nodes[0])?)?;
    let client = sql::connect_at(&old.nodes[0].data, first.pg_port).await?;
    assert_eq!(query_text(&client, "SELECT count(*) FROM system.advisory_locks").await?, "0");

    let mut second = Node::new(&folder.path().join("second"))?;
    second.start(Some((&first.grpc, &old_token)))?;
    assert!(second.wait_ready().unwrap_err().to_string().contains("the token is unknown"));
    second.start(Some((&first.grpc, &first.token()?)))?;
    second.wait_ready()?;
    let new = Cluster { nodes: vec![first, second] };
    new.wait_voters(2)?;
    assert_eq!(new.nodes[0].status()?["members"].as_array().map(Vec::len), Some(2));
    client.batch_execute("INSERT INTO notes VALUES (3)").await?;
    assert_eq!(query_text(&sql::connect(&new.nodes[1]).await?, "SELECT sum(id) FROM notes").await?, "4");

    assert_exit(backup_command(&old.nodes[0], &folder.path().join("by a stranger"))?, 3, "doesn't belong")?;
    old.nodes[1].kill9()?;
    old.nodes[1].start(None)?;
    assert!(old.nodes[1].wait_ready().unwrap_err().to_string().contains("the cluster refuses"));

    let copy = folder.path().join("copy");
    let mut rehearsal = restore_command(&to, &copy)?;
    rehearsal.arg("--without-keys");
    assert_exit(rehearsal, 0, "authority is new")?;
    for name in ["ca.crt", "pgpass"] {
        assert!(std::fs::read(copy.join(name))? != std::fs::read(old.nodes[0].data.join(name))?, "{name}");
    }
    Ok(())
}
