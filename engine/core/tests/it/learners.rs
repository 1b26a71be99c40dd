//! Tests of the nodes beyond the fifth, which serve without voting.

use crate::common::{GROUP, World};
use rockpool_engine::{Input, MembershipChange, NodeId, Reply, StartMode};

const LEADER: NodeId = NodeId(1);

fn change_membership(world: &mut World, change: MembershipChange) {
    let request = world.send_request(LEADER, |request| Input::ChangeMembership { request, group: GROUP, change });
    assert_eq!(world.wait(request), Some(Reply::Done), "{change:?}");
}

fn voters_and_learners(world: &World) -> (usize, usize) {
    world.status(LEADER).map(|status| (status.voters.len(), status.learners.len())).expect("the leader runs")
}

fn fifteen_nodes() -> World {
    let mut world = World::new();
    world.cluster(5);
    for node in (6..=15).map(NodeId) {
        world.start(node, StartMode::Join);
        change_membership(&mut world, MembershipChange::Add(node));
    }
    world.wait_for_convergence().expect("the learners catch up");
    world.advance(3_000);
    world
}

#[test]
fn nodes_beyond_the_fifth_read_and_write_without_voting() {
    let mut world = fifteen_nodes();
    assert_eq!(voters_and_learners(&world), (5, 10));
    let written = world.write(NodeId(15), 1, Some(1));
    assert!(world.begin(NodeId(14)).expect("a learner begins transactions") >= written);

    // Three voters are a majority, whatever happens to the twelve other nodes.
    for node in (4..=15).map(NodeId) {
        world.crash(node, 0, 0);
    }
    assert!(world.write(LEADER, 2, Some(1)) > written);
}

#[test]
fn one_learner_replaces_a_removed_voter() {
    let mut world = fifteen_nodes();
    world.crash(NodeId(5), 0, 0);
    change_membership(&mut world, MembershipChange::Remove(NodeId(5)));
    world.until(10_000, |world| voters_and_learners(world) == (5, 9)).expect("a learner is promoted");
    world.advance(3_000);
    assert_eq!(voters_and_learners(&world), (5, 9));
}
