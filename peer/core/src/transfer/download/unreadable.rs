//! Gets the rest of an offer from a seeder that cannot read some of its files.
//!
//! A refusal names no file, so the files of a refused request are asked for one by one. Those that fail again are set
//! aside. Once the seeder has sent all others it gets a rest, and they go to other seeders.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::Download;
use crate::common::time::Time;
use crate::transfer::GroupRange;
use crate::transfer::rate_limit::RateLimit;

/// Lengthens the rest, since each retry costs a request for each file. An announcement ends it early.
const REST_PER_FILE: Duration = Duration::from_millis(100);

/// What a seeder has failed to read since its last rest.
#[derive(Debug, Default)]
pub(super) struct Unreadable {
    /// The files of refused requests.
    pub(super) suspects: BTreeSet<u32>,
    /// The files that were refused alone.
    pub(super) files: BTreeSet<u32>,
    pub(super) set_aside: Vec<(u32, GroupRange)>,
}

impl Download {
    /// Returns the unfinished files that a reachable seeder has failed to read, by position.
    pub(crate) fn unreadable_files(&self) -> BTreeSet<u32> {
        let failed = self.seeders.values().filter(|it| it.reachable).flat_map(|it| &it.lacked).copied();
        failed.filter(|file| !self.items[*file as usize].finishing).collect()
    }

    pub(super) fn handle_failed_read(&mut self, device: DeviceId, number: u32, limit: &mut RateLimit) {
        let Some(seeder) = self.seeders.get_mut(&device) else { return };
        let Some(request) = seeder.requests.remove(&number) else { return };
        self.unstored_bytes -= request.bytes;
        limit.refund(request.unreceived_bytes);
        self.picker.requeued.extend(request.ranges());
        let files = BTreeSet::from_iter(request.ranges().map(|(file, _)| file));
        match files.len() {
            1 => seeder.unreadable.files.extend(files),
            _ => seeder.unreadable.suspects.extend(files),
        }
    }

    /// Rests a seeder that has nothing left to send but what it cannot read. Returns whether it did.
    pub(super) fn rest_if_exhausted(&mut self, now: Time, device: DeviceId) -> bool {
        let Some(seeder) = self.seeders.get_mut(&device).filter(|it| it.requests.is_empty()) else { return false };
        seeder.lacked = std::mem::take(&mut seeder.unreadable.files);
        seeder.back_off_long(now);
        seeder.backoff_until = seeder.backoff_until.map(|at| at.after(REST_PER_FILE * seeder.lacked.len() as u32));
        self.requeue_seeder_requests(device);
        true
    }
}
