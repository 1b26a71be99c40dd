//! What a person's later devices get: whispers, their files, settings and read positions.

use rockpool_trust::Action;

use super::conversation::*;
use super::world::{Source, World};
use crate::entry::envelope::{Envelope, Readers};
use crate::network::frame::Frame;
use crate::*;

fn text_on(world: &World, node: usize, id: EntryId) -> Option<String> {
    world.peer(node).message(id).map(|message| message.text.text)
}

fn whisper(world: &mut World, from: usize, to: usize, text: &str) -> EntryId {
    let to = Recipient::Person(world.nodes[to].account);
    run_command(world, from, Command::Whisper { to, what: WhisperContent::Text(text.into()) }).unwrap()
}

/// Returns the sizes of a device's handovers, as a bystander sees them.
fn handovers_by(world: &World, node: usize) -> Vec<usize> {
    let log = world.peer(EVE).log();
    let entries = log.in_order().filter(|id| id.device == world.nodes[node].id).filter_map(|id| log.entry(id));
    entries.filter_map(|entry| entry.handover.as_ref().map(|it| it.len())).collect()
}

/// Returns whether any key that a device was given opens a whisper, whatever its program would show.
fn has_key_of(world: &World, node: usize, id: EntryId) -> bool {
    let Body::Envelope(sealed) = &world.peer(EVE).log().entry(id).unwrap().body else { panic!("no whisper") };
    let envelope = Envelope::decode(world.peer(EVE).local.pool, id, sealed).unwrap();
    world.peer(node).log().whisper_keys().find_given(id.device, &envelope).is_some()
}

#[test]
fn linked_device_gets_both_sides_of_earlier_whispers_with_their_edits() {
    let mut world = start_pool(3);
    let (asked, answered) = (whisper(&mut world, ANN, BOB, "tea?"), whisper(&mut world, BOB, ANN, "yes"));
    let foreign = whisper(&mut world, ANN, EVE, "not for bob");
    let to = Recipient::Device(world.nodes[BOB].id);
    let narrow = run_command(&mut world, ANN, Command::Whisper { to, what: secret_text() }).unwrap();
    run_command(&mut world, ANN, edit(asked, "coffee?")).unwrap();
    world.kill(ANN);
    for _ in 0..2 {
        start(&mut world, BOBS_PHONE);
        assert_eq!([asked, answered].map(|id| text_on(&world, BOBS_PHONE, id).unwrap()), ["coffee?", "yes"]);
        world.kill(BOBS_PHONE);
    }
    [ANN, BOBS_PHONE].into_iter().for_each(|node| start(&mut world, node));
    assert_eq!([asked, foreign, narrow].map(|id| has_key_of(&world, BOBS_PHONE, id)), [true, false, false]);
    assert!(!has_key_of(&world, EVE, asked));
    run_command(&mut world, BOBS_PHONE, edit(answered, "gladly")).unwrap();
    assert_eq!(text_on(&world, ANN, answered).unwrap(), "gladly");
    assert_eq!([ANN, BOB, BOBS_PHONE].map(|node| handovers_by(&world, node).len()), [1, 1, 0]);
}

#[test]
fn replacement_device_gets_the_conversation_from_the_other_person_without_meeting() {
    let mut world = start_pool(3);
    let own = whisper(&mut world, BOB, ANN, "from the lost device");
    world.kill(BOB);
    let undelivered = whisper(&mut world, ANN, BOB, "are you there?");
    world.kill(ANN);
    for node in [BOBS_PHONE, ANN] {
        start(&mut world, node);
        assert!(world.peer(node).delivery(undelivered).is_none_or(|it| it.state == DeliveryState::Sent));
        world.kill(node);
    }
    start(&mut world, BOBS_PHONE);
    assert!([own, undelivered].iter().all(|id| text_on(&world, BOBS_PHONE, *id).is_some()));
    start(&mut world, ANN);
    assert_eq!(world.peer(ANN).delivery(undelivered).unwrap().state, DeliveryState::Delivered);
    assert_eq!(handovers_by(&world, EVE), handovers_by(&world, ANN), "nothing shows with whom bob has whispered");
}

