//! The daemon that has a pool open: drives the peer core's state machine and serves the local socket.
//!
//! ```text
//!   cluster ----.                                      .----> cluster
//!   links   -----\      +--------------------+        /-----> links
//!   files   ------>---- | one task: the Peer | ------>------> files, store
//!   store   -----/      +--------------------+        \-----> callers, subscribers
//!   calls   ----/        Input        Output
//! ```
//!
//! One task owns the state machine. Every event becomes a timestamped input, and outputs are dispatched without
//! blocking to tasks (links), threads (files, store) and queues (callers). This module makes no protocol decisions:
//! which devices to link, what to request from whom, what to trust and when to time out is all in `rockpool-peer-core`.
//!
//! | file | |
//! |---|---|
//! | `event_loop`, `stepped` | the two drivers of `pool_daemon`: in production, and in a simulation |
//! | `pool_daemon` | files around `rockpool_device::pool`, which holds the state machine, the cluster and the callers |
//! | `links`, `storage`, `socket` | I/O: WebRTC connections, the disk, the local socket |
//! | `lan` | the multicast socket for discovery on the LAN |
//! | `start` | restoring entries, members, offers and downloads |
//! | `calls` | requests about files |
//! | `store_requests` | copying and erasing pools for other processes |
//! | `offers` | hashing and offering files |
//! | `source_check`, `offer_updates` | finding changed or missing files; pausing their offers, or offering new versions |
//! | `local_files` | the local paths of offered and downloaded files |
//! | `disk`, `file_jobs` | reading ranges, and the disk actions of the core's download manager |
//!
//! The cluster is a [`ClusterPort`]: in production the signalling stream, in tests an in-process relay.

mod calls;
mod disk;
mod event_loop;
mod file_jobs;
mod ice_servers;
mod lan;
mod links;
mod local_files;
mod mirror;
mod mirror_check;
mod mirror_links;
mod offer_updates;
mod offers;
mod piped_copies;
mod pool_daemon;
mod reuse;
mod socket;
mod source_check;
mod source_sweep;
mod spare_copies;
mod start;
#[doc(hidden)]
pub mod stepped;
mod storage;
mod store_requests;

use rockpool_device::pool::{Call, Caller, caller, connect_to_cluster};
use rockpool_link::LanScope;
use rockpool_peer_core::downloads::Token;
use rockpool_peer_core::{Input, Root, StoreFailure, Ticket};
use rockpool_proto::{DeviceId, PoolId};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

#[doc(hidden)]
pub use crate::aliases::daemon::*;
use crate::api::{ApiError, ErrorCode, ReplyBody, Request};
use crate::client::Cluster;
use crate::home::HomeFolder;
use crate::link::{IceServer, LinkConfig};
use crate::store::WriteOutcome;
pub use rockpool_device::pool::{ClusterConnection, ClusterPort, ClusterReply};

/// Capacity of the event loop's queue. While it is full, links are not read and workers block.
const LOOP_EVENTS_QUEUED_MAX: usize = 1024;
/// Capacity of the event loop's request queue.
const CALLS_QUEUED_MAX: usize = 64;

/// Options for starting a daemon.
pub struct DaemonOptions {
    pub home: HomeFolder,
    pub cluster: Cluster,
    /// The pool to open.
    pub pool: PoolId,
    /// The pool's display name.
    pub pool_name: String,
    /// Whether this device should avoid relaying for others; `None` decides by device type.
    pub weak: Option<bool>,
    /// STUN and TURN servers that override the cluster's, unless empty.
    pub ice_servers: Vec<IceServer>,
}

/// Daemon options with an injectable cluster connection and link configuration, for callers that do not use
/// [`Cluster`].
pub struct DaemonParts {
    pub home: HomeFolder,
    /// The pool to open.
    pub pool: PoolId,
    /// The pool's display name.
    pub pool_name: String,
    /// The WebRTC configuration. Any ICE servers in it override the cluster's.
    pub links: LinkConfig,
    /// Opens the connection to the cluster for this device. Called once the home folder is locked.
    pub connect: Box<dyn FnOnce(DeviceId) -> ClusterConnection + Send>,
}

/// Why a pool is opened.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Use,
    /// Only to deliver what was sent, before the device departs.
    Delivery,
}

/// A pool that is open in this process.
pub struct Daemon {
    calls: mpsc::Sender<Call>,
    task: JoinHandle<Result<(), ApiError>>,
}

