//! Tests of devices whose store was restored, copied or wiped, and that write before they meet their newer entries.

use std::collections::BTreeSet;

use super::board::{draw_strokes, visible_colours};
use super::world::{Source, World};
use crate::common::record::memory::Memory;
use crate::common::test_seeds::for_each_seed;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const CAT: usize = 2;
const SECOND_US: u64 = 1_000_000;

fn settle(world: &mut World) {
    world.run_for(45 * SECOND_US);
}

/// Stops and starts devices so that exactly these run.
fn run_only(world: &mut World, nodes: &[usize]) {
    world.running_nodes().into_iter().filter(|node| !nodes.contains(node)).for_each(|node| world.kill(node));
    world.run_for(5 * SECOND_US);
    for node in nodes {
        if world.nodes[*node].peer.is_none() {
            world.start(*node);
        }
    }
    settle(world);
}

/// Runs a command on Ann's device, which must succeed.
fn run(world: &mut World, command: Command) -> Reply {
    let command = world.submit_command(ANN, command);
    world.run_until(60 * SECOND_US, |world| world.nodes[ANN].replies.contains_key(&command));
    world.run_for(SECOND_US);
    world.nodes[ANN].replies[&command].clone().unwrap()
}

fn append(world: &mut World, command: Command) -> EntryId {
    match run(world, command) {
        Reply::Appended(id) => id,
        other => panic!("{other:?}"),
    }
}

fn say(world: &mut World, text: &str) -> EntryId {
    append(world, Command::Say(text.into()))
}

fn back_up(world: &World) -> Memory {
    world.nodes[ANN].disk.copy_after_batches(usize::MAX)
}

/// Replaces Ann's store, and starts exactly these devices. Returns the store that she had.
fn restore(world: &mut World, disk: Memory, nodes: &[usize]) -> Memory {
    run_only(world, &[]);
    let before = std::mem::replace(&mut world.nodes[ANN].disk, disk);
    run_only(world, nodes);
    before
}

/// Creates a pool of three in which all have Ann's message "shared". Returns it with a backup of her store.
fn pool_with_backup() -> (World, Memory) {
    let mut world = World::with_ledger(7, &[1, 2, 3]);
    run_only(&mut world, &[ANN, BOB, CAT]);
    say(&mut world, "shared");
    let backup = back_up(&world);
    (world, backup)
}

#[track_caller]
fn assert_all_show(world: &World, texts: &[&str]) {
    for node in world.running_nodes() {
        assert_eq!(world.visible_texts(node), texts, "device {node}");
        assert_eq!(world.peer(node).missing_entries(), 0, "device {node}");
        assert_eq!(world.peer(node).log().forked_at(world.nodes[ANN].id), None, "device {node}");
    }
    assert!(world.reports.is_empty(), "{:?}", world.reports);
}

fn id_of(world: &World, node: usize, text: &str) -> EntryId {
    let peer = world.peer(node);
    let has_text = |id: &EntryId| peer.message(*id).is_some_and(|message| message.text.text == text);
    peer.log().in_order().find(has_text).unwrap_or_else(|| panic!("device {node} lacks {text:?}"))
}

#[test]
fn messages_written_alone_after_a_rollback_reach_the_others_without_a_visible_fork() {
    for (lost, new, is_wiped) in [(1, 1, false), (2, 1, true), (1, 9, false), (9, 2, false), (3, 6, true)] {
        let (mut world, backup) = pool_with_backup();
        let lost = (0..lost).map(|number| format!("lost {number}"));
        let mut texts: Vec<String> = lost.inspect(|text| _ = say(&mut world, text)).collect();
        restore(&mut world, if is_wiped { Memory::default() } else { backup }, &[ANN]);
        texts.extend((0..new).map(|number| format!("new {number}")).inspect(|text| _ = say(&mut world, text)));
        run_only(&mut world, &[ANN, BOB, CAT]);
        say(&mut world, "after");
        let texts = ["shared"].into_iter().chain(texts.iter().map(String::as_str)).chain(["after"]);
        assert_all_show(&world, &Vec::from_iter(texts));
        assert!(matches!(world.warnings(ANN)[..], [Warning::OwnChainForked(_)]), "{:?}", world.warnings(ANN));
        // The others saw one chain only, so this works with devices of any release.
        assert!(world.warnings(BOB).is_empty() && world.warnings(CAT).is_empty());
    }
}

