//! The production driver for the engine's state machine.
//!
//! ```text
//!   callers ──requests──► Inbox ──► node thread ◄──links──► other nodes
//!      ▲                    ▲        │  │  small log writes and applies run inline
//!      └──replies, lease────│────────┘  ▼
//!                           └──── disk, apply and flush threads: large, slow or failed work
//! ```
//!
//! The *node thread* owns the state machine ([`rockpool_engine::Node`]) and the sockets to the other nodes.
//! Worker threads do slow disk I/O, and callers run on Tokio. None of them makes decisions: the state machine says what
//! to send, write, apply and answer, and the results go back into it.
//!
//! ```no_run
//! # async fn example() -> Result<(), rockpool_runtime::EngineError> {
//! use rockpool_runtime::{Engine, EngineOptions, NodeId};
//!
//! let options = EngineOptions { bootstrap: true, ..EngineOptions::new("data".into(), NodeId(1)) };
//! let engine = Engine::open(options).await?;
//! let mut transaction = engine.begin().await?;
//! transaction.put(b"key".to_vec(), b"value".to_vec()).map_err(rockpool_runtime::EngineError::Transaction)?;
//! let committed_at = engine.commit(transaction).await?;
//! engine.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! [`Engine::shutdown`] transfers leadership, waits for open requests and closes the inbox. That ends the node thread,
//! which drops the workers' queues and so ends the workers. Finally the state is flushed and the folder unlocked. A
//! failure ([`EngineStatus::failure`]) also closes the inbox, and callers receive its message.

mod aliases;
mod change_capture;
mod clock;
mod commit_history;
mod compat;
mod dry_run;
mod engine;
mod error;
mod failure;
mod folder;
mod inbox;
mod inline;
mod node_loop;
mod open;
mod options;
mod outage;
mod reserve;
mod salvage;
mod scrubber;
mod send_queue;
mod spill_files;
mod status;
#[cfg(test)]
mod tests;
mod tls;
mod transport;
mod workers;

pub use aliases::*;
pub use change_capture::{SafePointHold, WriteIndexHold};
#[doc(hidden)]
pub use clock::now as read_clocks;
pub use compat::{TransportService, preview};
pub use dry_run::repair_stores;
#[doc(hidden)]
pub use engine::WriteClass;
pub use engine::{Engine, HistoryHold, LockOwner};
pub use error::{EngineError, ErrorClass};
pub use folder::create_folder_durably;
pub use options::EngineOptions;
pub use reserve::{DiskSpace, release_reserve_if_full};
#[doc(hidden)]
pub use rockpool_engine::VERSION_8;
pub use rockpool_engine::kv::Direction;
pub use rockpool_engine::scrub::{ScrubReport, ScrubSettings, ScrubStatus};
pub use rockpool_engine::{Change, Changes, DamagedRange, Salvage, SalvageError, SalvageReport};
pub use rockpool_engine::{
    ClusterVersion, FollowerStatus, GroupId, GroupStatus, LogIndex, NodeId, NodeLimits, Refusal, RetryReason, Role,
    Savepoint, Term, Timestamp, Timing, Transaction, TransactionError, TransactionScan, UnknownVersion, VersionRange,
};
pub use rockpool_engine::{
    ListedLock, LockDenial, LockMark, LockNeed, LockStatus, LockStrength, LockWaitPolicy, LockingResult, RowLocks,
};
pub use rockpool_engine::{Preview, RangeDrop, Span, StagingLimits};
pub use rockpool_engine::{VERSION_3, VERSION_4, VERSION_6, VERSION_7};
pub use rockpool_proto::engine::v1::transport_server::TransportServer;
pub use rockpool_rocks::StateOptions;
pub use salvage::salvage;
pub use status::{EngineStatus, PeerStatus, WriteCounts};
pub use tls::TlsOptions;
pub use transport::{LINK_PROTOCOL, LinkAcceptor, TransportOptions};

/// Returns cryptographically secure random bytes from the operating system.
pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], EngineError> {
    let mut bytes = [0; N];
    let why = |error| EngineError::Stopped(format!("can't get random numbers from the system: {error}").into());
    getrandom::fill(&mut bytes).map_err(why)?;
    Ok(bytes)
}
