//! The engine's async API: transactions, membership, status and shutdown.

mod changes;
mod disk;
mod history;
mod locks;
mod range_drop;
mod staging;

pub use disk::WriteClass;
pub use history::HistoryHold;
pub use locks::LockOwner;

use crate::change_capture::ChangeCapture;
use crate::clock::{self, CommitClock};
use crate::commit_history::CommitHistory;
use crate::compat::TransportService;
use crate::error::EngineError;
use crate::failure::EngineFailure;
use crate::folder::{Folder, size_bytes};
use crate::inbox::{Inbox, InboxError};
use crate::node_loop::ReadPosition;
use crate::open::{self, Stores};
use crate::options::EngineOptions;
use crate::reserve::SharedSpace;
use crate::scrubber::Scrubber;
use crate::spill_files::Staging;
use crate::status::EngineStatus;
use crate::transport::{LinkAcceptor, Transport};
use parking_lot::Mutex;
use rockpool_engine::kv::{StateStore, StoreError};
use rockpool_engine::scrub::{ScrubReport, ScrubStatus};
use rockpool_engine::{
    ClusterVersion, Config, GroupId, Input, MembershipChange, NodeId, Reply, RequestId, RetryReason, Timestamp,
    Transaction, TransactionError, TxnId,
};
use rockpool_proto::engine::v1::transport_server::TransportServer;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// How long a shutdown waits for the leadership transfer.
const HAND_OVER_DEADLINE: Duration = Duration::from_secs(3);
const SHUTDOWN_DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The node thread is considered stuck in a write if it completes no loop iteration for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for advancing the safe point and measuring disk usage.
const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(30);

type Classifier<'a> = dyn Fn(&BTreeMap<Vec<u8>, Option<Vec<u8>>>) -> WriteClass + Sync + 'a;

/// A handle to a node's storage engine. Clones share the same engine.
#[derive(Clone)]
pub struct Engine {
    shared: Arc<SharedState>,
}

struct SharedState {
    group: GroupId,
    store: Mutex<Option<Arc<dyn StateStore>>>,
    inbox: Arc<Inbox>,
    failure: Arc<EngineFailure>,
    transport: Arc<Transport>,
    status: watch::Receiver<Arc<EngineStatus>>,
    position: Arc<Mutex<ReadPosition>>,
    commit_clock: Arc<CommitClock>,
    scrubber: Arc<Scrubber>,
    capture: Arc<ChangeCapture>,
    staging: Staging,
    next_request: AtomicU64,
    /// A counter for transaction ids, which starts at a random value.
    next_txn: AtomicU64,
    /// The number of unanswered requests.
    open_requests: AtomicUsize,
    request_ended: Notify,
    shutting_down: AtomicBool,
    stop: CancellationToken,
    /// The engine's threads, which the first shutdown joins.
    threads: Mutex<Vec<JoinHandle<()>>>,
    folder: Mutex<Option<Arc<Folder>>>,
    space: Arc<SharedSpace>,
    /// The keys that a commit may write on a full disk.
    schema_keys: Mutex<Range<Vec<u8>>>,
    /// True if the state store had a damaged file when it was opened.
    was_damaged: bool,
}

impl Engine {
    /// Opens the engine. Returns once the stores are open and the node is running, possibly before there is a leader.
    pub async fn open(options: EngineOptions) -> Result<Engine, EngineError> {
        Engine::open_with_stores(options, open::open_stores).await
    }

