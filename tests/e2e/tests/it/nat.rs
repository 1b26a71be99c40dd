//! NAT traversal tests that need no network namespaces. `make nat` runs the rest.

use anyhow::Result;
use rockpool_e2e::lab::LinkedPair;
use rockpool_e2e::{Device, Node, Process};
use serde_json::Value;

#[test]
fn doctor_uses_node_stun_server_and_status_reports_the_path() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    let mut command = node.start_command()?;
    command.args(["--stun", "127.0.0.1:0"]);
    node.process = Some(Process::start("node", command, &node.log, false)?);
    let address = rockpool_e2e::wait_until("the node", rockpool_e2e::node::READY_DEADLINE, || node.address().ok())?;
    let (ann, bob) = (Device::new(folder.path(), "ann", &address)?, Device::new(folder.path(), "bob", &address)?);
    let examine = || -> Result<(Option<i32>, Value)> {
        let outcome = ann.run(&["doctor"])?;
        Ok((outcome.code, serde_json::from_str(outcome.stdout.lines().next().unwrap_or_default())?))
    };
    let named = |report: &Value, verdict: &str| -> Vec<Value> {
        let checks = report["checks"].as_array().into_iter().flatten();
        checks.filter(|check| check["verdict"] == verdict).map(|check| check["name"].clone()).collect()
    };

    let (code, stranger) = examine()?;
    assert_eq!(code, Some(8), "{stranger}");
    assert_eq!(named(&stranger, "unknown"), ["nat", "relay", "upload", "download"]);

    for device in [&ann, &bob] {
        device.sign_up(&device.name, &device.name, "correct horse battery")?;
    }
    let (code, report) = examine()?;
    assert_eq!(report["nat"], "none", "{report}");
    assert_eq!(named(&report, "unknown"), ["relay"]);
    assert_eq!(code == Some(0), named(&report, "not_met").is_empty(), "{report}");

    let mut linked = LinkedPair::begin(&ann, &bob)?;
    let path = linked.path(0)?;
    assert!(path["way"] == "direct" && path["to"]["device"] == "bob" && path["why"].is_null(), "{path}");

    node.kill9()?;
    rockpool_e2e::wait_until("the cause in the status", rockpool_e2e::node::READY_DEADLINE, || {
        ann.must(&["status"])
            .ok()
            .filter(|it| it["cluster_connected"] == false && it["problem"]["kind"] == "unreachable")
    })?;
    linked.end()
}

#[test]
fn members_hear_of_a_refusal_from_an_owner_who_is_not_in_the_pool() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = rockpool_e2e::Cluster::start(folder.path(), 1)?;
    let address = cluster.nodes[0].address()?;
    let (ann, bob) = (Device::new(folder.path(), "ann", &address)?, Device::new(folder.path(), "bob", &address)?);
    for device in [&ann, &bob] {
        device.sign_up(&device.name, &device.name, "correct horse battery")?;
    }
    ann.must(&["pool", "create", "reef"])?;
    bob.must_with(&["pool", "join", "-"], ann.must(&["pool", "invite", "reef"])?["invite"].as_str().unwrap())?;
    let mut open = bob.open("reef")?;
    // With the harness's margin, still shorter than the interval at which an idle device asks by itself.
    let patience = std::time::Duration::from_secs(8);
    for (switch, news) in [("off", "now refuses"), ("on", "now allows")] {
        ann.must(&["pool", "settings", "reef", "--relay", switch])?;
        open.wait_for(news, patience, |event| event.to_string().contains(news))?;
    }
    Ok(())
}