impl Daemon {
    /// Opens a pool. Succeeds even while the cluster is unreachable.
    pub async fn start(options: DaemonOptions) -> Result<Daemon, ApiError> {
        Daemon::start_for(Purpose::Use, options).await
    }

    pub(crate) async fn start_for(purpose: Purpose, options: DaemonOptions) -> Result<Daemon, ApiError> {
        let DaemonOptions { home, cluster, pool, pool_name, weak, ice_servers } = options;
        home.check_device_key()?;
        // Refresh the node list in the background, for failover to nodes added since the last run.
        let described = cluster.clone();
        tokio::spawn(async move {
            if let Err(error) = described.describe().await {
                tracing::debug!(%error, "cannot refresh the cluster's node list");
            }
        });
        let links = LinkConfig { ice_servers, ..LinkConfig::default() };
        let connect = Box::new(move |me| connect_to_cluster(cluster, pool, me, weak));
        let lan = home.server()?.map(|server| LanScope::for_cluster(&server.addresses));
        Daemon::spawn(DaemonParts { home, pool, pool_name, links, connect }, lan, purpose).await
    }

    /// Opens a pool with a custom cluster connection, and without discovery on the LAN.
    pub async fn start_parts(parts: DaemonParts) -> Result<Daemon, ApiError> {
        Daemon::spawn(parts, None, Purpose::Use).await
    }

    async fn spawn(parts: DaemonParts, lan: Option<LanScope>, purpose: Purpose) -> Result<Daemon, ApiError> {
        let (calls, calls_rx) = mpsc::channel(CALLS_QUEUED_MAX);
        let event_loop = event_loop::EventLoop::start(parts, lan::Lan::new(lan), purpose, calls.clone()).await?;
        Ok(Daemon { calls, task: tokio::spawn(event_loop.run(calls_rx)) })
    }

    /// Sends a request as the local socket would. Returns a queue of its events, ending with `Ok` or `Error`.
    pub async fn ask(&self, request: Request) -> mpsc::Receiver<ReplyBody> {
        let (replies, receiver) = mpsc::channel(caller::QUEUED_MAX);
        // If the daemon has stopped, the caller is dropped and the queue closes without a reply.
        let _ = self.calls.send(Call { request, caller: Caller::queue(replies) }).await;
        receiver
    }

    /// Closes the pool and waits for shutdown. Returns the daemon's error if it had already failed.
    pub async fn stop(self) -> Result<(), ApiError> {
        let _ = self.ask(Request::Close).await;
        self.wait().await
    }

    /// Waits until the pool is closed for any reason.
    pub async fn wait(mut self) -> Result<(), ApiError> {
        self.ended().await
    }

    /// Like [`Daemon::wait`], but borrows the daemon. Must not be called again after it has returned.
    pub async fn ended(&mut self) -> Result<(), ApiError> {
        (&mut self.task)
            .await
            .unwrap_or_else(|error| Err(ApiError::new(ErrorCode::Internal, format!("the daemon died: {error}"))))
    }
}

/// An event for the daemon's event loop.
enum LoopEvent {
    /// An input for the state machine.
    Input(Input),
    /// ICE has selected a path for a connection.
    Path(rockpool_peer_core::ConnectionId, crate::link::Path),
    /// A result from the store's writer thread.
    WriteOutcome(WriteOutcome),
    /// Hashing the files of a new offer has finished or failed.
    Hashed(Box<offers::HashedOffer>),
    /// The files of this device's offers have been checked.
    SourcesChecked(Vec<source_check::CheckedOffer>),
    SourcesSwept(Vec<source_sweep::SweptSource>),
    CopyChanged(Root, std::sync::Arc<crate::files::Source>),
    /// A range of this content could not be read.
    ReadFailed(
        rockpool_peer_core::ReadRange,
        Option<std::sync::Arc<crate::files::Source>>,
        Ticket,
        rockpool_peer_core::ReadFailure,
    ),
    /// A downloaded range has been verified and written, or has failed.
    Written(Root, Ticket, Result<(), StoreFailure>),
    /// One of the download manager's other disk actions has finished or failed.
    JobDone(Token, Result<file_jobs::JobOutput, ApiError>),
    /// A download has moved files to the trash, as the text says.
    Trashed {
        root: Root,
        text: String,
        is_early: bool,
    },
    Query(crate::api::queries::Query, tokio::sync::oneshot::Sender<Result<crate::api::queries::Answer, ApiError>>),
    /// A command's request about the store.
    StoreRequest(crate::local_client::StoreRequest, Caller),
    /// This device's network addresses changed.
    NetworkChanged,
}