    /// Opens the engine on stores of the caller's choice.
    pub(crate) async fn open_with_stores(
        options: EngineOptions,
        stores: impl FnOnce(&Folder, &EngineOptions) -> Result<Stores, EngineError> + Send + 'static,
    ) -> Result<Engine, EngineError> {
        let (data_dir, keep_versions) = (options.data_dir.clone(), options.keep_versions);
        let inbox = Arc::new(Inbox::new(options.requests_max));
        let transport = Transport::new(options.node, options.transport.clone(), inbox.clone()).map_err(|error| {
            EngineError::Open {
                folder: data_dir.clone(),
                why: format!("can't start the thread that connects to other nodes: {error}"),
            }
        })?;
        let staging = Staging::new(&options);
        let first_txn = u64::from_le_bytes(crate::random_bytes()?);
        let opening = tokio::task::spawn_blocking({
            let (inbox, transport) = (inbox.clone(), transport.clone());
            move || {
                let folder = Arc::new(Folder::open(&options.data_dir)?);
                let stores = stores(&folder, &options)?;
                let running = open::start_engine(&options, &folder, stores, &inbox, &transport);
                if running.is_err() {
                    // Stop any threads that were already started.
                    inbox.close();
                }
                Ok((running?, folder))
            }
        });
        let (running, folder) = opening.await.map_err(|error| EngineError::Open {
            folder: data_dir,
            why: format!("opening it failed halfway: {error}"),
        })??;
        let stop = CancellationToken::new();
        let shared = Arc::new(SharedState {
            group: Config::FIRST_GROUP,
            was_damaged: running.state.is_damaged(),
            store: Mutex::new(Some(running.state)),
            inbox,
            failure: running.failure,
            transport,
            status: running.status,
            scrubber: running.scrubber,
            capture: running.capture,
            staging,
            position: running.position,
            commit_clock: running.commit_clock,
            next_request: AtomicU64::new(1),
            next_txn: AtomicU64::new(first_txn),
            open_requests: AtomicUsize::new(0),
            request_ended: Notify::new(),
            shutting_down: AtomicBool::new(false),
            stop: stop.clone(),
            threads: Mutex::new(running.threads),
            folder: Mutex::new(Some(folder.clone())),
            space: running.space,
            schema_keys: Mutex::default(),
        });
        let watching = watch_for_stalls(shared.position.clone(), shared.inbox.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(watching));
        let weak = Arc::downgrade(&shared);
        tokio::spawn(stop.clone().run_until_cancelled_owned(Engine::reclaim_space(weak.clone())));
        let (disk_bytes, stores) = (running.disk_bytes, folder.store_paths());
        tokio::spawn(async move {
            let mut period =
                tokio::time::interval(HOUSEKEEPING_PERIOD.min(keep_versions / 2).max(Duration::from_secs(1)));
            let mut history = CommitHistory::default();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = period.tick() => {}
                }
                let Some(shared) = weak.upgrade() else { return };
                Engine { shared }.run_housekeeping(&mut history, keep_versions, &disk_bytes, &stores).await;
            }
        });
        Ok(Engine { shared })
    }

    /// Begins a transaction that sees everything committed before the call, on whichever node.
    pub async fn begin(&self) -> Result<Transaction, EngineError> {
        let (group, lease) = (self.shared.group, self.shared.position.lock().lease);
        if let Some(lease) = lease.filter(|lease| clock::now().time < lease.until) {
            return self.transaction_at(lease.read_timestamp);
        }
        match self.request(|request| Input::Begin { request, group }).await? {
            Reply::Begun { read_timestamp } => self.transaction_at(read_timestamp),
            // Report a disk outage as the cause: a replica that cannot write falls behind and cannot serve reads
            // either.
            other => Err(self.outage().unwrap_or_else(|| reply_to_error(other))),
        }
    }

    /// Begins a write transaction with no network round trip, if this replica's applied state includes the commit
    /// `at_least`. The transaction's reads may be stale, and are valid only if it commits a write. If it does not,
    /// rerun it with [`Engine::begin`].
    pub async fn begin_local(&self, at_least: Timestamp) -> Result<Transaction, EngineError> {
        let last_commit = self.shared.position.lock().last_commit;
        match last_commit.filter(|last| *last >= at_least) {
            Some(read_timestamp) => self.transaction_at(read_timestamp),
            None => self.begin().await,
        }
    }

    /// Begins a transaction at this replica's applied state, even without a leader. The data may be arbitrarily stale,
    /// so use it only for inspection.
    pub fn begin_stale(&self) -> Result<Transaction, EngineError> {
        let applied = self.shared.position.lock().last_commit;
        let applied = applied.or_else(|| Some(self.status().group(self.shared.group)?.last_commit));
        self.transaction_at(applied.unwrap_or_default())
    }

    /// Creates a transaction at a known read timestamp. The view is taken afterwards, as the engine requires.
    fn transaction_at(&self, read_timestamp: Timestamp) -> Result<Transaction, EngineError> {
        let shared = &self.shared;
        if shared.failure.failure_message().is_some() || shared.shutting_down.load(Ordering::SeqCst) {
            return Err(shared.failure.to_engine_error());
        }
        let store = shared.store.lock().clone().ok_or(EngineError::ShuttingDown)?;
        let view = store.view().map_err(|error| self.stop_on_store_error(&error))?;
        let transaction =
            Transaction::new(view, shared.group, read_timestamp).map_err(|error| self.handle_begin_error(error))?;
        let scrubber = shared.scrubber.clone();
        Ok(self.with_spill_space(transaction).with_error_callback(move |error| scrubber.on_read_error(error)))
    }

    /// Commits a transaction of any size. Returns the commit timestamp, or `None` if it was read-only.
    pub async fn commit(&self, transaction: Transaction) -> Result<Option<Timestamp>, EngineError> {
        self.commit_classified(transaction, &|_| WriteClass::Ordinary).await
    }

    /// Like [`Engine::commit`]. `classify` is asked only when space is short.
    #[doc(hidden)]
    pub async fn commit_classified(
        &self,
        transaction: Transaction,
        classify: &Classifier<'_>,
    ) -> Result<Option<Timestamp>, EngineError> {
        if transaction.is_read_only() {
            return Ok(None);
        }
        if transaction.is_spilled() {
            return Box::pin(self.commit_staged(transaction)).await.map(Some);
        }
        let txn = self.new_txn_id();
        let commit = transaction.into_commit(txn);
        self.admit_writes(&commit.writes, classify)?;
        let (group, read_timestamp) = (commit.group, commit.read_timestamp);
        match self.try_request(|request| Input::Commit { request, commit }).await? {
            Some(Reply::Committed { timestamp }) => Ok(Some(timestamp)),
            Some(Reply::Unknown) => {
                match self.try_request(|request| Input::QueryOutcome { request, group, txn, read_timestamp }).await {
                    Ok(Some(Reply::Committed { timestamp })) => Ok(Some(timestamp)),
                    Ok(Some(Reply::Aborted)) => Err(EngineError::Aborted),
                    // Whatever made the outcome query fail, the commit's outcome remains unknown.
                    Ok(_) | Err(_) => Err(self.unknown_outcome_error()),
                }
            }
            // The node stopped with the commit in flight, and another node may still apply it.
            None => Err(self.unknown_outcome_error()),
            Some(other) => Err(reply_to_error(other)),
        }
    }

    /// Returns a transaction id prefixed with the last commit timestamp, so that new outcome records are adjacent in
    /// the store. Two nodes collide only if their counters are equal at the same commit.
    fn new_txn_id(&self) -> TxnId {
        let last_commit = self.shared.position.lock().last_commit.unwrap_or_default();
        let number = self.shared.next_txn.fetch_add(1, Ordering::Relaxed);
        TxnId((u128::from(last_commit.0) << 64 | u128::from(number)).to_be_bytes())
    }

    fn unknown_outcome_error(&self) -> EngineError {
        let why = self.shared.failure.failure_message().or_else(|| Some(self.outage()?.to_string().into()));
        let why = why.unwrap_or_else(|| "no leader reported the outcome in time".into());
        EngineError::Unknown(why)
    }

    /// Adds the node listening at `address`, which becomes a voter once it has caught up. May be called on any node.
    pub async fn add_node(&self, node: NodeId, address: String) -> Result<(), EngineError> {
        self.shared.transport.add_peer(node, address)?;
        self.change_membership(MembershipChange::Add(node)).await
    }

    /// Removes a voter or learner. May be called on any node.
    pub async fn remove_node(&self, node: NodeId) -> Result<(), EngineError> {
        self.change_membership(MembershipChange::Remove(node)).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), EngineError> {
        let group = self.shared.group;
        expect_done(self.request(|request| Input::ChangeMembership { request, group, change }).await?)
    }

    /// Raises the cluster version, which enables its formats and excludes older builds. Refused if a member is
    /// unresponsive or does not support it. May be called on any node.
    pub async fn upgrade(&self, version: ClusterVersion) -> Result<(), EngineError> {
        let group = self.shared.group;
        expect_done(self.request(|request| Input::Upgrade { request, group, version }).await?)
    }

    /// Transfers leadership, if this node has it, to `to` or the most up-to-date voter. Returns once another node
    /// leads.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), EngineError> {
        let group = self.shared.group;
        expect_done(self.request(|request| Input::TransferLeadership { request, group, to }).await?)
    }

    /// Starts a scrub pass, which compares this replica with the others and repairs it. Returns the pass number.
    pub fn begin_scrub(&self) -> u64 {
        self.shared.scrubber.request_pass()
    }

    /// Waits for scrub pass `pass` to end. Returns the latest finished report, which may be of a later pass.
    pub async fn wait_for_scrub(&self, pass: u64) -> Result<ScrubReport, EngineError> {
        let mut status = self.shared.scrubber.status.clone();
        let ended = status.wait_for(|status| status.ended.pass >= pass).await;
        ended.map(|status| status.ended.clone()).map_err(|_| self.shared.failure.to_engine_error())
    }

    pub fn scrub_status(&self) -> ScrubStatus {
        self.shared.scrubber.status.borrow().clone()
    }

    pub fn status(&self) -> Arc<EngineStatus> {
        let status = self.shared.status.borrow().clone();
        match self.shared.failure.failure_message() {
            // Add the engine's failure to the status, since a node thread that died could not publish it.
            Some(text) if status.failure.is_none() => {
                Arc::new(EngineStatus { failure: Some(text), ..EngineStatus::clone(&status) })
            }
            _ => status,
        }
    }

    /// Returns an [`EngineError::Disk`] if this node's disk is currently rejecting writes.
    pub fn outage(&self) -> Option<EngineError> {
        self.shared.failure.outage.cause()
    }

    /// Subscribes to status updates. Leader changes, membership changes and failures are published immediately.
    pub fn subscribe(&self) -> watch::Receiver<Arc<EngineStatus>> {
        self.shared.status.clone()
    }

    /// Replaces the other nodes' `host:port` addresses. An entry for this node is ignored.
    pub fn set_peers(&self, addresses: &BTreeMap<NodeId, String>) -> Result<(), EngineError> {
        self.shared.transport.set_peers(addresses)
    }

    /// Returns the handle to which the node's listener passes connections from other nodes.
    pub fn link_acceptor(&self) -> LinkAcceptor {
        LinkAcceptor(self.shared.transport.clone())
    }

    /// Returns the gRPC service that receives messages from older builds. Mount it on a listener that requests client
    /// certificates, since it rejects callers without one.
    pub fn grpc_service(&self) -> TransportServer<TransportService> {
        self.shared.transport.grpc_service()
    }

    /// Shuts down gracefully: transfers leadership, drains open requests, stops the threads, flushes the state and
    /// unlocks the folder. A second call returns immediately.
    pub async fn shutdown(&self) {
        let shared = &self.shared;
        if shared.shutting_down.swap(true, Ordering::SeqCst) {
            return;
        }
        let status = self.status();
        if status.failure.is_none()
            && status.leads(shared.group)
            && status.group(shared.group).is_some_and(|group| group.voters.len() > 1)
        {
            let group = shared.group;
            let transfer = self.enqueue_request(|request| Input::TransferLeadership { request, group, to: None });
            let hand_over = tokio::time::timeout(HAND_OVER_DEADLINE, transfer).await;
            tracing::info!(?hand_over, "leadership handed over");
        }
        let drained = async {
            loop {
                let ended = shared.request_ended.notified();
                tokio::pin!(ended);
                ended.as_mut().enable();
                if shared.open_requests.load(Ordering::SeqCst) == 0 {
                    return;
                }
                ended.await;
            }
        };
        if tokio::time::timeout(SHUTDOWN_DRAIN_TIMEOUT, drained).await.is_err() {
            tracing::warn!("requests were still open when the engine stopped");
        }
        shared.inbox.close();
        shared.stop.cancel();
        shared.failure.outage.cancel_retries();
        shared.transport.stop_outgoing_connections();
        let threads = std::mem::take(&mut *shared.threads.lock());
        let store = shared.store.lock().take();
        let failed = self.shared.failure.failure_message().is_some();
        let stopping = tokio::task::spawn_blocking(move || {
            join_threads(threads);
            if let Some(store) = store
                && !failed
                && let Err(error) = store.flush()
            {
                tracing::error!(%error, "the last flush failed; the Raft log has what it would have written");
            }
        });
        if stopping.await.is_err() {
            tracing::error!("stopping the engine's threads failed");
        }
        shared.folder.lock().take();
    }

    /// Sends a request to the node and waits for the reply. Fails if the node stops first.
    async fn request(&self, input: impl FnOnce(RequestId) -> Input) -> Result<Reply, EngineError> {
        self.try_request(input).await?.ok_or_else(|| self.shared.failure.to_engine_error())
    }

    /// Sends a request unless the engine is shutting down. Returns `None` if the node stops before it replies.
    async fn try_request(&self, input: impl FnOnce(RequestId) -> Input) -> Result<Option<Reply>, EngineError> {
        if self.shared.shutting_down.load(Ordering::SeqCst) {
            return Err(EngineError::ShuttingDown);
        }
        self.enqueue_request(input).await
    }

    async fn enqueue_request(&self, input: impl FnOnce(RequestId) -> Input) -> Result<Option<Reply>, EngineError> {
        let shared = &self.shared;
        let request = RequestId(shared.next_request.fetch_add(1, Ordering::Relaxed));
        let (sender, receiver) = oneshot::channel();
        let _open = OpenRequest::new(shared);
        match shared.inbox.push_request(request, input(request), sender) {
            // No timeout is needed: the node answers every request by its own deadline, or stops.
            Ok(()) => Ok(receiver.await.ok()),
            Err(InboxError::Full) => Err(EngineError::Retry(RetryReason::Overloaded)),
            Err(InboxError::Closed) => Err(shared.failure.to_engine_error()),
        }
    }

    fn stop_on_store_error(&self, error: &StoreError) -> EngineError {
        self.shared.failure.stop_on_store_error("the state", error);
        self.shared.failure.to_engine_error()
    }

    /// Converts an error from creating a transaction. A store error stops the engine.
    fn handle_begin_error(&self, error: TransactionError) -> EngineError {
        match error {
            TransactionError::Store(error) => self.stop_on_store_error(&error),
            other => EngineError::Transaction(other),
        }
    }

    /// Advances the safe point if this node is the leader, and measures disk usage.
    async fn run_housekeeping(
        &self,
        history: &mut CommitHistory,
        keep_versions: Duration,
        disk_bytes: &AtomicU64,
        stores: &[PathBuf],
    ) {
        let group = self.shared.group;
        let (status, now) = (self.status(), clock::now().time);
        // A lagging node records an older commit in its history, which only delays garbage collection.
        if let Some(replica) = status.group(group) {
            history.record(now, replica.last_commit);
        }
        let keep_us = u64::try_from(keep_versions.as_micros()).unwrap_or(u64::MAX);
        if status.leads(group)
            && let Some(safe_point) = history.safe_point(now, keep_us)
            && let safe_point = self.shared.capture.limit_safe_point(safe_point)
            // Each request is a log entry, which an idle cluster must not write.
            && self.safe_point().is_ok_and(|current| current < safe_point)
        {
            let collected = self.request(|request| Input::Collect { request, group, safe_point }).await;
            tracing::debug!(?collected, "advanced the safe point");
        }
        let stores = stores.to_vec();
        if let Ok(bytes) = tokio::task::spawn_blocking(move || size_bytes(&stores)).await {
            disk_bytes.store(bytes, Ordering::Relaxed);
        }
    }
}

