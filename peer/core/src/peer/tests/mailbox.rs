//! Tests of the mailbox, with devices that are online one at a time.

use rockpool_proto::limits::{
    CAPTION_CHARS_MAX, MAILBOX_BYTES_PER_ACCOUNT_MAX, MAILBOX_BYTES_PER_DEVICE_MAX, MAILBOX_CHAINS_PER_CALL_MAX,
    MAILBOX_LIFE_MS, THUMBNAIL_BYTES_MAX,
};
use rockpool_proto::meta::v1::{MailboxEntry, MailboxReply, MailboxRequest, MailboxStatus, ModerationSwitch};
use rockpool_trust::mailbox::MailboxError;
use rockpool_trust::{Action, InviteId, InviteKey, Rules};

use super::world::{Source, World};
use crate::DeliveryState::{InMailbox, Local, Sent};
use crate::entry::Header;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const CAT: usize = 2;
const SETTLE_US: u64 = 15_000_000;

/// Creates a pool whose mailbox Ann has switched on. Only she has opened it, and nobody is online.
fn pool_with_mailbox(owners: &[u8]) -> World {
    let mut world = World::with_ledger(70, owners);
    visit(&mut world, ANN, [Command::Act(Action::set_mailbox(true))]);
    world
}

fn say(text: &str) -> Command {
    Command::Say(text.into())
}

fn start(world: &mut World, node: usize) {
    // Each run has its own randomness, as in production.
    world.nodes[node].seed = world.nodes[node].seed.wrapping_add(16);
    world.start(node);
    world.run_for(SETTLE_US);
}

fn run(world: &mut World, node: usize, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        let id = world.submit_command(node, command);
        world.run_until(SETTLE_US, |world| world.nodes[node].replies.contains_key(&id));
        world.nodes[node].replies[&id].clone().unwrap();
    }
    world.run_for(SETTLE_US);
}

/// Starts a device, runs commands and stops it. Returns the texts that it showed in the end.
fn visit(world: &mut World, node: usize, commands: impl IntoIterator<Item = Command>) -> Vec<String> {
    start(world, node);
    run(world, node, commands);
    let peer = world.peer(node);
    let texts = peer.log().in_order().filter_map(|id| Some(peer.message(id)?.text.text)).collect();
    world.kill(node);
    texts
}

fn entry_of(world: &World, node: usize, counter: u64) -> EntryId {
    EntryId { device: world.nodes[node].id, counter }
}

fn notices(world: &World, node: usize) -> Vec<MailboxNotice> {
    let notice = |warning: &Warning| if let Warning::Mailbox(it) = warning { Some(it.clone()) } else { None };
    world.warnings(node).into_iter().filter_map(notice).collect()
}

#[test]
fn devices_that_never_meet_hold_a_conversation() {
    let mut world = pool_with_mailbox(&[1, 2, 3]);
    let to = Recipient::Person(world.nodes[BOB].account);
    visit(&mut world, ANN, [say("hello"), Command::Whisper { to, what: WhisperContent::Text("psst".into()) }]);
    // Bob opens the pool for the first time, so he also needs Ann's key.
    assert_eq!(visit(&mut world, BOB, [say("hi")]), ["hello", "psst", "hi"]);
    assert_eq!(notices(&world, BOB), [MailboxNotice::On]);

    let edit = Edit { target: entry_of(&world, ANN, 1), text: "hello, all".into() };
    let reaction = Reaction { target: entry_of(&world, BOB, 1), sign: "yes".into(), removed: false };
    visit(&mut world, ANN, [Command::Edit(edit), Command::React(reaction)]);
    start(&mut world, CAT);
    assert_eq!(world.peer(CAT).message(entry_of(&world, BOB, 1)).unwrap().reactions.len(), 1);
    assert!(world.peer(CAT).maybe_missed_from().is_empty());
    world.kill(CAT);
    assert_eq!(visit(&mut world, CAT, []), ["hello, all", "hi"]);
    assert!(!world.mailbox.entries.is_empty(), "Bob lacks the edit");
    assert_eq!(visit(&mut world, BOB, []), ["hello, all", "psst", "hi"]);
    assert!(world.mailbox.entries.is_empty());
}

