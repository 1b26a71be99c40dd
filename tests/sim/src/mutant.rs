//! Mistakes made on purpose, by which the checkers are tested.
//!
//! The machine that runs here is the one that ships, so a mistake is made around it: what goes in or comes out is changed on
//! the way. Those of the disk and of clients are made where these are simulated.

use crate::run::Kind;
use prost::Message;
use rockpool_engine::kv::LogBatch;
use rockpool_engine::{
    Fatal, GroupId, Input, Node, Now, Output, ReadLease, ReadSet, Reply, RequestId, Status, Time, Timestamp, TxnId,
};
use rockpool_proto::engine::v1::{LogRecord, command};
use std::collections::{BTreeMap, VecDeque};

/// A deliberate mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mutant {
    /// The commit check does not learn what a transaction has read.
    SkipReads,
    /// A node gives out read timestamps from what it has applied, without asking the leader (no ReadIndex).
    StaleReads,
    /// Disks answer that the log is durable before it is.
    LyingDisk,
    /// A node acknowledges a commit when it begins to write the log entry, before the others have it.
    AckEarly,
    /// A client takes a lost answer for a failure and does its work again.
    RetryBlindly,
    /// A later build writes what only it can read as soon as it knows how, without waiting for the cluster's version.
    HastyRecords,
    /// A node that was removed stops at once, although the Raft group still counts on its vote.
    RemovedAtOnce,
    /// Of the holes that a chain of promotions opens, the last one is not filled.
    PromotionSkipsHole,
    /// Who passes a message on gives up at the first neighbour that is dead.
    FloodStopsAtDead,
    /// An owner goes on with a room that another node has taken over.
    TwoOwners,
    /// Rooms don't learn that a device has connected again, elsewhere or here.
    PresenceUnfenced,
    /// Devices take an entry for durable when they begin to write it.
    ToldEarly,
    /// The cluster counts a report that is sent again as another strike.
    StrikeCountedTwice,
    /// Devices don't learn that somebody is no member any more.
    FormerMemberHeard,
    /// Now and then somebody misses an event of the roster.
    RosterEventLost,
    /// Devices accept an epoch whose key a former member has, although the cluster is there to order a new one.
    FormerEpochAccepted,
    /// Each vote is counted twice.
    VoteCountedTwice,
    /// Devices show a whisper each time that it comes.
    ReplayedWhisperShown,
    /// Devices give the cluster the words of what they save.
    SavedInPlain,
}

impl Mutant {
    /// Which kind of run it is made for.
    pub(crate) fn kind(self) -> Kind {
        match self {
            Mutant::PromotionSkipsHole | Mutant::FloodStopsAtDead => Kind::Overlay,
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
            | Mutant::SavedInPlain => Kind::Pool,
        }
    }
}

/// A node's machine, with a mistake around it or none.
pub(crate) struct Machine {
    node: Node,
    mutant: Option<Mutant>,
    /// Requests to commit that no early answer was given to.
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
            self.acknowledge(batches);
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

    /// Answers the requests whose transactions are about to be written.
    fn acknowledge(&mut self, batches: &[LogBatch]) {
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
