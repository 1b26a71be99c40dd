//! Mutants: deliberately injected bugs that test the checkers.
//!
//! The simulator runs the production state machine, so a bug is injected around it, by altering its inputs or outputs.
//! Disk and client bugs are injected where those are simulated.

use crate::run::Kind;
use prost::Message;
use rockpool_engine::kv::LogBatch;
use rockpool_engine::{
    Fatal, GroupId, Input, Node, Now, Output, ReadLease, ReadSet, Reply, RequestId, Status, Time, Timestamp, TxnId,
};
use rockpool_proto::engine::v1::{LogRecord, command};
use std::collections::{BTreeMap, VecDeque};

/// A deliberately injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mutant {
    /// Conflict detection ignores a transaction's read set.
    SkipReads,
    /// A node gives out read timestamps from what it has applied, without asking the leader (no ReadIndex).
    StaleReads,
    /// Disks report the log as durable before it is.
    LyingDisk,
    /// A node acknowledges a commit when it begins to write the log entry, before the others have it.
    AckEarly,
    /// A client treats a lost reply as a failure and repeats the transaction.
    RetryBlindly,
    /// A newer build writes its new record format without waiting for the cluster version to be raised.
    HastyRecords,
    /// A removed node stops at once, although the Raft group still needs its vote.
    RemovedAtOnce,
    /// The last seat vacated by a chain of promotions is not filled.
    PromotionSkipsHole,
    /// A device that floods a message stops at the first dead neighbour.
    FloodStopsAtDead,
    /// A node continues to run a pool's coordinator after another node has taken it over.
    TwoOwners,
    /// Coordinators do not learn that a device has reconnected, to the same pool or another.
    PresenceUnfenced,
    /// Devices treat an entry as durable as soon as they start to write it.
    ToldEarly,
    /// The cluster counts a retried report as another strike.
    StrikeCountedTwice,
    /// Devices do not learn that a member has left.
    FormerMemberHeard,
    /// Devices occasionally miss a roster event.
    RosterEventLost,
    /// Devices use a key that a former member has, although the cluster is available to order a new one.
    FormerEpochAccepted,
    /// Each vote is counted twice.
    VoteCountedTwice,
    /// Devices show a whisper every time it is received.
    ReplayedWhisperShown,
    /// Devices send saved messages to the cluster unencrypted.
    SavedInPlain,
    /// A restored cluster takes back the commit that removed a member, but leaves the member in its tables.
    RestoreReadmitsRemoved,
    /// A write to a table skips an index that is being built.
    WriteSkipsNewIndex,
    /// The keys of a dropped table are deleted before the safe point has passed the drop.
    DropBeforeSafePoint,
    /// Devices confirm a received message before it is durable.
    DeliveredEarly,
}

impl Mutant {
    /// Returns the kind of run that this mutant applies to.
    pub(crate) fn applicable_run_kind(self) -> Kind {
        match self {
            Mutant::PromotionSkipsHole | Mutant::FloodStopsAtDead => Kind::Overlay,
            Mutant::WriteSkipsNewIndex | Mutant::DropBeforeSafePoint => Kind::Sql,
            Mutant::SkipReads
            | Mutant::StaleReads
            | Mutant::LyingDisk
            | Mutant::AckEarly
            | Mutant::RetryBlindly
            | Mutant::HastyRecords
            | Mutant::RemovedAtOnce => Kind::Store,
            Mutant::TwoOwners
            | Mutant::PresenceUnfenced
            | Mutant::ToldEarly
            | Mutant::StrikeCountedTwice
            | Mutant::FormerMemberHeard
            | Mutant::RosterEventLost
            | Mutant::FormerEpochAccepted
            | Mutant::VoteCountedTwice
            | Mutant::ReplayedWhisperShown
            | Mutant::RestoreReadmitsRemoved
            | Mutant::DeliveredEarly
            | Mutant::SavedInPlain => Kind::Pool,
        }
    }
}

/// A node's state machine, wrapped to inject an optional mutant.
pub(crate) struct Machine {
    node: Node,
    mutant: Option<Mutant>,
    /// Commit requests that the `AckEarly` mutant has not acknowledged yet.
    commits: BTreeMap<TxnId, RequestId>,
    early: VecDeque<Output>,
}

impl Machine {
    pub(crate) fn new(node: Node, mutant: Option<Mutant>) -> Machine {
        Machine { node, mutant, commits: BTreeMap::new(), early: VecDeque::new() }
    }

    pub(crate) fn handle_input(&mut self, now: Now, mut input: Input) -> Result<(), Fatal> {
        if let Input::Commit { request, commit } = &mut input {
            match self.mutant {
                Some(Mutant::SkipReads) => commit.reads = ReadSet::default(),
                Some(Mutant::AckEarly) => drop(self.commits.insert(commit.txn, *request)),
                _ => {}
            }
        }
        self.node.handle_input(now, input)
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        if let Some(reply) = self.early.pop_front() {
            return Some(reply);
        }
        let output = self.node.poll_output()?;
        if let Output::Persist { batches, .. } = &output
            && self.mutant == Some(Mutant::AckEarly)
        {
            self.acknowledge_before_durable(batches);
        }
        Some(output)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.node.poll_timeout()
    }

    pub(crate) fn read_lease(&self, group: GroupId) -> Option<ReadLease> {
        self.node.read_lease(group)
    }

    pub(crate) fn status(&self) -> Status {
        self.node.status()
    }

    /// Acknowledges commits whose log entries are only about to be written.
    fn acknowledge_before_durable(&mut self, batches: &[LogBatch]) {
        let entries = batches.iter().flat_map(|batch| &batch.entries);
        let records = entries.filter_map(|entry| LogRecord::decode(entry.data.clone()).ok());
        for command in records.flat_map(|record| record.commands) {
            if let Some(command::Kind::Commit(commit)) = command.kind
                && let Ok(txn) = commit.txn[..].try_into()
                && let Some(request) = self.commits.remove(&TxnId(txn))
            {
                let reply = Reply::Committed { timestamp: Timestamp(commit.timestamp) };
                self.early.push_back(Output::Reply { request, reply });
            }
        }
    }
}
