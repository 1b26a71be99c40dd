//! Tests of notices and announcements, with a mock cluster that returns whatever the test chooses.

use rockpool_trust::Action;

use super::world::World;
use crate::entry::Header;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const CAT: usize = 2;
const QUIESCE_TIME_US: u64 = 20_000_000;
const DAY_US: u64 = 24 * 60 * 60 * 1_000_000;

/// Creates a pool in which Ann and Bob are present, and Cat has been but is now offline.
fn pool_with_cat_offline() -> World {
    let mut world = World::with_ledger(35, &[1, 2, 3]);
    [CAT, ANN, BOB].into_iter().for_each(|node| start(&mut world, node));
    world.kill(CAT);
    world.run_for(QUIESCE_TIME_US);
    world
}

fn start(world: &mut World, node: usize) {
    world.start(node);
    world.run_for(QUIESCE_TIME_US);
}

fn run_command(world: &mut World, command: Command) -> Result<Reply, Refusal> {
    let command = world.submit_command(ANN, command);
    world.run_for(QUIESCE_TIME_US);
    world.nodes[ANN].replies[&command].clone()
}

fn send_mention(world: &mut World, whom: usize) -> EntryId {
    let text = Text { tagged: vec![world.nodes[whom].account], .."look".into() };
    let Ok(Reply::Appended(id)) = run_command(world, Command::Say(text)) else { panic!("the message was refused") };
    id
}

fn announce(world: &mut World, text: &str) {
    run_command(world, Command::Kept(StoredMessageCommand::Announce { text: text.into(), propose: false })).unwrap();
}

fn entries_stored_in_cluster(world: &World) -> Vec<StoredEntry> {
    let entry = |call: &StoredMessageCall| {
        if let StoredMessageCall::Deposit(entry, _) = call { Some((**entry).clone()) } else { None }
    };
    world.stored_message_calls.iter().filter_map(entry).collect()
}

/// Stops all devices, then starts Cat with the cluster returning `entries`. Returns the notices that Cat gets.
fn notices_for_cat(world: &mut World, reason: NoticeReason, entries: &[StoredEntry]) -> Vec<EntryId> {
    world.running_nodes().into_iter().for_each(|node| world.kill(node));
    world.deposits =
        entries.iter().map(|it| StoredNotice { reason, id: it.id, entry: Some(it.clone()), read: false }).collect();
    start(world, CAT);
    let told = |event: &Event| if let Event::Notice(_, id) = event { Some(*id) } else { None };
    world.nodes[CAT].events.iter().filter_map(told).collect()
}

#[test]
fn a_member_away_for_a_week_sees_each_announcement_once() {
    let mut world = pool_with_cat_offline();
    world.kill(BOB);
    for text in ["Monday", "Friday", "Tuesday"] {
        announce(&mut world, text);
        world.kill(ANN);
        world.run_for(4 * DAY_US);
        start(&mut world, ANN);
    }
    let copies = entries_stored_in_cluster(&world);
    assert_ne!(copies[0].header.group_epoch, copies[2].header.group_epoch, "the key must have been rotated");
    assert_eq!(
        notices_for_cat(&mut world, NoticeReason::Announced, &copies),
        copies.iter().map(|it| it.id).collect::<Vec<_>>()
    );
    assert_eq!(notices_for_cat(&mut world, NoticeReason::Announced, &copies), []);
    let pinned = world.peer(CAT).notices(NoticeReason::Announced).into_iter().filter_map(|it| it.text);
    assert_eq!(pinned.collect::<Vec<_>>(), ["Monday", "Friday", "Tuesday"]);
}

