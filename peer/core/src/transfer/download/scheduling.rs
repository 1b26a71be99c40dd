//! Download scheduling: which seeder gets the next request, and how large it is.

use std::collections::BTreeSet;

use rockpool_proto::DeviceId;

use super::picker::Choice;
use super::{
    Download, DownloadAction, ItemState, REQUEST_BYTES_MAX, REQUEST_BYTES_MIN, TransferCounters,
    WRITE_BACKLOG_BYTES_MAX,
};
use crate::common::time::Time;
use crate::network::frame::{Frame, PIECES_PER_REQUEST_MAX};
use crate::transfer::GroupRange;
use crate::transfer::manifest::Manifest;
use crate::transfer::rate_limit::RateLimit;
use crate::transfer::segments::Position;
use crate::transfer::tree::{group_count, range_bytes};

impl Download {
    /// Sends one request to a seeder whose window has room, trying the least busy first. Returns whether it sent one.
    pub(super) fn send_request(&mut self, now: Time, counters: &mut TransferCounters) -> bool {
        let budget = counters.unstored_bytes_max().saturating_sub(self.unstored_bytes);
        let is_disk_behind = self.storing.values().map(|write| write.bytes).sum::<u64>() >= WRITE_BACKLOG_BYTES_MAX;
        let may_request = budget >= REQUEST_BYTES_MIN && !is_disk_behind;
        let Some(manifest) = self.manifest.clone().filter(|_| may_request) else { return false };
        // A request uses one connection, so a seeder with several needs a request for each, and one that waits.
        let has_idle_connection =
            |device: &DeviceId, open: usize| counters.extra_connections.get(device).is_some_and(|it| open < it + 2);
        let free = self.seeders.iter().filter(|(device, seeder)| {
            seeder.is_usable(now) && (seeder.has_room() || has_idle_connection(device, seeder.requests.len()))
        });
        let mut free: Vec<_> = free.map(|(device, seeder)| (seeder.unreceived_bytes(), *device)).collect();
        if free.is_empty() || !counters.rate_limit.admits(now) {
            return false;
        }
        free.sort_unstable();
        for (_, device) in free {
            let share = (self.seeders[&device].window.bytes() / 4).clamp(REQUEST_BYTES_MIN, REQUEST_BYTES_MAX);
            let mut pieces = self.take_pieces(&manifest, device, share.min(budget), &counters.rate_limit);
            if pieces.is_empty() && self.seeders[&device].unreadable.files.is_empty() {
                pieces = self.duplicate_slow_request(now, device);
            } else if pieces.is_empty() && self.rest_if_exhausted(now, device) {
                return self.send_request(now, counters);
            }
            if pieces.is_empty() {
                continue;
            }
            let request = counters.next_request_id();
            let seeder = self.seeders.get_mut(&device).expect("the seeder was just found");
            let bytes = seeder.add_request(now, request, &manifest, &pieces);
            self.unstored_bytes += bytes;
            counters.rate_limit.charge(now, bytes);
            counters.last_requester = Some(self.id);
            self.steps
                .push_back(DownloadAction::Frame(device, Frame::RangesRequest { request, root: self.root, pieces }));
            return true;
        }
        false
    }

    /// Takes the next pieces to request from a seeder, up to about `bytes_max`.
    fn take_pieces(
        &mut self,
        manifest: &Manifest,
        device: DeviceId,
        bytes_max: u64,
        limit: &RateLimit,
    ) -> Vec<(u32, GroupRange)> {
        let seeder = &self.seeders[&device];
        let others = self.seeders.values().filter(|other| other.reachable && !other.banned);
        let copies = others.filter_map(|other| other.holding.segments()).chain(&seeder.assigned).collect();
        let choice = Choice { segments: &self.segments, offered: seeder.holding.segments(), copies };
        // A set, because a piece that was requested twice in the endgame can be requeued twice.
        let (mut pieces, mut set_aside, mut bytes) = (BTreeSet::<(u32, GroupRange)>::new(), Vec::new(), 0);
        while pieces.len() < PIECES_PER_REQUEST_MAX && bytes < bytes_max.min(limit.request_bytes_max()) {
            let next =
                self.picker.take(&choice, limit, |from, end| next_missing_piece(manifest, &self.items, from, end));
            let Some((file, range)) = next else { break };
            if seeder.unreadable.files.contains(&file) {
                set_aside.push((file, range));
                continue;
            }
            let is_suspect = |file: u32| seeder.unreadable.suspects.contains(&file);
            if pieces.first().is_some_and(|&(first, _)| first != file && (is_suspect(first) || is_suspect(file))) {
                self.picker.requeued.push_front((file, range));
                break;
            }
            let is_received = self.items[file as usize].stored.contains(range.first)
                || self.being_stored.contains(&(file, range.first));
            if !is_received && pieces.insert((file, range)) {
                bytes += manifest.file(file).map_or(0, |(size_bytes, _)| range_bytes(range, size_bytes));
            }
        }
        self.seeders.entry(device).and_modify(|it| it.unreadable.set_aside.extend(set_aside));
        pieces.into_iter().collect()
    }
}

/// Returns the first piece from `from` on, and before `end`, that is not stored.
fn next_missing_piece(
    manifest: &Manifest,
    items: &[ItemState],
    mut from: Position,
    end: Position,
) -> Option<(u32, GroupRange)> {
    while from < end {
        let (index, group) = from;
        let state = items.get(index as usize)?;
        let missing = match manifest.file(index) {
            Some((size_bytes, _)) if size_bytes > 0 && state.delta.is_none() => {
                state.stored.next_missing(group, group_count(size_bytes))
            }
            _ => None,
        };
        match missing {
            Some(range) => return ((index, range.first) < end).then_some((index, range)),
            None => from = (index + 1, 0),
        }
    }
    None
}
