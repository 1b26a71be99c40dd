//! Tests of swarms and relays in a pool with a ledger. The simulator covers large pools and faults.

use rockpool_proto::limits::RELAYED_OFFERS_MAX;

use super::file_transfer::content;
use super::world::{Source, World};
use crate::common::segment_set::SegmentSet;
use crate::network::frame::Frame;
use crate::*;

const ANN: usize = 0;
const BOB: usize = 1;
const EVE: usize = 2;
const DAN: usize = 3;
const SETTLE_US: u64 = 20_000_000;

fn start_pool() -> World {
    let mut world = World::with_ledger(31, &[1, 2, 3, 4]);
    world.runs_range_jobs = true;
    for node in [ANN, BOB, EVE, DAN] {
        world.start(node);
        world.run_for(SETTLE_US);
    }
    world.run_until(SETTLE_US, World::all_linked);
    world
}

fn set_relaying(world: &mut World, node: usize, on: bool) {
    world.submit_command(node, Command::Transfer(TransferCommand::SetRelaying(on)));
}

fn stored_bytes(world: &World, node: usize, download: DownloadId) -> u64 {
    world.nodes[node].downloads.get(&download).map_or(0, |files| files.stored_bytes)
}

#[test]
fn device_without_a_link_to_the_sender_downloads_through_a_relay() {
    let (mut world, source) = (start_pool(), Source::new(&[("a", content(3 << 20, 1)), ("b", content(9, 2))]));
    let offer = world.offer_files(ANN, source.clone());
    world.run_for(SETTLE_US);
    world.cut_links(ANN, BOB);
    let cached_bytes = |world: &World| world.peer(EVE).relay_cache_bytes() + world.peer(DAN).relay_cache_bytes();
    let download = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| world.is_download_complete(BOB, download));
    assert!(world.nodes[BOB].downloads[&download].parts.values().eq(&source.contents));
    assert!([EVE, DAN].iter().all(|relay| world.nodes[*relay].downloads.is_empty()) && cached_bytes(&world) >= 3 << 20);
    world.run_for(SETTLE_US);
    assert_eq!(cached_bytes(&world), 0, "the cache goes with the last lease");
}

#[test]
fn device_that_refuses_to_relay_stops_at_once_and_can_start_again() {
    let mut world = start_pool();
    let offer = world.offer_files(ANN, Source::new(&[("a", content(12 << 20, 1))]));
    set_relaying(&mut world, DAN, false);
    world.run_for(SETTLE_US);
    world.cut_links(ANN, BOB);
    let download = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| stored_bytes(world, BOB, download) > 0);
    set_relaying(&mut world, EVE, false);
    assert_eq!(world.peer(EVE).relay_cache_bytes(), 0);
    world.run_for(3 * SETTLE_US);
    assert!(!world.is_download_complete(BOB, download) && world.nodes[DAN].sent_bytes < 100_000);
    set_relaying(&mut world, DAN, true);
    world.run_until(3 * SETTLE_US, |world| world.is_download_complete(BOB, download));
}

#[test]
fn downloads_that_wait_for_an_absent_sender_do_not_use_up_a_relay() {
    let mut world = start_pool();
    let gone = (0..RELAYED_OFFERS_MAX as u8).map(|n| world.offer_files(DAN, Source::new(&[("a", content(9, n))])));
    let gone: Vec<EntryId> = gone.collect();
    let offer = world.offer_files(ANN, Source::new(&[("b", content(9, 0))]));
    world.run_for(SETTLE_US);
    world.kill(DAN);
    world.cut_links(ANN, BOB);
    gone.into_iter().for_each(|offer| _ = world.start_download(BOB, offer));
    world.run_for(SETTLE_US);
    let download = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| world.is_download_complete(BOB, download));
}

