//! Safety invariants that are checked after every simulation step.
//!
//! Most consensus bugs cause harm only if a crash hits a window of one sync and a particular election follows. So
//! instead of waiting for harm, each message, write and reply is checked against what would survive if every node
//! crashed at that moment. The checks are black-box: they see inputs, outputs, status and disks. A failure message
//! starts with the invariant's name.

mod consensus;
mod leases;
mod locks;
mod log_model;
mod reads;
mod staged_model;

use crate::history::Event;
use crate::host::Host;
use crate::wire::{RaftMessage, RaftMessageType};
use consensus::Consensus;
use leases::LeaseModel;
use locks::LockHistory;
pub(crate) use locks::{GrantedLock, LockClaim, modes_conflict};
pub(crate) use log_model::LogModel;
use reads::Reads;
use rockpool_engine::{
    Fingerprint, GroupId, GroupStatus, Input, LockOutcome, LogIndex, NodeId, Output, Reply, RequestId, Role, Term,
    Time, Timestamp, TxnId, VERSION_2,
};
use std::collections::BTreeMap;

/// The result of a check, with the violated invariant as the error.
pub(crate) type CheckResult = Result<(), String>;

macro_rules! ensure {
    ($holds:expr, $($words:tt)*) => {
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($words)*));
        }
    };
}
pub(crate) use ensure;

/// The kind of a pending client request.
enum RequestKind {
    /// A begin request, with the newest commit timestamp that any node had when the request was received.
    Begin(Timestamp),
    /// A commit or an outcome query, with the transaction's read timestamp.
    Outcome(TxnId, Timestamp),
    /// A lock call, with the newest term that had committed an entry when the call was received.
    Lock(Term),
}

#[derive(Default)]
struct Group {
    consensus: Consensus,
    reads: Reads,
    leases: LeaseModel,
    locks: LockHistory,
}

/// The observations accumulated for invariant checking.
pub(crate) struct Invariants {
    groups: BTreeMap<GroupId, Group>,
    /// Whether leases are enabled, so that a leader may answer a ReadIndex request of its own term without a quorum
    /// round.
    leases: bool,
    asked: BTreeMap<RequestId, (GroupId, RequestKind)>,
    states: BTreeMap<LogIndex, (NodeId, Fingerprint)>,
}

impl Invariants {
    pub(crate) fn new(groups: &[GroupId], leases: bool) -> Invariants {
        let groups = groups.iter().map(|group| (*group, Group::default())).collect();
        Invariants { groups, leases, asked: BTreeMap::new(), states: BTreeMap::new() }
    }

    pub(crate) fn log_model(&self, group: GroupId) -> &LogModel {
        &self.groups[&group].consensus.log_model
    }

    /// Returns the role in which a node holds a read lease, if it has one.
    pub(crate) fn lease_holder_role(&self, group: GroupId, node: NodeId) -> Option<Role> {
        self.groups[&group].reads.leases.get(&node).map(|(role, _)| *role)
    }

    fn group_checkers_mut(&mut self, group: GroupId) -> &mut Group {
        self.groups.entry(group).or_default()
    }

    /// Records that a node has started from its durable state.
    pub(crate) fn on_node_started(&mut self, host: &Host) {
        for (id, group) in &mut self.groups {
            group.consensus.on_node_started(host.id, host.log.durable(*id, Clone::clone));
        }
    }

    /// Records an input that a node is about to handle. `clock` is the time on the node's own clock.
    pub(crate) fn record_input(&mut self, node: NodeId, now: Time, clock: Time, input: &Input) {
        let (request, group, asked) = match input {
            Input::Begin { request, group } => {
                (request, group, RequestKind::Begin(self.log_model(*group).newest_state().last_commit))
            }
            Input::Commit { request, commit } if !commit.writes.is_empty() => {
                (request, &commit.group, RequestKind::Outcome(commit.txn, commit.read_timestamp))
            }
            Input::QueryOutcome { request, group, txn, read_timestamp } => {
                (request, group, RequestKind::Outcome(*txn, *read_timestamp))
            }
            Input::Lock { request, group, .. } => {
                (request, group, RequestKind::Lock(self.log_model(*group).newest_state().term))
            }
            Input::Message { from, bytes } => {
                if let Some((group, raft)) = RaftMessage::decode_from_frame(bytes)
                    && let Some(group) = self.groups.get_mut(&group)
                {
                    group.reads.record_received(node, now, *from, &raft);
                    group.leases.record_received(node, clock, *from, &raft);
                }
                return;
            }
            _ => return,
        };
        self.asked.insert(*request, (*group, asked));
    }

