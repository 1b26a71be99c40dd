//! Devices that find each other while their cluster is down. Everything runs in network namespaces with no route out.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::lab::{Network, NetworkOptions};
use rockpool_e2e::namespace::Namespace;
use rockpool_e2e::node::READY_DEADLINE;
use rockpool_e2e::{Device, Node, Process, wait_until};

/// The multicast group as `/proc/net/igmp` shows it.
const GROUP_IN_IGMP_TABLE: u32 = u32::from_ne_bytes([239, 255, 74, 71]);

fn lan() -> Result<Option<Network>> {
    if let Some(reason) = Network::unsupported_reason() {
        eprintln!("skipped: this machine cannot make networks: {reason}");
        return Ok(None);
    }
    Network::new(NetworkOptions { link: None, remotes: 2, seed: 0, realtime: false }).map(Some)
}

/// Starts a node on the hub at `host`, lets a device on each machine meet the other in a pool, and kills all three.
fn pool_whose_cluster_is_down(
    root: &Path,
    hub: &Namespace,
    host: &str,
    machines: [&Namespace; 2],
) -> Result<[Device; 2]> {
    let node = Node { grpc: format!("{host}:7400"), ..Node::new(&root.join("node"))? };
    let mut process = Process::start("node", hub.enter(&node.start_command()?), &node.log, false)?;
    let address = wait_until("the node", READY_DEADLINE, || node.address().ok())?;
    let [ann, bob] = [("ann", machines[0]), ("bob", machines[1])]
        .map(|(name, machine)| Device { network: Some(machine.clone()), ..Device::unconfigured(root, name) });
    for device in [&ann, &bob] {
        device.must(&["server", "add", &address])?;
        device.sign_up(&device.name, &device.name, "correct horse battery")?;
    }
    ann.must(&["pool", "create", "reef"])?;
    let invite = ann.must(&["pool", "invite", "reef"])?;
    bob.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    let mut open = [ann.open("reef")?, bob.open("reef")?];
    for (device, other) in [(&ann, 1), (&bob, 0)] {
        device.must(&["say", &device.name])?;
        open[other].wait_message(&device.name)?;
    }
    assert_eq!(interfaces_in_group(machines[0])?, [""; 0], "there is no search while the cluster is up");
    process.kill9()?;
    open.iter_mut().try_for_each(|it| it.process.kill9())?;
    Ok([ann, bob])
}

fn interfaces_in_group(machine: &Namespace) -> Result<Vec<String>> {
    let table = std::fs::read_to_string(format!("/proc/{}/net/igmp", machine.id()))?;
    let (mut found, mut interface) = (Vec::new(), "");
    for line in table.lines() {
        if !line.starts_with('\t') {
            interface = line.split([' ', '\t', ':']).filter(|word| !word.is_empty()).nth(1).unwrap_or_default();
        } else if line.contains(&format!("{GROUP_IN_IGMP_TABLE:08X}")) {
            found.push(interface.to_owned());
        }
    }
    Ok(found)
}

#[test]
fn devices_that_both_restart_in_an_outage_exchange_messages_and_files_until_discovery_is_off() -> Result<()> {
    let (Some(network), folder) = (lan()?, tempfile::tempdir()?) else { return Ok(()) };
    let machines = [&network.remotes[0], &network.remotes[1]];
    let [ann, bob] = pool_whose_cluster_is_down(folder.path(), &network.hub, Network::HUB_ADDRESS, machines)?;
    let (mut anns, mut bobs) = (ann.open("reef")?, bob.open("reef")?);
    anns.wait_linked("bob")?;
    ann.must(&["say", "no cluster"])?;
    bobs.wait_message("no cluster")?;

    let (file, copies) = (folder.path().join("notes.txt"), folder.path().join("copies"));
    std::fs::write(&file, "over the LAN")?;
    let offer = bob.must(&["send", &file.to_string_lossy()])?;
    anns.wait_for("the offer", Duration::from_secs(15), |event| event["event"] == "offer")?;
    ann.must(&["get", offer["id"].as_str().context("an id")?, "--to", &copies.to_string_lossy()])?;
    assert_eq!(std::fs::read_to_string(copies.join("notes.txt"))?, "over the LAN");

    assert_eq!(interfaces_in_group(machines[0])?, ["lo", "eth0"]);
    assert_eq!(ann.must(&["lan", "off"])?["discovery"], false);
    let has_left = || interfaces_in_group(machines[0]).ok().filter(Vec::is_empty);
    wait_until("the search to end", Duration::from_secs(10), has_left).map(drop)
}

#[test]
fn devices_of_a_cluster_on_loopback_search_only_there() -> Result<()> {
    let (Some(network), folder) = (lan()?, tempfile::tempdir()?) else { return Ok(()) };
    let hub = &network.hub;
    let [ann, bob] = pool_whose_cluster_is_down(folder.path(), hub, "127.0.0.1", [hub, hub])?;
    let (mut anns, _bobs) = (ann.open("reef")?, bob.open("reef")?);
    anns.wait_linked("bob")?;
    assert_eq!(interfaces_in_group(hub)?, ["lo"]);
    Ok(())
}
