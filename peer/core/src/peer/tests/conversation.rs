//! Whispers, edits and reactions, in a pool with a ledger.

use std::time::Duration;

use super::world::{Source, World};
use crate::network::frame::Frame;
use crate::transfer::GroupRange;
use crate::*;

pub(super) const ANN: usize = 0;
pub(super) const BOB: usize = 1;
pub(super) const EVE: usize = 2;
pub(super) const ANNS_PHONE: usize = 3;
pub(super) const BOBS_PHONE: usize = 4;
pub(super) const QUIESCE_TIME_US: u64 = 20_000_000;

pub(super) fn start_pool(running: usize) -> World {
    let mut world = World::with_ledger(31, &[1, 2, 3, 1, 2]);
    (0..running).for_each(|node| start(&mut world, node));
    world.run_until(QUIESCE_TIME_US, World::all_linked);
    world
}

pub(super) fn start(world: &mut World, node: usize) {
    world.start(node);
    world.run_for(QUIESCE_TIME_US);
}

pub(super) fn run_command(world: &mut World, node: usize, command: Command) -> Result<EntryId, Refusal> {
    let command = world.submit_command(node, command);
    world.run_for(QUIESCE_TIME_US);
    match world.nodes[node].replies[&command].clone()? {
        Reply::Appended(id) => Ok(id),
        other => panic!("{other:?}"),
    }
}

/// Writes an entry that no honest client would, bypassing the command checks.
pub(super) fn write_unchecked_entry(world: &mut World, node: usize, body: Body) -> EntryId {
    world.nodes[node].peer.as_mut().unwrap().write_queue.push(None, body).unwrap();
    world.deliver_input(node, Input::Timeout);
    world.run_for(QUIESCE_TIME_US);
    let device = world.nodes[node].id;
    EntryId { device, counter: world.peer(node).log().have_of(device) }
}

pub(super) fn whisper_to_bob(world: &mut World, what: WhisperContent) -> EntryId {
    let to = Recipient::Person(world.nodes[BOB].account);
    run_command(world, ANN, Command::Whisper { to, what }).unwrap()
}

pub(super) fn secret_text() -> WhisperContent {
    WhisperContent::Text("hush hush".into())
}

pub(super) fn edit(target: EntryId, text: &str) -> Command {
    Command::Edit(Edit { target, text: text.into() })
}

pub(super) fn react(target: EntryId, sign: &str, removed: bool) -> Command {
    Command::React(Reaction { target, sign: sign.into(), removed })
}

/// Returns the devices that can decrypt a whisper, as a relay stores it.
fn devices_able_to_decrypt(world: &World, id: EntryId) -> Vec<usize> {
    let entry = world.peer(EVE).log().entry(id).unwrap();
    let Body::Envelope(envelope) = &entry.body else { panic!("{entry:?}") };
    assert!(entry.header.audience.is_pool() && !envelope.windows(9).any(|bytes| bytes == b"hush hush"));
    let pool = world.peer(EVE).local.pool;
    (0..5).filter(|node| Whisper::open(pool, id, &world.nodes[*node].secrets().exchange, envelope).is_some()).collect()
}

fn event_count(world: &World, node: usize) -> usize {
    world.nodes[node].events.iter().filter(|event| matches!(event, Event::Entry(_) | Event::Retracted(_))).count()
}

fn bodies_on_disk(world: &World, node: usize) -> usize {
    let mut count = 0;
    world.nodes[node].disk.view().scan(Table::Bodies, &[], &mut |_, _| {
        count += 1;
        true
    });
    count
}

#[test]
fn whisper_reaches_offline_device_through_relay_that_cannot_decrypt_it() {
    let mut world = start_pool(5);
    let to = Recipient::Device(world.nodes[BOB].id);
    let narrow = run_command(&mut world, ANN, Command::Whisper { to, what: secret_text() }).unwrap();
    assert_eq!(devices_able_to_decrypt(&world, narrow), [ANN, BOB, ANNS_PHONE]);

    world.kill(BOBS_PHONE);
    let id = whisper_to_bob(&mut world, secret_text());
    let answer = Command::Say(Text { reply_to: Some(id), .."yes".into() });
    for (node, command) in [(BOB, answer), (BOB, react(id, "+1", false)), (ANNS_PHONE, edit(id, "psst"))] {
        let about = run_command(&mut world, node, command).unwrap();
        assert_eq!(devices_able_to_decrypt(&world, about), [ANN, BOB, ANNS_PHONE, BOBS_PHONE]);
    }
    let shown = world.peer(ANN).message(id).unwrap();
    assert_eq!((shown.text.text.as_str(), shown.reactions.len()), ("psst", 1));
    [ANN, BOB, ANNS_PHONE].into_iter().for_each(|node| world.kill(node));
    for node in [BOBS_PHONE, BOB] {
        start(&mut world, node);
        assert_eq!(world.peer(node).message(id).as_ref(), Some(&shown));
    }
    assert_eq!((event_count(&world, EVE), world.peer(EVE).message(id)), (0, None));
}

