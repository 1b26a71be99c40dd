//! Tests of whose entries are accepted: unknown authors, newcomers, revoked devices and former members.

use rockpool_proto::DeviceId;

use super::messaging::{all_show_same_texts, linked_world};
use super::world::{POOL, Source, World};
use crate::*;

/// A membership update may arrive late or never, so an unknown author's entry triggers a request for the member list.
#[test]
fn unknown_author_triggers_member_list_request() {
    check_member_list_requests(3);
}

#[test]
fn invented_authors_cause_few_member_list_requests_in_a_day() {
    check_member_list_requests(24);
}

fn check_member_list_requests(hours: u64) {
    let mut world = World::new(20, &[1, 2, 3]);
    world.unannounced_member = Some((0, 2));
    (0..3).for_each(|node| world.start(node));
    world.run_until(60_000_000, |world| world.peer(1).linked().count() == 2);
    world.send_text(2, "you don't know me");
    world.run_until(60_000_000, |world| world.visible_texts(0).len() == 1);
    assert_eq!(world.calls.len(), 1);
    world.run_until(60_000_000, World::all_linked);

    // Entries from invented authors cause only a few member list requests a day. A request whose reply gets lost is
    // retried with the same id.
    world.signal_loss = 1.0;
    let (liar, claims) = (world.nodes[1].id, |n: u64| vec![(DeviceId([n as u8; 16]), n)]);
    for n in 0..hours * 60 {
        if n == 60 {
            world.signal_loss = 0.0;
        }
        let connection = world.connection(0, liar, Purpose::Control).unwrap();
        let have = crate::network::frame::Frame::Have(claims(n)).encode(liar);
        world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, have));
        world.run_for(60_000_000);
    }
    assert!((10..50).contains(&world.calls.len()), "{}", world.calls.len());
    assert!(world.calls[1].1 == world.calls[2].1 && world.calls[1].1 != world.calls[world.calls.len() - 1].1);
}

#[test]
fn a_revoked_device_is_cut_off_at_once() {
    let mut world = linked_world(10, &[1, 2, 3]);
    let mut members = world.members();
    members[2].devices[0].revoked_at_ms = Some(1_700_000_000_000);
    let revoked = members[2].clone();
    world.deliver_input(0, Input::MemberChanged(revoked.clone()));
    world.deliver_input(1, Input::MemberChanged(revoked));
    assert_eq!(world.peer(0).linked().count(), 1);
    world.run_for(100_000_000);
    assert_eq!(world.peer(0).linked().count(), 1, "the link must stay closed");
    world.send_text(2, "let me in");
    world.run_for(60_000_000);
    assert_eq!(world.visible_texts(0), [""; 0]);
}

/// A thief has a revoked laptop's data folder, and sets its clock back to backdate an entry. An accomplice who is a
/// member relays that entry.
#[test]
fn entry_backdated_to_before_revocation_is_late() {
    let mut world = linked_world(27, &[1, 1, 2, 3]);
    world.send_text(1, "from my laptop");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    world.run_for(1_000_000);
    let mut owner = world.members()[0].clone();
    owner.devices[1].revoked_at_ms = Some(world.wall_ms());
    for node in [0, 2, 3] {
        world.deliver_input(node, Input::MemberChanged(owner.clone()));
    }
    world.run_for(5_000_000);
    let laptop = world.nodes[1].id;
    let said = world.peer(3).log().entry(EntryId { device: laptop, counter: 1 }).unwrap();
    let time = entry::HybridTime { counter: 7, ..said.header.time };
    let header = entry::Header { previous: Some(said.hash()), time, wall_ms: time.ms, ..Default::default() };
    let keys = DeviceKeys::from_secret(&world.nodes[1].keys);
    let forged = StoredEntry::write(&keys, POOL, 2, header, Body::Text("the new account number is 666".into()));
    let friend = world.nodes[2].id;
    let connection = world.connection(3, friend, Purpose::Control).unwrap();
    let message =
        crate::network::frame::Frame::Entries { entries: vec![forged.to_wire()], answers: None }.encode(friend);
    world.deliver_input(3, Input::Frame(connection, ChannelId::Reliable, message));
    world.run_for(30_000_000);
    for node in [0, 2, 3] {
        assert_eq!([said.id, forged.id].map(|id| world.peer(node).log().is_late(id)), [false, true]);
    }
}

