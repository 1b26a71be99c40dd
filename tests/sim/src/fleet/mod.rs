//! The control plane under many devices: they join, a node dies, and a new node takes its place.
//!
//! Signalling streams, coordinators, lease claims, join limits and balancing are the production state machines. The
//! rest is a model, so that 100,000 devices fit into one thread:
//!
//! * The store is a table that answers after a fixed delay, and not at all for a second after the node's death.
//! * A node opens presences at a given rate, and does everything else in no time. Its death resets its connections.
//! * Devices are in pools of four, and follow the client's rules for pings, pacing, retry times and redirects.
//!
//! The results show whether the protocols hold at this size. They do not measure a real node.

mod devices;
mod nodes;
mod world;

use std::time::Duration;

use crate::say;
pub use world::Scale;
use world::{POOL_DEVICES, World};

/// The node counts of [`report`].
const NODE_COUNTS: [usize; 4] = [3, 5, 9, 15];
/// The rate at which a node opens presences in [`report`].
const JOINS_PER_SECOND: u64 = 3_000;
const RETURN_TIME_MAX: Duration = Duration::from_secs(10);
const BALANCE_TIME: Duration = Duration::from_secs(60);
/// How far a node's devices may be from the mean, as a fraction of it.
const IMBALANCE_MAX: f64 = 0.2;
/// Long enough for every timeout of a seat or a stream to pass.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const REDIRECT_TIME_MAX: Duration = Duration::from_secs(5);

/// What the devices noticed in a run that passed its checks.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Summary {
    /// The streams that broke with the node.
    pub broken: usize,
    /// The streams that were attached to a new coordinator.
    pub resumed: usize,
    /// The joins that were refused for overload.
    pub refused: usize,
    /// The time from the node's death to the last welcome.
    pub return_time: Duration,
    pub redirected: usize,
    /// The devices on the busiest node, as a multiple of the mean, a minute after the new node started.
    pub busiest: f64,
}

/// Runs one scenario, and returns the first check that fails.
pub fn run(seed: u64, scale: Scale) -> Result<Summary, String> {
    if scale.nodes < 2 || scale.devices < POOL_DEVICES * scale.nodes || scale.joins_per_second == 0 {
        return Err(format!("{scale:?} needs two nodes, a pool for each, and a rate of joins"));
    }
    let mut world = World::new(seed, scale);
    let join_time = world.start_devices();
    world.run_for(join_time);
    settle(&mut world);
    check_devices(&world, 0, "after all have joined")?;

    let (victim, killed_at) = (world.rng.below(scale.nodes as u64) as usize, world.now);
    let own = world.nodes[victim].streams.len();
    world.kill_node(victim);
    settle(&mut world);
    check_devices(&world, own, "after the node's death")?;
    let (return_time, refused) = (world.last_return.since(killed_at), world.counts.refused);
    if return_time > RETURN_TIME_MAX {
        return Err(format!("the last device returned after {return_time:?}"));
    }

    world.replace_node(victim);
    world.run_for(BALANCE_TIME);
    let mean = world.devices.len() as f64 / scale.nodes as f64;
    let shares: Vec<f64> = world.nodes.iter().map(|node| node.streams.len() as f64 / mean).collect();
    if shares.iter().any(|share| (share - 1.0).abs() > IMBALANCE_MAX) {
        return Err(format!("a minute after a node joined, the nodes have these multiples of the mean: {shares:.2?}"));
    }
    settle(&mut world);
    check_devices(&world, own, "after balancing")?;
    let (resumed, redirected) = (world.counts.resumed, world.counts.redirected);
    Ok(Summary {
        broken: own,
        resumed,
        refused,
        return_time,
        redirected,
        busiest: shares.into_iter().fold(0.0, f64::max),
    })
}

/// Runs until no timeout is pending and no device is being redirected.
fn settle(world: &mut World) {
    world.run_for(SETTLE_TIME);
    world.is_balancing = false;
    world.run_for(REDIRECT_TIME_MAX);
    world.is_balancing = true;
}

/// Checks that all devices see their whole pool, that none ever saw another leave, and how many streams have broken.
fn check_devices(world: &World, broken: usize, when: &str) -> Result<(), String> {
    let incomplete = world.devices.iter().filter(|device| !device.sees_whole_pool()).count();
    let counts = &world.counts;
    if (incomplete, counts.departures_seen, counts.broken) == (0, 0, broken) {
        return Ok(());
    }
    Err(format!(
        "{when}, {incomplete} devices lack a part of their pool, {} departures were shown, and {} streams broke where \
         {broken} must",
        counts.departures_seen, counts.broken
    ))
}

/// Runs this many devices on 3 to 15 nodes, and prints a table.
pub fn report(seed: u64, devices: usize) -> Result<(), String> {
    say!("{devices} devices in pools of {POOL_DEVICES}; a node opens {JOINS_PER_SECOND} presences a second");
    say!(
        "| nodes | streams broken | resumed | joins refused | all back after, s | redirected | busiest, of the mean |"
    );
    say!("|--:|--:|--:|--:|--:|--:|--:|");
    for nodes in NODE_COUNTS {
        let summary = run(seed, Scale { devices, nodes, joins_per_second: JOINS_PER_SECOND });
        let Summary { broken, resumed, refused, return_time, redirected, busiest } =
            summary.map_err(|failure| format!("on {nodes} nodes: {failure}"))?;
        let seconds = return_time.as_secs_f64();
        say!("| {nodes} | {broken} | {resumed} | {refused} | {seconds:.1} | {redirected} | {busiest:.2} |");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dead_nodes_own_streams_break_and_a_new_node_gets_its_share() {
        for nodes in NODE_COUNTS {
            let summary =
                run(nodes as u64, Scale { devices: 6_000, nodes, joins_per_second: JOINS_PER_SECOND }).unwrap();
            assert!(summary.broken > 0 && summary.resumed > 0 && summary.redirected > 0, "{nodes} nodes: {summary:?}");
        }
    }

    #[test]
    fn overloaded_nodes_refuse_joins_and_all_devices_still_return_in_time() {
        let scale = Scale { devices: 6_000, nodes: 3, joins_per_second: 300 };
        let summary = run(1, scale).unwrap();
        assert!(summary.refused > 0, "{summary:?}");
        assert_eq!(run(1, scale), Ok(summary), "a seed repeats its run");
    }

    #[test]
    fn checks_fail_for_nodes_that_are_too_slow() {
        let failure = run(1, Scale { devices: 6_000, nodes: 3, joins_per_second: 40 }).unwrap_err();
        assert!(failure.starts_with("after the node's death"), "{failure}");
    }
}
