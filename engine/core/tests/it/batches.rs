//! Tests of commits that share a log entry.

use crate::common::{GROUP, World};
use rockpool_engine::{Input, NodeId, Reply, RequestId, Timestamp, TxnId};

const N1: NodeId = NodeId(1);

/// Sends commits of the keys `0..count`, which the node takes in together.
fn send_commits(world: &mut World, count: u8, read_timestamp: Timestamp) -> Vec<RequestId> {
    let send = |key: u8| {
        let mut transaction = world.transaction_at(N1, read_timestamp).unwrap();
        transaction.put(vec![key], vec![0; 100]).unwrap();
        let commit = transaction.into_commit(TxnId([key + 1; 16]));
        let input = |request| Input::Commit { request, commit };
        if key + 1 < count { world.queue(N1, input) } else { world.send_request(N1, input) }
    };
    (0..count).map(send).collect()
}

fn commit_timestamps(world: &mut World, requests: Vec<RequestId>) -> Vec<Timestamp> {
    let timestamp = |request| match world.wait(request) {
        Some(Reply::Committed { timestamp }) => timestamp,
        other => panic!("{other:?}"),
    };
    requests.into_iter().map(timestamp).collect()
}

#[test]
fn commits_share_entries_up_to_the_size_of_a_message() {
    for (append_bytes_max, entries) in [(1 << 20, 1), (400, 3), (50, 6)] {
        let mut world = World::new();
        world.tune = Box::new(move |config| config.limits.append_bytes_max = append_bytes_max);
        world.cluster(3);
        let before = world.status(N1).unwrap();
        let requests = send_commits(&mut world, 6, before.last_commit);
        assert!(commit_timestamps(&mut world, requests).is_sorted_by(|earlier, later| earlier < later));
        assert_eq!(world.status(N1).unwrap().last_index.0 - before.last_index.0, entries);
        world.wait_for_convergence().unwrap();
        world.assert_states_match();
    }
}

#[test]
fn shared_entry_takes_effect_once_over_a_change_of_leader() {
    let mut world = World::new();
    world.cluster(3);
    world.write(N1, 99, Some(1));
    let read_timestamp = world.status(N1).unwrap().last_commit;
    let requests = send_commits(&mut world, 4, read_timestamp);
    let committed = commit_timestamps(&mut world, requests);
    let transfer = world.send_request(N1, |request| Input::TransferLeadership { request, group: GROUP, to: None });
    assert_eq!(world.wait(transfer), Some(Reply::Done));
    let again = send_commits(&mut world, 4, read_timestamp);
    assert_eq!(commit_timestamps(&mut world, again), committed);
}