#[test]
fn cluster_copy_must_be_signed_and_match_pinned_hash() {
    let mut world = pool_with_cat_offline();
    announce(&mut world, "true");
    send_mention(&mut world, CAT);
    let [pinned, notice] = entries_stored_in_cluster(&world).try_into().unwrap();
    let (pool, keys) = (world.peer(ANN).local.pool, DeviceKeys::from_secret(&world.nodes[ANN].keys));
    let header = Header { group_epoch: 0, ..pinned.header.clone() };
    let twin = StoredEntry::write(&keys, pool, pinned.id.counter, header, Body::Text("false".into()));
    let mut unsigned = notice.to_wire();
    unsigned.signature = pinned.to_wire().signature;
    let unsigned = StoredEntry::from_wire(pool, unsigned).unwrap();

    assert_eq!(notices_for_cat(&mut world, NoticeReason::Announced, std::slice::from_ref(&twin)), []);
    assert_eq!(notices_for_cat(&mut world, NoticeReason::Tagged, &[twin, unsigned]), []);
    let id = notice.id;
    assert_eq!(notices_for_cat(&mut world, NoticeReason::Tagged, &[notice]), [id]);
}

#[test]
fn does_not_upload_text_under_key_known_to_former_member() {
    let mut world = pool_with_cat_offline();
    let before = send_mention(&mut world, CAT);
    let account = world.nodes[BOB].account;
    run_command(&mut world, Command::Act(Action::Remove { account, since_ms: None })).unwrap();
    let after = send_mention(&mut world, CAT);
    assert_eq!(
        run_command(&mut world, Command::Kept(StoredMessageCommand::Enclose(before))),
        Err(StoredMessageError::OldKey.into())
    );
    run_command(&mut world, Command::Kept(StoredMessageCommand::Enclose(after))).unwrap();
    let bodies: Vec<_> = entries_stored_in_cluster(&world).into_iter().map(|it| (it.id, it.body)).collect();
    assert_eq!(bodies, [(before, Body::Dropped), (after, Body::Dropped), (after, Body::Sealed)]);
}

#[test]
fn pending_cluster_requests_survive_crash_and_run_once() {
    let mut world = pool_with_cat_offline();
    world.stop_cluster();
    let (for_bob, stays, goes) =
        (send_mention(&mut world, BOB), send_mention(&mut world, CAT), send_mention(&mut world, CAT));
    assert_eq!(world.peer(BOB).unread(NoticeReason::Tagged).iter().map(|it| it.id).collect::<Vec<_>>(), [for_bob]);
    run_command(&mut world, Command::Retract(goes)).unwrap();
    for _ in 0..2 {
        world.kill(ANN);
        world.start_cluster();
        start(&mut world, ANN);
        assert_eq!(entries_stored_in_cluster(&world).iter().map(|it| it.id).collect::<Vec<_>>(), [stays]);
        assert_eq!(
            world.stored_message_calls.iter().filter(|call| **call == StoredMessageCall::Retract(goes)).count(),
            1
        );
    }
}

#[test]
fn author_repeats_each_retraction_once_after_a_restore() {
    let mut world = pool_with_cat_offline();
    let retracted = [(); 80].map(|()| send_mention(&mut world, BOB));
    send_mention(&mut world, BOB);
    for id in retracted {
        run_command(&mut world, Command::Retract(id)).unwrap();
    }
    world.stored_message_calls.clear();
    let repeated_within = |world: &mut World, seconds: u64| {
        for node in [ANN, BOB] {
            world.nodes[node].peer.as_mut().unwrap().set_restore_id(b"first");
            world.deliver_input(node, Input::Timeout);
        }
        world.run_for(seconds * 1_000_000);
        let id = |call: &StoredMessageCall| if let StoredMessageCall::Retract(id) = call { Some(*id) } else { None };
        Vec::from_iter(world.stored_message_calls.iter().rev().filter_map(id))
    };
    let paced = repeated_within(&mut world, 45).len();
    assert!((65..70).contains(&paced), "{paced}");
    world.kill(ANN);
    start(&mut world, ANN);
    assert_eq!(repeated_within(&mut world, 60), retracted);
}
