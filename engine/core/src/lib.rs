//! A replicated transactional key/value store, as a sans-IO state machine.
//!
//! The key space is ordered, transactions are strictly serializable, and replication uses Raft. This crate makes all
//! decisions and does no I/O: it uses no socket, thread, clock, file or source of randomness. A *driver* passes it
//! events ([`Input`]) and the time ([`Now`]), and performs the actions it requests ([`Output`]). `rockpool-runtime` is
//! the driver for real disks and connections. The simulator is one for virtual ones, and can replay a run from its seed.
//!
//! # The driver loop
//!
//! ```text
//!              ┌───────────────────────────── Node ─────────────────────────────┐
//!   requests   │ gateway: forwards, retries, answers                            │   Reply
//!   messages ──► Raft replica ── end of log in memory                           ├──► Send        (may be lost)
//!   timeouts   │ leader: validates, orders, proposes                            │   Persist ───► LogStore ──► Persisted
//!              │ snapshots, membership                                          │   Apply ─────► StateStore ─► Applied
//!              └────────────────────────────────────────────────────────────────┘   Flush ─────► StateStore ─► Flushed
//! ```
//!
//! 1. Call [`Node::start`] with a [`StateStore`](kv::StateStore) and a [`LogStore`](kv::LogStore).
//! 2. Pass inputs to [`Node::handle_input`]. Inputs passed in together share one disk write and one message per
//!    follower.
//! 3. Call [`Node::poll_output`] until it returns `None`, and perform each output without blocking the loop.
//!    Persisting and applying run on their own threads, and report back through inputs. `Persist`s are written in
//!    order; all pending ones may share a sync and be acknowledged by the last number. `Apply`s and `Flush`es run in
//!    order on one thread per group. A `Send` is dropped if its queue is full.
//! 4. Sleep until an input arrives, or until [`Node::poll_timeout`] and then pass in [`Input::Timeout`].
//!
//! An error from `handle_input`, an [`ApplyTask`] or a store means that a disk failed or lost data. The node must then
//! stop rather than risk returning wrong results.
//!
//! # Running a transaction
//!
//! [`Input::Begin`] returns a linearizable read timestamp, at or after every commit acknowledged earlier. Take a view
//! of the state store *after* that reply and create a [`Transaction`] from both. Read and write on any thread, then
//! pass [`Transaction::into_commit`] to [`Input::Commit`] on any node. The leader checks that no key in the read or
//! write set has changed since, proposes the commit, and answers once it has applied it.
//!
//! ```
//! use rockpool_engine::kv::{LogStore, StateStore};
//! use rockpool_engine::{Config, Input, Node, NodeId, Now, Output, Reply, RequestId, StartMode, Time, Transaction, TxnId};
//! use rockpool_stores::{MemoryLog, MemoryState};
//! use std::sync::Arc;
//!
//! /// Performs all of the node's pending outputs, and returns the replies to requests.
//! fn drive(node: &mut Node, state: &MemoryState, log: &mut MemoryLog, now: Now) -> Vec<Reply> {
//!     let mut replies = Vec::new();
//!     while let Some(output) = node.poll_output() {
//!         let input = match output {
//!             Output::Persist { seq, batches } => {
//!                 log.write(&batches).unwrap();
//!                 Input::Persisted { seq }
//!             }
//!             Output::Apply(task) => Input::Applied(task.run(state).unwrap()),
//!             Output::Flush { group } => {
//!                 state.flush().unwrap();
//!                 Input::Flushed { group }
//!             }
//!             Output::Reply { reply, .. } => {
//!                 replies.push(reply);
//!                 continue;
//!             }
//!             Output::Send { .. } | Output::Scrub { .. } | Output::Notice(_) => continue,
//!         };
//!         node.handle_input(now, input).unwrap();
//!     }
//!     replies
//! }
//!
//! let (state, mut log) = (MemoryState::new(), MemoryLog::new());
//! let now = Now { time: Time(0), wall_ms: 1_700_000_000_000 };
//! let config = Config::new(NodeId(1), StartMode::Bootstrap, 7);
//! let mut node = Node::start(config, Arc::new(state.clone()), &mut log, now).unwrap();
//! drive(&mut node, &state, &mut log, now);
//!
//! let group = Config::FIRST_GROUP;
//! node.handle_input(now, Input::Begin { request: RequestId(1), group }).unwrap();
//! let replies = drive(&mut node, &state, &mut log, now);
//! let [Reply::Begun { read_timestamp }] = replies[..] else { panic!("{replies:?}") };
//!
//! let mut transaction = Transaction::new(state.view().unwrap(), group, read_timestamp).unwrap();
//! assert_eq!(transaction.get(b"greeting").unwrap(), None);
//! transaction.put(b"greeting".to_vec(), b"hello".to_vec()).unwrap();
//! let commit = transaction.into_commit(TxnId([1; 16]));
//! node.handle_input(now, Input::Commit { request: RequestId(2), commit }).unwrap();
//! let replies = drive(&mut node, &state, &mut log, now);
//! assert!(matches!(replies[..], [Reply::Committed { .. }]), "{replies:?}");
//! ```
//!
//! A transaction [with spill space](Transaction::with_spill_space) may be of any size. Once it has spilled, a
//! [`StagedCommit`] commits it in many log entries.
//!
//! # Guarantees
//!
//! * An acknowledged commit is durable on a majority and visible to every later begin on any node. It takes effect
//!   exactly once, however often it is sent, because the transaction id is stored with its writes.
//! * `Conflict`, `Retry` and `Aborted` mean that the transaction did not commit and never will. After `Unknown`, use
//!   [`Input::QueryOutcome`] to resolve the outcome.
//! * Replicas that have applied the same log index have the same state ([`fingerprint`]).
//! * The durable state may lag behind the log, but never the reverse. The log is truncated only up to the last flush.
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | [`kv`] | storage interfaces |
//! | `node` | the state machine: forwarding, leader, ReadIndex, snapshots, membership, recovery |
//! | `raft` | the wrapper around raft-rs, which no other module uses |
//! | `request` | request and refusal types shared by the other modules |
//! | `state` | applying commands, MVCC, garbage collection, the history in commit order |
//! | `txn` | transactions and commit validation |
//! | `locks` | row locks, per transaction, per node and on the leader |
//! | `codec` | encoding of keys, values, log records and messages |
//! | `salvage` | offline recovery from one replica's state and log |
//! | `rare_branches` | coverage counters for rarely taken branches |
//! | `version` | compatibility between builds |

