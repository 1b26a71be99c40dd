//! The newest entries of the chains that are far behind, which are shown while the rest is on its way.
//!
//! ```text
//!   1 2 3 ... 900 |            on its way            | 99,937 ... 100,000
//!   the log                                            recent entries
//! ```
//!
//! A chain has no gaps, and receipts, marks and trust all rest on that. So these entries stay outside it, in memory, and have
//! no effect. They are read through a second log, the *excerpt*.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_proto::DeviceId;

use super::{MessageLog, Thresholds};
use crate::common::record::EmptyView;
use crate::entry::{EntryId, EntryRange, StoredEntry};
use crate::roster::Directory;

/// The bytes that are held of all chains.
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    entries: BTreeMap<EntryId, StoredEntry>,
    bytes: usize,
}

impl RecentEntries {
    /// Holds a verified entry, if it is far ahead of its chain or follows a held one.
    pub(super) fn add(
        &mut self,
        entry: &StoredEntry,
        chain_length: u64,
        Thresholds { far_behind, recent_entries, .. }: Thresholds,
    ) {
        let id = entry.id;
        let last = self.entries.range(EntryRange::whole(id.device).ids()).next_back().map(|(last, _)| last.counter);
        if last.map_or(id.counter - chain_length > far_behind, |last| id.counter > last.saturating_sub(recent_entries))
        {
            self.forget_up_to(EntryId { counter: id.counter.saturating_sub(recent_entries), ..id });
            if self.bytes < BYTES_MAX && !self.entries.contains_key(&id) {
                self.bytes += entry.wire_bytes();
                self.entries.insert(id, entry.clone());
            }
        }
    }

    pub(super) fn forget_up_to(&mut self, last: EntryId) {
        let gone = self.entries.extract_if(EntryId { counter: 0, ..last }..=last, |_, _| true);
        self.bytes -= gone.map(|(_, entry)| entry.wire_bytes()).sum::<usize>();
    }
}

impl MessageLog {
    /// Returns the first recent entry to request of a chain with this head, if it is far behind.
    pub(super) fn first_missing_recent(&self, device: DeviceId, head: u64) -> Option<u64> {
        let Thresholds { far_behind, recent_entries, .. } = self.thresholds;
        let is_far = head.saturating_sub(self.chain_length(device)) > far_behind + recent_entries;
        let mut counters = head.saturating_sub(recent_entries - 1)..=head;
        (is_far && self.may_show_early(device))
            .then(|| counters.find(|&counter| !self.recent.entries.contains_key(&EntryId { device, counter })))?
    }

    /// Only the whole chain tells whether a departed device's entries came in time.
    fn may_show_early(&self, device: DeviceId) -> bool {
        device != self.me && !self.has_departed(device) && self.forked_at(device).is_none()
    }

    /// Returns a log of the recent entries alone, if there are any. It is never stored.
    pub(crate) fn excerpt(&self, directory: &Directory, wall_ms: u64) -> Option<MessageLog> {
        let mut entries = self.recent.entries.values().filter(|entry| self.may_show_early(entry.id.device)).peekable();
        entries.peek()?;
        let mut excerpt = MessageLog::open(self.pool, self.me, Arc::new(EmptyView), directory, wall_ms);
        (excerpt.keys, excerpt.moderation, excerpt.is_excerpt) = (self.keys.clone(), self.moderation.clone(), true);
        excerpt.conversation.keys.load(&*self.disk.view());
        for entry in entries.map(|entry| self.unseal(entry.clone())) {
            let chain = excerpt.chains.entry(entry.id.device).or_default();
            if chain.is_empty() {
                chain.truncate_before(entry.id.counter);
            }
            if chain.check_next(&entry).is_ok() {
                let is_gone = self.retractions.contains_key(&entry.id)
                    || self.retracted_by_vote.contains(&entry.id)
                    || self.is_expired(&entry, wall_ms);
                excerpt.push(directory, if is_gone { entry.without_body() } else { entry }, wall_ms);
            }
        }
        excerpt.restore_conversation(directory, self.conversation.secret.clone());
        Some(excerpt)
    }
}