#[test]
fn restored_device_writes_while_the_cluster_is_down_and_survives_a_crash_at_any_step() {
    let mut world = World::new(3, &[1, 2]);
    run_only(&mut world, &[ANN, BOB]);
    say(&mut world, "shared");
    let mut backup = back_up(&world);
    backup.write(vec![Record::restored_mark()]);
    for text in ["lost 1", "lost 2"] {
        say(&mut world, text);
    }
    world.stop_cluster();
    restore(&mut world, backup, &[ANN]);
    say(&mut world, "offline");
    let (before, bob) = (world.nodes[ANN].disk.batch_count(), world.nodes[BOB].disk.copy_after_batches(usize::MAX));
    world.start_cluster();
    run_only(&mut world, &[ANN, BOB]);
    let ann = back_up(&world);
    assert!(ann.batch_count() >= before + 2 && !world.peer(ANN).log().is_marked_restored());
    for batches in before..=ann.batch_count() {
        run_only(&mut world, &[]);
        world.nodes[BOB].disk = bob.copy_after_batches(usize::MAX);
        restore(&mut world, ann.copy_after_batches(batches), &[ANN]);
        say(&mut world, "alone");
        run_only(&mut world, &[ANN, BOB]);
        assert_all_show(&world, &["shared", "lost 1", "lost 2", "offline", "alone"]);
    }
}

#[test]
fn marked_store_waits_for_its_newer_entries_and_reuses_no_id() {
    let (mut world, mut backup) = pool_with_backup();
    backup.write(vec![Record::restored_mark()]);
    let lost = say(&mut world, "lost");
    world.kill(ANN);
    world.nodes[ANN].disk = backup;
    world.start(ANN);
    assert_eq!(say(&mut world, "at once").counter, lost.counter + 1);
    assert_all_show(&world, &["shared", "lost", "at once"]);
    assert!(world.warnings(ANN).is_empty());
}

#[test]
fn branches_that_reached_different_devices_are_merged() {
    for (lost, new) in [(1, 1), (1, 4), (4, 2)] {
        let (mut world, backup) = pool_with_backup();
        run_only(&mut world, &[ANN, BOB]);
        let lost = (0..lost).map(|number| format!("lost {number}"));
        let mut texts: Vec<String> = lost.inspect(|text| _ = say(&mut world, text)).collect();
        restore(&mut world, backup, &[ANN, CAT]);
        texts.extend((0..new).map(|number| format!("new {number}")).inspect(|text| _ = say(&mut world, text)));
        // Bob and Cat see the fork first. Cat later gets the merged chain from Bob, while Ann is away.
        for present in [[BOB, CAT], [ANN, BOB], [BOB, CAT]] {
            run_only(&mut world, &present);
        }
        let texts = Vec::from_iter(["shared"].into_iter().chain(texts.iter().map(String::as_str)));
        assert_all_show(&world, &texts);
        assert!(matches!(world.warnings(CAT).last(), Some(Warning::Equivocation(_))));
        run_only(&mut world, &[]);
        run_only(&mut world, &[ANN, BOB, CAT]);
        assert_all_show(&world, &texts);
    }
}

#[test]
fn fork_that_its_author_leaves_unresolved_is_reported() {
    let (mut world, backup) = pool_with_backup();
    run_only(&mut world, &[ANN, BOB]);
    say(&mut world, "for Bob");
    restore(&mut world, backup, &[ANN, CAT]);
    for text in ["for Cat", "for Cat again"] {
        say(&mut world, text);
    }
    run_only(&mut world, &[BOB, CAT]);
    assert!(world.reports.is_empty());
    world.run_until(4_000 * SECOND_US, |world| !world.reports.is_empty());
    assert_eq!(world.reports[0].cheat, rockpool_trust::Misbehaviour::Fork);
}

#[test]
fn two_copies_that_take_turns_lose_and_repeat_nothing() {
    let (mut world, copy) = pool_with_backup();
    run_only(&mut world, &[ANN, BOB]);
    say(&mut world, "first 1");
    let first = restore(&mut world, copy, &[ANN, CAT]);
    say(&mut world, "second 1");
    let stale_second = back_up(&world);
    run_only(&mut world, &[ANN, BOB, CAT]);
    restore(&mut world, stale_second, &[ANN]);
    say(&mut world, "second 2");
    run_only(&mut world, &[ANN, BOB, CAT]);
    restore(&mut world, first, &[ANN]);
    say(&mut world, "first 2");
    run_only(&mut world, &[ANN, BOB, CAT]);
    assert_all_show(&world, &["shared", "first 1", "second 1", "second 2", "first 2"]);
}

