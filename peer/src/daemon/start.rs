//! Daemon startup: locks the home folder, opens the store and restores the previous state.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use rockpool_device::pool::{Caller, ClusterConnection, Downloads, Environment, OpenOptions, OpenPool};
use rockpool_peer_core::{Command, DeviceKeys, EntryId, Member, RestoredState, Root, TransferCommand};
use rockpool_proto::{DeviceId, PoolId};
use tokio::sync::mpsc;

use super::Purpose;
use super::pool_daemon::PoolDaemon;
use super::spare_copies::{intact_spares, is_intact, source_of};
use super::storage::{OwnOffer, Storage, may_serve_in_part, store_error};
use super::{LoopEvent, offers};
use crate::api::{ApiError, ErrorCode};
use crate::files::{OutboardFolder, Source, Sources, Workers};
use crate::home::{DaemonLock, Home, HomeFolder};
use crate::store::{LastCheck, PoolView, Store, StoreError, WriteOutcome, read_store_summary};

/// Number of attempts to take the home's lock, `LOCK_RETRY_DELAY` apart.
const LOCK_ATTEMPTS: usize = 5;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(10);

/// The state loaded from the home folder.
pub(super) struct LoadedState {
    home: HomeFolder,
    pool: PoolId,
    pool_name: String,
    loop_events: mpsc::Sender<LoopEvent>,
    lock: DaemonLock,
    pub(super) store: Store,
    last_check: LastCheck,
    sources: Arc<Sources>,
    restored: RestoredState,
    own_offers: BTreeMap<EntryId, OwnOffer>,
    downloads: Downloads,
    /// The files that serve each restored offer and download.
    served: Vec<(Root, Arc<Source>)>,
    /// The downloads among them that have lost files.
    incomplete: Vec<Root>,
    absent: Vec<Root>,
    /// Whether the home once had a store, which is gone.
    is_store_lost: bool,
}

/// What differs between production and a simulation.
pub(super) struct Surroundings {
    pub(super) environment: Environment,
    pub(super) workers: Workers,
    pub(super) settle_time: Duration,
}

pub(super) fn open(
    loaded: LoadedState,
    purpose: Purpose,
    Surroundings { environment, workers, settle_time }: Surroundings,
    loop_events_rx: &mut mpsc::Receiver<LoopEvent>,
    connect: impl FnOnce(DeviceId) -> ClusterConnection,
) -> Result<PoolDaemon, ApiError> {
    let LoadedState { home, pool, pool_name, loop_events, lock, store, sources, .. } = loaded;
    let LoadedState { restored, own_offers, downloads, served, incomplete, is_store_lost, .. } = loaded;
    let opening =
        OpenOptions { home: Home::clone(&home), pool, pool_name: pool_name.clone(), restored, pid: std::process::id() };
    // The only loop event that can be queued so far is a store read error. It is fatal: a truncated history would make
    // this device reuse the counters of its log entries.
    let open = OpenPool::in_environment(opening, environment, |me| match loop_events_rx.try_recv() {
        Ok(LoopEvent::WriteOutcome(WriteOutcome::Failed(error))) => Err(store_error(error)),
        _ => Ok(connect(me)),
    })?;
    let spools = home.spools_path(&pool.to_string());
    let trashed_offers = home.trash().mirrored_offers(&home.mirror_path(&pool.to_string()));
    let mut daemon = PoolDaemon {
        trashed_offers,
        saved_manifests: Default::default(),
        home,
        pool,
        pool_name,
        open,
        storage: Storage {
            pool,
            workers,
            settle_time,
            sources,
            unchecked: own_offers.values().map(|own| own.root).collect(),
            unreadable: Default::default(),
            own_offers,
            downloads: HashMap::new(),
            check: None,
            mirror_check: None,
            mirror_pass: None,
            has_found_rot: Default::default(),
            mirror_links: Default::default(),
            doubted_copies: HashMap::new(),
            deferred: Default::default(),
            failed_copies: Default::default(),
            absent_copies: loaded.absent.into(),
            sweep: Default::default(),
            ticks: 0,
            spools,
            last_check: Some(loaded.last_check),
            store,
            lock,
        },
        downloads,
        pending_offers: BTreeMap::new(),
        have_offers_ended: false,
        deferred_reads: BTreeMap::new(),
        loop_events,
    };
    if purpose == Purpose::Delivery {
        daemon.open.only_deliver();
    }
    daemon.record_opening();
    daemon.open.report_lapsed_followings();
    daemon.open.enable_range_jobs();
    daemon.take_main_settings();
    if let Err(error) = daemon.open.enable_mirror(daemon.home.mirror_path(&pool.to_string())) {
        daemon.open.warn(format!("the pool's files are not mirrored: {error}"));
    }
    daemon.load_mirror_manifests();
    daemon.downloads.serve_whispered(&mut daemon.open, |root| daemon.storage.sources.contains(root));
    served.iter().for_each(|(root, source)| daemon.share_file_times(*root, source));
    for root in incomplete {
        daemon.open.submit(Command::Transfer(TransferCommand::MarkIncomplete(root)), Caller::nobody());
    }
    daemon.downloads.resume(&daemon.open);
    if is_store_lost {
        let path = daemon.home.store_path();
        let text = format!(
            "{} was missing or empty. The history returns as other devices come online; \
             mirrored files whose offers are missing go to the trash",
            path.display()
        );
        daemon.store_warning(daemon.open.now_ms(), &daemon.pool_name, text);
    }
    Ok(daemon)
}