#[test]
fn unfinished_download_serves_its_manifest_and_segments_after_the_sender_has_gone() {
    let mut world = start_pool();
    let offer = world.offer_files(ANN, Source::new(&[("a", content(24 << 20, 1))]));
    world.run_for(SETTLE_US);
    let first = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| stored_bytes(world, BOB, first) > 0);
    world.kill(ANN);
    world.run_for(SETTLE_US);
    let second = world.start_download(EVE, offer);
    world.run_for(SETTLE_US);
    assert!(!world.is_download_complete(BOB, first));
    assert_eq!(stored_bytes(&world, EVE, second), stored_bytes(&world, BOB, first));
    let mut since_progress =
        world.nodes[EVE].events.iter().rev().take_while(|it| !matches!(it, Event::DownloadProgress { .. }));
    assert!(since_progress.any(|event| matches!(event, Event::DownloadWaiting(_))), "the user learns of the stall");
    world.start(ANN);
    world.run_until(SETTLE_US, |world| {
        world.is_download_complete(BOB, first) && world.is_download_complete(EVE, second)
    });
}

#[test]
fn whispered_files_pass_through_a_member_that_learns_nothing_of_them() {
    let (mut world, source) = (start_pool(), Source::new(&[("plan", content(6 << 20, 1))]));
    let (root, to) = (source.manifest.root(), Recipient::Person(world.nodes[BOB].account));
    let what = WhisperContent::Files { manifest: (*source.manifest).clone(), name: "plan".into() };
    world.nodes[ANN].sources.insert(root, source);
    let command = world.submit_command(ANN, Command::Whisper { to, what });
    world.run_for(SETTLE_US);
    let Ok(Reply::Appended(offer)) = world.nodes[ANN].replies[&command] else { panic!("the whisper was refused") };
    let download = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| stored_bytes(world, BOB, download) > 0);
    world.cut_links(ANN, BOB);
    let eve = world.nodes[EVE].id;
    for node in [ANN, BOB] {
        let (connection, before) =
            (world.connection(node, eve, Purpose::Control).unwrap(), world.nodes[node].sent_bytes);
        let held = Frame::SegmentsHeld { root, held: Some(SegmentSet::from_iter(0..24)), wants_reply: true };
        let route = Frame::RelayRoute { offer, path: vec![offer.device] };
        for frame in [held, route, Frame::RelayRequest { offer, relays_max: 8 }] {
            world.deliver_input(node, Input::Frame(connection, ChannelId::Reliable, frame.encode(eve)));
        }
        assert_eq!(world.nodes[node].sent_bytes, before, "device {node} answers");
    }
    [EVE, DAN].into_iter().for_each(|node| set_relaying(&mut world, node, false));
    world.run_for(3 * SETTLE_US);
    assert!(world.nodes[BOB].events.iter().any(|event| matches!(event, Event::DownloadUnreachable { .. })));

    // The first carrier stops halfway, without a word to the tunnel's ends.
    let before = stored_bytes(&world, BOB, download);
    set_relaying(&mut world, DAN, true);
    world.run_until(1_000_000, |world| stored_bytes(world, BOB, download) > before);
    set_relaying(&mut world, DAN, false);
    set_relaying(&mut world, EVE, true);
    world.run_until(SETTLE_US, |world| world.is_download_complete(BOB, download));
    assert!(world.nodes[BOB].downloads[&download].parts.values().eq(&world.nodes[ANN].sources[&root].contents));
    assert!(world.nodes[EVE].sent_bytes > 1 << 20);
    assert_eq!((world.nodes[EVE].transfer_frames, world.peer(EVE).relay_cache_bytes()), (0, 0));
    world.run_for(SETTLE_US);
    assert!(matches!(world.peer(ANN).uploads(Time(world.now_us))[..], [(_, Upload { state: UploadState::Done, .. })]));
    assert!(world.reports.is_empty());
}

#[test]
fn missing_file_holds_up_no_other_behind_a_relay() {
    let (mut world, mut source) = (start_pool(), Source::new(&["a", "b", "c"].map(|name| (name, name.into()))));
    source.missing_file = Some(1);
    let (root, offer) = (source.manifest.root(), world.offer_files(ANN, source));
    world.submit_command(ANN, Command::Transfer(TransferCommand::MarkIncomplete(root)));
    world.run_for(SETTLE_US);
    world.cut_links(ANN, BOB);
    let download = world.start_download(BOB, offer);
    world.run_until(SETTLE_US, |world| stored_bytes(world, BOB, download) == 2);
    world.nodes[ANN].sources.get_mut(&root).unwrap().missing_file = None;
    world.submit_command(ANN, Command::Transfer(TransferCommand::Announce(root)));
    world.run_until(6 * SETTLE_US, |world| world.is_download_complete(BOB, download));
}
