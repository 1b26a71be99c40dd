//! The newest entries of the chains that are far behind, which are shown while the rest is on its way.
//!
//! ```text
//!   1 2 3 ... 900 |            on its way            | 99,937 ... 100,000
//!   the log                                            recent entries
//! ```
//!
//! A chain has no gaps, and receipts, marks and trust all rest on that. So these entries stay outside it, and change nothing in it.
//! They are read through a second log, the *excerpt*. They are stored, since the rest may not come for weeks.
//!
//! | key in `Table::Bodies`, whose deletions are scrubbed | value |
//! |---|---|
//! | [`KEY_PREFIX`], device, counter | the encoded `Entry` |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::{DeviceId, PoolId};

use super::{MessageLog, Thresholds, disk};
use crate::common::record::{EmptyView, Record, Table, View};
use crate::entry::{Body, EntryId, EntryRange, Kind, StoredEntry};
use crate::roster::Directory;

/// As long as a device's id, which it must not begin.
const KEY_PREFIX: &[u8] = b"recent entries//";
/// The bytes that are held of all chains. Retractions may exceed each limit by as much again.
const BYTES_MAX: usize = 16 << 20;
const BYTES_PER_CHAIN_MAX: usize = BYTES_MAX / 4;
/// Each query reads all entries again.
const ENTRIES_PER_CHAIN_MAX: usize = 1_024;
const AMENDMENTS_MAX: usize = 64;
const SWEEP_INTERVAL_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    entries: BTreeMap<EntryId, StoredEntry>,
    bytes: usize,
    /// When retracted and expired bodies were last deleted; `None` if there may be more.
    swept_ms: Option<u64>,
}

impl RecentEntries {
    pub(super) fn load(pool: PoolId, view: &dyn View) -> RecentEntries {
        let entries = disk::load_loose_entries(pool, view, Table::Bodies, KEY_PREFIX);
        RecentEntries { bytes: entries.values().map(StoredEntry::wire_bytes).sum(), entries, swept_ms: None }
    }

    fn of(&self, device: DeviceId) -> impl DoubleEndedIterator<Item = &StoredEntry> {
        self.entries.range(EntryRange::whole(device).ids()).map(|(_, entry)| entry)
    }

    pub(super) fn handle_retraction(&mut self, target: EntryId) {
        self.swept_ms.take_if(|_| self.entries.contains_key(&target));
    }
}

fn record(id: EntryId, entry: Option<&StoredEntry>) -> Record {
    disk::loose_entry_record(Table::Bodies, KEY_PREFIX, id, entry)
}

impl MessageLog {
    /// Holds a verified entry, if it is far ahead of its chain or follows a held one.
    pub(super) fn hold_if_recent(&mut self, entry: &StoredEntry) {
        let (id, Thresholds { far_behind, recent_entries, .. }) = (entry.id, self.thresholds);
        let is_recent = match self.recent.of(id.device).next_back() {
            Some(last) => id.counter > last.id.counter.saturating_sub(recent_entries),
            None => id.counter - self.chain_length(id.device) > far_behind,
        };
        let target = if let Body::Retract(target) = &entry.body { self.recent.entries.get(target) } else { None };
        let (retracts_held, retracts_body) = (target.is_some(), target.is_some_and(|it| !it.is_dropped()));
        if !(is_recent || retracts_held) || !self.may_show_early(id.device) {
            return;
        }
        let chain = Vec::from_iter(self.recent.of(id.device));
        let share = 1 + usize::from(retracts_held);
        let has_room = chain.len() < share * ENTRIES_PER_CHAIN_MAX
            && chain.iter().map(|it| it.wire_bytes()).sum::<usize>() < share * BYTES_PER_CHAIN_MAX
            && self.recent.bytes < share * BYTES_MAX;
        if has_room && self.recent.entries.get(&id).is_none_or(|held| held.hash() != entry.hash()) {
            self.put_recent(entry.clone());
            self.recent.swept_ms.take_if(|_| retracts_body || self.retractions.contains_key(&id));
        }
    }

    fn put_recent(&mut self, entry: StoredEntry) {
        if let Some(old) = self.recent.entries.remove(&entry.id) {
            self.recent.bytes -= old.wire_bytes();
            // A store scrubs after a deletion, but not after an update.
            self.put_record(record(entry.id, None));
        }
        self.put_record(record(entry.id, Some(&entry)));
        self.recent.bytes += entry.wire_bytes();
        self.recent.entries.insert(entry.id, entry);
    }

    pub(super) fn forget_recent_up_to(&mut self, last: EntryId) {
        for (id, entry) in self.recent.entries.extract_if(EntryId { counter: 0, ..last }..=last, |_, _| true) {
            self.recent.bytes -= entry.wire_bytes();
            self.disk.put_record(record(id, None));
        }
    }

    /// Deletes the retracted and expired bodies, if that is due.
    pub(crate) fn sweep_recent(&mut self, directory: &Directory, wall_ms: u64) {
        let is_due = self.recent.swept_ms.is_none_or(|ms| ms.abs_diff(wall_ms) >= SWEEP_INTERVAL_MS);
        if self.recent.entries.is_empty() || !is_due {
            return;
        }
        self.recent.swept_ms = Some(wall_ms);
        let excerpt = self.log_of(self.recent.entries.values(), directory, wall_ms);
        for entry in Vec::from_iter(self.recent.entries.values().cloned()) {
            if entry.id.counter <= self.chain_length(entry.id.device) {
                self.forget_recent_up_to(entry.id);
            } else if !(excerpt.has_body(entry.id) || entry.is_dropped() || entry.kind.is_control_entry()) {
                self.put_recent(entry.without_body());
            }
        }
    }

