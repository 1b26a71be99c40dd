//! Tests of pools too large for a full mesh, where messages are relayed over the tree.

use super::world::{POOL, Source, World};
use crate::network::frame::Frame;
use crate::network::overlay::Overlay;
use crate::network::router::{Router, Routes};
use crate::*;

/// Creates a pool of `count` devices of different accounts, all present and linked as the overlay requires.
fn large_pool(seed: u64, count: u8) -> World {
    let mut world = World::new(seed, &(1..=count).collect::<Vec<_>>());
    for node in 0..usize::from(count) {
        world.start(node);
        world.run_for(100_000);
    }
    run_until_links_stable(&mut world);
    world
}

fn run_until_links_stable(world: &mut World) {
    world.run_until(120_000_000, |world| {
        world.running_nodes().iter().all(|node| world.peer(*node).connecting().count() == 0)
    });
    // Wait for the links of earlier topologies to close.
    world.run_for(60_000_000);
}

fn all_have_text_count(world: &World, count: usize) -> bool {
    world.running_nodes().iter().all(|node| world.visible_texts(*node).len() == count)
}

#[test]
fn large_pool_relays_messages_promptly_with_six_links_per_device() {
    let mut world = large_pool(1, 24);
    for node in world.running_nodes() {
        let (links, present) = (world.peer(node).linked().count(), world.peer(node).present().len());
        assert!((2..=6).contains(&links) && present == 23, "{node} has {links} links and sees {present}");
    }
    for (said, node) in [0, 13, 23].into_iter().enumerate() {
        world.send_text(node, "hello, all of you");
        // The message must be forwarded at once. Waiting for sync would take a third of a second per hop.
        world.run_until(300_000, |world| all_have_text_count(world, said + 1));
    }
    // Several devices in one part of the tree leave.
    for node in [0, 3, 6] {
        world.kill(node);
    }
    run_until_links_stable(&mut world);
    world.send_text(23, "who is left?");
    world.run_until(300_000, |world| all_have_text_count(world, 4));
}

#[test]
fn device_rejoining_large_pool_catches_up_without_missed_message_warning() {
    let mut world = large_pool(2, 12);
    for n in 0..12 {
        world.send_text(n, "before");
    }
    world.run_until(5_000_000, |world| all_have_text_count(world, 12));
    world.kill(5);
    run_until_links_stable(&mut world);
    world.send_text(9, "meanwhile");
    world.run_until(5_000_000, |world| all_have_text_count(world, 13));
    world.start(5);
    world.run_until(5_000_000, |world| all_have_text_count(world, 13));
    world.run_for(30_000_000);
    assert!(world.peer(5).maybe_missed_from().is_empty());
    assert!(!world.nodes[5].events.iter().any(|event| matches!(event, Event::MayHaveMissed(_))));
}

fn seven_people_with_three_devices() -> World {
    let mut world = World::new(4, &Vec::from_iter((0..21).map(|node| 1 + node % 7)));
    for node in 0..21 {
        world.start(node);
        world.run_for(100_000);
    }
    run_until_links_stable(&mut world);
    world
}

#[test]
fn links_between_own_devices_neither_cause_nor_hide_a_warning() {
    let mut world = seven_people_with_three_devices();
    let own = |person: usize| [person, person + 7, person + 14];
    let pairs = |person| own(person).into_iter().zip(own(person).into_iter().cycle().skip(1));
    let are_neighbours =
        |(one, other): (usize, usize)| world.peer(one).connections.topology.is_neighbour(world.nodes[other].id);
    let apart = Vec::from_iter((0..7).filter(|it| !pairs(*it).any(are_neighbours)));
    pairs(apart[0]).for_each(|(one, other)| world.cut_links(one, other));
    world.run_for(60_000_000);
    assert!(own(apart[0]).iter().all(|it| world.peer(*it).unreachable().is_empty()));
    for other in (0..21).filter(|it| it % 7 != apart[1]) {
        own(apart[1]).into_iter().for_each(|it| world.cut_links(it, other));
    }
    world.run_for(60_000_000);
    assert_eq!(own(apart[1]).map(|it| world.peer(it).unreachable().len()), [20; 3]);
}

