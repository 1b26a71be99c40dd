//! The process that has a pool open: runs the core's machine and serves the local socket.
//!
//! ```text
//!   cluster ----.                                      .----> cluster
//!   links   -----\      +--------------------+        /-----> links
//!   files   ------>---- | one task: the Peer | ------>------> files, store
//!   store   -----/      +--------------------+        \-----> callers, subscribers
//!   calls   ----/        Input        Output
//! ```
//!
//! One task owns the machine. Whatever happens becomes an input with the time; the outputs are handed out without
//! waiting: to tasks (links), threads (files, store) and queues (callers). Nothing here decides: which device is linked, what
//! is asked of whom, what is believed and when something is given up is all in `rockpool-peer-core`.
//!
//! | file | |
//! |---|---|
//! | `pool_daemon` | the loop around `rockpool_device::pool`, which has the machine, the cluster and the callers |
//! | `links`, `storage`, `socket` | its ports: WebRTC connections, the disk, the local socket |
//! | `start` | what an earlier run left: entries, members, offers, downloads |
//! | `calls` | requests about files |
//! | `offers` | hashing and offering, withdrawing what changed |
//! | `looking` | what is in an offer, before anything of it comes |
//! | `downloads` | what is remembered of downloads, and who waits for them |
//! | `download_list` | listing and deleting them |
//! | `disk` | the machine's file commands |
//!
//! The cluster is a [`ClusterPort`]: in production the signalling stream, in tests a relay in this process.

mod calls;
mod disk;
mod download_list;
mod downloads;
mod held;
mod links;
mod looking;
mod offers;
mod pool_daemon;
mod socket;
mod start;
mod storage;

use rockpool_device::pool::{Call, Caller, caller, way_to};
use rockpool_peer_core::{DownloadId, Input};
use rockpool_proto::{DeviceId, PoolId};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::api::{ApiError, ErrorCode, ReplyBody, Request};
use crate::client::Cluster;
use crate::home::HomeFolder;
use crate::link::{IceServer, LinkConfig};
use crate::store::Written;
pub use rockpool_device::pool::{Answer, ClusterPort, ClusterWay};

/// Things that happened and wait for the loop. While it is full, links are not read and workers wait.
const HAPPENINGS_QUEUED_MAX: usize = 1024;
/// Requests that wait for the loop.
const CALLS_QUEUED_MAX: usize = 64;

/// What a daemon is started with.
pub struct DaemonOptions {
    /// The device's folder.
    pub home: HomeFolder,
    /// The client for calls to the cluster.
    pub cluster: Cluster,
    /// The pool to be present in.
    pub pool: PoolId,
    /// The pool's name, as users see it.
    pub pool_name: String,
    /// Whether this device should relay for nobody; none leaves that to its kind.
    pub weak: Option<bool>,
    /// STUN and TURN servers to use instead of those that the cluster names; none for those.
    pub ice_servers: Vec<IceServer>,
}

/// A daemon's parts, for whoever has another cluster than [`Cluster`] or other links than the usual.
pub struct DaemonParts {
    /// The device's folder.
    pub home: HomeFolder,
    /// The pool to be present in.
    pub pool: PoolId,
    /// The pool's name, as users see it.
    pub pool_name: String,
    /// How links are made. If it names servers, those of the cluster are not used.
    pub links: LinkConfig,
    /// Starts the way to the cluster for this device, once the home is locked.
    pub connect: Box<dyn FnOnce(DeviceId) -> ClusterWay + Send>,
}

/// A pool that is open in this process.
pub struct Daemon {
    calls: mpsc::Sender<Call>,
    task: JoinHandle<Result<(), ApiError>>,
}

impl Daemon {
    /// Opens a pool. Works alone while the cluster is out of reach.
    pub async fn start(options: DaemonOptions) -> Result<Daemon, ApiError> {
        let DaemonOptions { home, cluster, pool, pool_name, weak, ice_servers } = options;
        // The nodes may have changed since; one that is known now can be tried when another is gone. Nobody waits for it.
        let described = cluster.clone();
        tokio::spawn(async move {
            if let Err(error) = described.describe().await {
                tracing::debug!(%error, "the cluster cannot be described");
            }
        });
        let links = LinkConfig { ice_servers, ..LinkConfig::default() };
        let connect = Box::new(move |me| way_to(cluster, pool, me, weak));
        Daemon::start_parts(DaemonParts { home, pool, pool_name, links, connect }).await
    }

    /// Opens a pool over any way to the others.
    pub async fn start_parts(parts: DaemonParts) -> Result<Daemon, ApiError> {
        let (calls, calls_rx) = mpsc::channel(CALLS_QUEUED_MAX);
        let (daemon, happenings) = start::start(parts, calls.clone()).await?;
        Ok(Daemon { calls, task: tokio::spawn(daemon.run(calls_rx, happenings)) })
    }

    /// Asks something, as a line on the socket would; what is answered arrives on the queue, `Ok` or `Error` last.
    pub async fn ask(&self, request: Request) -> mpsc::Receiver<ReplyBody> {
        let (replies, receiver) = mpsc::channel(caller::QUEUED_MAX);
        // A daemon that has ended drops the caller, and the queue ends without an answer.
        let _ = self.calls.send(Call { request, caller: Caller::queue(replies) }).await;
        receiver
    }

    /// Leaves the pool and waits until everything is closed. The error is why the daemon had ended before, if it had.
    pub async fn stop(self) -> Result<(), ApiError> {
        let _ = self.ask(Request::Close).await;
        self.wait().await
    }

    /// Waits until the pool is closed, by whatever side.
    pub async fn wait(mut self) -> Result<(), ApiError> {
        self.ended().await
    }

    /// The same for whoever may want to do something else with it meanwhile. Once it has answered, it is not asked again.
    pub async fn ended(&mut self) -> Result<(), ApiError> {
        (&mut self.task)
            .await
            .unwrap_or_else(|error| Err(ApiError::new(ErrorCode::Internal, format!("the daemon died: {error}"))))
    }
}

/// Something that the loop has to know.
enum Happening {
    /// For the machine.
    Input(Input),
    /// A connection has found a path.
    Path(rockpool_peer_core::ConnectionId, crate::link::Path),
    /// From the store's writer.
    Written(Written),
    /// Files were read for an offer, or could not be.
    Hashed(Box<offers::Prepared>),
    /// Own offers whose sources are no longer what was offered.
    SourcesChanged(Vec<rockpool_peer_core::EntryId>),
    /// What an earlier run left of a download was looked at.
    Audited(Box<downloads::Audited>),
    /// A download's folder is ready, or is not.
    Opened(DownloadId, Result<downloads::Opened, ApiError>),
    /// A download is complete and durable.
    Completed(DownloadId, downloads::Completion),
    /// Addresses of this device changed.
    NetworkChanged,
}
