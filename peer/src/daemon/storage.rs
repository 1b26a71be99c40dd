//! The open pool's on-disk state and its worker threads.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rockpool_device::pool::transfers;
use rockpool_peer_core::{EntryId, Manifest, Peer, Root};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{AccountId, PoolId};

use super::offer_updates::{RunningCheck, VersionPace};
use super::source_check::Suspects;
use crate::api::{ApiError, ErrorCode};
use crate::files::{Download, Source, Sources, Spool, Workers};
use crate::home::{DaemonLock, HomeFolder};
use crate::store::{LastCheck, Store, StoreError};

/// An offer made by this device, with the files that serve it.
pub(super) struct OwnOffer {
    pub(super) root: Root,
    pub(super) manifest: Arc<Manifest>,
    pub(super) source: Arc<Source>,
    pub(super) pace: VersionPace,
    /// The files that were found changed, so that they are not hashed at every check.
    pub(super) changed: Suspects,
    /// Why a followed offer gets no version, as the user was last told.
    pub(super) stall: Option<String>,
}

impl OwnOffer {
    pub(super) fn new(manifest: Arc<Manifest>, source: Source) -> OwnOffer {
        OwnOffer {
            root: manifest.root(),
            manifest,
            source: Arc::new(source),
            pace: VersionPace::default(),
            changed: Vec::new(),
            stall: None,
        }
    }
}

pub(super) struct Storage {
    pub(super) pool: PoolId,
    pub(super) workers: Workers,
    pub(super) sources: Arc<Sources>,
    pub(super) own_offers: BTreeMap<EntryId, OwnOffer>,
    /// The files of the downloads that the download manager has open.
    pub(super) downloads: HashMap<Root, Arc<Download>>,
    pub(super) check: Option<RunningCheck>,
    pub(super) mirror_check: Option<RunningCheck>,
    pub(super) mirror_pass: Option<rockpool_device::pool::MirrorPass>,
    /// Once set, the pass is not stored, so the next start finds again what could not be repaired.
    pub(super) has_found_rot: Arc<std::sync::atomic::AtomicBool>,
    pub(super) mirror_links: super::mirror_links::MirrorLinks,
    /// The mirror's copies that could not supply a user's download in full.
    pub(super) doubted_copies: HashMap<Root, Arc<Source>>,
    /// The downloads that a spare copy has stood in for, by their first files.
    pub(super) failed_copies: BTreeSet<(Root, PathBuf)>,
    /// The downloaded content whose files are missing or changed, in the order in which to look for them again.
    pub(super) absent_copies: VecDeque<Root>,
    pub(super) sweep: super::source_sweep::SourceSweep,
    pub(super) ticks: usize,
    /// The offered content whose files are due for a check.
    pub(super) unchecked: BTreeSet<Root>,
    /// The followed content that is due for a check once versions may be made.
    pub(super) deferred: BTreeSet<Root>,
    /// The offered content that somebody has failed to read.
    pub(super) unreadable: BTreeSet<Root>,
    /// How long a changed file must stay the same before it is hashed.
    pub(super) settle_time: Duration,
    pub(super) spools: PathBuf,
    pub(super) store: Store,
    /// `None` once the pool has failed, perhaps because of the store.
    pub(super) last_check: Option<LastCheck>,
    pub(super) lock: DaemonLock,
}

impl Storage {
    pub(super) fn store_members(&self, members: &[meta::Member]) {
        let (store, pool) = (self.store.clone(), self.pool);
        let members: Vec<(AccountId, meta::Member)> = members
            .iter()
            .filter_map(|member| {
                let account = member.account.as_ref()?;
                Some((AccountId::try_from(account.account_id.as_ref()).ok()?, member.clone()))
            })
            .collect();
        self.workers.in_order(move || {
            let members = members.iter().map(|(account, member)| (*account, member));
            if let Err(error) = store.put_members(pool, members) {
                tracing::warn!(%error, "cannot store the members");
            }
        });
    }