#[test]
fn nothing_is_stored_until_an_owner_switches_the_mailbox_on_or_after_it_is_off() {
    let mut world = World::with_ledger(70, &[1, 2]);
    visit(&mut world, BOB, [Command::Act(Action::set_mailbox(true)), say("one")]);
    visit(&mut world, ANN, [say("two")]);
    assert_eq!(world.mailbox.calls, 0);

    visit(&mut world, ANN, [Command::Act(Action::set_mailbox(true))]);
    assert_eq!(world.mailbox.bodies().len(), 1, "an undelivered message goes into the new mailbox");
    visit(&mut world, ANN, [Command::Act(Action::set_mailbox(false)), say("three")]);
    assert_eq!(notices(&world, ANN), [MailboxNotice::Off]);
    assert!(world.mailbox.entries.is_empty() && world.mailbox.devices.is_empty());
}

#[test]
fn counter_covers_only_what_the_cluster_has_confirmed() {
    let mut world = pool_with_mailbox(&[1, 2]);
    start(&mut world, ANN);
    run(&mut world, ANN, [say("one")]);
    world.stop_cluster();
    run(&mut world, ANN, [say("two")]);
    assert_eq!((world.peer(ANN).mailbox_counter(), world.peer(ANN).is_mailbox_busy()), (1, false));
    world.start_cluster();
    assert!(world.peer(ANN).is_mailbox_busy());
    world.run_for(SETTLE_US);
    assert_eq!(world.peer(ANN).mailbox_counter(), 2);

    let calls = world.mailbox.calls;
    world.run_for(300_000_000);
    assert_eq!(world.mailbox.calls - calls, 10, "an idle device only polls");
}

#[test]
fn device_that_is_linked_later_gets_entries_and_keys_that_the_mailbox_had_deleted() {
    let mut world = pool_with_mailbox(&[1, 2, 2]);
    visit(&mut world, ANN, (0..150).map(|number| say(&number.to_string())));
    let all = visit(&mut world, BOB, []);
    assert!(all.len() == 150 && world.mailbox.entries.is_empty());
    assert_eq!(visit(&mut world, CAT, []), [""; 0]);
    visit(&mut world, ANN, []);
    assert_eq!(visit(&mut world, CAT, []), all);
}

#[test]
fn newcomer_gets_neither_bodies_nor_keys_from_before_joining_if_history_is_hidden() {
    let mut world = pool_with_mailbox(&[1, 2, 3]);
    let (account, invite) = (world.nodes[CAT].account, InviteKey::new(InviteId([2; 16]), &[2; 16]));
    let rules = Action::SetRules(Rules { shares_history: false, ..Rules::default() });
    let actions = [rules, Action::Remove { account, since_ms: None }, invite.offer(1, u64::MAX)];
    visit(&mut world, ANN, actions.map(Command::Act).into_iter().chain([say("before")]));
    world.join(CAT, &invite);
    visit(&mut world, ANN, [say("after")]);
    assert_eq!(visit(&mut world, BOB, []), ["before", "after"]);
    start(&mut world, CAT);
    assert_eq!(world.visible_texts(CAT), ["after"]);
    let before = world.peer(CAT).log().entry(entry_of(&world, ANN, 1)).unwrap();
    assert!(before.is_dropped());
    assert!(!world.peer(CAT).log().epoch_keys().keys().any(|epoch| epoch.0 == before.header.group_epoch));
}