    /// Returns the first recent entry to request of a chain with this head, if it is far behind.
    pub(super) fn first_missing_recent(&self, device: DeviceId, head: u64) -> Option<u64> {
        let Thresholds { far_behind, recent_entries, .. } = self.thresholds;
        let is_far = head.saturating_sub(self.chain_length(device)) > far_behind + recent_entries;
        let mut counters = head.saturating_sub(recent_entries - 1)..=head;
        (is_far && self.may_show_early(device))
            .then(|| counters.find(|&counter| !self.recent.entries.contains_key(&EntryId { device, counter })))?
    }

    /// Only the whole chain tells whether a departed device's entries came in time. Once some are shown, they stay, marked,
    /// and later ones may retract them.
    fn may_show_early(&self, device: DeviceId) -> bool {
        let is_shown = !self.has_departed(device) || self.recent.of(device).next().is_some();
        device != self.me && is_shown && self.forked_at(device).is_none()
    }

    /// Returns the entries that are shown although earlier ones of their chains are missing.
    #[doc(hidden)]
    pub fn ahead_of_chains(&self) -> impl Iterator<Item = EntryId> {
        self.recent.entries.keys().copied()
    }

    /// Returns a log of the recent entries and those related to them, if there are any.
    pub(crate) fn excerpt(&self, directory: &Directory, wall_ms: u64) -> Option<MessageLog> {
        let mut entries =
            self.recent.entries.values().filter(|entry| self.forked_at(entry.id.device).is_none()).peekable();
        entries.peek().is_some().then(|| self.log_of(entries, directory, wall_ms))
    }

    /// Adds the log's entries that these edit or retract, and the log's amendments of both.
    fn with_related<'a>(
        &self,
        entries: impl Iterator<Item = &'a StoredEntry>,
        directory: &Directory,
    ) -> BTreeMap<EntryId, StoredEntry> {
        let logged = |id| Some((id, Arc::unwrap_or_clone(self.entry(id)?)));
        let mut all = BTreeMap::from_iter(entries.map(|entry| (entry.id, self.unseal(entry.clone()))));
        let targets = BTreeSet::from_iter(all.values().filter_map(|entry| match self.plaintext(directory, entry)?.0 {
            Body::Retract(target) => Some(target),
            Body::Edit(edit) => Some(edit.target),
            _ => None,
        }));
        all.extend(targets.into_iter().filter_map(logged));
        for (id, hash) in Vec::from_iter(all.values().map(|entry| (entry.id, entry.hash()))) {
            let attached = [Kind::Edit, Kind::Reaction].into_iter().flat_map(|kind| self.amendments(id, kind).rev());
            let mut amendments = Vec::from_iter(attached.chain(self.references.to_hash(hash)));
            amendments.sort_by_key(|it| !directory.same_account(it.device, id.device));
            all.extend(amendments.into_iter().take(AMENDMENTS_MAX).filter_map(logged));
        }
        all
    }

    fn log_of<'a>(
        &self,
        entries: impl Iterator<Item = &'a StoredEntry>,
        directory: &Directory,
        wall_ms: u64,
    ) -> MessageLog {
        let mut excerpt = MessageLog::open(self.pool, self.me, Arc::new(EmptyView), directory, wall_ms);
        (excerpt.keys, excerpt.moderation, excerpt.is_excerpt) = (self.keys.clone(), self.moderation.clone(), true);
        excerpt.conversation.keys.load(&*self.disk.view());
        excerpt.late = self.late.with_cutoffs_only();
        let all = self.with_related(entries, directory);
        // Only this log knows whether moderation is on.
        let moderated = BTreeSet::from_iter(all.values().filter_map(|by| {
            let Body::Retract(target) = by.body else { return None };
            let is_permitted = self.may_moderate(directory, by.id.device, target, all.get(&target)?.kind);
            (is_permitted && !self.late.includes(by.id, by.header.time.ms)).then_some(target)
        }));
        for entry in all.into_values() {
            let chain = excerpt.chains.entry(entry.id.device).or_default();
            if chain.is_empty() {
                chain.truncate_before(entry.id.counter);
            } else if entry.id.counter - chain.last_counter() > 1 {
                chain.skip_to(entry.id.counter);
            }
            if chain.check_next(&entry).is_ok() {
                let is_retracted = |id: &EntryId| self.is_retracted(directory, *id) || moderated.contains(id);
                let is_gone = is_retracted(&entry.id)
                    || self.is_moderated(directory, entry.id, entry.kind)
                    || matches!(&entry.body, Body::Edit(edit) if is_retracted(&edit.target))
                    || self.is_expired(&entry, wall_ms);
                excerpt.push(directory, if is_gone { entry.without_body() } else { entry }, wall_ms);
            }
        }
        excerpt.restore_conversation(directory, self.conversation.secret.clone());
        (excerpt.sweeps, excerpt.clock_doubt) = (self.sweeps.clone(), self.clock_doubt);
        excerpt
    }
}
