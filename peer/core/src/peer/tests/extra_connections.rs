//! Tests of whole transfers from a device that opens extra connections, where each connection has a limited rate.

use super::file_transfer::{content, has_offer, linked_world};
use super::world::{Source, World};
use crate::*;

const SECOND_US: u64 = 1_000_000;

fn start_transfer(rate: u64, bytes: usize) -> (World, Source, DownloadId) {
    let (mut world, source) = (linked_world(1, &[1, 2]), Source::new(&[("a", content(bytes, 1))]));
    world.nodes[0].peer.as_mut().unwrap().enable_extra_connections();
    let offer = world.offer_files(0, source.clone());
    world.run_until(10 * SECOND_US, |world| has_offer(world, 1, offer));
    (world.connection_rate, world.delay_us) = (Some(rate), 200_000);
    let download = world.start_download(1, offer);
    (world, source, download)
}

fn finish(world: &mut World, source: &Source, download: DownloadId) {
    world.run_until(60 * SECOND_US, |world| world.is_download_complete(1, download));
    assert!(world.nodes[1].downloads[&download].parts.values().eq(&source.contents));
    assert!((0..2).all(|node| world.warnings(node).is_empty()));
}

#[test]
fn extra_connections_shorten_a_transfer_and_close_when_it_is_over() {
    let (mut world, source, download) = start_transfer(2 << 20, 40 << 20);
    let began_us = world.now_us;
    finish(&mut world, &source, download);
    assert!(world.now_us - began_us < 16 * SECOND_US, "one connection needs 20 s: {}", world.now_us - began_us);
    assert!(world.file_connections(0).len() > 1);
    world.run_for(12 * SECOND_US);
    assert_eq!([0, 1].map(|node| world.file_connections(node).len()), [1, 1]);
}

#[test]
fn slow_connections_all_get_requests_although_one_request_fills_the_window() {
    let (mut world, source, download) = start_transfer(400_000, 40 << 20);
    let began_us = world.now_us;
    finish(&mut world, &source, download);
    assert!(world.now_us - began_us < 35 * SECOND_US, "one connection needs 105 s: {}", world.now_us - began_us);
    assert_eq!(world.file_connections(0).len(), 8);
}

#[test]
fn data_on_a_lost_connection_is_fetched_again_whoever_notices() {
    for notified in [Some(0), Some(1), None] {
        let (mut world, source, download) = start_transfer(1 << 20, 14 << 20);
        world.run_until(20 * SECOND_US, |world| world.file_connections(0).len() == 2);
        world.run_for(2 * SECOND_US);
        let (ends, lost_us) = ([0, 1].map(|node| world.file_connections(node)[1]), world.now_us);
        world.black_hole(0, ends[0]);
        notified.into_iter().for_each(|node| world.deliver_input(node, Input::Disconnected(ends[node])));
        finish(&mut world, &source, download);
        assert!(world.nodes[0].sent_bytes < 17 << 20, "only the lost requests are repeated");
        assert!(world.now_us - lost_us < 16 * SECOND_US, "{notified:?}: {}", world.now_us - lost_us);
    }
}