#[test]
fn replacements_keep_their_references_and_their_privacy() {
    let (mut world, backup) = pool_with_backup();
    for number in 0..3 {
        say(&mut world, &format!("lost {number}"));
    }
    restore(&mut world, backup, &[ANN]);
    let question = say(&mut world, "tpyo");
    let regret = say(&mut world, "regret");
    append(&mut world, Command::Edit(Edit { target: question, text: "question".into() }));
    append(&mut world, Command::Say(Text { reply_to: Some(question), ..Text::from("answer") }));
    append(&mut world, Command::Retract(regret));
    let to = Recipient::Person(world.nodes[BOB].account);
    append(&mut world, Command::Whisper { to, what: WhisperContent::Text("hush".into()) });
    run_only(&mut world, &[ANN, BOB, CAT]);

    assert_all_show(&world, &["shared", "lost 0", "lost 1", "lost 2", "tpyo", "answer"]);
    let answer = world.peer(BOB).message(id_of(&world, BOB, "answer")).unwrap();
    assert_eq!(answer.text.reply_to, Some(id_of(&world, BOB, "question")));
    let whisper = id_of(&world, BOB, "hush");
    assert_eq!((world.peer(BOB).message(whisper).unwrap().to, world.peer(CAT).message(whisper)), (Some(to), None));
}

#[test]
fn strokes_erasures_and_offers_survive_a_rollback() {
    let (mut world, backup) = pool_with_backup();
    draw_strokes(&mut world, ANN, 0..3);
    let lost_offer = world.offer_files(ANN, Source::new(&[("lost", vec![1; 100])]));
    settle(&mut world);
    (world.nodes[ANN].offers, world.nodes[ANN].sources) = Default::default();
    restore(&mut world, backup, &[ANN]);
    world.offer_files(ANN, Source::new(&[("new", vec![2; 100])]));
    // So many strokes are compacted into snapshots.
    draw_strokes(&mut world, ANN, 3..300);
    let newest = world.peer(ANN).board().shown(EntryRange::whole(lost_offer.device)).max();
    run(&mut world, Command::Board(BoardCommand::Erase(newest.into_iter().collect())));
    run_only(&mut world, &[ANN, BOB, CAT]);

    for node in [ANN, BOB, CAT] {
        assert_eq!(visible_colours(&world, node), Vec::from_iter(0..299), "device {node}");
    }
    let [(first, _), (offer, _)] = world.peer(BOB).offers()[..] else { panic!("{:?}", world.peer(BOB).offers()) };
    assert_eq!(first, lost_offer);
    // The driver still knows the offer by its old id.
    run_only(&mut world, &[BOB]);
    run_only(&mut world, &[ANN, BOB]);
    let download = world.start_download(BOB, offer);
    world.run_until(60 * SECOND_US, |world| world.is_download_complete(BOB, download));
}

#[test]
fn announcement_after_a_rollback_gets_an_id_of_its_own() {
    let announce = |text: &str| Command::Kept(StoredMessageCommand::Announce { text: text.into(), propose: false });
    let pinned = |world: &World, node| {
        Vec::from_iter(world.peer(node).notices(NoticeReason::Announced).into_iter().filter_map(|notice| notice.text))
    };
    let (mut world, backup) = pool_with_backup();
    run_only(&mut world, &[ANN, BOB]);
    run(&mut world, announce("Friday"));
    restore(&mut world, backup, &[ANN]);
    run(&mut world, announce("Saturday"));
    publish_deposits(&mut world, NoticeReason::Announced);
    run_only(&mut world, &[CAT]);
    assert_eq!(pinned(&world, CAT), ["Friday", "Saturday"]);

    run_only(&mut world, &[ANN, BOB]);
    assert_all_show(&world, &["shared", "Friday", "Saturday"]);
    assert!([ANN, BOB].iter().all(|node| pinned(&world, *node) == ["Friday", "Saturday"]));
    let replacement = id_of(&world, ANN, "Saturday");
    let shown = world.peer(ANN).notices(NoticeReason::Announced).into_iter().map(|it| (NoticeReason::Announced, it.id));
    let shown = Vec::from_iter(shown);
    assert_eq!(shown[1].1, replacement);
    run(&mut world, Command::Kept(StoredMessageCommand::Read(shown)));
    assert!(world.peer(ANN).unread(NoticeReason::Announced).is_empty());
    append(&mut world, Command::Retract(replacement));
    assert_eq!(pinned(&world, BOB), ["Friday"]);
}