pub mod kv;
pub mod scrub;

// The in-memory stores refer to this crate by its external name, and the unit tests here compile them too.
#[cfg(test)]
extern crate self as rockpool_engine;

mod aliases;
mod codec;
mod config;
mod error;
mod input;
mod locks;
mod node;
mod output;
mod preview;
mod raft;
mod rare_branches;
mod request;
mod salvage;
mod state;
mod status;
mod txn;
mod version;

pub use aliases::*;
pub use config::{Config, NodeLimits, StagingLimits, StartMode, Timing};
pub use error::{Fatal, TransactionError};
pub use input::{Input, RequestId, StagedRequest};
pub use locks::{LockMark, LockNeed, LockStatus, LockingResult, RowLocks};
pub use node::{DiskUsage, Node, SpacePlan, SpacePolicy, StagedCommit, StagedStep, applied_position, stored_version};
pub use output::{Notice, Output, Reply, RetryReason, TrafficClass};
pub use preview::Preview;
pub use rare_branches::take_rare_branches;
pub use request::RangeDrop;
pub use request::{CommitRequest, MembershipChange, ReadSet, Refusal, Span, Timestamp, TxnId};
pub use request::{
    ListedLock, LockCall, LockDenial, LockGrant, LockOutcome, LockRequest, LockStrength, LockTicket, LockWaitPolicy,
    RequestedLock,
};
pub use rockpool_base::{Now, Time};
pub use rockpool_proto::{ClusterVersion, GroupId, LogIndex, NodeId, Term};
pub use salvage::{DamagedRange, Salvage, SalvageError, SalvageReport, SalvagedLog};
pub use state::{ApplyDone, ApplyTask, Fingerprint, MvccScan, MvccView, fingerprint};
pub use state::{Change, ChangeIndex, Changes, StateBounds};
pub use state::{CommittedKey, FoundWrites, History, WriteIndex, WritePosition, WriteQuery, WriteScan};
pub use state::{GarbageFilter, GarbageRule, GarbageStatus, Sweep, SweptRange};
pub use status::{ElectionCause, FollowerStatus, GroupStatus, ReadLease, Role, Status};
pub use txn::{Savepoint, ScratchMap, SpillFile, SpillSpace, Transaction, TransactionScan};
#[doc(hidden)]
pub use version::VERSION_8;
pub use version::{UnknownVersion, VERSION_2, VERSION_3, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VersionRange};
