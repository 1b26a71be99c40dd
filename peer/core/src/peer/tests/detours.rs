//! Tests of present devices that cannot link to each other.

use bytes::Bytes;
use rockpool_trust::Action;

use super::world::World;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const EVE: usize = 2;
const SECOND_US: u64 = 1_000_000;
const WITHOUT_DETOURS: Features = Features(Features::SUPPORTED.0 & !Features::DETOURS.0);

/// Starts a pool in which the pairs in `cut`, each with the lower number first, have never had a link.
fn start_pool(devices: u8, mailbox: bool, cut: impl IntoIterator<Item = (usize, usize)>) -> World {
    let mut world = World::with_ledger(38, &Vec::from_iter(1..=devices));
    world.cut.extend(cut);
    for node in 0..usize::from(devices) {
        world.start(node);
        world.run_for(3 * SECOND_US);
        if node == ANN && mailbox {
            world.submit_command(ANN, Command::Act(Action::set_mailbox(true)));
        }
    }
    world.run_for(40 * SECOND_US);
    world
}

/// Sends a message and a whisper each way. Each must be shown, and marked as delivered, within a second.
fn converse(world: &mut World, one: usize, other: usize) {
    for (author, reader) in [(one, other), (other, one)] {
        let to = Recipient::Person(world.nodes[reader].account);
        for command in
            [Command::Say("hello".into()), Command::Whisper { to, what: WhisperContent::Text("psst".into()) }]
        {
            let command = world.submit_command(author, command);
            world.run_until(SECOND_US, |world| {
                let Some(&Ok(Reply::Appended(id))) = world.nodes[author].replies.get(&command) else { return false };
                let mark = (world.nodes[reader].id, DeliveryState::Delivered);
                world.peer(reader).message(id).is_some()
                    && world.peer(author).delivery(id).unwrap().devices.contains(&mark)
            });
        }
    }
}

#[test]
fn only_member_that_reaches_both_forwards_at_once() {
    let mut world = start_pool(5, false, [(ANN, BOB), (ANN, 3), (BOB, 4)]);
    converse(&mut world, ANN, BOB);
    assert!(world.peer(ANN).unreachable().contains(&(world.nodes[BOB].id, Some(Detour::Member(world.nodes[EVE].id)))));
    world.heal_network();
    world.run_until(60 * SECOND_US, World::all_linked);
    assert_eq!(world.peer(ANN).unreachable(), []);
}

#[test]
fn device_without_a_link_soon_hears_that_the_mailbox_is_on() {
    let mut world = start_pool(2, false, [(ANN, BOB)]);
    world.submit_command(ANN, Command::Act(Action::set_mailbox(true)));
    world.run_for(6 * SECOND_US);
    converse(&mut world, ANN, BOB);
}

#[test]
fn chain_of_members_forwards_at_once() {
    converse(&mut start_pool(4, false, [(ANN, BOB), (ANN, 3), (BOB, EVE)]), ANN, BOB);
}

#[test]
fn message_that_a_breaking_link_lost_comes_through_a_member() {
    let mut world = start_pool(3, false, []);
    world.cut_links(ANN, BOB);
    world.send_text(ANN, "hello");
    world.run_until(SECOND_US * 11 / 10, |world| world.visible_texts(BOB) == ["hello"]);
}

#[test]
fn mailbox_forwards_at_once_and_is_not_polled_more_often() {
    let mut world = start_pool(2, true, [(ANN, BOB)]);
    converse(&mut world, ANN, BOB);
    assert_eq!(world.peer(ANN).unreachable(), [(world.nodes[BOB].id, Some(Detour::Mailbox))]);
    world.run_for(5 * SECOND_US);
    let before = world.mailbox.calls;
    world.run_for(60 * SECOND_US);
    assert_eq!(world.mailbox.calls - before, 4);
}