/// Fails pending requests when the node thread is stuck on the disk. By then the other nodes have elected a new leader.
async fn watch_for_stalls(position: Arc<Mutex<ReadPosition>>, inbox: Arc<Inbox>) {
    loop {
        let before = position.lock().turn;
        // Sleep in two steps, so that a pause of the whole process is not mistaken for a stall.
        for _ in 0..2 {
            tokio::time::sleep(STALL_TIMEOUT / 2).await;
        }
        if position.lock().turn == before && before != ReadPosition::default().turn {
            tracing::error!("a write of the Raft log has hung for seconds; this node serves nothing until it ends");
            inbox.time_out_all_callers();
        }
    }
}

/// A guard that counts a request as unanswered while it exists.
struct OpenRequest<'a>(&'a SharedState);

impl<'a> OpenRequest<'a> {
    fn new(shared: &'a SharedState) -> Self {
        shared.open_requests.fetch_add(1, Ordering::SeqCst);
        OpenRequest(shared)
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        if self.0.open_requests.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.request_ended.notify_waiters();
        }
    }
}

/// Stops the engine as a crash would, if the last handle is dropped without a shutdown. It joins the threads, each of
/// which has at most one write left. That ensures that the folder is unlocked and that no thread is inside RocksDB when
/// the process exits.
impl Drop for SharedState {
    fn drop(&mut self) {
        self.inbox.close();
        self.stop.cancel();
        self.failure.outage.cancel_retries();
        self.transport.stop_outgoing_connections();
        join_threads(std::mem::take(self.threads.get_mut()));
    }
}

fn join_threads(threads: Vec<JoinHandle<()>>) {
    for thread in threads {
        if thread.join().is_err() {
            tracing::error!("one of the engine's threads had panicked");
        }
    }
}

fn expect_done(reply: Reply) -> Result<(), EngineError> {
    match reply {
        Reply::Done => Ok(()),
        other => Err(reply_to_error(other)),
    }
}

/// Converts a reply other than the expected success into an error.
fn reply_to_error(reply: Reply) -> EngineError {
    match reply {
        Reply::Conflict { key } => EngineError::Conflict { key },
        Reply::Retry(reason) => EngineError::Retry(reason),
        Reply::Aborted => EngineError::Aborted,
        Reply::Refused(refusal) => EngineError::Refused(refusal),
        // A success reply that does not match the request says nothing about the request's outcome.
        Reply::Lock { .. }
        | Reply::Written(_)
        | Reply::Unknown
        | Reply::Begun { .. }
        | Reply::Committed { .. }
        | Reply::Done => EngineError::Unknown("the reply does not match the request".into()),
    }
}
