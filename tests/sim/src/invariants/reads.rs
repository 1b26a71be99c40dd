//! Invariants for linearizable reads: quorum confirmation of read indexes, and the vote promises behind leases.
//!
//! A stale read needs several faults at once, but a missing confirmation or promise can be detected without any.

use super::consensus::is_majority;
use super::{CheckResult, ensure};
use crate::host::Host;
use crate::wire::{RaftMessage, RaftMessageType};
use bytes::Bytes;
use rockpool_engine::{GroupStatus, LogIndex, NodeId, ReadLease, Role, Time, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

struct ReadIndexRequest {
    asker: NodeId,
    term: u64,
    /// The highest commit index on any node when the ReadIndex request was sent.
    committed: LogIndex,
    /// When the ReadIndex request first reached the leader, as a message sequence number.
    arrived: Option<u64>,
    /// The terms that a majority of an earlier membership confirmed for this request.
    confirmed_terms: BTreeSet<u64>,
}

impl ReadIndexRequest {
    /// Returns whether a majority confirmed the leader's term after this request arrived. A requester in that term
    /// counts as confirming.
    fn is_confirmed(&self, responses: &HeartbeatResponses, leader: NodeId, term: u64, status: &GroupStatus) -> bool {
        is_majority(status, &|voter| {
            voter == leader
                || (voter, self.term) == (self.asker, term)
                || responses.get(&(leader, voter, term)).copied() > self.arrived
        })
    }
}

/// The sequence number of the last heartbeat response, by leader, follower and term.
type HeartbeatResponses = BTreeMap<(NodeId, NodeId, u64), u64>;

/// The observed read indexes and leases of one group.
#[derive(Default)]
pub(super) struct Reads {
    questions: BTreeMap<Bytes, ReadIndexRequest>,
    arrivals: u64,
    confirmed: HeartbeatResponses,
    /// The term and expiry of each node's promise not to vote for another leader.
    promises: BTreeMap<NodeId, (u64, Time)>,
    /// When each node last received a heartbeat of each term.
    heartbeats: BTreeMap<(NodeId, u64), Time>,
    /// Terms whose leader transferred leadership, which releases followers from their promises not to vote.
    handed_over: BTreeSet<u64>,
    /// Each node's read lease: the timestamp at which it serves reads directly, and the expiry in true time.
    pub(super) leases: BTreeMap<NodeId, (Role, ReadLease)>,
}

impl Reads {
    pub(super) fn record_received(&mut self, node: NodeId, now: Time, from: NodeId, raft: &RaftMessage) {
        self.arrivals += 1;
        match raft.kind() {
            RaftMessageType::Heartbeat => drop(self.heartbeats.insert((node, raft.term), now)),
            RaftMessageType::HeartbeatResponse => drop(self.confirmed.insert((node, from, raft.term), self.arrivals)),
            RaftMessageType::ReadIndexRequest => {
                if let Some(question) = self.questions.get_mut(&raft.read_index_context()) {
                    question.arrived.get_or_insert(self.arrivals);
                }
            }
            _ => {}
        }
    }

    pub(super) fn check_send(
        &mut self,
        host: &Host,
        now: Time,
        raft: &RaftMessage,
        committed: LogIndex,
    ) -> CheckResult {
        let (node, term) = (host.id, raft.term);
        match raft.kind() {
            RaftMessageType::ReadIndexRequest => {
                let question =
                    ReadIndexRequest { asker: node, term, committed, arrived: None, confirmed_terms: BTreeSet::new() };
                let before = self.questions.insert(raft.read_index_context(), question);
                ensure!(before.is_none(), "confirmed reads: {node} reuses a ReadIndex context");
            }
            RaftMessageType::ReadIndex => {
                let (index, due) =
                    (raft.index, self.questions.get(&raft.read_index_context()).map_or(0, |it| it.committed.0));
                ensure!(index >= due, "fresh reads: {node} answers read index {index}, when {due} was committed");
            }
            RaftMessageType::HeartbeatResponse if raft.promise_us > 0 => {
                let heard = self.heartbeats.get(&(node, term)).copied().unwrap_or_default();
                self.promises.insert(node, (term, heard.plus_us(host.to_true_duration_us(raft.promise_us - 1))));
            }
            RaftMessageType::HandOver => drop(self.handed_over.insert(term)),
            RaftMessageType::Campaign | RaftMessageType::Vote
                if !raft.reject && !self.handed_over.contains(&(term - 1)) =>
            {
                let (given, until) = self.promises.get(&node).copied().unwrap_or_default();
                ensure!(
                    term <= given || now >= until,
                    "promises are kept: {node} votes in term {term}, {} us early",
                    until.since_us(now)
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Records a node's lease, and checks that a leader's lease expires before a majority's promises not to vote do.
    pub(super) fn check_lease(&mut self, host: &Host, status: &GroupStatus, lease: Option<ReadLease>) -> CheckResult {
        let (node, term) = (host.id, status.term.0);
        let Some(lease) = lease else {
            self.leases.remove(&node);
            return Ok(());
        };
        let until = Time(host.to_true_duration_us(lease.until.0));
        self.leases.insert(node, (status.role, ReadLease { until, ..lease }));
        if status.role == Role::Leader && status.voters != [node] {
            let bound = |voter| voter == node || self.promises.get(&voter).is_some_and(|(_, end)| until <= *end);
            ensure!(is_majority(status, &bound), "covered leases: {node}'s outlasts what a majority has promised");
            ensure!(!self.handed_over.contains(&term), "covered leases: {node} has one after its hand-over");
        }
        Ok(())
    }

    /// Checks that no unexpired lease, even on a paused node, reads behind the newest commit.
    pub(super) fn check_leases_are_fresh(
        &self,
        hosts: &BTreeMap<NodeId, Host>,
        now: Time,
        due: Timestamp,
    ) -> CheckResult {
        for (node, (role, ReadLease { until, read_timestamp: at })) in &self.leases {
            let fresh = *at == due || *until <= now || hosts[node].machine.is_none();
            ensure!(fresh, "fresh leases: {role} {node} reads at {at}, when {due} is committed");
        }
        Ok(())
    }

    /// Returns whether a ReadIndex response has the same term as its request.
    pub(super) fn is_of_term(&self, answer: &RaftMessage) -> bool {
        self.questions.get(&answer.read_index_context()).is_some_and(|question| question.term == answer.term)
    }

    /// Keeps what a leader's old membership has confirmed. An answer to a leaving voter waits for the leader's disk, so
    /// it may go out after the next membership change.
    pub(super) fn record_status(&mut self, node: NodeId, before: &GroupStatus, after: &GroupStatus) {
        let is_unchanged = before.voters == after.voters && before.voters_outgoing == after.voters_outgoing;
        if before.role != Role::Leader || is_unchanged {
            return;
        }
        for question in self.questions.values_mut().filter(|question| question.arrived.is_some()) {
            if question.is_confirmed(&self.confirmed, node, before.term.0, before) {
                question.confirmed_terms.insert(before.term.0);
            }
        }
    }

    /// Returns whether a majority confirmed the term of a ReadIndex response.
    pub(super) fn is_leadership_confirmed(&self, leader: NodeId, status: &GroupStatus, answer: &RaftMessage) -> bool {
        self.questions.get(&answer.read_index_context()).is_some_and(|question| {
            question.confirmed_terms.contains(&answer.term)
                || question.is_confirmed(&self.confirmed, leader, answer.term, status)
        })
    }
}
