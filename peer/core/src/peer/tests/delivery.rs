//! Tests of delivery marks, read marks and typing indicators.

use prost::Message as _;
use rockpool_proto::peer::v1 as wire;

use super::world::Source;
use super::world::{POOL, World};
use crate::DeliveryState::{Delivered, Local, Read, Sent};
use crate::network::frame::Frame;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const CAT: usize = 2;
const SECOND_US: u64 = 1_000_000;

/// Stops and starts devices so that exactly these run.
fn run_only(world: &mut World, nodes: &[usize]) {
    world.running_nodes().into_iter().filter(|node| !nodes.contains(node)).for_each(|node| world.kill(node));
    world.run_for(5 * SECOND_US);
    let stopped = Vec::from_iter(nodes.iter().copied().filter(|node| world.nodes[*node].peer.is_none()));
    stopped.into_iter().for_each(|node| world.start(node));
    world.run_for(30 * SECOND_US);
}

fn pool(owners: &[u8], running: &[usize]) -> World {
    let mut world = World::with_ledger(7, owners);
    run_only(&mut world, running);
    world
}

/// Runs a command on Ann's device until its entry is durable.
fn append(world: &mut World, command: Command) -> EntryId {
    let command = world.submit_command(ANN, command);
    world.run_until(60 * SECOND_US, |world| world.nodes[ANN].replies.contains_key(&command));
    let Ok(Reply::Appended(id)) = world.nodes[ANN].replies[&command] else { panic!("the command was refused") };
    id
}

fn say(world: &mut World, text: &str) -> EntryId {
    let id = append(world, Command::Say(text.into()));
    world.run_for(SECOND_US);
    id
}

fn whisper_to_bob(world: &mut World) -> EntryId {
    let to = Recipient::Person(world.nodes[BOB].account);
    let id = append(world, Command::Whisper { to, what: WhisperContent::Text("hush".into()) });
    world.run_for(SECOND_US);
    id
}

/// Returns the state that Ann's device has for her message on each of the other devices.
fn states(world: &World, id: EntryId) -> Vec<DeliveryState> {
    let devices = world.peer(ANN).delivery(id).expect("the message has a mark").devices;
    let state = |device| devices.iter().find(|it| it.0 == device).map_or(Local, |it| it.1);
    world.nodes[1..].iter().map(|node| state(node.id)).collect()
}

fn mark_read(world: &mut World, node: usize, id: EntryId) {
    world.submit_command(node, Command::MarkRead(id));
    world.run_for(SECOND_US);
}

fn send_to_ann(world: &mut World, from: usize, frame: Frame) {
    let device = world.nodes[from].id;
    let connection = world.connection(ANN, device, Purpose::Control).unwrap();
    world.deliver_input(ANN, Input::Frame(connection, ChannelId::Reliable, frame.encode(device)));
}

#[test]
fn message_is_local_then_delivered_then_read_across_restarts_and_edits() {
    let mut world = pool(&[1, 2], &[ANN, BOB]);
    run_only(&mut world, &[ANN]);
    let (first, second) = (say(&mut world, "ferry cancelled"), say(&mut world, "take the bus"));
    run_only(&mut world, &[]);
    world.start(ANN);
    assert_eq!((states(&world, first), world.peer(ANN).undelivered()), (vec![Local], vec![first, second]));

    run_only(&mut world, &[ANN, BOB]);
    assert!(world.nodes[ANN].events.iter().any(|it| matches!(it, Event::Delivery(ids) if ids.contains(&second))));
    mark_read(&mut world, BOB, first);
    run_only(&mut world, &[]);
    run_only(&mut world, &[ANN]);
    assert_eq!([states(&world, first), states(&world, second)], [[Read], [Delivered]]);
    assert_eq!(world.peer(ANN).undelivered(), []);

    append(&mut world, Command::Edit(Edit { target: first, text: "ferry runs".into() }));
    assert_eq!((states(&world, first), world.peer(ANN).undelivered()), (vec![Local], vec![first]));
    append(&mut world, Command::Retract(first));
    assert_eq!((world.peer(ANN).delivery(first), world.peer(ANN).undelivered()), (None, vec![]));
}