#[test]
fn note_that_was_altered_or_is_from_another_device_causes_no_poll() {
    let mut world = start_pool(3, true, [(ANN, BOB), (BOB, EVE)]);
    world.signals.clear();
    world.send_text(ANN, "hello");
    world.run_for(5 * SECOND_US);
    let keys = DeviceKeys::from_secret(&world.nodes[ANN].keys);
    // This is how an earlier release sees a note.
    let is_note = |it: &Bytes| signal::Signal::open(it.clone(), keys.public()) == Err(signal::SignalError::Unknown);
    let note = world.signals.iter().map(|(.., payload)| payload.clone()).find(is_note).unwrap();
    let mut altered = note.to_vec();
    *altered.last_mut().unwrap() ^= 1;
    let cases = [(ANN, BOB, altered.into()), (EVE, BOB, note.clone()), (ANN, EVE, note.clone()), (ANN, BOB, note)];
    let polls = cases.map(|(from, to, payload)| {
        let before = world.mailbox.calls;
        world.deliver_input(to, Input::Signal { from: world.nodes[from].id, payload });
        world.mailbox.calls - before
    });
    assert_eq!(polls, [0, 0, 0, 1]);
}

#[test]
fn member_of_an_earlier_release_forwards_only_when_it_compares_heads() {
    let mut world = World::with_ledger(38, &[1, 2, 3]);
    world.features = Some(WITHOUT_DETOURS);
    world.cut_links(ANN, BOB);
    (0..3).for_each(|node| world.start(node));
    world.run_for(25 * SECOND_US);
    world.send_text(ANN, "hello");
    world.run_for(10 * SECOND_US);
    assert!(world.visible_texts(BOB).is_empty());
    world.run_until(10 * SECOND_US, |world| world.visible_texts(BOB) == ["hello"]);
}

#[test]
fn mailbox_keeps_up_with_more_messages_than_there_may_be_notes() {
    let mut world = start_pool(2, true, [(ANN, BOB)]);
    for _ in 0..100 {
        world.send_text(ANN, "hello");
        world.run_for(SECOND_US / 10);
    }
    world.run_until(SECOND_US, |world| world.visible_texts(BOB).len() == 100);
}

#[test]
fn device_without_links_in_a_tree_reaches_all_through_the_mailbox() {
    let mut world = start_pool(9, true, (0..8).map(|other| (other, 8)));
    let distant = (0..8).find(|it| !world.peer(8).connecting().any(|device| device == world.nodes[*it].id)).unwrap();
    converse(&mut world, distant, 8);
    assert_eq!(world.peer(8).unreachable().len(), 8);
}

#[test]
fn without_a_member_or_the_mailbox_the_cluster_gets_only_the_signals_of_links() {
    let mut world = start_pool(2, false, [(ANN, BOB)]);
    world.send_text(ANN, "hello");
    world.run_for(SECOND_US);
    assert_eq!(world.peer(ANN).unreachable(), [(world.nodes[BOB].id, None)]);
    for (from, _, payload) in &world.signals {
        assert!(
            signal::Signal::open(payload.clone(), DeviceKeys::from_secret(&world.nodes[*from].keys).public()).is_ok()
        );
    }
}

#[test]
fn fully_linked_pool_sends_no_more_than_without_detours() {
    let traffic = [Features::SUPPORTED, WITHOUT_DETOURS].map(|features| {
        let mut world = World::with_ledger(38, &[1, 2, 3]);
        world.features = Some(features);
        (0..3).for_each(|node| world.start(node));
        world.submit_command(ANN, Command::Act(Action::set_mailbox(true)));
        world.run_for(30 * SECOND_US);
        world.signals.clear();
        world.nodes.iter_mut().for_each(|node| node.sent_bytes = 0);
        world.send_text(ANN, "hello");
        world.run_for(60 * SECOND_US);
        assert!(world.signals.is_empty() && world.visible_texts(BOB) == ["hello"]);
        Vec::from_iter(world.nodes.iter().map(|node| node.sent_bytes))
    });
    assert_eq!(traffic[0], traffic[1]);
}
