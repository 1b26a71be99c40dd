//! Runs the comparison of our own chain with each neighbour's copy, and decides when a gap in it is final.

use rockpool_proto::DeviceId;

use super::LogSync;
use crate::common::time::Time;
use crate::entry::StoredEntry;
use crate::log::MessageLog;
use crate::log::own_chain::{OwnChainCheck, Step};
use crate::network::frame::Frame;
use crate::roster::Directory;

impl LogSync {
    /// Returns whether `from`, and every credible neighbour with more of our chain, has sent only entries beyond a gap.
    /// This does not wait as [`LogSync::is_last_resort`] does, since we cannot write meanwhile.
    pub(crate) fn is_own_gap_confirmed(&self, from: DeviceId, log: &MessageLog) -> bool {
        let (me, length) = (log.local_device_id(), log.chain_length(log.local_device_id()));
        self.neighbours.iter().all(|(device, it)| {
            let has_more = it.has.get(&me).is_some_and(|has| *has > length) && !self.distrusted.contains(device);
            it.own_gap_at == Some(length) || !(has_more || *device == from)
        })
    }

    /// Has our chain requested again, without blame. The frame may have answered a request from before a rewind.
    pub(crate) fn handle_own_gap(&mut self, from: DeviceId, log: &MessageLog) {
        let me = log.local_device_id();
        if let Some(neighbour) = self.neighbours.get_mut(&from) {
            neighbour.own_gap_at = Some(log.chain_length(me));
        }
        self.asked.retain(|author, asked| *author != me || asked.from != from);
    }

    /// Returns the counter of our own entry that `from` was asked for, to compare it with ours.
    pub(crate) fn requested_own_entry(&self, from: DeviceId) -> Option<u64> {
        self.neighbours.get(&from)?.own_chain.requested()
    }

    pub(crate) fn handle_own_entry(&mut self, now: Time, from: DeviceId, entry: Option<StoredEntry>, log: &MessageLog) {
        self.check_own_chain(from, log, |check| check.handle_reply(now, entry, log));
    }

    pub(crate) fn handle_own_conflict(&mut self, now: Time, from: DeviceId, entry: StoredEntry, log: &MessageLog) {
        self.check_own_chain(from, log, |check| check.handle_conflict(now, entry, log));
    }

    pub(crate) fn has_found_own_fork(&self) -> bool {
        self.neighbours.values().any(|neighbour| neighbour.own_chain.is_forked())
    }

    /// Takes the first entry of another branch of our chain, if a comparison has found one.
    pub(crate) fn take_own_fork(&mut self, log: &MessageLog) -> Option<StoredEntry> {
        let mut neighbours = self.neighbours.iter_mut();
        let (from, (first, step)) = neighbours.find_map(|(from, it)| Some((*from, it.own_chain.take_fork()?)))?;
        if !log.begins_own_branch(&first) {
            self.distrusted.insert(from);
            self.check_own_chain(from, log, OwnChainCheck::give_up);
            return None;
        }
        self.distrusted.remove(&from);
        self.asked.remove(&log.local_device_id());
        self.check_own_chain(from, log, |_| step);
        Some(first)
    }

    /// Handles the removal of our entries from counter `first` on.
    pub(crate) fn handle_rewind(&mut self, now: Time, first: u64, log: &MessageLog) {
        for device in Vec::from_iter(self.neighbours.keys().copied()) {
            self.check_own_chain(device, log, |check| check.handle_rewind(now, first, log));
        }
        self.request_missing(now, log);
    }

    /// Answers the deferred requests, and those for our own entries that no longer wait for a comparison.
    pub(crate) fn serve_held_requests(&mut self, log: &MessageLog, directory: &Directory) {
        let mut deferred = Vec::new();
        for (from, neighbour) in &mut self.neighbours {
            deferred.extend(std::mem::take(&mut neighbour.deferred_requests).into_iter().map(|it| (*from, it)));
        }
        for (from, (author, counters)) in deferred {
            self.handle_request(from, author, counters, log, directory);
        }
        let compared = self.neighbours.iter_mut().filter(|(_, neighbour)| neighbour.own_chain.is_done());
        let held: Vec<_> = compared.filter_map(|(from, it)| Some((*from, it.held_request.take()?))).collect();
        for (from, counters) in held {
            self.handle_request(from, log.local_device_id(), counters, log, directory);
        }
    }

    pub(super) fn check_own_chain(
        &mut self,
        with: DeviceId,
        log: &MessageLog,
        step: impl FnOnce(&mut OwnChainCheck) -> Step,
    ) {
        let (me, Some(neighbour)) = (log.local_device_id(), self.neighbours.get_mut(&with)) else { return };
        match step(&mut neighbour.own_chain) {
            Step::Wait => {}
            Step::Request(counter) => {
                neighbour.has.remove(&me);
                let request = Frame::EntriesRequest { device: me, first_counter: counter, last_counter: counter };
                self.frames.push_back((with, request));
            }
            Step::Done(has) => {
                neighbour.has.insert(me, has);
                if std::mem::take(&mut neighbour.missed_push) {
                    self.send_chain_heads(with, log);
                }
            }
        }
    }
}