#[test]
fn read_position_reaches_own_devices_that_are_no_neighbours() {
    let mut world = seven_people_with_three_devices();
    let id = super::conversation::run_command(&mut world, 0, Command::Say("hello".into())).unwrap();
    (7..14).for_each(|node| _ = world.submit_command(node, Command::MarkRead(id)));
    world.run_for(1_000_000);
    for peer in (0..21).map(|node| world.peer(node)) {
        assert_eq!(peer.read_position(None).map(|place| place.id), Some(id));
        assert!(peer.linked().count() <= 8);
    }
}

#[test]
fn download_uses_temporary_direct_link_to_seeder() {
    let mut world = large_pool(3, 16);
    let offer = world.offer_files(0, Source::new(&[("a", vec![7; 300_000])]));
    world.run_until(5_000_000, |world| world.running_nodes().iter().all(|node| world.peer(*node).offers().len() == 1));
    let offerer = world.nodes[0].id;
    let is_linked = |world: &World, node| world.peer(node).linked().any(|device| device == offerer);
    let far = (1..16).find(|node| !is_linked(&world, *node)).expect("not everybody is linked to everybody");
    let download = world.start_download(far, offer);
    world.run_until(30_000_000, |world| world.is_download_complete(far, download));
    assert!(is_linked(&world, far));
    world.run_for(60_000_000);
    assert!(!is_linked(&world, far) && world.peer(far).linked().count() <= 6);
}

fn are_linked(world: &World, one: usize, other: usize) -> bool {
    world.peer(one).linked().any(|device| device == world.nodes[other].id)
}

/// Creates a large pool in which `count` devices seed a file whose author has left, none of them a neighbour of device
/// 15.
fn pool_with_distant_seeders(count: usize) -> (World, EntryId, Vec<usize>) {
    let mut world = large_pool(4, 17);
    let offer = world.offer_files(16, Source::new(&[("a", vec![7; 40_000])]));
    world.run_for(1_000_000);
    let seeders: Vec<usize> = (0..15).filter(|node| !are_linked(&world, 15, *node)).take(count).collect();
    for seeder in &seeders {
        let download = world.start_download(*seeder, offer);
        world.run_until(30_000_000, |world| world.is_download_complete(*seeder, download));
    }
    world.kill(16);
    run_until_links_stable(&mut world);
    assert!(seeders.iter().all(|seeder| !are_linked(&world, 15, *seeder)));
    (world, offer, seeders)
}

#[test]
fn finds_distant_seeders_and_links_to_three_without_cluster() {
    let (mut world, offer, seeders) = pool_with_distant_seeders(5);
    world.stop_cluster();
    world.bulk_delay_us = Some(1_000_000);
    let download = world.start_download(15, offer);
    world.run_until(30_000_000, |world| {
        world.is_download_complete(15, download) || seeders.iter().filter(|it| are_linked(world, 15, **it)).count() > 3
    });
    assert!(world.is_download_complete(15, download), "the download made too many links");
    let linked = |seeder: &&usize| {
        let mut newest = world.nodes[15].events.iter().rev().take_while(|it| !matches!(it, Event::ClusterReachable(_)));
        newest.any(|it| matches!(it, Event::LinkUp(device) if *device == world.nodes[**seeder].id))
    };
    assert_eq!(seeders.iter().filter(linked).count(), 3);
    world.start_cluster();
    run_until_links_stable(&mut world);
    assert!(seeders.iter().all(|seeder| !are_linked(&world, 15, *seeder)), "the download's links must be closed");
}

