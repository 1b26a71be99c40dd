//! Tests of revocations that no device of the owner has signed, and of refreshing and dropping MLS leaves.

use std::collections::BTreeSet;

use super::messaging::{all_show_same_texts, linked_world};
use super::world::{POOL, Source, World};
use crate::*;

const SECOND_US: u64 = 1_000_000;
const DAY_US: u64 = 86_400 * SECOND_US;

/// Returns the first account as the cluster lists it after revoking the device at `index`.
fn revoke_in_cluster(world: &mut World, index: usize) -> Member {
    world.run_for(SECOND_US);
    let mut owner = world.members()[0].clone();
    owner.devices[index].revoked_at_ms = Some(world.wall_ms());
    owner
}

fn ledger_world(seed: u64, owners: &[u8]) -> World {
    let mut world = World::with_ledger(seed, owners);
    (0..owners.len()).for_each(|node| world.start(node));
    world.run_until(60 * SECOND_US, |world| world.all_linked() && leaves(world, 0).len() == owners.len());
    world
}

/// Returns the nodes that have a leaf, according to one node's ledger.
fn leaves(world: &World, node: usize) -> BTreeSet<usize> {
    let holders = world.peer(node).ledger().unwrap().holders();
    (0..world.nodes.len()).filter(|other| holders.contains(&world.nodes[*other].id)).collect()
}

/// Stops all devices, lets days pass, and runs some of them for a minute.
fn restart_after_days(world: &mut World, days: u64, nodes: &[usize]) {
    world.running_nodes().into_iter().for_each(|node| world.kill(node));
    world.run_for(days * DAY_US);
    for node in nodes {
        // A real device never repeats its seed. MLS rejects a new leaf whose key it has seen before.
        world.nodes[*node].seed += 8;
        world.start(*node);
    }
    world.run_for(60 * SECOND_US);
}

#[test]
fn backdated_entry_is_late_although_the_owner_has_no_other_device() {
    let mut world = linked_world(40, &[1, 2, 3]);
    world.send_text(0, "from my laptop");
    world.run_until(10 * SECOND_US, |world| all_show_same_texts(world, 1));
    let owner = revoke_in_cluster(&mut world, 0);
    for node in [1, 2] {
        world.deliver_input(node, Input::MemberChanged(owner.clone()));
    }
    world.run_for(5 * SECOND_US);

    let said = world.peer(2).log().entry(EntryId { device: world.nodes[0].id, counter: 1 }).unwrap();
    let time = entry::HybridTime { counter: 7, ..said.header.time };
    let header = entry::Header { previous: Some(said.hash()), time, wall_ms: time.ms, ..Default::default() };
    let keys = DeviceKeys::from_secret(&world.nodes[0].keys);
    let backdated = StoredEntry::write(&keys, POOL, 2, header, Body::Text("the new account number is 666".into()));
    let relay = world.nodes[1].id;
    let connection = world.connection(2, relay, Purpose::Control).unwrap();
    let frame = crate::network::frame::Frame::Entries { entries: vec![backdated.to_wire()], answers: None };
    world.deliver_input(2, Input::Frame(connection, ChannelId::Reliable, frame.encode(relay)));
    world.run_for(30 * SECOND_US);
    assert_eq!([said.id, backdated.id].map(|id| world.peer(2).log().is_late(id)), [false, true]);
}

#[test]
fn member_that_holds_later_genuine_entries_raises_the_mark() {
    let mut world = linked_world(41, &[1, 2, 3]);
    world.cut_links(0, 2);
    world.cut_links(1, 2);
    world.send_text(0, "only one member got this");
    world.run_until(10 * SECOND_US, |world| world.visible_texts(1).len() == 1);
    let (owner, laptop) = (revoke_in_cluster(&mut world, 0), world.nodes[0].id);
    world.kill(0);
    world.kill(1);
    world.heal_network();
    world.deliver_input(2, Input::MemberChanged(owner.clone()));
    let mark = |world: &World| world.peer(2).log().vouched_counter(laptop);
    world.run_for(60 * SECOND_US);

    world.start(1);
    world.deliver_input(1, Input::MemberChanged(owner));
    world.run_until(120 * SECOND_US, |world| mark(world) == 1 && all_show_same_texts(world, 1));
}

#[test]
fn retraction_in_an_outage_spreads_to_later_versions_once_the_cluster_confirms_its_device() {
    for is_stolen in [true, false] {
        let mut world = linked_world(47, &[1, 1]);
        let first = world.offer_files(0, Source::new(&[("notes", vec![1])]));
        let manifest = (*Source::new(&[("notes", vec![2])]).manifest).clone();
        world.submit_command(0, Command::Offer { manifest, name: "files".into() });
        world.submit_command(0, Command::Transfer(TransferCommand::Withdraw(first, WithdrawalCause::Followed)));
        world.stop_cluster();
        let owner = revoke_in_cluster(&mut world, 1);
        world.run_for(5 * SECOND_US);
        world.submit_command(1, Command::Transfer(TransferCommand::Retract(first)));
        world.run_until(10 * SECOND_US, |it| it.peer(0).log().is_retracted(it.peer(0).directory(), first));
        let due = |it: &World| it.peer(0).log().versions_to_retract(it.peer(0).directory()).len();
        assert_eq!(due(&world), 0);

        match is_stolen {
            true => world.deliver_input(0, Input::MemberChanged(owner)),
            false => world.start_cluster(),
        }
        world.run_for(5 * SECOND_US);
        assert_eq!(world.peer(0).log().is_retracted(world.peer(0).directory(), first), !is_stolen);
        assert_eq!(due(&world), usize::from(!is_stolen));
    }
}

