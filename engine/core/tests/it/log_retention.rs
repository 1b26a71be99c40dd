//! Tests that a leader serves lagging followers from its log store, within its limits on memory and disk space.

use crate::common::{DiskWork, GROUP, World};
use rockpool_engine::kv::{LogBatch, LogStore};
use rockpool_engine::{Input, MembershipChange, NodeId, StartMode};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const VALUE_BYTES: usize = 1_000;
const MEMORY_BYTES_MAX: usize = 30_000;

/// Returns a cluster whose logs may take little memory, and whose snapshots take a second for every 100 values.
fn cluster(nodes: u64) -> World {
    let mut world = World::new();
    world.tune = Box::new(|config| {
        let limits = &mut config.limits;
        (limits.log_keep_bytes, limits.log_flush_bytes, limits.log_bytes_max) = (2_000, 8_000, MEMORY_BYTES_MAX);
        (limits.append_bytes_max, limits.append_inflight_max) = (2_000, 8);
        (limits.snapshot_chunk_bytes, limits.snapshot_bytes_per_s) = (2_000, 100 * VALUE_BYTES as u64);
    });
    world.cluster(nodes);
    world.notices.clear();
    world
}

fn write_values(world: &mut World, count: u64) {
    for _ in 0..count {
        world.write(N1, world.now_us, Some(VALUE_BYTES));
        let in_memory = world.status(N1).expect("the leader runs").log_bytes;
        assert!(in_memory < MEMORY_BYTES_MAX / 2, "{in_memory} bytes of log in memory");
    }
}

fn stored_bytes(world: &mut World) -> usize {
    world.host(N1).log.durable(GROUP, |log| log.entries.iter().map(|entry| entry.data.len()).sum())
}

/// Returns a cluster in which n3 is cut off, and lacks ten times as much of the log as fits in memory.
fn with_lagging_follower() -> World {
    let mut world = cluster(3);
    world.isolate(N3);
    write_values(&mut world, 300);
    assert!(stored_bytes(&mut world) > 10 * MEMORY_BYTES_MAX);
    world
}

fn assert_catches_up(world: &mut World, snapshots: usize) {
    world.heal_network();
    world.wait_for_convergence().expect("the follower catches up");
    world.assert_states_match();
    assert_eq!(world.count_notices("sending snapshot"), snapshots);
}

#[test]
fn node_joins_with_one_snapshot_although_more_is_written_meanwhile_than_fits_in_memory() {
    let mut world = cluster(1);
    write_values(&mut world, 100);
    world.start(N2, StartMode::Join);
    let change = MembershipChange::Add(N2);
    world.send_request(N1, |request| Input::ChangeMembership { request, group: GROUP, change });
    let mut retained = 0;
    for _ in 0..1_500 {
        write_values(&mut world, 1);
        retained = retained.max(stored_bytes(&mut world));
    }
    assert!(retained > 10 * MEMORY_BYTES_MAX, "only {retained} bytes were written during the snapshot");
    assert_eq!(world.status(N1).expect("the leader runs").voters, [N1, N2], "it joins while the writes go on");
    assert_catches_up(&mut world, 1);
}

#[test]
fn lagging_follower_is_served_from_the_store_which_an_idle_leader_then_truncates() {
    let mut world = with_lagging_follower();
    assert_catches_up(&mut world, 0);
    world.until(5_000, |world| stored_bytes(world) < MEMORY_BYTES_MAX).expect("the log is truncated");
}

/// The leader reads no further ahead than the follower acknowledges, so only an empty append can reveal the loss.
#[test]
fn catching_up_resumes_after_everything_in_flight_is_lost() {
    let mut world = with_lagging_follower();
    for _ in 0..3 {
        let enough = world.status(N3).expect("the follower runs").last_index.0 + 20;
        world.heal_network();
        world.until(5_000, |world| world.status(N3).is_some_and(|it| it.last_index.0 > enough)).expect("it advances");
        world.cut_link(N1, N3);
        world.advance(300);
    }
    assert_catches_up(&mut world, 0);
}

#[test]
fn follower_gets_a_snapshot_if_the_log_does_not_fit_on_the_disk() {
    const SPACE_BYTES: usize = 6_000;
    let mut world = with_lagging_follower();
    world.host(N1).node.as_mut().expect("the leader runs").set_log_space(SPACE_BYTES as u64);
    world.until(5_000, |world| stored_bytes(world) <= SPACE_BYTES).expect("the idle leader truncates its log");
    for _ in 0..30 {
        write_values(&mut world, 1);
        assert!(stored_bytes(&mut world) <= SPACE_BYTES + 2 * VALUE_BYTES, "it flushes before `log_flush_bytes`");
    }
    assert_catches_up(&mut world, 1);
}

#[test]
fn follower_gets_a_snapshot_if_the_log_cannot_be_read_back() {
    let mut world = with_lagging_follower();
    let log = &mut world.host(N1).log;
    let truncate_to = log.durable(GROUP, |log| Some((log.entries[99].index, log.entries[99].term)));
    log.write(&[LogBatch { truncate_to, ..LogBatch::new(GROUP) }]).expect("the in-memory log accepts the batch");
    assert_catches_up(&mut world, 1);
    assert_eq!(world.leader(), Some(N1));
}

#[test]
fn log_is_not_retained_for_ever_for_a_follower_that_answers_but_does_not_advance() {
    let mut world = World::new();
    world.tune = Box::new(|config| {
        (config.limits.log_keep_bytes, config.limits.log_flush_bytes) = (2_000, 8_000);
        config.timing.follower_silence_us = 3_000_000;
    });
    world.cluster(3);
    world.host(N3).held.insert(DiskWork::Persist);
    write_values(&mut world, 100);
    assert!(stored_bytes(&mut world) > 100 * VALUE_BYTES);
    world.until(6_000, |world| stored_bytes(world) < MEMORY_BYTES_MAX).expect("the log is truncated");
}