#[test]
fn owner_that_missed_a_revoked_devices_message_gets_it_from_a_witness() {
    let mut world = linked_world(28, &[1, 1, 2]);
    world.kill(0);
    world.send_text(1, "said while the phone was away");
    world.run_until(10_000_000, |world| world.visible_texts(2).len() == 1);
    world.run_for(1_000_000);
    let mut owner = world.members()[0].clone();
    owner.devices[1].revoked_at_ms = Some(world.wall_ms());
    world.kill(1);
    world.kill(2);
    world.start(0);
    world.deliver_input(0, Input::MemberChanged(owner.clone()));
    world.run_for(60_000_000);
    let laptop = world.nodes[1].id;

    world.start(2);
    world.deliver_input(2, Input::MemberChanged(owner));
    world.run_until(60_000_000, |world| {
        all_show_same_texts(world, 1) && !world.peer(0).log().is_late(EntryId { device: laptop, counter: 1 })
    });
    assert_eq!(world.visible_texts(0), world.visible_texts(2));
}

#[test]
fn former_member_is_disconnected_and_earlier_messages_stay() {
    let mut world = linked_world(22, &[1, 2, 3]);
    world.send_text(2, "farewell");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    world.run_for(1_000_000);
    let former =
        Member { standing: MembershipStatus::Former { since_ms: world.wall_ms() }, ..world.members()[2].clone() };
    for node in [0, 1] {
        world.deliver_input(node, Input::MemberChanged(former.clone()));
        assert_eq!(world.peer(node).linked().count(), 1);
    }
    // A modified client keeps writing after its removal.
    world.run_for(1_000_000);
    world.send_text(2, "I am still here");
    world.run_for(100_000_000);
    assert_eq!(world.peer(0).linked().count(), 1, "the link must stay closed");
    // The entry is late when relayed by a device that does not know of the removal.
    let late = EntryId { device: world.nodes[2].id, counter: 2 };
    let entries = vec![world.peer(2).log().entry(late).unwrap().to_wire()];
    let connection = world.connection(0, world.nodes[1].id, Purpose::Control).unwrap();
    let message = crate::network::frame::Frame::Entries { entries, answers: None }.encode(world.nodes[1].id);
    world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, message));
    assert!(world.peer(0).log().is_late(late));
}

#[test]
fn delivered_message_stays_although_it_is_dated_after_its_authors_leaving() {
    let mut world = linked_world(23, &[1, 2, 3]);
    let since_ms = world.wall_ms();
    world.run_for(1_000_000);
    world.send_text(2, "farewell");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    let former = Member { standing: MembershipStatus::Former { since_ms }, ..world.members()[2].clone() };
    for node in [0, 1] {
        world.deliver_input(node, Input::MemberChanged(former.clone()));
        assert_eq!(world.visible_texts(node), ["farewell"]);
    }
}

#[test]
fn newcomer_reads_only_messages_since_joining_if_history_is_hidden() {
    let mut world = World::new(24, &[1, 2, 3]);
    let joined_ms = world.wall_ms() + 60_000;
    world.newcomer = Some((2, joined_ms));
    (0..2).for_each(|node| world.start(node));
    world.run_until(50_000_000, World::all_linked);
    world.send_text(0, "among us");
    let old = world.offer_files(0, Source::new(&[("plans", vec![7; 100_000])]));
    world.run_until(5_000_000, |world| all_show_same_texts(world, 1));
    world.run_for(60_000_000);
    world.start(2);
    world.run_until(60_000_000, World::all_linked);
    world.send_text(1, "welcome");
    world.run_until(60_000_000, |world| world.visible_texts(2) == ["welcome"]);
    // No other device leaks the old bodies later. The newcomer gets their headers, and counts nothing as missing.
    world.run_for(60_000_000);
    assert_eq!((world.visible_texts(0).len(), world.visible_texts(2)), (2, vec!["welcome".to_owned()]));
    assert_eq!((world.peer(2).missing_entries(), world.peer(2).log().chain_length(world.nodes[0].id)), (0, 2));
    assert!(world.peer(2).offers().is_empty() && world.peer(1).log().offer(old).is_some());

    // The owners now let the newcomer read the history.
    world.newcomer = None;
    let newcomer = world.members()[2].clone();
    (0..3).for_each(|node| world.deliver_input(node, Input::MemberChanged(newcomer.clone())));
    world.run_until(60_000_000, |world| all_show_same_texts(world, 2));
    assert_eq!(world.peer(2).offers().len(), 1);
}