#[test]
fn keys_that_a_revoked_device_was_given_open_no_later_whisper() {
    let mut world = start_pool(3);
    let before = whisper_to_bob(&mut world, secret_text());
    start(&mut world, BOBS_PHONE);
    world.submit_command(BOB, Command::Act(Action::Revoke(world.nodes[BOBS_PHONE].id)));
    world.run_for(QUIESCE_TIME_US);
    let after = whisper_to_bob(&mut world, secret_text());
    assert_eq!([before, after].map(|id| has_key_of(&world, BOBS_PHONE, id)), [true, false]);
}

/// Makes Ann whisper to Bob's first device as earlier releases did, with a key for each whisper.
fn whisper_without_thread(world: &mut World) -> EntryId {
    let readers = Readers::from([ANN, BOB].map(|it| (world.nodes[it].id, world.nodes[it].secrets().exchange.public())));
    let whisper = Whisper { to: Recipient::Person(world.nodes[BOB].account), said: Box::new(Body::Text("old".into())) };
    let ann = world.nodes[ANN].peer.as_mut().unwrap();
    let id = EntryId { device: ann.local.id, counter: ann.log.chain_length(ann.local.id) + 1 };
    let rng = &mut ann.local.seed.derive_rng(&id.to_string());
    ann.write_queue
        .push(None, Body::Envelope(whisper.encrypt_without_thread(ann.local.pool, id, &readers, rng)))
        .unwrap();
    world.deliver_input(ANN, Input::Timeout);
    world.run_for(200_000);
    id
}

#[test]
fn whispers_of_earlier_releases_are_handed_over_one_by_one() {
    let mut world = start_pool(3);
    let whispers = Vec::from_iter((0..250).map(|_| whisper_without_thread(&mut world)));
    start(&mut world, BOBS_PHONE);
    assert!(whispers.iter().all(|id| text_on(&world, BOBS_PHONE, *id).is_some()));
    assert_eq!(handovers_by(&world, ANN).len(), 1);
}

#[test]
fn settings_and_read_positions_reach_only_the_accounts_devices() {
    let mut world = start_pool(3);
    let [first, second] = ["one", "two"].map(|text| run_command(&mut world, ANN, Command::Say(text.into())).unwrap());
    let settings = |version, value: &str| Settings::from([("typing".into(), Setting { version, value: value.into() })]);
    let peer = |world: &mut World, node: usize| world.nodes[node].peer.as_mut().unwrap().take_new_settings().cloned();
    world.nodes[BOB].peer.as_mut().unwrap().share_settings(&settings(5, "off"));
    world.submit_command(BOB, Command::MarkRead(first));
    world.run_for(QUIESCE_TIME_US);
    world.kill(BOB);
    start(&mut world, BOBS_PHONE);
    world.kill(BOBS_PHONE);
    start(&mut world, BOB);
    world.nodes[BOB].peer.as_mut().unwrap().share_settings(&settings(5, "off"));
    world.run_for(QUIESCE_TIME_US);
    world.kill(BOB);
    start(&mut world, BOBS_PHONE);
    let position = |world: &World, node| world.peer(node).read_position(None).map(|place| place.id);
    assert_eq!([BOBS_PHONE, EVE].map(|node| position(&world, node)), [Some(first), None]);
    assert_eq!([BOBS_PHONE, EVE].map(|node| peer(&mut world, node)), [Some(settings(5, "off")), None]);

    start(&mut world, BOB);
    let place = world.peer(BOB).log().place(second).unwrap();
    inject_frame_from_eve(&mut world, BOB, Frame::ReadPositions([(None, place)].into()));
    assert_eq!(position(&world, BOB), Some(first));
    world.submit_command(BOBS_PHONE, Command::MarkRead(second));
    world.run_for(1_000_000);
    assert_eq!((position(&world, BOB), handovers_by(&world, BOBS_PHONE)), (Some(second), vec![]));
}