#[test]
fn download_reports_unreachable_seeders_and_resumes_when_one_links() {
    let (mut world, offer, seeders) = pool_with_distant_seeders(4);
    seeders.iter().for_each(|seeder| world.cut_links(15, *seeder));
    let download = world.start_download(15, offer);
    world.run_for(100_000_000);
    let told = world.nodes[15].events.iter().filter(|it| matches!(it, Event::DownloadUnreachable { seeders: 4, .. }));
    assert_eq!(told.count(), 1);
    world.cut.remove(&(seeders[3], 15));
    world.run_until(120_000_000, |world| world.is_download_complete(15, download));
}

#[test]
fn packet_with_forged_source_is_not_forwarded() {
    let mut world = large_pool(5, 3);
    let [ann, bob, eve] = [0, 1, 2].map(|node| world.nodes[node].id);
    let connection = world.connection(0, eve, Purpose::Control).unwrap();
    for (source, goes_on) in [(eve, true), (bob, false)] {
        let mut router = Router::new(source, 1);
        let routes = Routes { overlay: &Overlay::Mesh, linked: &[ann] };
        router.send(Time(0), routes, &[bob], "frame".into(), std::time::Duration::ZERO);
        let (_, mut packet) = router.poll_copy().unwrap();
        packet.sign(POOL, &DeviceKeys::from_secret(&world.nodes[2].keys));
        let before = world.nodes[0].sent_bytes;
        world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, Frame::Package(packet).encode(eve)));
        assert_eq!((world.nodes[0].sent_bytes > before, world.warnings(0).is_empty()), (goes_on, goes_on));
    }
}

#[test]
fn coordinator_failover_changes_no_links() {
    let mut world = large_pool(6, 16);
    let (nodes, commands) =
        (world.peer(15).roster().nodes().copied().collect::<Vec<_>>(), world.nodes[15].link_commands);
    let (mut back, others): (Vec<RosterNode>, Vec<_>) = nodes.iter().partition(|it| it.device == world.nodes[15].id);
    let roster = Roster::new(2, 1, back.clone());
    world.deliver_input(15, Input::Attached { presence_epoch: 1, roster, members: Vec::new(), absence: None });
    for node in others {
        back.push(node);
        world.deliver_input(
            15,
            Input::RosterChanged(RosterChange::Whole(Roster::new(2, back.len() as u64, back.clone()))),
        );
        world.run_for(150_000);
    }
    world.run_for(60_000_000);
    assert_eq!(world.nodes[15].link_commands, commands);
}

#[test]
fn churn_keeps_at_most_eight_links_and_histories_converge() {
    crate::common::test_seeds::for_each_seed("churn_keeps_at_most_eight_links_and_histories_converge", 0..1, |seed| {
        let mut world = World::new(seed, &(1..=32).collect::<Vec<_>>());
        let watch = |world: &mut World, us: u64| {
            let end_us = world.now_us + us;
            while world.now_us < end_us {
                world.run_for(20_000);
                assert!(world.running_nodes().iter().all(|node| world.peer(*node).linked().count() <= 8));
            }
        };
        for node in 0..30 {
            world.start(node);
            watch(&mut world, 200_000);
        }
        for round in 0..20 {
            let running = world.running_nodes();
            let [speaker, victim] = [0; 2].map(|_| running[world.random_below(30) as usize]);
            world.send_text(speaker, &format!("round {round}"));
            watch(&mut world, 40_000);
            world.kill(victim);
            let away: Vec<usize> = (0..32).filter(|node| !running.contains(node)).collect();
            let pause_us = world.random_below(1_000_000);
            watch(&mut world, pause_us);
            world.start(away[round % 2]);
        }
        watch(&mut world, 60_000_000);
        let running = world.running_nodes();
        let texts = world.visible_texts(running[0]);
        assert!(texts.len() >= 15 && running.iter().all(|node| world.visible_texts(*node) == texts));
        assert!(running.iter().all(|node| world.peer(*node).connecting().count() == 0));
    });
}