#[test]
fn entry_written_under_a_key_of_a_removed_member_is_encrypted_again() {
    let mut world = pool_with_mailbox(&[1, 2, 3]);
    for node in [CAT, BOB, ANN] {
        visit(&mut world, node, []);
    }
    start(&mut world, BOB);
    world.stop_cluster();
    run(&mut world, BOB, [say("written offline")]);
    let sealed = world.peer(BOB).log().entry(entry_of(&world, BOB, 1)).unwrap().to_wire().body;
    world.kill(BOB);
    world.start_cluster();
    let account = world.nodes[CAT].account;
    visit(&mut world, ANN, [Command::Act(Action::Remove { account, since_ms: None })]);

    visit(&mut world, BOB, []);
    let [held] = &world.mailbox.bodies()[..] else { panic!("the message is not in the mailbox") };
    assert!(held.outer_epoch > 0 && !held.entry.as_ref().unwrap().body.windows(16).any(|it| sealed.ends_with(it)));
    assert_eq!(visit(&mut world, ANN, []), ["written offline"]);
}

#[test]
fn retraction_and_retention_delete_bodies_and_later_messages_still_arrive() {
    let mut world = pool_with_mailbox(&[1, 2]);
    world.mailbox.keep_ms = Some(3_600_000);
    visit(&mut world, ANN, [say("old")]);
    world.run_for(3_600_000_000);
    world.prune_mailbox();
    assert_eq!((world.mailbox.entries.len(), world.mailbox.bodies().len()), (1, 0));
    let retract = Command::Retract(entry_of(&world, ANN, 2));
    visit(&mut world, ANN, [say("oops")]);
    visit(&mut world, ANN, [retract, say("new")]);
    assert_eq!(world.mailbox.bodies().len(), 2, "the retraction and the new message");
    assert_eq!(visit(&mut world, BOB, []), ["new"]);
}

#[test]
fn entries_expire_and_are_stored_again_only_once_the_absent_device_is_back() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, BOB, []);
    visit(&mut world, ANN, [say("one")]);
    world.run_for(MAILBOX_LIFE_MS * 1_000);
    visit(&mut world, ANN, []);
    assert!(world.mailbox.entries.is_empty());
    assert_eq!(visit(&mut world, BOB, []), [""; 0]);
    visit(&mut world, ANN, [say("two")]);
    assert_eq!(visit(&mut world, BOB, []), ["one", "two"]);
}

#[test]
fn restored_cluster_is_sent_again_what_it_lost() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, ANN, [say("one")]);
    let backup = world.mailbox.clone();
    visit(&mut world, ANN, [say("two")]);
    world.mailbox = backup;
    visit(&mut world, ANN, []);
    assert_eq!(visit(&mut world, BOB, []), ["one", "two"]);
}

#[test]
fn restored_device_leaves_no_second_branch_in_the_mailbox() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, ANN, [say("one")]);
    let backup = world.nodes[ANN].disk.copy_after_batches(usize::MAX);
    visit(&mut world, ANN, [say("two")]);
    visit(&mut world, BOB, []);
    world.nodes[ANN].disk = backup;
    start(&mut world, ANN);
    run(&mut world, ANN, [say("three"), say("four")]);
    assert_eq!((notices(&world, ANN), world.peer(ANN).mailbox_counter()), (vec![MailboxNotice::Diverged], 0));
    assert!(world.mailbox.entries.is_empty());

    assert_eq!(visit(&mut world, BOB, []), ["one", "two", "three", "four"]);
    world.run_for(SETTLE_US);
    run(&mut world, ANN, [say("five")]);
    world.kill(ANN);
    assert_eq!(visit(&mut world, BOB, []).len(), 5);
}

/// Ann is restored to before "two" and "three", of which only the mailbox has a copy. Bob has "one".
fn pool_with_last_copies_in_the_mailbox(owners: &[u8]) -> World {
    let mut world = pool_with_mailbox(owners);
    visit(&mut world, ANN, [say("one")]);
    visit(&mut world, BOB, []);
    let backup = world.nodes[ANN].disk.copy_after_batches(usize::MAX);
    visit(&mut world, ANN, [say("two"), say("three")]);
    world.nodes[ANN].disk = backup;
    world
}