#[test]
fn whispered_files_come_from_any_reader_and_go_to_no_other_device() {
    let mut world = start_pool(3);
    let source = Source::new(&[("letter", vec![7; 40_000])]);
    let files = || WhisperContent::Files { manifest: (*source.manifest).clone(), name: "letter".into() };
    world.nodes[ANN].sources.insert(source.manifest.root(), source.clone());
    let offer = whisper_to_bob(&mut world, files());
    let download = world.start_download(BOB, offer);
    world.run_until(QUIESCE_TIME_US, |world| world.is_download_complete(BOB, download));
    world.kill(ANN);
    for node in [BOBS_PHONE, ANNS_PHONE] {
        start(&mut world, node);
        let download = world.start_download(node, offer);
        world.run_until(QUIESCE_TIME_US, |world| world.is_download_complete(node, download));
    }
    assert_eq!(world.nodes[EVE].transfer_frames, 0);

    // Eve has guessed the content, and offers it to learn whether Bob has it.
    let to = Recipient::Person(world.nodes[BOB].account);
    let bait = run_command(&mut world, EVE, Command::Whisper { to, what: files() }).unwrap();
    assert_eq!([offer, bait].map(|id| inject_frame_from_eve(&mut world, BOB, Frame::SeedersRequest(id))), [0, 0]);
    let mut ask = |root| inject_frame_from_eve(&mut world, BOB, Frame::ManifestRequest { root, offset: 0 });
    assert_eq!(ask(source.manifest.root()), ask(Root([1; 32])));
}

#[test]
fn readers_count_each_others_copies_of_whispered_files() {
    let mut world = start_pool(3);
    let source = Source::new(&[("letter", vec![7; 4_000])]);
    let root = source.manifest.root();
    let files = WhisperContent::Files { manifest: (*source.manifest).clone(), name: "letter".into() };
    world.nodes[ANN].sources.insert(root, source);
    let offer = whisper_to_bob(&mut world, files);
    let download = world.start_download(BOB, offer);
    world.run_until(QUIESCE_TIME_US, |world| world.is_download_complete(BOB, download));
    world.run_for(1_000_000);
    assert_eq!([ANN, EVE].map(|node| world.peer(node).seeders_in_reach(root)), [2, 0]);
    world.kill(ANN);
    start(&mut world, BOBS_PHONE);
    assert_eq!(world.peer(BOBS_PHONE).seeders_in_reach(root), 1);
    world.submit_command(BOB, Command::Unseed(root));
    world.run_for(1_000_000);
    assert_eq!(world.peer(BOBS_PHONE).seeders_in_reach(root), 0);
}

#[test]
fn whispered_files_come_from_a_distant_reader_while_their_author_is_present_without_them() {
    let (mut world, phone) = (World::with_ledger(31, &[1, 2, 3, 4, 5, 6, 7, 8, 9, 1]), 9);
    (0..=phone).for_each(|node| start(&mut world, node));
    let offers = Vec::from_iter((1..phone).map(|reader| {
        let source = Source::new(&[("letter", vec![reader as u8; 4_000])]);
        let what = WhisperContent::Files { manifest: (*source.manifest).clone(), name: "letter".into() };
        world.nodes[ANN].sources.insert(source.manifest.root(), source);
        let to = Recipient::Person(world.nodes[reader].account);
        let offer = run_command(&mut world, ANN, Command::Whisper { to, what }).unwrap();
        let download = world.start_download(reader, offer);
        world.run_until(30_000_000, |world| world.is_download_complete(reader, download));
        (world.nodes[reader].id, offer)
    }));
    world.kill(ANN);
    world.nodes[ANN].sources.clear();
    world.start(ANN);
    world.run_for(90_000_000);
    let (_, offer) = offers.iter().find(|(reader, _)| world.peer(phone).linked().all(|it| it != *reader)).unwrap();
    let download = world.start_download(phone, *offer);
    world.run_for(30_000_000);
    assert!(world.is_download_complete(phone, download), "{}", world.describe_downloads(phone));
}
