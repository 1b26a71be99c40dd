//! Tests that a preferred download has priority but does not starve others.

use super::file_transfer::{content, has_offer, linked_world};
use super::world::{Source, World};
use crate::*;

/// Starts two downloads on device 2: a large file from device 0, preferred if `first`, and a smaller one from device 1.
fn competing_downloads(first: bool, delay_us: u64, sizes: [usize; 2]) -> (World, [DownloadId; 2]) {
    let mut world = linked_world(1, &[1, 2, 3]);
    let sources = sizes.map(|size| Source::new(&[("file", content(size, 1))]));
    let offers = [0, 1].map(|node| world.offer_files(node, sources[node].clone()));
    world.run_until(10_000_000, |world| offers.iter().all(|offer| has_offer(world, 2, *offer)));
    world.run_for(5_000_000);
    world.bulk_delay_us = Some(delay_us);
    world.submit_command(2, Command::Prefer { root: sources[0].manifest.root(), first });
    let large = world.start_download(2, offers[0]);
    world.run_until(30_000_000, |world| world.nodes[2].downloads.contains_key(&large));
    let small = world.start_download(2, offers[1]);
    (world, [large, small])
}

#[test]
fn a_preferred_download_overtakes_a_smaller_one() {
    for first in [false, true] {
        let (mut world, [large, small]) = competing_downloads(first, 300_000, [24 << 20, 6 << 20]);
        world.run_until(60_000_000, |world| world.is_download_complete(2, small));
        assert_eq!(world.is_download_complete(2, large), first);
        assert_eq!(world.peer(2).preferred(), [], "the priority ends with the download");
    }
}

#[test]
fn other_downloads_run_at_full_speed_while_preferred_one_is_stalled() {
    for paused in [false, true] {
        let (mut world, [large, small]) = competing_downloads(true, 100_000, [24 << 20, 12 << 20]);
        match paused {
            true => drop(world.submit_command(2, Command::Pause(large))),
            false => drop(world.submit_command(0, Command::Leave)),
        }
        // The small download must no longer be throttled: it would then need four pauses, and miss this time limit.
        world.run_until(2_000_000, |world| world.is_download_complete(2, small));
        assert!(!world.is_download_complete(2, large));
    }
}

#[test]
fn slow_preferred_download_does_not_starve_others() {
    let (mut world, [large, small]) = competing_downloads(true, 6_000_000, [24 << 20, 1 << 20]);
    world.run_until(120_000_000, |world| world.is_download_complete(2, small));
    assert!(!world.is_download_complete(2, large));
}