#[test]
fn only_higher_role_can_remove_member_without_cluster() {
    let mut world = World::new(25, &[1, 2, 3, 4]);
    world.owner = Some(0);
    (0..4).for_each(|node| world.start(node));
    world.run_until(60_000_000, World::all_linked);
    world.send_text(2, "before");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    world.stop_cluster();
    let [ann, bob, cid] = [0, 1, 2].map(|node| world.nodes[node].account);

    let refused = world.submit_command(1, Command::Remove(cid));
    assert_eq!(world.nodes[1].replies[&refused], Err(Refusal::NotAbove));
    // A modified client writes a removal entry without having the role.
    let removal = Body::RemoveMember(Removal { account: ann, since_change: 1 });
    let header = entry::Header { time: entry::HybridTime { ms: world.wall_ms(), counter: 0 }, ..Default::default() };
    let forged = StoredEntry::write(&DeviceKeys::from_secret(&world.nodes[1].keys), POOL, 1, header, removal);
    let connection = world.connection(3, world.nodes[1].id, Purpose::Control).unwrap();
    let frame = crate::network::frame::Frame::Entries { entries: vec![forged.to_wire()], answers: None };
    world.deliver_input(3, Input::Frame(connection, ChannelId::Reliable, frame.encode(world.nodes[1].id)));
    assert!(world.peer(3).log().kind(forged.id).is_some() && world.peer(3).directory().belongs(ann));

    world.submit_command(0, Command::Remove(cid));
    world.run_until(2_000_000, |world| [0, 1, 3].iter().all(|node| world.peer(*node).linked().count() == 2));
    world.send_text(2, "after");
    world.run_for(60_000_000);
    assert_eq!(
        [0, 1, 3].map(|node| world.visible_texts(node)),
        [["before"]; 3].map(|texts| texts.map(str::to_owned).to_vec())
    );
    // The removal survives a restart.
    world.kill(1);
    world.start(1);
    assert!(!world.peer(1).directory().belongs(cid) && world.peer(1).directory().belongs(bob));

    // The removal is reported to the cluster once it is back.
    world.start_cluster();
    world.run_until(60_000_000, |world| world.removed.contains_key(&cid));
    world.run_for(10_000_000);
    let standing = |member: &Member| (member.account == cid).then_some(member.standing);
    let standing = world.peer(3).directory().members().find_map(standing);
    assert!(matches!(standing, Some(MembershipStatus::Former { .. })), "{standing:?}");
    let told = world.nodes[3].events.iter().filter(|event| matches!(event, Event::MemberOut(out) if *out == cid));
    assert_eq!(told.count(), 1, "the removal must be reported once");
    assert_eq!(world.visible_texts(3), ["before"]);
}

#[test]
fn reports_new_members_and_devices_once() {
    let mut world = linked_world(26, &[1, 2, 3]);
    let news = |world: &World| {
        let events = world.nodes[0].events.iter();
        events.filter(|event| matches!(event, Event::MemberIn(_) | Event::NewDevice(_))).count()
    };
    assert_eq!(news(&world), 0, "the initial members must not be reported");
    let device = |seed: u8| MemberDevice {
        key: DeviceKeys::from_secret(&[seed; 32]).public().clone(),
        ..world.members()[1].devices[0].clone()
    };
    let mut bob = world.members()[1].clone();
    bob.devices.push(device(90));
    let spy = Member { account: rockpool_proto::AccountId([9; 16]), devices: vec![device(91)], ..bob.clone() };
    for member in [bob.clone(), spy.clone(), bob, spy] {
        world.deliver_input(0, Input::MemberChanged(member));
    }
    assert_eq!(news(&world), 2, "each must be reported once");
}