#[test]
fn unadmitted_or_revoked_device_cannot_decrypt_whispers() {
    let mut world = start_pool(3);
    let phone = world.nodes[BOBS_PHONE].id;
    let for_phone = Command::Whisper { to: Recipient::Device(phone), what: secret_text() };
    assert_eq!(run_command(&mut world, ANN, for_phone), Err(Refusal::NoReader));
    let before = whisper_to_bob(&mut world, secret_text());
    start(&mut world, BOBS_PHONE);
    let admitted = whisper_to_bob(&mut world, secret_text());
    world.submit_command(BOB, Command::Act(rockpool_trust::Action::Revoke(phone)));
    world.run_for(QUIESCE_TIME_US);
    let revoked = whisper_to_bob(&mut world, secret_text());
    let expected = [vec![ANN, BOB], vec![ANN, BOB, BOBS_PHONE], vec![ANN, BOB]];
    assert_eq!([before, admitted, revoked].map(|id| devices_able_to_decrypt(&world, id)), expected);
}

/// Delivers a frame from Eve's device, and returns how many bytes `node` sent in response.
pub(super) fn inject_frame_from_eve(world: &mut World, node: usize, frame: Frame) -> u64 {
    let (eve, before) = (world.nodes[EVE].id, world.nodes[node].sent_bytes);
    let connection = world.connection(node, eve, Purpose::Control).unwrap();
    world.deliver_input(node, Input::Frame(connection, ChannelId::Reliable, frame.encode(eve)));
    world.nodes[node].sent_bytes - before
}

#[test]
fn a_replayed_copied_or_altered_whisper_is_not_shown() {
    let mut world = start_pool(3);
    let id = whisper_to_bob(&mut world, secret_text());
    let entry = world.peer(EVE).log().entry(id).unwrap();
    for node in [EVE, ANN] {
        let copy = write_unchecked_entry(&mut world, node, entry.body.clone());
        assert_eq!((world.peer(BOB).log().kind(copy), world.peer(BOB).message(copy)), (Some(Kind::Whisper), None));
    }
    write_unchecked_entry(
        &mut world,
        EVE,
        Body::Reaction(Reaction { target: id, sign: "heard".into(), removed: false }),
    );
    let mut altered = entry.to_wire();
    altered.body = altered.body.iter().map(|byte| byte ^ 1).collect();
    inject_frame_from_eve(&mut world, BOB, Frame::Entries { entries: vec![entry.to_wire(), altered], answers: None });
    assert_eq!((event_count(&world, BOB), world.peer(BOB).message(id).unwrap().reactions), (1, Vec::new()));
    assert!(world.warnings(BOB).iter().any(|warning| matches!(warning, Warning::Refused { .. })));
}

#[test]
fn whispered_files_are_not_served_to_others_who_know_the_root() {
    let mut world = start_pool(3);
    let source = Source::new(&[("plan", vec![7; 50_000])]);
    let root = source.manifest.root();
    world.nodes[ANN].sources.insert(root, source.clone());
    let id =
        whisper_to_bob(&mut world, WhisperContent::Files { manifest: (*source.manifest).clone(), name: "plan".into() });
    world.nodes[ANN].offers.push((id, root));
    assert_eq!(world.peer(EVE).seeders_in_reach(root), 0);
    world.kill(ANN);
    start(&mut world, ANN);
    let download = world.start_download(BOB, id);
    world.run_for(QUIESCE_TIME_US);
    assert!(world.is_download_complete(BOB, download));
    assert_eq!((world.peer(EVE).offers().len(), world.peer(EVE).seeders_in_reach(root)), (0, 0));
    for node in [ANN, BOB] {
        let mut answers = |root| {
            let ranges =
                Frame::RangesRequest { request: 1, root, pieces: vec![(0, GroupRange { first: 0, count: 1 })] };
            [Frame::ManifestRequest { root, offset: 0 }, ranges]
                .map(|frame| inject_frame_from_eve(&mut world, node, frame))
        };
        assert_eq!(answers(root), answers(Root([1; 32])), "as if it didn't exist");
    }
    let end = run_command(&mut world, ANN, Command::Withdraw(id)).unwrap();
    assert_eq!((world.peer(EVE).log().kind(end), world.peer(BOB).offers().len()), (Some(Kind::Retract), 0));
}

