//! Engine startup: opens the stores, starts the node and spawns its threads.

use crate::change_capture::ChangeCapture;
use crate::clock::{self, CommitClock};
use crate::dry_run::{check_stores, repair_stores, start_error};
use crate::error::EngineError;
use crate::failure::{EngineFailure, open_error};
use crate::folder::{Folder, size_bytes};
use crate::inbox::Inbox;
use crate::inline::{LogWriter, SharedLog, StateWriter};
use crate::node_loop::{NodeLoop, ReadPosition, StatusPublisher};
use crate::options::EngineOptions;
use crate::reserve::{SharedSpace, SpaceMonitor, release_reserve_if_full};
use crate::scrubber::{ScrubSender, Scrubber};
use crate::status::{EngineStatus, WriteStats};
use crate::transport::{Links, Transport};
use crate::workers;
use parking_lot::Mutex;
use rockpool_engine::kv::{LogStore, StateStore};
use rockpool_engine::{Config, Node, stored_version};
use rockpool_rocks::{RocksState, open_log_after};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use tokio::sync::watch;

/// A node's durable stores.
pub(crate) struct Stores {
    pub(crate) state: Arc<dyn StateStore>,
    /// A non-blocking handle to the state store, if it supports one.
    pub(crate) nonblocking: Option<Arc<dyn StateStore>>,
    pub(crate) log: Box<dyn LogStore>,
}

/// The handles to a running node and its threads.
pub(crate) struct RunningEngine {
    pub(crate) failure: Arc<EngineFailure>,
    pub(crate) status: watch::Receiver<Arc<EngineStatus>>,
    pub(crate) position: Arc<Mutex<ReadPosition>>,
    pub(crate) commit_clock: Arc<CommitClock>,
    pub(crate) scrubber: Arc<Scrubber>,
    pub(crate) capture: Arc<ChangeCapture>,
    pub(crate) threads: Vec<JoinHandle<()>>,
    pub(crate) disk_bytes: Arc<AtomicU64>,
    pub(crate) space: Arc<SharedSpace>,
    pub(crate) state: Arc<dyn StateStore>,
}

/// Opens the stores in a folder, once a dry run has shown that the node can start on them.
pub(crate) fn open_stores(folder: &Folder, options: &EngineOptions) -> Result<Stores, EngineError> {
    let fail = |what: &str, error| open_error(folder.path(), what, &error);
    release_reserve_if_full(folder.path());
    repair_stores(folder.path())?;
    let flushed = check_stores(folder.path(), options.to_node_config(0))?.flushed;
    let state = RocksState::open(&folder.state_path(), options.state).map_err(|error| fail("the state", error))?;
    let version = stored_version(&state, Config::FIRST_GROUP).map_err(|error| fail("the state", error))?;
    let opened = open_log_after(&folder.log_path(), version, &flushed);
    let (log, repaired) = opened.map_err(|error| fail("the Raft log", error))?;
    if let Some(damage) = repaired {
        tracing::warn!(%damage, "a part of the Raft log that the state already holds was dropped; check the disk");
    }
    Ok(Stores { nonblocking: Some(state.without_waiting()), state: Arc::new(state), log })
}

