//! The endgame: an idle seeder is asked for pieces that a slower one still owes, and the first copy to arrive wins.
//!
//! The slow request is not cancelled until its pieces are stored, so a wrong guess costs bandwidth but no time.

use std::time::Duration;

use rockpool_proto::DeviceId;

use super::request::{Request, SeederState};
use super::{Download, DownloadAction, ENDGAME_CHECK_EVERY};
use crate::common::time::Time;
use crate::network::frame::Frame;
use crate::transfer::GroupRange;

/// The time that a seeder whose rate is unknown is expected to need for a request.
const UNMEASURED_DURATION: Duration = Duration::from_secs(1);

impl Download {
    /// Returns the pieces of the request that is expected to end last, if `idle` has them and is expected to need less
    /// than half the time. Each request is duplicated once, but its duplicate can be duplicated in turn.
    pub(super) fn duplicate_slow_request(&mut self, now: Time, idle: DeviceId) -> Vec<(u32, GroupRange)> {
        let helper = &self.seeders[&idle];
        if !helper.requests.is_empty() {
            return Vec::new();
        }
        let is_offered = |request: &Request| {
            let segments = request.ranges().map(|(file, range)| self.segments.containing(file, range));
            helper.holding.segments().is_none_or(|offered| segments.into_iter().all(|it| offered.contains(it)))
        };
        let mut slowest = None;
        for (device, seeder) in &self.seeders {
            let mut owed_bytes = 0;
            for (number, request) in &seeder.requests {
                owed_bytes += request.unreceived_bytes;
                let age = now.since(request.issued.at);
                if request.is_duplicated || age < ENDGAME_CHECK_EVERY.max(2 * seeder.window.round_trip()) {
                    continue;
                }
                // A seeder that has sent nothing is expected to stay silent for as long again.
                let left = duration(owed_bytes, seeder.window.rate_since(now, request.issued)).unwrap_or(age);
                if left > 2 * expected_duration(helper, request.bytes) && is_offered(request) {
                    slowest = slowest.max(Some((left, *device, *number)));
                }
            }
        }
        let request = slowest.and_then(|(_, device, number)| self.seeders.get_mut(&device)?.requests.get_mut(&number));
        let Some(request) = request else { return Vec::new() };
        request.is_duplicated = true;
        let is_missing = |(file, range): &(u32, GroupRange)| !self.items[*file as usize].stored.contains(range.first);
        request.ranges().filter(is_missing).collect()
    }

    /// Cancels the requests whose pieces have all been stored from other seeders.
    pub(super) fn cancel_overtaken_requests(&mut self, now: Time) {
        let is_stored = |(file, range): (u32, GroupRange)| self.items[file as usize].stored.contains(range.first);
        for (device, seeder) in &mut self.seeders {
            let mut was_silent = false;
            for (number, request) in seeder.requests.extract_if(.., |_, request| request.ranges().all(is_stored)) {
                self.unstored_bytes -= request.bytes;
                self.steps.push_back(DownloadAction::Frame(*device, Frame::RangesCancel { request: number }));
                was_silent |= request.is_duplicated && !request.is_answered;
            }
            // Otherwise a stalled seeder would get a new request at once, and never reach its timeout.
            if was_silent && seeder.requests.is_empty() {
                seeder.back_off(now);
            }
        }
    }
}

fn expected_duration(seeder: &SeederState, bytes: u64) -> Duration {
    seeder.window.round_trip() + duration(bytes, seeder.window.rate()).unwrap_or(UNMEASURED_DURATION)
}

fn duration(bytes: u64, bytes_per_second: u64) -> Option<Duration> {
    (bytes * 1_000_000).checked_div(bytes_per_second).map(Duration::from_micros)
}
