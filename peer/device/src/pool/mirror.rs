//! A mirror: downloads the pool's offers unasked, so that this device serves them while their authors are away.
//!
//! Each offer gets a subfolder of the mirror's folder, and a download belongs to the mirror if its destination is that
//! subfolder. So the user's own downloads are never evicted. One of them may take a record over; the copy then needs its manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rockpool_peer_core::downloads::{Destination, DownloadManager, DownloadRecord, Offer, RecordState, Request};
use rockpool_peer_core::{EntryId, Kind, Manifest, Peer, Root, Time};

use super::mirror_plan::{Candidate, SharedFiles, plan, used_bytes};
use super::{offer_versions, view};
use crate::api::{ApiError, MirrorView};

/// The space counted for each file besides its content: a block of the file system.
const FILE_OVERHEAD_BYTES: u64 = 4_096;
/// The number of the mirror's downloads with a seeder at which further ones wait.
const DOWNLOADS_MAX: usize = 4;
/// How often failed downloads are tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// How long each open offer puts off the next update of a mirror at rest, so that a long history costs no more CPU time.
const REST_PER_OFFER: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Mirror {
    folder: PathBuf,
    pub(super) limit: Option<NonZeroU64>,
    pub(super) retry_at: Time,
    /// The offers that have had to make room since the pool was opened.
    pub(super) evicted: BTreeSet<Root>,
    /// The offers that it may fetch once a download has ended or a seeder is there.
    pub(super) queued: BTreeSet<Root>,
    /// The offers that have a subfolder.
    pub(super) on_disk: BTreeSet<Root>,
    /// Those among them that the mirror has not finished.
    unfinished: BTreeSet<Root>,
    /// Their manifests, with which the mirror takes a record back from the user while no seeder is online.
    pub(super) manifests: BTreeMap<Root, Arc<Manifest>>,
    pub(super) shared: SharedFiles,
    /// The copies whose newest version is larger than the limit.
    pub(super) outgrown: BTreeSet<Root>,
    /// The damaged copies of blocked authors' offers, which are repaired once the block ends.
    unrepaired: BTreeSet<Root>,
    /// When an update is due even without news.
    update_at: Time,
    /// The numbers as of the last update.
    usage: MirrorView,
}

impl Mirror {
    pub(super) fn new(folder: PathBuf, limit: Option<NonZeroU64>) -> Mirror {
        Mirror {
            folder,
            limit,
            retry_at: Time::default(),
            evicted: BTreeSet::new(),
            queued: BTreeSet::new(),
            on_disk: BTreeSet::new(),
            unfinished: BTreeSet::new(),
            manifests: BTreeMap::new(),
            shared: SharedFiles::new(),
            outgrown: BTreeSet::new(),
            unrepaired: BTreeSet::new(),
            update_at: Time::default(),
            usage: MirrorView::default(),
        }
    }

    pub(super) fn view(&self) -> MirrorView {
        MirrorView { disk_bytes: self.limit.map(NonZeroU64::get), folder: self.folder.clone(), ..self.usage.clone() }
    }

    pub(super) fn is_due(&self, now: Time, peer: &Peer) -> bool {
        self.update_at.min(self.retry_at) <= now || self.queued.iter().any(|root| peer.seeders_in_reach(*root) > 0)
    }

    fn folder_of(&self, root: Root) -> PathBuf {
        self.folder.join(root.to_string())
    }

    pub(super) fn folder_of_whole_copy(&self, root: Root) -> Option<PathBuf> {
        (self.on_disk.contains(&root) && !self.unfinished.contains(&root)).then(|| self.folder_of(root))
    }

    pub(super) fn contains(&self, record: &DownloadRecord) -> bool {
        self.has_subfolder(&record.destination.folder)
    }

    /// Compares only `mirror/POOL`, since several paths may lead to the home.
    pub(super) fn has_subfolder(&self, folder: &Path) -> bool {
        folder.iter().rev().skip(1).take(2).eq(self.folder.iter().rev().take(2))
    }

