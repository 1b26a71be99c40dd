use std::path::Path;

use anyhow::Result;
use rockpool_e2e::{Device, Node};

use super::{PASSWORD, assert_fails, run, sign_up_by, start};

fn sign_up(folder: &Path, node: &Node, name: &str) -> Result<()> {
    Device::new(folder, name, &node.address()?)?.sign_up(name, name, PASSWORD).map(drop)
}

/// Starts a copy of the cluster from a new backup, without any settings.
fn restore(folder: &Path, node: &Node) -> Result<Node> {
    let (backup, data) = (folder.join("backup").display().to_string(), folder.join("restored"));
    run(node, &["backup", "--to", &backup])?;
    run(&Node::new(&data)?, &["restore", "--from", &backup])?;
    start(&data, &[])
}

#[test]
fn neither_a_new_node_nor_a_restore_opens_closed_sign_ups() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (folder, first) = (folder.path(), start(&folder.path().join("first"), &["--sign-ups", "closed"])?);
    let mut second = Node::new(&folder.join("second"))?;
    second.start(Some((&first.grpc, &first.token()?))).and_then(|()| second.wait_ready())?;
    assert_fails(sign_up(folder, &second, "eve"), "No new accounts");
    assert_fails(sign_up(folder, &restore(folder, &first)?, "mal"), "No new accounts");

    run(&first, &["policy", "sign_ups=open"])?;
    assert_fails(sign_up(folder, &first, "ann"), "No new accounts");
    sign_up(folder, &second, "bob")?;

    let again = tempfile::tempdir()?;
    let restored = restore(again.path(), &first)?;
    assert_fails(sign_up(folder, &restored, "max"), "No new accounts");
    run(&restored, &["policy", "sign_ups=open"])?;
    sign_up(folder, &restored, "cid")
}

#[test]
fn policy_survives_a_restore_and_the_operators_invites_do_not() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (folder, node) = (folder.path(), start(&folder.path().join("node"), &[])?);
    run(&node, &["policy", "sign_ups=invited", "pools=1"])?;
    assert_fails(run(&node, &["policy", "sign_ups=open", "pools=many"]), "pools must be a whole number");
    assert_fails(sign_up(folder, &node, "eve"), "need an invite");

    let (first, ended) = (run(&node, &["invite"])?, run(&node, &["invite"])?);
    let ann = sign_up_by(folder, "ann", &first)?;
    assert_fails(sign_up_by(folder, "bob", &first), "used up");
    assert_fails(ann.must_with(&["pool", "join", "-"], &ended), "leads to no pool");
    run(&node, &["invite", "--end-all"])?;
    assert_fails(sign_up_by(folder, "bob", &ended), "used up");
    ann.must(&["pool", "create", "reef"])?;
    assert_fails(ann.must(&["pool", "create", "kelp"]), "(pools: 1)");

    let unused = run(&node, &["invite"])?;
    let restored = restore(folder, &node)?;
    assert_eq!(run(&restored, &["policy"])?, run(&node, &["policy"])?);
    assert_fails(sign_up_by(folder, "mal", &unused.replace(&node.grpc, &restored.grpc)), "used up");
    sign_up_by(folder, "bob", &unused).map(drop)
}