#[test]
fn mark_moves_to_the_device_that_wrote_the_latest_edit() {
    for write in [whisper_to_bob, |world: &mut World| say(world, "at six")] {
        let mut world = pool(&[1, 2, 1], &[ANN, BOB, CAT]);
        let id = write(&mut world);
        let edit = |text: &str| Command::Edit(Edit { target: id, text: text.into() });
        let marks = |world: &World| [ANN, CAT].map(|node| world.peer(node).delivery(id).map(|it| it.state));
        run_only(&mut world, &[CAT]);
        world.submit_command(CAT, edit("at seven"));
        world.run_for(SECOND_US);
        assert_eq!(world.peer(CAT).undelivered(), [id]);

        run_only(&mut world, &[ANN, CAT]);
        assert_eq!((marks(&world), world.peer(CAT).undelivered()), ([None, Some(Sent)], vec![]));
        append(&mut world, edit("at eight"));
        run_only(&mut world, &[ANN, BOB, CAT]);
        assert_eq!(marks(&world), [Some(Delivered), None]);
    }
}

#[test]
fn retraction_is_undelivered_until_a_reader_has_it_unless_its_message_never_left() {
    let mut world = pool(&[1, 2], &[ANN, BOB]);
    let sent = say(&mut world, "sent");
    run_only(&mut world, &[ANN]);
    let unsent = say(&mut world, "unsent");
    append(&mut world, Command::Retract(sent));
    append(&mut world, Command::Retract(unsent));
    assert_eq!(world.peer(ANN).undelivered_retractions(), [sent]);
    world.nodes[ANN].events.clear();
    run_only(&mut world, &[ANN, BOB]);
    assert_eq!(world.peer(ANN).undelivered_retractions(), []);
    assert!(world.nodes[ANN].events.iter().any(|it| matches!(it, Event::Delivery(ids) if ids.contains(&sent))));
}

#[test]
fn end_of_an_offer_is_undelivered_until_a_reader_has_it() {
    for (author, end) in [(ANN, Command::Withdraw as fn(_) -> _), (ANN, Command::Retract), (CAT, Command::Retract)] {
        let mut world = pool(&[1, 2, 1], &[ANN, BOB, CAT]);
        let [first, second] = ["a", "b"].map(|name| world.offer_files(author, Source::new(&[(name, vec![1; 9])])));
        world.run_for(SECOND_US);
        append(&mut world, end(first));
        world.run_for(SECOND_US);
        assert_eq!(world.peer(ANN).undelivered_retractions(), []);
        run_only(&mut world, &[ANN]);
        append(&mut world, end(second));
        let unsent = world.offer_files(ANN, Source::new(&[("c", vec![2; 9])]));
        append(&mut world, end(unsent));
        assert_eq!(world.peer(ANN).undelivered_retractions(), [second]);
        run_only(&mut world, &[ANN, BOB]);
        assert_eq!(world.peer(ANN).undelivered_retractions(), []);
    }
}

#[test]
fn announced_head_confirms_a_withdrawal_but_no_text() {
    let mut world = pool(&[1, 2], &[ANN, BOB]);
    let offer = world.offer_files(ANN, Source::new(&[("a", vec![1; 9])]));
    let end = append(&mut world, Command::Withdraw(offer));
    assert_eq!(world.peer(ANN).undelivered_retractions(), [offer]);
    send_to_ann(&mut world, BOB, Frame::Have(vec![(end.device, end.counter)]));
    assert_eq!(world.peer(ANN).undelivered_retractions(), []);
    let text = append(&mut world, Command::Say("hello".into()));
    send_to_ann(&mut world, BOB, Frame::Have(vec![(text.device, text.counter)]));
    assert_eq!(world.peer(ANN).undelivered(), [text]);
}

#[test]
fn message_that_a_crash_takes_from_the_reader_was_never_marked() {
    let mut world = pool(&[1, 2], &[ANN, BOB]);
    let id = append(&mut world, Command::Say("hello".into()));
    world.run_until(SECOND_US, |world| world.peer(BOB).message(id).is_some());
    run_only(&mut world, &[ANN]);
    assert_eq!(states(&world, id), [Local]);
}