    /// Checks a node after it has handled a batch of inputs, before any of its outputs is executed.
    pub(crate) fn check_outputs(
        &mut self,
        hosts: &BTreeMap<NodeId, Host>,
        node: NodeId,
        now: Time,
        outputs: &[Output],
    ) -> CheckResult {
        let host = &hosts[&node];
        let statuses = host.statuses();
        for output in outputs {
            match output {
                Output::Persist { batches, .. } => {
                    batches.iter().try_for_each(|batch| {
                        self.group_checkers_mut(batch.group).consensus.check_log_write(host, batch)
                    })?;
                }
                Output::Send { to, bytes, .. } => {
                    if let Some((group, raft)) = RaftMessage::decode_from_frame(bytes)
                        && let Some(status) = statuses.iter().find(|status| status.group == group)
                    {
                        self.check_send(host, now, status, *to, &raft)?;
                    }
                }
                _ => {}
            }
        }
        for status in statuses {
            let lease = host.machine.as_ref().and_then(|machine| machine.read_lease(status.group));
            let enabled = self.leases && status.version >= Some(VERSION_2);
            ensure!(enabled || lease.is_none(), "lease lengths: {node} has a lease although leases are off");
            let Group { consensus, reads, leases, .. } = self.group_checkers_mut(status.group);
            let premature = lease.is_some() && status.role == Role::Leader && !consensus.is_established(node, &status);
            ensure!(!premature, "covered leases: {node} has one before its term or a membership change is committed");
            reads.check_lease(host, &status, lease)?;
            leases.check_status(node, host.drifted_now(now).time, &status, lease)?;
            if let Some(before) = consensus.status(node) {
                reads.record_status(node, before, &status);
            }
            consensus.check_status(hosts, node, status)?;
            reads.check_leases_are_fresh(hosts, now, consensus.log_model.newest_state().last_commit)?;
        }
        outputs.iter().try_for_each(|output| match output {
            Output::Reply { request, reply } => self.check_reply(node, *request, reply),
            _ => Ok(()),
        })
    }

    fn check_send(
        &mut self,
        host: &Host,
        now: Time,
        status: &GroupStatus,
        to: NodeId,
        raft: &RaftMessage,
    ) -> CheckResult {
        let (node, has_leases) = (host.id, self.leases);
        let Group { consensus, reads, leases, .. } = self.group_checkers_mut(status.group);
        consensus.check_send(host, to, status.group, raft)?;
        reads.check_send(host, now, raft, consensus.log_model.commit_index())?;
        leases.check_send(node, host.drifted_now(now).time, consensus.status(node).unwrap_or(status), to, raft)?;
        // A ReadIndex response without a request context only announces the commit index.
        let answers = raft.kind() == RaftMessageType::ReadIndex && !raft.read_index_context().is_empty();
        if answers && !(has_leases && reads.is_of_term(raft)) {
            let mut views = consensus.status(node).into_iter().chain([status]);
            let confirmed = views.any(|status| reads.is_leadership_confirmed(node, status, raft));
            ensure!(
                confirmed,
                "confirmed reads: {node} answers {to} without a majority's confirmation in term {}",
                raft.term
            );
        }
        Ok(())
    }

    fn check_reply(&mut self, node: NodeId, request: RequestId, reply: &Reply) -> CheckResult {
        let Some((group, asked)) = self.asked.remove(&request) else { return Ok(()) };
        let consensus = &mut self.group_checkers_mut(group).consensus;
        let term = consensus.status(node).map(|status| status.term).unwrap_or_default();
        let log_model = &mut consensus.log_model;
        match (asked, reply) {
            (RequestKind::Begin(due), Reply::Begun { read_timestamp: at }) => {
                let fresh = (due..=log_model.newest_state().last_commit).contains(at);
                ensure!(fresh, "fresh reads: {node} begins {request} at {at}, when {due} was committed");
                Ok(())
            }
            (RequestKind::Outcome(txn, _), Reply::Committed { timestamp }) => {
                log_model.check_reported_outcome(node, txn, Some(*timestamp))
            }
            (RequestKind::Outcome(txn, since), Reply::Conflict { key }) => {
                let written = log_model.first_write_after(key, since).is_some();
                ensure!(written, "true answers: {node} reports a conflict for {txn} at a key that has not changed");
                log_model.check_reported_outcome(node, txn, None)
            }
            // A node accepts lock answers only from the leader of its own term.
            (RequestKind::Lock(due), Reply::Lock { outcome: LockOutcome::Granted(_) | LockOutcome::Listed(_), .. }) => {
                ensure!(term >= due, "current grants: {node} answers {request} from term {term}, after {due} began");
                Ok(())
            }
            (RequestKind::Outcome(txn, _), Reply::Retry(_) | Reply::Aborted) => {
                log_model.check_reported_outcome(node, txn, None)
            }
            _ => Ok(()),
        }
    }

    /// Checks the final result of a staged commit, as if it were the reply to an ordinary one.
    pub(crate) fn check_staged_outcome(
        &mut self,
        node: NodeId,
        request: RequestId,
        group: GroupId,
        event: &Event,
        reply: &Reply,
    ) -> CheckResult {
        self.asked.insert(request, (group, RequestKind::Outcome(event.txn, event.read_timestamp)));
        self.check_reply(node, request, reply)
    }

    /// Checks a transaction's locks after the leader has confirmed them.
    pub(crate) fn check_confirmed_locks(&mut self, group: GroupId, claim: &LockClaim) -> CheckResult {
        let Group { consensus, locks, .. } = self.group_checkers_mut(group);
        locks.check_confirmed(&consensus.log_model, claim)
    }

    /// Compares a replica's state with another's at the same index. Returns whether there was one to compare with.
    pub(crate) fn compare_state_fingerprint(&mut self, node: NodeId, print: Fingerprint) -> Result<bool, String> {
        match self.states.get(&print.applied_index) {
            Some((other, same)) if *same != print => Err(format!(
                "equal states: {node} holds another state than {other} at the same index: {print} and {same}"
            )),
            Some((other, _)) => Ok(*other != node),
            None => {
                self.states.insert(print.applied_index, (node, print));
                Ok(false)
            }
        }
    }
}