#[test]
fn restored_device_takes_its_last_copies_back_from_the_mailbox() {
    let mut world = pool_with_last_copies_in_the_mailbox(&[1, 2, 3]);
    assert_eq!(visit(&mut world, ANN, [say("four")]), ["one", "two", "three", "four"]);
    assert_eq!(notices(&world, ANN), []);
    assert_eq!(visit(&mut world, BOB, []), ["one", "two", "three", "four"]);
}

#[test]
fn mailbox_keeps_last_copies_while_its_readers_have_another_branch() {
    for count in [1, 2, 5] {
        let mut world = pool_with_last_copies_in_the_mailbox(&[1, 2]);
        world.stop_cluster();
        for node in [ANN, BOB] {
            start(&mut world, node);
            world.set_lan_discovery(node, true);
        }
        run(&mut world, ANN, (0..count).map(|_| say("new")));
        [ANN, BOB].into_iter().for_each(|node| world.kill(node));
        world.start_cluster();
        assert_eq!(visit(&mut world, BOB, []).len(), 1 + count);
        world.prune_mailbox();
        let all = [&["one", "two", "three"][..], &vec!["new"; count]].concat();
        assert_eq!(visit(&mut world, ANN, []), all);
        [ANN, BOB].into_iter().for_each(|node| start(&mut world, node));
        world.run_for(4 * SETTLE_US);
        assert_eq!(world.visible_texts(BOB), all);
        assert!(world.mailbox.entries.is_empty());
    }
}

#[test]
fn range_that_its_author_cannot_take_back_outlasts_a_meeting_with_a_newcomer() {
    let mut world = pool_with_mailbox(&[1, 2, 3]);
    let backup = world.nodes[ANN].disk.copy_after_batches(usize::MAX);
    visit(&mut world, ANN, [say("one")]);
    [BOB, CAT].into_iter().for_each(|node| _ = visit(&mut world, node, []));
    visit(&mut world, ANN, [say("two")]);
    (world.nodes[ANN].disk, world.nodes[CAT].disk) = (backup, Default::default());
    start(&mut world, CAT);
    visit(&mut world, ANN, [say("new")]);
    world.kill(CAT);
    assert_eq!(visit(&mut world, BOB, []), ["one", "two"]);
}

#[test]
fn cluster_cannot_forge_alter_or_reorder_entries_or_keys() {
    type Tampering = fn(&mut MailboxReply);
    fn flip(bytes: &mut bytes::Bytes) {
        *bytes = bytes.iter().map(|byte| byte ^ 1).collect();
    }
    let tamperings: [(Tampering, &[&str]); 5] = [
        (|reply| reply.entries.reverse(), &[]),
        (|reply| reply.entries.iter_mut().take(1).for_each(|it| flip(&mut it.entry.as_mut().unwrap().signature)), &[]),
        (|reply| reply.entries.iter_mut().take(1).for_each(|it| flip(&mut it.entry.as_mut().unwrap().body)), &["two"]),
        (|reply| reply.keys.iter_mut().for_each(|key| flip(&mut key.wrapped)), &[]),
        (|reply| (reply.first, reply.last, reply.wanted_from) = (u64::MAX, u64::MAX, 1), &["one", "two"]),
    ];
    for (tamper, expected) in tamperings {
        let mut world = pool_with_mailbox(&[1, 2]);
        visit(&mut world, ANN, [say("one"), say("two")]);
        (world.mailbox.tamper, world.mailbox.calls) = (Some(tamper), 0);
        assert_eq!(visit(&mut world, BOB, []), expected);
        assert!(world.mailbox.calls < 40, "{} calls", world.mailbox.calls);
    }
}