#[test]
fn receipt_is_carried_between_devices_that_never_meet() {
    let mut world = pool(&[1, 2, 3], &[ANN, BOB, CAT]);
    run_only(&mut world, &[ANN, CAT]);
    let id = whisper_to_bob(&mut world);
    assert_eq!((states(&world, id), world.peer(ANN).undelivered()), (vec![Local, Sent], vec![]));
    run_only(&mut world, &[BOB, CAT]);
    mark_read(&mut world, BOB, id);
    mark_read(&mut world, CAT, id);
    run_only(&mut world, &[]);
    run_only(&mut world, &[ANN, CAT]);
    assert_eq!(states(&world, id), [Read, Sent]);
}

#[test]
fn whisper_is_delivered_to_a_device_without_a_slot_only_after_a_handover() {
    let mut world = pool(&[1, 2, 2, 1], &[ANN, BOB, 3]);
    let hold_handovers = |world: &mut World, holds| {
        for node in [ANN, BOB, 3] {
            world.nodes[node].peer.as_mut().unwrap().set_cluster_may_be_behind(holds);
            world.deliver_input(node, Input::Timeout);
        }
    };
    hold_handovers(&mut world, true);
    let set_suspended = |world: &mut World, suspended| {
        let mut bob = world.members().remove(1);
        bob.devices[1].suspended = suspended;
        world.deliver_input(ANN, Input::MemberChanged(bob));
    };
    let before_joining = whisper_to_bob(&mut world);
    run_only(&mut world, &[ANN, BOB, CAT, 3]);
    let ordinary = whisper_to_bob(&mut world);
    run_only(&mut world, &[ANN, BOB, 3]);
    set_suspended(&mut world, true);
    let while_suspended = whisper_to_bob(&mut world);
    set_suspended(&mut world, false);
    run_only(&mut world, &[ANN, BOB, CAT, 3]);
    for (id, expected) in [(before_joining, Sent), (ordinary, Delivered), (while_suspended, Sent)] {
        assert_eq!(world.peer(CAT).message(id).is_some(), expected == Delivered);
        assert_eq!(states(&world, id), [Delivered, expected, Sent]);
    }
    hold_handovers(&mut world, false);
    run_only(&mut world, &[ANN, BOB, CAT, 3]);
    for id in [before_joining, while_suspended] {
        assert!(world.peer(CAT).message(id).is_some());
        assert_eq!(states(&world, id), [Delivered, Delivered, Sent]);
    }
}

#[test]
fn header_without_its_body_is_no_delivery() {
    let mut world = World::new(5, &[1, 2, 3]);
    run_only(&mut world, &[ANN]);
    let hidden = say(&mut world, "before bob joined");
    world.newcomer = Some((BOB, world.wall_ms()));
    run_only(&mut world, &[]);
    run_only(&mut world, &[ANN, BOB]);
    let visible = say(&mut world, "welcome");
    mark_read(&mut world, BOB, visible);
    assert_eq!([states(&world, hidden), states(&world, visible)], [[Local, Local], [Read, Local]]);
    assert_eq!(world.peer(ANN).undelivered(), [hidden]);

    // Cat's retention rule deletes both messages as they arrive.
    world.start(CAT);
    world.submit_command(CAT, Command::Keep(Some(std::time::Duration::from_millis(1))));
    world.run_for(30 * SECOND_US);
    assert_eq!((world.peer(CAT).log().have_of(visible.device), states(&world, visible)), (2, vec![Read, Local]));
}