/// Starts the node on its stores and spawns its threads.
pub(crate) fn start_engine(
    options: &EngineOptions,
    folder: &Arc<Folder>,
    stores: Stores,
    inbox: &Arc<Inbox>,
    transport: &Arc<Transport>,
) -> Result<RunningEngine, EngineError> {
    let fail = |why: String| EngineError::Open { folder: folder.path().to_owned(), why };
    let Stores { state: store, nonblocking, mut log } = stores;
    let failure = Arc::new(EngineFailure::new(folder.path().to_owned(), inbox.clone()));
    let seed = u64::from_le_bytes(crate::random_bytes()?);
    let node = Node::start(options.to_node_config(seed), store.clone(), &mut *log, clock::now());
    let node = node.map_err(|error| start_error(folder.path(), error))?;
    let monitor = SpaceMonitor::start(folder.path());
    let space = monitor.shared.clone();

    let disk_bytes = Arc::new(AtomicU64::new(size_bytes(&folder.store_paths())));
    let log_writes = Arc::new(WriteStats::default());
    let status = node.status();
    let (sender, status) = watch::channel(Arc::new(EngineStatus {
        node: status.node,
        groups: status.groups,
        peers: BTreeMap::new(),
        disk_bytes: disk_bytes.load(Ordering::Relaxed),
        log_writes: log_writes.counts(),
        failure: None,
    }));
    let publisher = StatusPublisher {
        sender,
        log_writes: log_writes.clone(),
        disk_bytes: disk_bytes.clone(),
        due: None,
        urgent: false,
    };

    let (disk, persist_work) = mpsc::channel();
    let (state, state_work) = mpsc::channel();
    let (flushes, flush_work) = mpsc::channel();
    let (log_reads, read_work) = mpsc::channel();
    let (links, waker) =
        Links::new(transport.clone()).map_err(|error| fail(format!("can't create the event poller: {error}")))?;
    inbox.set_waker(waker);
    let commit_clock = Arc::<CommitClock>::default();
    let (log, position) = (SharedLog::new(log), Arc::<Mutex<ReadPosition>>::default());
    let (scrubber, scrub) = Scrubber::new(options, seed, store.clone(), inbox.clone(), failure.clone(), status.clone());
    let capture = Arc::<ChangeCapture>::default();
    let machine = NodeLoop {
        node,
        inbox: inbox.clone(),
        log: LogWriter::new(log.clone(), disk, log_writes.clone()),
        state: StateWriter::new(nonblocking.map(|store| capture.observe(store)), state),
        log_reads,
        space: space.clone(),
        links,
        transport: transport.clone(),
        scrub: ScrubSender(scrubber.clone()),
        publisher,
        failure: failure.clone(),
        position: position.clone(),
        commit_clock: commit_clock.clone(),
        sends: Vec::new(),
    };
    let mut threads = Threads { folder, failure: &failure, handles: Vec::new() };
    threads.spawn("engine-machine", move || machine.run())?;
    threads.spawn("engine-disk", {
        let (inbox, failure) = (inbox.clone(), failure.clone());
        move || workers::run_disk_thread(Box::new(log), persist_work, inbox, failure, log_writes)
    })?;
    threads.spawn("engine-apply", {
        let (store, inbox, failure) = (capture.observe(store.clone()), inbox.clone(), failure.clone());
        move || workers::run_apply_thread(store, state_work, flushes, inbox, failure)
    })?;
    threads.spawn("engine-flush", {
        let (store, inbox, failure) = (store.clone(), inbox.clone(), failure.clone());
        move || workers::run_flush_thread(store, flush_work, inbox, failure)
    })?;
    threads.spawn("engine-log-read", {
        let (store, inbox, failure) = (store.clone(), inbox.clone(), failure.clone());
        move || workers::run_log_read_thread(store, read_work, inbox, failure)
    })?;
    threads.spawn("engine-scrub", scrub)?;
    threads.spawn("engine-space", {
        let failure = failure.clone();
        move || monitor.run(&failure.outage)
    })?;
    let threads = threads.handles;
    Ok(RunningEngine {
        failure,
        status,
        position,
        commit_clock,
        scrubber,
        capture,
        threads,
        disk_bytes,
        space,
        state: store,
    })
}

struct Threads<'a> {
    folder: &'a Arc<Folder>,
    failure: &'a Arc<EngineFailure>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads<'_> {
    fn spawn(&mut self, name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), EngineError> {
        // Each thread holds the data folder's lock, so that the lock is released only after the last possible writer
        // exits.
        let folder = self.folder.clone();
        let guard = PanicGuard { failure: self.failure.clone(), thread: name.to_owned() };
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _folder = folder;
            let _guard = guard;
            run();
        });
        let why = |error| EngineError::Open {
            folder: self.folder.path().to_owned(),
            why: format!("can't start a thread: {error}"),
        };
        self.handles.push(thread.map_err(why)?);
        Ok(())
    }
}

/// A guard that stops the engine if the guard's thread panics, since no other state can be trusted after such a bug.
struct PanicGuard {
    failure: Arc<EngineFailure>,
    thread: String,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.failure.stop_on_thread_panic(&self.thread);
        }
    }
}