/// Returns a device's chain as a modified program would upload it, with opaque bodies of a given size.
fn uploads(world: &World, node: usize, count: u64, body_bytes: usize, group_epoch: u64) -> Vec<MailboxEntry> {
    let (keys, mut previous) = (DeviceKeys::from_secret(&world.nodes[node].keys), None);
    let upload = |counter| {
        let header = Header { previous, group_epoch, ..Header::default() };
        let entry = StoredEntry::write(&keys, world.pool(), counter, header, Body::Text("x".into()));
        previous = Some(entry.hash());
        let entry = rockpool_proto::peer::v1::Entry { body: vec![7; body_bytes].into(), ..entry.to_wire() };
        MailboxEntry { entry: Some(entry), ..MailboxEntry::default() }
    };
    (1..=count).map(upload).collect()
}

#[test]
fn cluster_refuses_plaintext_foreign_entries_and_stale_keys() {
    let mut world = pool_with_mailbox(&[1, 2]);
    let epoch = world.cluster_ledger().last_rekey().epoch.0;
    let mut upload = |node, group_epoch| {
        let request = MailboxRequest { entries: uploads(&world, ANN, 1, 40, group_epoch), ..MailboxRequest::default() };
        world.exchange_mailbox(node, &request).map(|reply| reply.last)
    };
    assert_eq!(upload(ANN, 0), Err(MailboxError::Invalid("an entry is not encrypted")));
    assert_eq!(upload(BOB, epoch), Err(MailboxError::Invalid("an entry is not the caller's own in this pool")));
    let account = world.nodes[BOB].account;
    visit(&mut world, ANN, [Command::Act(Action::Remove { account, since_ms: None })]);
    let request = MailboxRequest { entries: uploads(&world, ANN, 1, 40, epoch), ..MailboxRequest::default() };
    assert_eq!(world.exchange_mailbox(ANN, &request).unwrap().last, 0);
}

#[test]
fn over_the_quota_the_oldest_bodies_are_dropped_and_their_headers_stay() {
    let mut world = pool_with_mailbox(&[1, 2]);
    let epoch = world.cluster_ledger().last_rekey().epoch.0;
    for page in uploads(&world, ANN, 400, 50_000, epoch).chunks(4) {
        world.exchange_mailbox(ANN, &MailboxRequest { entries: page.to_vec(), ..MailboxRequest::default() }).unwrap();
    }
    let sizes = Vec::from_iter(world.mailbox.entries.values().map(Vec::len));
    assert!(sizes.len() == 400 && sizes[0] < 1_000 && sizes[100..].iter().all(|size| *size > 50_000));
    assert!(sizes.iter().sum::<usize>() as u64 <= MAILBOX_BYTES_PER_DEVICE_MAX);
}

#[test]
fn one_account_cannot_fill_the_mailbox_or_name_any_number_of_chains() {
    let mut world = pool_with_mailbox(&[1, 2, 2]);
    for node in [BOB, CAT] {
        visit(&mut world, node, []);
    }
    let epoch = world.cluster_ledger().last_rekey().epoch.0;
    let mut upload = |node, count| {
        let all = uploads(&world, node, count, 50_000, epoch);
        let send = |page: &[MailboxEntry]| {
            let request = MailboxRequest { entries: page.to_vec(), ..MailboxRequest::default() };
            world.exchange_mailbox(node, &request).unwrap().status()
        };
        all.chunks(100).map(send).any(|status| status == MailboxStatus::Full)
    };
    assert_eq!([upload(BOB, 300), upload(CAT, 300), upload(ANN, 10)], [false, true, false]);
    let bobs = world.mailbox.entries.iter().filter(|((device, _), _)| *device != world.nodes[ANN].id);
    assert!(bobs.map(|(_, record)| record.len() as u64).sum::<u64>() <= MAILBOX_BYTES_PER_ACCOUNT_MAX);

    let heads = vec![Default::default(); MAILBOX_CHAINS_PER_CALL_MAX + 1];
    let refused = world.exchange_mailbox(BOB, &MailboxRequest { heads, ..MailboxRequest::default() });
    assert_eq!(refused.err(), Some(MailboxError::Invalid("it names too many chains")));
}

