//! Tests of devices that find each other on a LAN while the cluster is down.

use rockpool_proto::limits::OVERLAY_LINKS_MAX;

use super::file_transfer::{content, has_offer};
use super::world::{Source, World};
use crate::*;

const SECOND_US: u64 = 1_000_000;

fn start_pool(seed: u64, devices: u8) -> World {
    let mut world = World::with_ledger(seed, &Vec::from_iter(1..=devices));
    for node in 0..devices.into() {
        world.start(node);
        world.set_lan_discovery(node, true);
        world.run_for(5 * SECOND_US);
    }
    world.run_for(20 * SECOND_US);
    world
}

fn restart(world: &mut World, node: usize) {
    world.kill(node);
    world.nodes[node].seed += 50;
    world.start(node);
    world.set_lan_discovery(node, true);
}

fn assert_message_reaches_all(world: &mut World, from: usize, text: &str) {
    world.send_text(from, text);
    let has_it = |world: &World, node: &usize| world.visible_texts(*node).iter().any(|it| it == text);
    world.run_until(15 * SECOND_US, |world| world.running_nodes().iter().all(|node| has_it(world, node)));
}

#[test]
fn devices_that_all_restart_in_an_outage_exchange_messages_and_files_despite_loss_and_wrong_clocks() {
    for (seed, loss, seconds_max) in [(1, 0.0, 10), (2, 0.3, 60)] {
        let mut world = start_pool(seed, 3);
        assert_eq!(world.datagrams, 0, "nothing is sent while the cluster is reachable");
        world.stop_cluster();
        (world.signal_loss, world.nodes[1].clock_off_ms) = (loss, -86_400_000);
        (0..3).for_each(|node| restart(&mut world, node));
        world.run_until(seconds_max * SECOND_US, World::all_linked);
        assert_message_reaches_all(&mut world, 0, "no cluster");
        let offer = world.offer_files(2, Source::new(&[("a", content(100_000, 1))]));
        world.run_until(10 * SECOND_US, |world| has_offer(world, 0, offer));
        let download = world.start_download(0, offer);
        world.run_until(10 * SECOND_US, |world| world.is_download_complete(0, download));

        world.signal_loss = 0.0;
        world.start_cluster();
        let datagrams = world.datagrams;
        world.run_for(60 * SECOND_US);
        assert!(world.all_linked() && world.datagrams == datagrams);
        for node in 0..3 {
            assert!(world.warnings(node).iter().all(|it| matches!(it, Warning::ClockSkew { .. })));
            assert!(!world.nodes[node].events.iter().any(|event| matches!(event, Event::LinkDown(_))));
        }
    }
}

#[test]
fn each_device_in_turn_restarts_beside_others_that_keep_their_roster() {
    let mut world = start_pool(3, 3);
    world.stop_cluster();
    for (round, node) in [0, 1, 2, 0].into_iter().enumerate() {
        restart(&mut world, node);
        world.run_until(12 * SECOND_US, |world| world.all_linked() && world.file_connections(node).len() == 2);
        assert_message_reaches_all(&mut world, node, &format!("round {round}"));
    }
}

#[test]
fn device_with_discovery_off_sends_nothing_and_stays_alone() {
    let mut world = start_pool(4, 2);
    world.stop_cluster();
    (0..2).for_each(|node| restart(&mut world, node));
    world.set_lan_discovery(0, false);
    world.run_for(60 * SECOND_US);
    assert_eq!((world.peer(0).linked().count(), world.datagrams), (0, 28), "only the other's beacons");
    world.set_lan_discovery(0, true);
    world.run_until(10 * SECOND_US, World::all_linked);
}

#[test]
fn more_devices_than_a_mesh_holds_form_a_ring_that_floods_messages() {
    let mut world = start_pool(5, 11);
    world.stop_cluster();
    (0..11).for_each(|node| restart(&mut world, node));
    world.run_for(20 * SECOND_US);
    assert!((0..11).all(|node| (6..=OVERLAY_LINKS_MAX).contains(&world.peer(node).linked().count())));
    assert_message_reaches_all(&mut world, 4, "around the ring");
}