/// Makes the cluster return Ann's deposits as notices for everybody.
fn publish_deposits(world: &mut World, reason: NoticeReason) {
    for call in world.stored_message_calls.clone() {
        if let StoredMessageCall::Deposit(entry, _) = call {
            world.deposits.retain(|stored| stored.id != entry.id);
            world.deposits.push(StoredNotice { reason, id: entry.id, entry: Some((*entry).clone()), read: false });
        }
    }
}

#[test]
fn mention_under_a_reused_id_has_one_notice_with_its_own_text() {
    let notices =
        |world: &World| Vec::from_iter(world.peer(CAT).notices(NoticeReason::Tagged).into_iter().map(|it| it.text));
    for (has_old, is_old_retracted) in [(false, false), (true, false), (true, true)] {
        let (mut world, backup) = pool_with_backup();
        run_only(&mut world, if has_old { &[ANN, BOB, CAT] } else { &[ANN, BOB] });
        let old = say(&mut world, "old");
        if is_old_retracted {
            append(&mut world, Command::Retract(old));
        }
        restore(&mut world, backup, &[ANN]);
        let tagged = vec![world.nodes[CAT].account];
        let new = append(&mut world, Command::Say(Text { tagged, .."new".into() }));
        run(&mut world, Command::Kept(StoredMessageCommand::Enclose(new)));
        publish_deposits(&mut world, NoticeReason::Tagged);
        run_only(&mut world, &[CAT]);
        assert_eq!(notices(&world), [Some("new".into())]);
        run_only(&mut world, &[ANN, BOB, CAT]);
        assert_eq!(notices(&world), [Some("new".into())]);
        let new = id_of(&world, ANN, "new");
        append(&mut world, Command::Retract(new));
        assert_eq!(notices(&world), []);
    }
}

#[test]
fn group_state_older_than_the_devices_own_key_rotation_is_replaced() {
    let (mut world, backup) = pool_with_backup();
    let rekeys = |world: &World| world.peer(ANN).ledger().unwrap().key_checks().len();
    let before = rekeys(&world);
    run_only(&mut world, &[]);
    world.run_for(8 * 24 * 3_600 * SECOND_US);
    run_only(&mut world, &[ANN]);
    assert_eq!(rekeys(&world), before + 1, "Ann has rotated the old key");
    run_only(&mut world, &[ANN, BOB]);
    say(&mut world, "under the lost key");
    restore(&mut world, backup, &[ANN]);
    say(&mut world, "under a new key");
    run_only(&mut world, &[ANN, BOB, CAT]);
    assert_all_show(&world, &["shared", "under the lost key", "under a new key"]);
}

#[test]
fn random_rollbacks_lose_no_message_that_a_store_still_had() {
    for_each_seed("random_rollbacks_lose_no_message_that_a_store_still_had", 0..25, |seed| {
        let mut world = World::new(seed, &[1, 2, 3, 4]);
        let (mut copies, mut seen) = (vec![Memory::default()], BTreeSet::new());
        for round in 0..10 {
            let others = world.random_below(8);
            let present = Vec::from_iter((0..4).filter(|node| *node == ANN || (others >> (node - 1)) & 1 == 1));
            if world.random_below(2) == 0 {
                let chosen = world.random_below(copies.len() as u64) as usize;
                let copy = copies[chosen].copy_after_batches(usize::MAX);
                restore(&mut world, copy, &present);
            } else {
                run_only(&mut world, &present);
            }
            for number in 0..world.random_below(4) {
                say(&mut world, &format!("{round}.{number}"));
            }
            copies.push(back_up(&world));
            seen.extend(present[1..].iter().flat_map(|node| world.visible_texts(*node)));
        }
        seen.extend(world.visible_texts(ANN));
        run_only(&mut world, &[0, 1, 2, 3]);
        settle(&mut world);
        let shown = world.visible_texts(ANN);
        assert!((1..4).all(|node| world.visible_texts(node) == shown), "the histories differ");
        assert_eq!(Vec::from_iter(seen), Vec::from_iter(BTreeSet::from_iter(shown.clone())));
        assert_eq!(BTreeSet::from_iter(&shown).len(), shown.len(), "a message is repeated: {shown:?}");
    });
}