#[test]
fn amendment_replaces_one_that_a_fast_clock_has_dated() {
    let mut world = start_pool(5);
    let ids =
        [run_command(&mut world, ANN, Command::Say("one".into())).unwrap(), whisper_to_bob(&mut world, secret_text())];
    world.nodes[ANN].clock_off_ms = 2 * 86_400_000;
    for id in ids {
        for command in [edit(id, "two"), react(id, "yes", false), react(id, "no", false)] {
            run_command(&mut world, ANN, command).unwrap();
        }
        for command in [edit(id, "three"), react(id, "no", true)] {
            run_command(&mut world, ANNS_PHONE, command).unwrap();
        }
        let message = world.peer(BOB).message(id).unwrap();
        assert_eq!(message.text.text, "three");
        assert_eq!(message.reactions, [("yes".into(), [world.nodes[ANN].account].into())]);
    }
    assert_eq!(world.peer(BOB).log().count(Kind::Retract), 4);
}

#[test]
fn edits_and_reactions_give_the_same_message_in_any_order_of_arrival() {
    let mut world = start_pool(5);
    let id = run_command(&mut world, ANN, Command::Say("one".into())).unwrap();
    assert_eq!(run_command(&mut world, EVE, edit(id, "mine")), Err(Refusal::NotYours));
    let edits = [(ANN, edit(id, "two")), (ANNS_PHONE, edit(id, "three"))];
    let signs = [(BOB, "+1", false), (BOBS_PHONE, "+1", false), (BOB, "no", false), (BOBS_PHONE, "no", true)];
    for (node, command) in edits.into_iter().chain(signs.map(|(node, sign, off)| (node, react(id, sign, off)))) {
        run_command(&mut world, node, command).unwrap();
    }
    write_unchecked_entry(&mut world, EVE, Body::Edit(Edit { target: id, text: "mine".into() }));
    let reactions = vec![("+1".into(), [world.nodes[BOB].account].into())];
    let expected = Message { text: "three".into(), to: None, edited: true, reactions };

    let eve = world.nodes[EVE].peer.take().unwrap();
    let (directory, wall_ms) = (eve.directory(), world.wall_ms());
    for _ in 0..50 {
        let mut left: Vec<_> = eve.log().in_order().collect();
        let nobody = rockpool_proto::DeviceId([0; 16]);
        let mut log = MessageLog::open(eve.local.pool, nobody, RestoredState::default().view, directory, wall_ms);
        while !left.is_empty() {
            let next = eve.log().entry(left.swap_remove(world.random_below(left.len() as u64) as usize)).unwrap();
            if let crate::log::InsertOutcome::Entries(entries) = log.insert(directory, (*next).clone(), wall_ms) {
                entries.iter().for_each(|entry| drop(log.index_conversation(directory, entry)));
            }
        }
        assert_eq!(log.message(directory, &log.entry(id).unwrap()).as_ref(), Some(&expected));
    }
}

#[test]
fn retraction_and_retention_erase_whispers_and_edits_from_every_disk() {
    let mut world = start_pool(4);
    for by_retraction in [true, false] {
        let said = [
            run_command(&mut world, ANN, Command::Say("one".into())).unwrap(),
            whisper_to_bob(&mut world, secret_text()),
        ];
        for id in said {
            run_command(&mut world, ANNS_PHONE, edit(id, "two")).unwrap();
        }
        assert_eq!(bodies_on_disk(&world, EVE), 4);
        if by_retraction {
            // Make edits that are concurrent with the retractions of their messages.
            for id in said {
                world.submit_command(ANNS_PHONE, edit(id, "three"));
                run_command(&mut world, ANN, Command::Retract(id)).unwrap();
            }
        } else {
            (0..4).for_each(|node| _ = world.submit_command(node, Command::Keep(Some(Duration::from_secs(30)))));
            world.run_for(QUIESCE_TIME_US);
        }
        assert_eq!([0, 1, 2, 3].map(|node| bodies_on_disk(&world, node)), [0; 4]);
    }
}

#[test]
fn first_message_after_cluster_outage_waits_for_key_rotation() {
    let mut world = start_pool(3);
    let eve = world.nodes[EVE].account;
    world.stop_cluster();
    run_command(&mut world, ANN, Command::Remove(eve)).unwrap();
    let meanwhile = run_command(&mut world, ANN, Command::Say("under the key that eve has".into())).unwrap();
    world.start_cluster();
    world.run_until(QUIESCE_TIME_US, |world| world.peer(ANN).is_attached());
    let after = run_command(&mut world, ANN, Command::Say("under a new one".into())).unwrap();
    let epoch = |id| world.peer(ANN).log().entry(id).unwrap().header.group_epoch;
    assert!(epoch(after) > epoch(meanwhile));
}
