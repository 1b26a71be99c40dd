//! Tests automatic reconnection after sleep, a network change, and a cluster restart.
//!
//! Two devices have recovered when both are connected to the cluster, each sees the other present, and a message has
//! gone each way.

use crate::in_parallel;
use anyhow::{Result, ensure};
use rockpool_e2e::lab::{Lab, LinkedPair, Router};
use rockpool_e2e::wait_until;
use rustix::process::Signal;
use std::time::{Duration, Instant};

const RECOVERY_DEADLINE: Duration = Duration::from_secs(10);
/// Outage long enough for the reconnect back-off to reach its maximum.
const CLUSTER_DOWN_FOR: Duration = Duration::from_secs(8);
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Applies each disruption to the SDP answerer of one pair of devices, and to the SDP offerer of another.
pub(crate) fn check_reconnect_within_ten_seconds(lab: &mut Lab) -> Result<()> {
    let (mut users, mut linked_pairs) = (Vec::new(), Vec::new());
    for side in 0..2 {
        let [host, guest] =
            ["host", "guest"].map(|role| lab.add_user(&format!("{role}{side}"), Router::PortRestricted));
        let pair = [host?, guest?];
        linked_pairs.push(LinkedPair::begin(&pair[0].device, &pair[1].device)?);
        users.push(pair);
    }
    println!("| after | who answered | who offered |\n|---|---|---|");

    // Suspends the device until both the cluster and the other device have timed it out.
    in_parallel(linked_pairs.iter_mut().enumerate(), |(side, linked)| {
        linked.talk("good night")?;
        users[side][side].site.cut()?;
        linked.open[side].process.signal(Signal::STOP)?;
        ["unlinked", "left"].iter().try_for_each(|name| {
            linked.open[1 - side].wait_for(name, 2 * RECOVERY_DEADLINE, |event| event["event"] == *name).map(drop)
        })
    })?;
    for (side, linked) in linked_pairs.iter().enumerate() {
        linked.open[side].process.signal(Signal::CONT)?;
        users[side][side].site.heal()?;
    }
    let mut slowest = measure_recovery(&mut linked_pairs, "sleep")?;

    for (router, route) in [(Router::UdpBlocked, "relayed"), (Router::PortRestricted, "reflexive")] {
        for (side, pair) in users.iter_mut().enumerate() {
            lab.relocate(&mut pair[side].site, router)?;
        }
        slowest = slowest
            .max(measure_recovery(&mut linked_pairs, &format!("a move to a network that is {}", router.name()))?);
        for linked in &mut linked_pairs {
            // Messages flow before the new path is nominated.
            let is_reported = || linked.path(0).ok().filter(|path| path["way"] == route);
            wait_until(&format!("a {route} path after the move"), RECOVERY_DEADLINE, is_reported)?;
        }
        if route == "relayed" {
            lab.node.kill9()?;
            lab.start_node()?;
            let since = Instant::now();
            let took = in_parallel(&mut linked_pairs, |linked| linked.transfer_file(1 << 10).map(|_| since.elapsed()))?;
            println!("| a restart of the relay, until a file arrives | {:.1?} | {:.1?} |", took[0], took[1]);
        }
    }

    lab.node.kill9()?;
    std::thread::sleep(CLUSTER_DOWN_FOR);
    in_parallel(&mut linked_pairs, |linked| linked.talk("without a cluster"))?;
    lab.start_node()?;
    slowest = slowest.max(measure_recovery(&mut linked_pairs, "a restart of the cluster")?);

    in_parallel(&mut linked_pairs, |linked| linked.transfer_file(256 << 10))?;
    ensure!(slowest <= RECOVERY_DEADLINE, "the slowest recovery took {slowest:.1?}");
    Ok(())
}

/// Prints how long each pair of devices takes to recover, and returns the longer time.
fn measure_recovery(linked_pairs: &mut [LinkedPair], after: &str) -> Result<Duration> {
    let since = Instant::now();
    let took = in_parallel(linked_pairs, |linked| {
        linked.talk(&format!("back after {after}"))?;
        for device in &linked.devices {
            wait_until("both to be present", RECOVERY_DEADLINE, || {
                let status = device.must(&["status"]).ok()?;
                let is_back = status["cluster_connected"] == true && status["present"].get(1).is_some();
                if !is_back {
                    // Polls slowly, because each status check starts a process.
                    std::thread::sleep(STATUS_POLL_INTERVAL);
                }
                is_back.then_some(())
            })?;
        }
        Ok(since.elapsed())
    })?;
    println!("| {after} | {:.1} s | {:.1} s |", took[0].as_secs_f64(), took[1].as_secs_f64());
    Ok(took[0].max(took[1]))
}