#[test]
fn invite_with_the_id_of_the_setting_does_not_keep_the_mailbox_on() {
    let mut world = pool_with_mailbox(&[1, 2]);
    let invite = InviteKey::new(InviteId(*b"setting: mailbox"), &[2; 16]);
    visit(&mut world, BOB, [Command::Act(invite.offer(1, u64::MAX))]);
    let unblock = world.cluster_ledger().unblock_mailbox_setting().unwrap();
    visit(&mut world, ANN, [unblock, Action::set_mailbox(false)].map(Command::Act));
    assert_eq!(world.cluster_ledger().mailbox_since(), None);
}

/// Returns the mark of one of Ann's messages, and whether leaving would warn of it.
fn mark(world: &World, counter: u64) -> (DeliveryState, bool) {
    let id = entry_of(world, ANN, counter);
    (world.peer(ANN).delivery(id).unwrap().state, world.peer(ANN).undelivered().contains(&id))
}

#[test]
fn mark_follows_a_message_through_the_mailbox_and_survives_a_start_without_the_cluster() {
    let mut world = pool_with_mailbox(&[1, 2]);
    start(&mut world, ANN);
    run(&mut world, ANN, [say("one")]);
    assert_eq!(mark(&world, 1), (InMailbox, false));
    let first = entry_of(&world, ANN, 1);
    assert!(world.nodes[ANN].events.iter().any(|event| matches!(event, Event::Delivery(ids) if ids.contains(&first))));
    world.stop_cluster();
    world.kill(ANN);
    start(&mut world, ANN);
    assert_eq!(mark(&world, 1), (InMailbox, false));
    run(&mut world, ANN, [Command::Edit(Edit { target: first, text: "won".into() })]);
    assert_eq!(mark(&world, 1), (Local, true), "the mailbox lacks the edit");
    world.start_cluster();
    world.run_for(SETTLE_US);
    assert_eq!(mark(&world, 1), (InMailbox, false));

    world.kill(ANN);
    visit(&mut world, BOB, []);
    start(&mut world, ANN);
    assert_eq!(mark(&world, 1), (Sent, false));
}

#[test]
fn retraction_is_undelivered_until_the_mailbox_has_it() {
    let mut world = pool_with_mailbox(&[1, 2]);
    start(&mut world, ANN);
    run(&mut world, ANN, [say("oops")]);
    let oops = entry_of(&world, ANN, 1);
    world.stop_cluster();
    run(&mut world, ANN, [Command::Retract(oops)]);
    assert_eq!(world.peer(ANN).undelivered_retractions(), [oops]);
    world.start_cluster();
    world.run_for(SETTLE_US);
    assert_eq!(world.peer(ANN).undelivered_retractions(), []);
}

#[test]
fn mark_falls_back_when_the_mailbox_expires_a_message_or_is_switched_off() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, ANN, [say("one")]);
    world.run_for(MAILBOX_LIFE_MS * 1_000);
    start(&mut world, ANN);
    run(&mut world, ANN, [say("two")]);
    assert_eq!([mark(&world, 1), mark(&world, 2)], [(Local, true), (InMailbox, false)]);
    run(&mut world, ANN, [Command::Act(Action::set_mailbox(false))]);
    assert_eq!(mark(&world, 2), (Local, true));
}

