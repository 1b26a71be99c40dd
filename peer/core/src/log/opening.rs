//! Builds the log's in-memory indexes from the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::{DeviceId, PoolId};

use super::chain::EntrySummary;
use super::{
    ClockDoubt, ConversationIndex, DisplacedQueue, LogQuota, LogStorage, MessageLog, Moderation, RetentionScope,
    StrokeIndex, disk, late_entries, offer_index, old_offers, recent, references, reused_ids, undo,
};
use crate::common::record::View;
use crate::entry::clock::HybridClock;
use crate::entry::{Body, EntryId, Kind, OrderKey, StoredEntry};
use crate::roster::Directory;

impl MessageLog {
    /// Loads the log from disk. Entries were verified before they were stored. A chain ends at a lost entry, and the
    /// rest is requested again.
    pub(crate) fn open(
        pool: PoolId,
        me: DeviceId,
        view: Arc<dyn View>,
        directory: &Directory,
        wall_ms: u64,
    ) -> MessageLog {
        let load = |trusts_pages| MessageLog::load(pool, me, view.clone(), directory, wall_ms, trusts_pages);
        let mut log = Some(load(true)).filter(MessageLog::agrees_with_disk).unwrap_or_else(|| load(false));
        log.drop_obsolete_bodies();
        log.drop_retracted(directory);
        log
    }

    fn load(
        pool: PoolId,
        me: DeviceId,
        view: Arc<dyn View>,
        directory: &Directory,
        wall_ms: u64,
        trusts_pages: bool,
    ) -> MessageLog {
        let mut log = MessageLog {
            pool,
            me,
            keys: disk::stored_keys(&*view),
            retired_keys: disk::retired_keys(&*view),
            displaced: DisplacedQueue::load(pool, &*view),
            reused_ids: reused_ids::load(&*view),
            late: late_entries::LateEntries::load(&*view),
            undo: undo::Undo::load(pool, &*view),
            old_offers: old_offers::OldOffers::load(&*view),
            references: references::References::default(),
            recent: recent::RecentEntries::load(pool, &*view),
            is_excerpt: false,
            sealed: BTreeMap::new(),
            voted_pins: BTreeSet::new(),
            retracted_by_vote: BTreeSet::new(),
            disk: LogStorage::new(pool, view),
            chains: BTreeMap::new(),
            order: BTreeSet::new(),
            ahead: BTreeSet::new(),
            undated: BTreeMap::new(),
            retractions: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
            endings: BTreeMap::new(),
            vouched: BTreeMap::new(),
            offers: offer_index::OfferIndex::default(),
            conversation: ConversationIndex::default(),
            gists: BTreeMap::new(),
            moderation: Moderation::default(),
            strokes: StrokeIndex::default(),
            removal_claims: BTreeMap::new(),
            missing_bodies: BTreeSet::new(),
            reads_from_ms: 0,
            sweeps: BTreeMap::new(),
            clock: HybridClock::default(),
            clock_doubt: ClockDoubt::default(),
            latest_date_ms: 0,
            own_durable: 0,
            quota: LogQuota::default(),
            thresholds: super::Thresholds::USUAL,
            keep_from: 0,
            shortened_chains: BTreeSet::new(),
            gapped_chains: BTreeSet::new(),
            after_gaps: BTreeSet::new(),
            rewound_to: None,
            rewind_count: 0,
        };
        log.reads_from_ms = directory.reads_from_ms(me);
        log.set_retention(RetentionScope::Pool, directory.retention(me));
        log.restore(directory, wall_ms, trusts_pages);
        log
    }

    fn restore(&mut self, directory: &Directory, wall_ms: u64, trusts_pages: bool) {
        // A second handle, so that the disk can be read while `self` indexes entries.
        let disk = LogStorage::new(self.pool, self.disk.view());
        self.after_gaps = disk.load_gaps();
        self.restore_entries(&disk, wall_ms, trusts_pages);
        let cut_off = self
            .chains
            .iter()
            .filter(|(_, chain)| !chain.has_gap() && chain.deleted_up_to() >= chain.first_retained_counter());
        for device in cut_off.map(|(device, _)| *device).collect::<Vec<_>>() {
            // The start of the chain is missing, so all of it is fetched again.
            self.forget_before(device, u64::MAX);
            self.chains.remove(&device);
        }
        // Built at once, the tree has full nodes and takes half the memory.
        self.order = self.places_where(|_| true).collect();
        self.restore_offers();
        for fork in disk.load_forks() {
            let device = fork.at().device;
            if directory.device(device).is_some_and(|author| !fork.is_valid_proof(&author.key)) {
                // The stored proof of a fork is corrupt, so ignore it.
                continue;
            }
            self.chains.entry(device).or_default().fork = Some(Box::new(fork));
        }
        self.own_durable = self.chain_length(self.me);
    }

    pub(super) fn restore_entry(&mut self, entry: &StoredEntry, has_body: bool, bytes: u32, wall_ms: u64) {
        let chain = self.chains.entry(entry.id.device).or_default();
        if chain.last_counter() == 0 {
            // If the stored chain starts after counter 1, assume that a checkpoint deleted the earlier entries.
            // `restore` checks that.
            chain.truncate_before(entry.id.counter);
        } else if entry.id.counter > chain.last_counter() + 1
            && self.after_gaps.range(entry.id..).next().is_some_and(|it| it.device == entry.id.device)
        {
            // What is lost before a gap is not requested again either.
            chain.skip_to(entry.id.counter);
        }
        if chain.check_next(entry).is_ok() {
            self.claim_references(entry);
            self.index(entry, has_body, bytes, wall_ms);
        }
    }

    fn places_where(&self, is_wanted: impl Fn(&EntrySummary) -> bool + Copy) -> impl Iterator<Item = OrderKey> {
        self.chains.iter().flat_map(move |(&device, chain)| {
            let wanted = chain.summaries().filter(move |(_, known)| is_wanted(known));
            wanted.map(move |(counter, known)| OrderKey { time: known.place, id: EntryId { device, counter } })
        })
    }

    /// Returns the entries of some kinds that have their bodies, in display order.
    pub(super) fn entries_with_bodies(&self, kinds: &[Kind]) -> Vec<EntryId> {
        let mut places = Vec::from_iter(self.places_where(|known| known.has_body && kinds.contains(&known.kind)));
        places.sort();
        places.into_iter().map(|place| place.id).collect()
    }

    /// Caches the offers whose bodies are stored separately: those with a preview, and those that arrived before their key.
    fn restore_offers(&mut self) {
        for id in self.entries_with_bodies(&[Kind::FileOffer]) {
            if self.offer(id).is_none()
                && let Some(entry) = self.entry(id)
                && let Body::FileOffer(offer) = &entry.body
            {
                self.index_offer(&entry, offer, None);
            }
        }
    }
}