/// Takes the home folder's lock. Retries, because a process that waits for a daemon to exit also takes the lock
/// briefly.
fn acquire_home_lock(home: &HomeFolder) -> Result<DaemonLock, ApiError> {
    for _ in 0..LOCK_ATTEMPTS {
        if let Ok(lock) = home.lock_daemon() {
            return Ok(lock);
        }
        std::thread::sleep(LOCK_RETRY_DELAY);
    }
    home.lock_daemon()
}

/// Locks the home and reads its state. Blocks.
pub(super) fn load(
    home: HomeFolder,
    pool: PoolId,
    pool_name: String,
    loop_events: mpsc::Sender<LoopEvent>,
) -> Result<LoadedState, ApiError> {
    let lock = acquire_home_lock(&home)?;
    let (path, had_store) = (home.store_path(), crate::compat::is_current_format(&home)?);
    let store_error = |error: StoreError| error.with_advice(&path);
    let is_store_lost = had_store && !path.metadata().is_ok_and(|file| file.len() > 0);
    let last_check = LastCheck::before_opening(&path);
    crate::compat::record_ledgerless_pools(&home, &read_store_summary(&path).map_err(store_error)?, &lock)?;
    // Without their records, copies of what was sent would pass for leftovers.
    if is_store_lost && let Err(error) = home.trash().take_copy(&home.spools_path(&pool.to_string())) {
        tracing::warn!(%error, "cannot move the copies of sent files to the trash");
    }
    let keys = DeviceKeys::from_secret(&home.device_secret()?.signing);
    let store = Store::open_checked(&path).map_err(store_error)?;
    store.put_pool_name(pool, &pool_name).map_err(store_error)?;
    let folder = OutboardFolder::open(home.outboards_path()).map_err(|error| {
        ApiError::new(ErrorCode::Disk, format!("cannot make {}: {error}", home.outboards_path().display()))
    })?;
    let sources = Arc::new(Sources::new(folder));
    // The store is read on the event loop, so this error callback must not block. If the loop's queue is full, the next
    // read reports the error again.
    let sender = loop_events.clone();
    let failed = move |error| drop(sender.try_send(LoopEvent::WriteOutcome(WriteOutcome::Failed(error))));
    let view = Arc::new(PoolView::new(store.clone(), pool, failed));
    let members = store.members(pool).map_err(store_error)?;
    let members = members.iter().filter_map(|member| Member::from_wire(member).ok()).collect();

    let mut restored = RestoredState { view, members, ..RestoredState::default() };
    let (mut own_offers, mut served, mut incomplete) = (BTreeMap::new(), Vec::new(), Vec::new());
    let spools = home.spools_path(&pool.to_string());
    for (counter, record) in store.offers(pool).map_err(store_error)? {
        let id = EntryId { device: keys.device_id(), counter };
        // An offer is restored whatever became of its files. The first check pauses or replaces it.
        if let Some(mut offer) = offers::restore_offer(&record.manifest, &record.sources) {
            offer
                .source
                .files
                .iter_mut()
                .flatten()
                .for_each(|file| crate::files::Spool::relocate(&spools, &mut file.path));
            let own = OwnOffer::new(offer.manifest.clone(), offer.source);
            sources.share(own.root, own.source.clone());
            served.push((own.root, own.source.clone()));
            own_offers.insert(id, own);
            restored.offers.push((id, offer.manifest));
        }
    }
    let mut downloads = store.managed_downloads(pool).map_err(store_error)?;
    let mirror = home.mirror_path(&pool.to_string());
    downloads.iter_mut().for_each(|(_, record)| super::mirror::move_into_this_home(&mirror, record));
    let downloads = Downloads::new(downloads)
        .following_versions()
        .with_displaced(store.displaced_downloads(pool).map_err(store_error)?);
    let mut absent = Vec::new();
    for (root, record) in downloads.whole_copies() {
        // Files of the right size are seeded. If their content has changed, the first read shows that.
        if let Some(mut source) = source_of(record) {
            let is_whole = is_intact(&source) || {
                let spare = intact_spares(&downloads, root, &mirror).find(|(it, _)| it.whispered == record.whispered);
                source = spare.map_or(source, |(_, spare)| spare);
                offers::all_files_match(&source, |then, now| then.size_bytes == now.size_bytes)
            };
            absent.extend((!is_whole).then_some(root));
            let has_any = || source.files.iter().flatten().any(|file| file.path.is_file());
            if !(is_whole || (has_any() && may_serve_in_part(&home, pool, &source))) {
                continue;
            }
            if !sources.contains(root) {
                incomplete.extend((!is_whole).then_some(root));
                let source = Arc::new(source);
                sources.share(root, source.clone());
                served.push((root, source));
            }
            restored.seeds.extend(record.seedable().cloned());
        }
    }
    Ok(LoadedState {
        home,
        pool,
        pool_name,
        loop_events,
        lock,
        store,
        last_check,
        sources,
        restored,
        own_offers,
        downloads,
        served,
        incomplete,
        absent,
        is_store_lost,
    })
}
