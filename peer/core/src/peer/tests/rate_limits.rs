//! Tests of the limits on the rates of uploads and downloads, in virtual time.

use std::num::NonZeroU64;

use super::file_transfer::{content, has_offer, linked_world};
use super::world::Source;
use crate::*;

#[test]
fn limits_hold_within_five_percent_over_all_transfers_and_are_shared_evenly() {
    for (is_upload, rate) in [(true, 32_000), (false, 32_000), (true, 400_000), (false, 400_000)] {
        let mut world = linked_world(1, &[1, 2, 3]);
        let limit = NonZeroU64::new(rate);
        let (upload, download) = if is_upload { (limit, None) } else { (None, limit) };
        world.submit_command(0, Command::Transfer(TransferCommand::LimitRates { upload, download }));
        // Device 0 exchanges one file with each of the others. At the limit, both together take a minute.
        let transfers = [1, 2].map(|other| {
            let (from, to) = if is_upload { (0, other) } else { (other, 0) };
            let offer = world.offer_files(from, Source::new(&[("f", content(30 * rate as usize, other as u8))]));
            world.run_until(10_000_000, |world| has_offer(world, to, offer));
            (to, offer)
        });
        let started_us = world.now_us;
        let downloads = transfers.map(|(to, offer)| (to, world.start_download(to, offer)));
        let seconds = [1, 2].map(|count| {
            world.run_until(100_000_000, |world| {
                downloads.iter().filter(|(to, id)| world.is_download_complete(*to, *id)).count() >= count
            });
            (world.now_us - started_us) as f64 / 1e6
        });
        assert!(seconds[0] > 45.0 && (57.0..63.0).contains(&seconds[1]), "{is_upload} {rate}: {seconds:?}");
    }
}