/// Creates a pool in which Bob is an admin, and the mailbox holds a message and a whisper of Cat's for a fourth member.
fn pool_with_spam() -> World {
    let mut world = pool_with_mailbox(&[1, 2, 3, 4]);
    let promotion = Action::SetRole(world.nodes[BOB].account, Role::Admin);
    let to = Recipient::Person(world.nodes[ANN].account);
    visit(&mut world, ANN, [Command::Act(promotion)]);
    visit(&mut world, CAT, [say("spam"), Command::Whisper { to, what: WhisperContent::Text("psst".into()) }]);
    world
}

fn holds_body(world: &World, id: EntryId) -> bool {
    let is_it = |item: &MailboxEntry| {
        StoredEntry::from_wire(world.pool(), item.entry.clone().unwrap()).is_ok_and(|entry| entry.id == id)
    };
    world.mailbox.bodies().iter().any(is_it)
}

#[test]
fn moderator_deletes_a_message_from_the_mailbox() {
    let mut world = pool_with_spam();
    let spam = entry_of(&world, CAT, 1);
    visit(&mut world, ANN, [Command::SetModeration(true)]);
    assert!(holds_body(&world, spam));
    visit(&mut world, BOB, [Command::Retract(spam)]);
    assert!(!holds_body(&world, spam));
    assert_eq!(visit(&mut world, 3, []), [""; 0]);
    assert_eq!(visit(&mut world, CAT, []), ["psst"]);
}

#[test]
fn mailbox_deletes_for_no_moderator_without_an_owners_switch_and_never_a_whisper() {
    let mut world = pool_with_spam();
    let (spam, whisper) = (entry_of(&world, CAT, 1), entry_of(&world, CAT, 2));
    let (keys, mut previous) = (DeviceKeys::from_secret(&world.nodes[BOB].keys), None);
    let moderation = Some(ModerationSwitch { on: true, at_ms: u64::MAX });
    let mut retract = |world: &mut World, counter, target| {
        let header = Header { previous, ..Header::default() };
        let entry = StoredEntry::write(&keys, world.pool(), counter, header, Body::Retract(target));
        previous = Some(entry.hash());
        let entries = vec![MailboxEntry { entry: Some(entry.to_wire()), ..MailboxEntry::default() }];
        world.exchange_mailbox(BOB, &MailboxRequest { entries, moderation, ..MailboxRequest::default() }).unwrap();
        holds_body(world, target)
    };
    assert!(retract(&mut world, 1, spam));
    world.exchange_mailbox(ANN, &MailboxRequest { moderation, ..MailboxRequest::default() }).unwrap();
    assert!(retract(&mut world, 2, whisper));
    assert!(!retract(&mut world, 3, spam));
}

#[test]
fn largest_caption_and_thumbnail_arrive_in_an_offer_and_in_a_whisper() {
    let mut world = pool_with_mailbox(&[1, 2]);
    let jpeg = [0xff, 0xd8, 0xff].into_iter().cycle().take(THUMBNAIL_BYTES_MAX - 1).collect();
    let preview = OfferPreview::new("🐚".repeat(CAPTION_CHARS_MAX), vec![("a".into(), jpeg)]).unwrap();
    let source = Source::new(&[("a", vec![7; 100])]);
    let manifest = (*source.manifest).clone();
    world.nodes[ANN].sources.insert(manifest.root(), source);
    let offers = [None, Some(Recipient::Person(world.nodes[BOB].account))].map(|to| Command::OfferWithPreview {
        manifest: manifest.clone(),
        name: "a".into(),
        to,
        preview: Box::new(preview.clone()),
    });
    visit(&mut world, ANN, offers);
    start(&mut world, BOB);
    for counter in [1, 2] {
        let bob = world.peer(BOB);
        assert_eq!(bob.log().offer_preview(bob.directory(), entry_of(&world, ANN, counter)).as_ref(), Some(&preview));
    }
}

#[test]
fn full_cluster_is_reported_once_and_entries_are_still_fetched() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, ANN, [say("one")]);
    world.mailbox.tamper = Some(|reply| reply.set_status(MailboxStatus::ClusterFull));
    assert_eq!(visit(&mut world, BOB, []), ["one"]);
    assert_eq!(notices(&world, BOB), [MailboxNotice::On, MailboxNotice::ClusterFull]);
}