#[test]
fn marks_of_an_abandoned_branch_do_not_pass_to_the_entries_that_take_its_counters() {
    let mut world = pool(&[1, 2, 3], &[ANN, BOB, CAT]);
    let shared = say(&mut world, "shared");
    let backup = world.nodes[ANN].disk.copy_after_batches(usize::MAX);
    run_only(&mut world, &[ANN, BOB]);
    let lost = say(&mut world, "lost");
    run_only(&mut world, &[]);
    world.nodes[ANN].disk = backup;
    run_only(&mut world, &[ANN, CAT]);
    let new = say(&mut world, "new");
    mark_read(&mut world, CAT, new);
    assert_eq!((new, states(&world, new)), (lost, vec![Local, Read]));

    run_only(&mut world, &[ANN, BOB]);
    let rewritten = EntryId { counter: lost.counter + 1, ..lost };
    assert_eq!(world.visible_texts(ANN), ["shared", "lost", "new"]);
    let all = |world: &World| [shared, lost, rewritten].map(|id| states(world, id));
    assert_eq!(all(&world), [[Delivered, Read], [Delivered, Local], [Delivered, Local]]);
    run_only(&mut world, &[ANN, BOB, CAT]);
    assert_eq!(all(&world), [[Delivered, Read], [Delivered, Delivered], [Delivered, Delivered]]);
}

#[test]
fn relayed_heads_and_receipts_that_are_forged_or_about_another_branch_mark_nothing() {
    let mut world = World::new(5, &[1, 2, 3]);
    run_only(&mut world, &[ANN, BOB]);
    let id = say(&mut world, "hello");
    let hash = world.peer(ANN).log().entry(id).unwrap().hash().0;
    let receipt = |world: &World, signer: usize, hash: [u8; 32]| {
        let content = wire::ReceiptContent {
            head_counter: id.counter,
            head_hash: hash.to_vec().into(),
            stored: vec![0, u64::MAX],
            ..Default::default()
        };
        let (content, keys) = (content.encode_to_vec(), DeviceKeys::from_secret(&world.nodes[signer].keys));
        let signed: [&[u8]; 4] = [&POOL.0, &id.device.0, &[0; 8], &content];
        Frame::Receipts(vec![wire::DeliveryReceipt {
            reader_device_id: world.nodes[CAT].id.0.to_vec().into(),
            author_device_id: id.device.0.to_vec().into(),
            signature: keys.sign(identity::SigningContext::DeliveryReceipt, &signed).to_vec().into(),
            content: content.into(),
            ..Default::default()
        }])
    };
    let heard = Frame::Heard(vec![(world.nodes[CAT].id, 9), (id.device, 9)]);
    for frame in [receipt(&world, BOB, hash), receipt(&world, CAT, [9; 32]), heard] {
        send_to_ann(&mut world, BOB, frame);
        assert_eq!(states(&world, id), [Delivered, Local]);
    }
    let genuine = receipt(&world, CAT, hash);
    send_to_ann(&mut world, BOB, genuine);
    let later = say(&mut world, "later");
    assert_eq!([states(&world, id), states(&world, later)], [[Delivered, Delivered], [Delivered, Local]]);
}

#[test]
fn device_of_an_earlier_release_counts_as_sent_and_its_history_has_no_marks() {
    let mut world = World::new(5, &[1, 2]);
    run_only(&mut world, &[ANN]);
    let old = say(&mut world, "written before marks existed");
    world.kill(ANN);
    world.nodes[ANN].disk.write(vec![Record { table: Table::Kept, key: b"delivery/since".to_vec(), value: None }]);
    run_only(&mut world, &[ANN]);
    assert_eq!((world.peer(ANN).delivery(old), world.peer(ANN).undelivered()), (None, vec![]));

    world.features = Some(Features(Features::SUPPORTED.0 & !Features::RECEIPTS.0));
    run_only(&mut world, &[ANN, BOB]);
    let new = say(&mut world, "new");
    world.submit_command(ANN, Command::Typing(true));
    mark_read(&mut world, BOB, new);
    assert_eq!(world.peer(BOB).typists().count(), 0);
    world.run_for(25 * SECOND_US);
    assert_eq!([states(&world, old), states(&world, new)], [[Sent], [Sent]]);
}