    /// Returns the requests that bring the downloads in line with the open offers and the limit. An offer in `awaited`
    /// starts even without a seeder, so that the list of downloads says what it waits for.
    pub(super) fn update(
        &mut self,
        now: Time,
        peer: &Peer,
        manager: &DownloadManager<ApiError>,
        awaited: &BTreeSet<Root>,
    ) -> Vec<Request> {
        let records = Vec::from_iter(manager.records().filter(|(_, record)| self.contains(record)));
        self.manifests.retain(|root, _| self.on_disk.contains(root));
        self.manifests
            .extend(self.on_disk.iter().filter_map(|root| Some((*root, manager.record(*root)?.manifest.clone()?))));
        // The sizes of the copies whose records the user's downloads have taken over.
        let mut held = BTreeMap::new();
        let offers = if self.limit.is_some() { peer.offers() } else { Vec::new() };
        self.update_at = now.after(REST_PER_OFFER * offers.len() as u32);
        let (mut candidates, mut by_root) = (Vec::new(), BTreeMap::new());
        let is_own = |root| peer.open_offers_of(root).any(|id| peer.serves_offer(id));
        // After a restore, or when a read finds damage, a finished download has nothing to serve.
        let finished =
            BTreeSet::from_iter(records.iter().filter(|(_, it)| it.state == RecordState::Finished).map(|it| it.0));
        let is_complete = |root| finished.contains(&root) && peer.serves_download(root);
        let was_complete = |root| is_complete(root) || (finished.contains(&root) && self.on_disk.contains(&root));
        self.unfinished.retain(|root| self.on_disk.contains(root));
        self.unfinished.extend(records.iter().map(|(root, _)| *root));
        self.unfinished.retain(|root| !finished.contains(root));
        let (unrepaired, mut left_to_user) = (std::mem::take(&mut self.unrepaired), BTreeSet::new());
        for &(id, offer) in offers.iter().rev() {
            let (root, record) = (offer.manifest_root, manager.record(offer.manifest_root));
            // The user's own download stands in for a copy while it is served. A partial or failed one hands the record back.
            let is_spent = |it: &DownloadRecord| match it.seedable() {
                Some(_) => !peer.serves_download(root) && !is_own(root),
                None if it.state == RecordState::Finished => !is_own(root) || self.on_disk.contains(&root),
                None => it.state == RecordState::Gone || self.on_disk.contains(&root),
            };
            // A paused download is not idle, and must not hold up a repair.
            let is_at_rest = |it: &DownloadRecord| {
                manager.is_idle(root) || (it.state == RecordState::Stopped && self.unfinished.contains(&root))
            };
            let is_users = record.is_some_and(|it| !(self.contains(it) || (is_at_rest(it) && is_spent(it))));
            let is_wanted = !is_own(root) && !view::is_blocked(peer, id) && !peer.log().is_late(id);
            let (bytes, is_public) =
                (disk_bytes(offer.size_bytes, offer.file_count), peer.log().whisper_info(id).is_none());
            if is_users && is_public && self.on_disk.contains(&root) && peer.serves_download(root) {
                if self.unfinished.contains(&root) {
                    self.evicted.insert(root);
                } else {
                    held.insert(root, bytes);
                    candidates.push(Candidate { root, bytes, is_available: true, is_complete: true });
                }
            }
            if !is_users && (is_wanted || is_complete(root)) && is_public {
                let is_at_hand = self.manifests.contains_key(&root)
                    && !self.evicted.contains(&root)
                    && record.is_none_or(|it| !self.contains(it));
                let is_available = is_at_hand
                    || (awaited.contains(&root) && !self.evicted.contains(&root))
                    || peer.present().contains(&id.device)
                    || peer.seeders_in_reach(root) > 0;
                candidates.push(Candidate { root, bytes, is_available, is_complete: is_complete(root) });
                by_root.entry(root).or_insert((id, offer));
            } else if is_public && was_complete(root) && !is_own(root) {
                // Nothing is fetched for a blocked author, but one damaged file is no reason to drop the others.
                candidates.push(Candidate { root, bytes, is_available: false, is_complete: true });
                self.unrepaired.insert(root);
            } else if is_public && is_wanted && !peer.serves_download(root) {
                left_to_user.insert(root);
            }
        }
        let size = |root, record: &DownloadRecord| {
            let offered = by_root.get(&root).map(|(_, offer)| offer.file_count);
            disk_bytes(
                record.total_bytes(),
                record.manifest.as_ref().map(|it| it.file_count()).or(offered).unwrap_or(0),
            )
        };
        held.extend(records.iter().map(|&(root, record)| (root, size(root, record))));

        self.outgrown.clear();
        for &(root, record) in records
            .iter()
            .filter(|(root, _)| is_complete(*root) || (was_complete(*root) && !by_root.contains_key(root)))
        {
            if must_wait_to_drop(peer, root, record) {
                if let Some(((_, new), limit)) = offer_versions::current_version(peer, root, record).zip(self.limit)
                    && disk_bytes(new.size_bytes, new.file_count) > limit.get()
                {
                    self.outgrown.insert(root);
                }
                candidates.push(Candidate { root, bytes: held[&root], is_available: false, is_complete: true });
            }
        }
        let mut plan = plan(self.limit.map_or(0, NonZeroU64::get), &candidates, &held, &self.shared);

        let is_retry_due = self.retry_at <= now || !unrepaired.is_subset(&self.unrepaired);
        if is_retry_due {
            self.retry_at = now.after(RETRY_INTERVAL);
        }
        let must_restart = |&(root, record): &(Root, &DownloadRecord)| {
            let is_lost = record.state == RecordState::Finished && !is_complete(root);
            is_retry_due
                && (record.failure.is_some() || is_lost)
                && manager.is_idle(root)
                && !plan.evict.contains(&root)
        };
        let restarts = Vec::from_iter(records.iter().copied().filter(must_restart).map(|(root, _)| root));
        let running = Vec::from_iter(manager.running().filter(|root| held.contains_key(root)));
        let busy = running
            .iter()
            .filter(|root| peer.seeders_in_reach(**root) > 0 && !peer.is_download_waiting(**root))
            .count();
        let unavailable = candidates.iter().filter(|it| !it.is_available && !it.is_complete).map(|it| it.root);
        self.queued = plan.fetch.iter().copied().chain(unavailable.filter(|root| !awaited.contains(root))).collect();
        let coming = BTreeSet::from_iter(held.keys().chain(&plan.fetch));
        self.usage.lacking =
            by_root.keys().filter(|root| !coming.contains(root)).chain(&left_to_user).chain(&self.unrepaired).count()
                as u64;
        plan.fetch.truncate(DOWNLOADS_MAX.saturating_sub(busy));
        // A download that is neither idle nor running is being deleted already, or is about to start or end.
        plan.evict.retain(|root| manager.is_idle(*root) || running.contains(root));

        self.evicted.extend(&plan.evict);
        self.evicted.retain(|root| {
            !plan.fetch.contains(root)
                && (self.on_disk.contains(root)
                    || (self.limit.is_some() && peer.open_offers_of(*root).next().is_some()))
        });

        let fetching = records.iter().filter(|(root, _)| !is_complete(*root)).count();
        let has_failed = |(root, it): &&(Root, &DownloadRecord)| {
            it.failure.is_some() && !finished.contains(root) && !restarts.contains(root)
        };
        let failed = records.iter().filter(has_failed).count();
        self.usage.lacking += failed as u64;
        self.usage.used_bytes = used_bytes(&held, &self.shared);
        (self.usage.offers, self.usage.fetching) =
            ((held.len() - fetching) as u64, (fetching - failed - self.unrepaired.len()) as u64);
        let get = |root: Root| {
            let &(id, offer) = by_root.get(&root)?;
            let destination = Destination { folder: self.folder_of(root), ..Destination::default() };
            Some(Request::Get { offer: Offer::new(peer, id, offer), destination })
        };
        let gets = plan.fetch.into_iter().chain(restarts).filter_map(get);
        // The driver moves a retired download's files to the trash. What a person or retention has erased must not linger there.
        let evict = |root| {
            let offer = manager.record(root).filter(|it| self.contains(it))?.offer;
            let is_also_anothers = |id: EntryId| {
                offer_versions::all_offers(peer).any(|(other, it)| {
                    it.manifest_root == root
                        && peer.log().whisper_info(other).is_none()
                        && !peer.directory().same_account(other.device, id.device)
                })
            };
            match offer.is_some_and(|id| is_erased(peer, id, root) && !is_also_anothers(id)) {
                _ if self.limit.is_none() => Some(Request::Delete(root)),
                true => peer.knows_departures().then_some(Request::Delete(root)),
                false => Some(Request::Retire(root)),
            }
        };
        plan.evict.into_iter().filter_map(evict).chain(gets).collect()
    }
}