    /// Gives their new ids to the offers that were written again after a rollback of the store.
    pub(super) fn follow_replaced_offers(&mut self, peer: &Peer) {
        let roots = self.own_offers.iter().map(|(id, own)| (*id, own.root));
        let moves = transfers::moved_offers(peer, roots, |id| self.own_offers.get(&id).map(|own| own.root));
        if moves.is_empty() {
            return;
        }
        let moved: Vec<_> = moves.iter().filter_map(|(old, new)| Some((*new, self.own_offers.remove(old)?))).collect();
        self.own_offers.extend(moved);
        let (store, pool) = (self.store.clone(), self.pool);
        let counters: Vec<_> = moves.iter().map(|(old, new)| (old.counter, new.counter)).collect();
        self.workers.in_order(move || {
            if let Err(error) = store.move_offers(pool, &counters) {
                tracing::warn!(%error, "cannot store the new ids of offers");
            }
        });
    }

    pub(super) fn on_offer_withdrawn(&mut self, peer: &Peer, id: EntryId) {
        // After a rollback, an offer that waits for its new id may share the old one with another offer.
        if peer.log().is_displaced(id)
            || self.own_offers.get(&id).zip(peer.log().offer(id)).is_some_and(|(own, it)| own.root != it.manifest_root)
        {
            return;
        }
        if let Some(own) = self.own_offers.remove(&id) {
            self.forget_source(own.root);
        }
        let (store, pool) = (self.store.clone(), self.pool);
        self.workers.in_order(move || {
            if let Err(error) = store.put_offer(pool, id.counter, None) {
                tracing::warn!(%error, "cannot delete a withdrawn offer's record");
            }
        });
    }

    /// Removes the temporary copies (spools) of drag-and-dropped files that no offer uses.
    ///
    /// A spool that is offered after this call is safe. Its creator keeps it locked until it gets a reply, which the
    /// same thread sends after the removal.
    pub(super) fn remove_unused_spools(&self) {
        let one_of_each = self.own_offers.values().filter_map(|own| own.source.files.iter().flatten().next());
        let offered: Vec<PathBuf> = one_of_each.map(|file| file.path.clone()).collect();
        let spools = self.spools.clone();
        self.workers.in_order(move || Spool::sweep(&spools, &offered));
    }

    pub(super) fn forget_source(&self, root: Root) {
        match self.own_offers.values().find(|own| own.root == root) {
            // Another offer has the same content, possibly in other local files, so serve the content from that offer's
            // files.
            Some(other) => self.sources.share(root, other.source.clone()),
            None => self.sources.remove(root),
        }
    }

    /// Serves a finished download's files, unless an offer of this device has the same content and is not paused.
    pub(super) fn serve_download(&self, root: Root, source: Source, is_paused: bool) {
        if is_paused || self.own_offers.values().all(|own| own.root != root) {
            self.sources.share(root, Arc::new(source));
        }
    }

    /// Waits for pending writes. The home folder's lock is released last, so that its next holder can open the store.
    pub(super) fn close(self) {
        let Storage { workers, store, lock, check, mirror_check, last_check, .. } = self;
        check.into_iter().chain(mirror_check).for_each(RunningCheck::stop);
        drop(workers);
        if let Err(error) = store.scrub() {
            tracing::warn!(%error, "erased messages stay in the store's file until it is closed the next time");
        }
        last_check.into_iter().for_each(LastCheck::record);
        drop(lock);
    }
}

/// Returns whether a download is still served when a file of it has changed. In place of the user's, a mirror fetches its own.
pub(super) fn may_serve_in_part(home: &HomeFolder, pool: PoolId, source: &Source) -> bool {
    source.files.iter().flatten().nth(1).is_some_and(|file| {
        file.path.starts_with(home.mirror_path(&pool.to_string())) || matches!(home.mirror_limit(pool), Ok(None))
    })
}

pub(super) fn store_error(error: StoreError) -> ApiError {
    ApiError::new(ErrorCode::Disk, error.to_string())
}