#[test]
fn marks_and_typing_cross_a_tree_and_take_one_record_per_reader() {
    let owners = Vec::from_iter(1..=12);
    let mut world = World::new(9, &owners);
    run_only(&mut world, &Vec::from_iter(0..owners.len()));
    assert!(world.peer(ANN).linked().count() < owners.len() - 1);
    let ids = Vec::from_iter((0..5).map(|_| say(&mut world, "hello")));
    world.submit_command(ANN, Command::Typing(true));
    world.run_for(2 * SECOND_US);
    assert!(ids.iter().all(|id| states(&world, *id) == [Delivered; 11]));
    assert!((1..owners.len()).all(|node| world.peer(node).typists().eq([world.nodes[ANN].id])));
    let mut records = 0;
    world.nodes[ANN].disk.view().scan(Table::Kept, &[], &mut |_, _| {
        records += 1;
        true
    });
    assert_eq!(records, owners.len());
}

#[test]
fn typing_is_sent_sparingly_and_ends_by_itself() {
    let mut world = pool(&[1, 2], &[ANN, BOB]);
    let is_typing_after = |world: &mut World, active: Option<bool>, wait_us| {
        active.into_iter().for_each(|active| _ = world.submit_command(ANN, Command::Typing(active)));
        world.run_for(wait_us);
        world.peer(BOB).typists().count() == 1
    };
    assert!(is_typing_after(&mut world, Some(true), SECOND_US));
    assert!(!is_typing_after(&mut world, Some(false), SECOND_US));
    assert!(is_typing_after(&mut world, Some(true), 5 * SECOND_US));
    assert!(!is_typing_after(&mut world, None, 2 * SECOND_US));
    let before = world.nodes[ANN].sent_bytes;
    [true, false].repeat(100).into_iter().for_each(|active| _ = world.submit_command(ANN, Command::Typing(active)));
    assert!(world.nodes[ANN].sent_bytes - before <= 8 * Frame::Typing(true).encode(world.nodes[ANN].id).len() as u64);
}

#[test]
fn announcement_whose_key_has_not_arrived_is_listed_without_its_text() {
    let mut world = pool(&[1, 2], &[ANN]);
    let announce = StoredMessageCommand::Announce { text: "Dues are 10".into(), propose: false };
    world.submit_command(ANN, Command::Kept(announce));
    world.run_for(5 * SECOND_US);
    let id = world.peer(ANN).notices(NoticeReason::Announced)[0].id;
    assert_eq!(world.peer(ANN).delivery(id).map(|it| it.state), Some(Sent), "the cluster holds it");
    let entry = world.peer(ANN).log().entry(id).unwrap();
    let sealed = StoredEntry::from_wire(world.peer(ANN).local.pool, entry.to_wire()).ok();
    world.deposits = vec![StoredNotice { reason: NoticeReason::Announced, id, entry: sealed, read: false }];
    run_only(&mut world, &[BOB]);
    assert!(matches!(&world.peer(BOB).pending_announcements()[..], [Notice { text: None, .. }]));
    run_only(&mut world, &[ANN, BOB]);
    assert_eq!(world.peer(BOB).pending_announcements(), []);
    assert_eq!(world.peer(BOB).notices(NoticeReason::Announced)[0].text.as_deref(), Some("Dues are 10"));
}

#[test]
fn read_marks_cover_only_what_was_shown() {
    let mut world = pool(&[1, 2, 3], &[ANN, BOB, CAT]);
    let public = say(&mut world, "to all");
    let whisper = whisper_to_bob(&mut world);
    let (ann, cat) = (world.nodes[ANN].account, world.nodes[CAT].account);
    world.submit_command(BOB, Command::MarkWhispersRead { with: cat, last: whisper });
    world.run_for(5 * SECOND_US);
    assert_eq!(states(&world, whisper)[0], Delivered);

    world.submit_command(BOB, Command::MarkWhispersRead { with: ann, last: whisper });
    world.submit_command(CAT, Command::Ignore([(ann, Ignore::Blocked)].into()));
    world.submit_command(CAT, Command::MarkRead(whisper));
    world.run_for(5 * SECOND_US);
    assert_eq!(states(&world, whisper)[0], Read);
    assert_eq!(states(&world, public), [Delivered, Delivered]);
}