/// Lets Bob stay until the mailbox confirms his first entry, and no moment longer.
fn bob_deposits_and_stops(world: &mut World) {
    world.nodes[BOB].seed += 16;
    world.start(BOB);
    world.run_until(SETTLE_US, |world| world.peer(BOB).mailbox_counter() > 0);
    world.kill(BOB);
}

#[test]
fn confirmed_message_is_readable_by_a_device_that_joined_the_group_before_the_mailbox_was_on() {
    let mut world = World::with_ledger(70, &[1, 2, 3]);
    visit(&mut world, BOB, [say("bye")]);
    visit(&mut world, CAT, []);
    visit(&mut world, ANN, [Command::Act(Action::set_mailbox(true))]);
    bob_deposits_and_stops(&mut world);
    assert_eq!(visit(&mut world, CAT, []), ["bye"]);
}

#[test]
fn confirmed_message_is_readable_whenever_the_readers_first_visit_was_cut_short() {
    for stay_ms in (0..400).step_by(10) {
        let mut world = pool_with_mailbox(&[1, 2, 3]);
        world.start(CAT);
        world.run_for(stay_ms * 1_000);
        world.kill(CAT);
        start(&mut world, BOB);
        world.submit_command(BOB, say("bye"));
        world.run_until(SETTLE_US, |world| world.peer(BOB).mailbox_counter() > 0);
        world.stop_cluster();
        world.kill(BOB);
        world.start_cluster();
        assert_eq!(visit(&mut world, CAT, []), ["bye"], "after {stay_ms} ms");
    }
}

#[test]
fn slow_clock_does_not_backdate_an_answer_with_or_without_the_cluster() {
    let mut world = pool_with_mailbox(&[1, 2]);
    visit(&mut world, BOB, []);
    visit(&mut world, ANN, [say("question")]);
    let asked_ms = world.wall_ms();
    world.nodes[BOB].clock_off_ms = -40 * 86_400_000;
    assert_eq!(visit(&mut world, BOB, [say("online")]), ["question", "online"]);
    world.stop_cluster();
    visit(&mut world, BOB, [say("offline")]);
    world.start_cluster();
    visit(&mut world, BOB, []);
    start(&mut world, ANN);
    assert_eq!(world.visible_texts(ANN), ["question", "online", "offline"]);
    let date = |counter| world.peer(ANN).log().entry(entry_of(&world, BOB, counter)).unwrap().header.wall_ms;
    assert!(date(1) >= asked_ms && date(2) >= asked_ms);
}

#[test]
fn clock_that_the_cluster_and_a_neighbour_contradict_dates_nothing() {
    for off_ms in [-7_200_000, -20_000, 20_000, 7_200_000] {
        let mut world = World::with_ledger(70, &[1, 2]);
        world.nodes[BOB].clock_off_ms = off_ms;
        [ANN, BOB].into_iter().for_each(|node| start(&mut world, node));
        let said_ms = world.wall_ms();
        run(&mut world, BOB, [say("hello")]);
        let entry = world.peer(ANN).log().entry(entry_of(&world, BOB, 1)).unwrap();
        assert!(entry.header.time.ms.abs_diff(said_ms) < 1_000, "{off_ms} ms off");
    }
}

#[test]
fn device_knows_that_its_clock_is_a_year_off() {
    for off_ms in [-365 * 86_400_000, 365 * 86_400_000] {
        let mut world = pool_with_mailbox(&[1, 2]);
        visit(&mut world, BOB, []);
        world.nodes[BOB].clock_off_ms = off_ms;
        start(&mut world, BOB);
        assert!(world.peer(BOB).clock_lead_ms().unwrap().abs_diff(off_ms) < 120_000);
    }
}