/// Returns whether a copy must stay although its offer may be closed, as until its successor is here.
pub(super) fn must_wait_to_drop(peer: &Peer, root: Root, record: &DownloadRecord) -> bool {
    let is_awaited = offer_versions::current_version(peer, root, record)
        .is_some_and(|(_, new)| !peer.serves(new.manifest_root))
        || offer_versions::has_unread_version(peer, root, record);
    let is_merging = record.offer.is_some_and(|id| peer.log().ids_of_offer(id, root).is_empty());
    // Without the cluster, a withdrawal may come from a device that is revoked already.
    is_awaited || is_merging || !peer.knows_departures()
}

/// Returns whether the offer of `root` that had this id was retracted or has expired, and was not sent again.
pub(super) fn is_erased(peer: &Peer, id: EntryId, root: Root) -> bool {
    let (log, mut ids) = (peer.log(), peer.log().ids_of_offer(id, root));
    ids.retain(|id| log.kind(*id) != Some(Kind::Whisper));
    let is_dropped = |id: &EntryId| {
        log.offer(*id).is_none()
            && log.is_withdrawn(peer.directory(), *id)
            && log
                .entry(*id)
                .is_some_and(|it| it.kind == Kind::Later || (it.kind == Kind::FileOffer && it.is_dropped()))
    };
    !ids.is_empty()
        && ids.iter().all(is_dropped)
        && log.later_offers_of(id, root).all(|it| log.whisper_info(it).is_some())
}

fn disk_bytes(size_bytes: u64, files: u32) -> u64 {
    size_bytes.saturating_add(u64::from(files.max(1)) * FILE_OVERHEAD_BYTES)
}