/// Ann, restored, sends something to Bob under an id at which Cat, who is offline, has her message "public".
fn pool_with_reused_id(send: impl Fn(&World) -> Command) -> (World, EntryId) {
    let (mut world, backup) = pool_with_backup();
    run_only(&mut world, &[ANN, CAT]);
    let id = say(&mut world, "public");
    restore(&mut world, backup, &[ANN, BOB]);
    let command = send(&world);
    assert_eq!(append(&mut world, command), id);
    (world, id)
}

fn is_accepted(world: &mut World, node: usize, command: Command) -> bool {
    let id = world.submit_command(node, command);
    world.run_until(60 * SECOND_US, |world| world.nodes[node].replies.contains_key(&id));
    world.nodes[node].replies[&id].is_ok()
}

fn restart(world: &mut World, nodes: &[usize]) {
    settle(world);
    run_only(world, &[]);
    run_only(world, nodes);
}

#[test]
fn answer_to_a_whisper_whose_id_has_changed_is_refused() {
    for is_retracted_first in [false, true] {
        let (mut world, target) = pool_with_reused_id(|world| Command::Whisper {
            to: Recipient::Person(world.nodes[BOB].account),
            what: WhisperContent::Text("secret".into()),
        });
        let reply = |target| Command::Say(Text { reply_to: Some(target), .."answer".into() });
        if is_retracted_first {
            run(&mut world, Command::Retract(target));
            restart(&mut world, &[ANN, BOB, CAT]);
        } else {
            run_only(&mut world, &[ANN, BOB, CAT]);
            let secret = id_of(&world, BOB, "secret");
            assert!(is_accepted(&mut world, BOB, reply(secret)));
            run(&mut world, Command::Retract(secret));
        }
        assert_eq!(id_of(&world, BOB, "public"), target);
        for _ in 0..2 {
            for (node, command) in [
                (BOB, reply(target)),
                (ANN, reply(target)),
                (BOB, Command::React(Reaction { target, sign: "yes".into(), removed: false })),
                (ANN, Command::Edit(Edit { target, text: "another secret".into() })),
            ] {
                assert!(!is_accepted(&mut world, node, command.clone()), "device {node}: {command:?}");
            }
            restart(&mut world, &[ANN, BOB, CAT]);
        }
        assert!(is_accepted(&mut world, CAT, reply(target)) || is_accepted(&mut world, CAT, reply(target)));
    }
}

#[test]
fn answer_to_a_whispers_old_id_is_refused_by_a_store_that_never_held_it() {
    for retracted in ["never", "before the merge", "after the merge"] {
        let (mut world, target) = pool_with_reused_id(|world| Command::Whisper {
            to: Recipient::Person(world.nodes[BOB].account),
            what: WhisperContent::Text("secret".into()),
        });
        if retracted == "before the merge" {
            run(&mut world, Command::Retract(target));
            settle(&mut world);
        }
        run_only(&mut world, &[ANN, BOB, CAT]);
        if retracted == "after the merge" {
            let secret = id_of(&world, ANN, "secret");
            run(&mut world, Command::Retract(secret));
            settle(&mut world);
        }
        restore(&mut world, Memory::default(), &[ANN, BOB, CAT]);
        assert_eq!(id_of(&world, ANN, "public"), target);
        for command in [
            Command::Say(Text { reply_to: Some(target), .."answer".into() }),
            Command::React(Reaction { target, sign: "yes".into(), removed: false }),
            Command::Edit(Edit { target, text: "another secret".into() }),
        ] {
            assert!(!is_accepted(&mut world, ANN, command.clone()), "retracted {retracted}: {command:?}");
        }
    }
}

#[test]
fn first_change_of_each_kind_with_an_id_that_has_changed_is_refused() {
    for is_store_lost in [false, true] {
        let (mut world, target) = pool_with_reused_id(|_| Command::Say("new".into()));
        run_only(&mut world, &[ANN, BOB, CAT]);
        if is_store_lost {
            restore(&mut world, Memory::default(), &[ANN, BOB, CAT]);
        }
        restart(&mut world, &[ANN, BOB, CAT]);
        assert!(is_accepted(&mut world, BOB, Command::React(Reaction { target, sign: "yes".into(), removed: false })));
        assert!(!is_accepted(&mut world, ANN, Command::Edit(Edit { target, text: "newer".into() })));
        assert!(!is_accepted(&mut world, ANN, Command::Retract(target)));
        restart(&mut world, &[ANN, BOB, CAT]);
        assert_all_show(&world, &["shared", "public", "new"]);
        run(&mut world, Command::Retract(target));
        assert_all_show(&world, &["shared", "new"]);
    }
}