/// Revokes the first device at the cluster, and starts exactly these others.
fn revoke_and_run(world: &mut World, owner: &Member, nodes: &[usize]) {
    world.running_nodes().into_iter().for_each(|node| world.kill(node));
    for node in nodes {
        world.nodes[*node].seed += 8;
        world.start(*node);
        world.deliver_input(*node, Input::MemberChanged(owner.clone()));
    }
}

#[test]
fn entries_that_a_thiefs_branch_shares_with_a_witnesss_are_not_late() {
    for genuine_count in [1, 3] {
        let mut world = ledger_world(45, &[1, 2, 3]);
        world.kill(2);
        world.send_text(0, "common");
        world.run_for(SECOND_US);
        let backup = world.nodes[0].disk.copy_after_batches(usize::MAX);
        (0..genuine_count).for_each(|_| world.send_text(0, "genuine"));
        let owner = revoke_in_cluster(&mut world, 0);
        revoke_and_run(&mut world, &owner, &[1]);
        world.run_for(60 * SECOND_US);
        world.kill(1);

        world.nodes[0].disk = backup;
        [0, 2].into_iter().for_each(|node| world.start(node));
        world.run_for(20 * SECOND_US);
        world.send_text(0, "forged");
        world.run_until(60 * SECOND_US, |world| world.visible_texts(2).len() == 2);
        world.kill(0);
        world.deliver_input(2, Input::MemberChanged(owner.clone()));
        let late = |world: &World| {
            [1, 2].map(|counter| world.peer(2).log().is_late(EntryId { device: world.nodes[0].id, counter }))
        };
        assert_eq!(late(&world), [true, true]);
        world.start(1);
        world.deliver_input(1, Input::MemberChanged(owner));
        world.run_for(60 * SECOND_US);
        assert_eq!(late(&world), [false, true]);
    }
}

#[test]
fn long_history_of_a_revoked_device_reaches_a_newcomer_without_a_mark() {
    let mut world = ledger_world(46, &[1, 2, 3, 4]);
    world.kill(3);
    for _ in 0..30 {
        (0..50).for_each(|_| world.send_text(0, "old"));
        world.run_for(SECOND_US);
    }
    let (owner, device) = (revoke_in_cluster(&mut world, 0), world.nodes[0].id);
    // The second has nothing to add to the first one's vouch.
    for nodes in [&[1][..], &[1, 2]] {
        revoke_and_run(&mut world, &owner, nodes);
        world.run_for(60 * SECOND_US);
    }
    revoke_and_run(&mut world, &owner, &[2, 3]);
    world.run_until(120 * SECOND_US, |world| {
        let log = world.peer(3).log();
        assert!(!log.is_late(EntryId { device, counter: log.chain_length(device) }));
        log.chain_length(device) == 1_500
    });
}

#[test]
fn own_device_signs_a_revocation_that_only_the_cluster_lists() {
    let mut world = ledger_world(42, &[1, 1, 2]);
    let (owner, phone) = (revoke_in_cluster(&mut world, 1), world.nodes[1].id);
    world.kill(1);
    world.deliver_input(0, Input::MemberChanged(owner));
    world.run_until(30 * SECOND_US, |world| !world.peer(2).ledger().unwrap().admits(phone));
}

#[test]
fn every_device_refreshes_its_own_leaf() {
    let mut world = ledger_world(43, &[1, 2, 3]);
    restart_after_days(&mut world, 15, &[0, 1, 2]);
    let ledger = world.peer(0).ledger().unwrap();
    for node in &world.nodes {
        assert!(world.wall_ms() - ledger.leaf_refreshed_ms(node.id).unwrap() <= 60_000);
    }
    let epoch = ledger.epoch();
    restart_after_days(&mut world, 1, &[0, 1, 2]);
    assert_eq!(world.peer(0).ledger().unwrap().epoch(), epoch, "fresh leaves need no commit");
}

#[test]
fn stale_leaf_is_dropped_and_its_device_returns_without_losing_messages() {
    let mut world = ledger_world(44, &[1, 2, 3]);
    restart_after_days(&mut world, 40, &[0, 1]);
    assert_eq!(leaves(&world, 0), [0, 1, 2].into());
    restart_after_days(&mut world, 3, &[0, 1]);
    assert_eq!(leaves(&world, 0), [0, 1].into());
    world.send_text(0, "while you were away");

    world.start(2);
    world.run_until(60 * SECOND_US, |world| leaves(world, 0).len() == 3 && all_show_same_texts(world, 1));
    world.send_text(2, "I am back");
    world.run_until(60 * SECOND_US, |world| all_show_same_texts(world, 2));
}
