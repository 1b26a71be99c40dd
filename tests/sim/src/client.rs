//! A simulated client that runs transactions one at a time and resolves each outcome before continuing.
//!
//! ```text
//!   Idle -> Beginning -> Committing -> Idle
//!              |             |
//!              +-- lost -----+--> Unsettled -> (queries any node until resolved) -> Idle
//! ```
//!
//! A transaction that takes row locks runs its statements in `Locking`, between `Beginning` and `Committing`. One that
//! has spilled goes through `Staging` instead of `Committing`.

use crate::history::{Event, TxnOutcome};
use crate::invariants::LockClaim;
use crate::locking_txn::LockingTxn;
use crate::workload::WorkloadTxn;
use rockpool_base::Rng;
use rockpool_engine::{NodeId, RequestId, StagedCommit, Time, Timestamp, Transaction, TxnId};

/// The client's timeout for an unresponsive node. It exceeds the engine's own deadlines, so it fires only if the node
/// died.
pub(crate) const CLIENT_TIMEOUT_US: u64 = 6_000_000;

/// The state of a client's current transaction.
pub(crate) enum Phase {
    /// Think time between transactions.
    Idle,
    /// Waiting for a read timestamp.
    Beginning { request: RequestId, node: NodeId, work: WorkloadTxn, invoked: Time },
    /// Running the statements of a transaction that takes row locks. `request` is unused while the client pauses
    /// between statements.
    Locking { request: RequestId, node: NodeId, txn: Box<LockingTxn>, awaited: Awaited },
    /// Waiting for the commit's outcome.
    Committing { request: RequestId, node: NodeId, event: Event },
    /// Waiting for the reply to one request of a staged commit.
    Staging { request: RequestId, node: NodeId, event: Event, commit: Box<StagedCommit> },
    /// Querying the outcome of a commit whose reply was lost. `request` is `None` when the next query is due.
    Unsettled { request: Option<(RequestId, NodeId)>, event: Event },
}

/// The event that a transaction with row locks waits for.
pub(crate) enum Awaited {
    /// The end of the think time before the next statement or the commit.
    ThinkTime,
    /// A newer read timestamp.
    Snapshot,
    /// The list of keys that were written between the transaction's snapshot and this newer one.
    WrittenKeys(Box<Transaction>),
    /// The answer to a statement's lock call, which also confirms the earlier locks.
    Locks(LockClaim),
    /// The leader's confirmation that the row locks are still held, which ends a transaction without writes.
    Confirmation(LockClaim),
}

/// The locks of a transaction whose commit is in flight.
pub(crate) struct CommittingLocks {
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) owner: u64,
    pub(crate) claim: LockClaim,
}

pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) rng: Rng,
    pub(crate) phase: Phase,
    /// A counter of phase changes, used to ignore timeouts from earlier phases.
    pub(crate) step: u64,
    /// The last transaction, which the `RetryBlindly` mutant repeats after a lost reply.
    pub(crate) last: Option<WorkloadTxn>,
    /// Whether the client will repeat its last transaction (mutant only).
    pub(crate) again: bool,
    /// Whether the transaction started locally, without a `Begin`. Its reads are then checked only if it commits.
    pub(crate) local: bool,
    pub(crate) committing_locks: Option<CommittingLocks>,
    next_value: u64,
}

impl Client {
    pub(crate) fn new(seed: u64, id: u64) -> Client {
        Client {
            id,
            rng: Rng::new(seed, &format!("client {id}")),
            phase: Phase::Idle,
            step: 0,
            last: None,
            again: false,
            local: false,
            committing_locks: None,
            next_value: 0,
        }
    }

    /// Returns a value that is unique across all clients and calls.
    pub(crate) fn next_unique_value(&mut self) -> u64 {
        self.next_value += 1;
        self.id * 1_000_000 + self.next_value
    }

    /// Returns a new, deterministic transaction id. As in production, it begins with a recent commit timestamp.
    pub(crate) fn next_txn_id(&mut self, read_timestamp: Timestamp) -> TxnId {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&read_timestamp.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.next_unique_value().to_be_bytes());
        TxnId(bytes)
    }

    /// Returns the pending request and the node that it was sent to.
    pub(crate) fn pending_request(&self) -> Option<(RequestId, NodeId)> {
        match &self.phase {
            Phase::Idle => None,
            Phase::Beginning { request, node, .. }
            | Phase::Locking { request, node, .. }
            | Phase::Staging { request, node, .. }
            | Phase::Committing { request, node, .. } => Some((*request, *node)),
            Phase::Unsettled { request, .. } => *request,
        }
    }

    /// Returns the read timestamp of a transaction that is committing or has an unknown outcome.
    pub(crate) fn open_read_timestamp(&self) -> Option<Timestamp> {
        match &self.phase {
            Phase::Committing { event, .. } | Phase::Staging { event, .. } | Phase::Unsettled { event, .. } => {
                Some(event.read_timestamp)
            }
            Phase::Idle | Phase::Beginning { .. } | Phase::Locking { .. } => None,
        }
    }

    /// Handles the loss of a node: drops an unfinished transaction, and marks a pending commit's outcome as unknown.
    /// Returns whether the client was affected.
    pub(crate) fn handle_node_loss(&mut self, lost: NodeId) -> bool {
        if self.pending_request().is_none_or(|(_, node)| node != lost) {
            return false;
        }
        self.step += 1;
        self.phase = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle | Phase::Beginning { .. } | Phase::Locking { .. } => Phase::Idle,
            Phase::Committing { event, .. } | Phase::Staging { event, .. } | Phase::Unsettled { event, .. } => {
                Phase::Unsettled { request: None, event: Event { fate: TxnOutcome::Unknown, ..event } }
            }
        };
        true
    }
}
