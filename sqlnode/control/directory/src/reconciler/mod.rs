//! Reconciliation loop that makes the Raft group match the member list in the database.
//!
//! ```text
//!   Look ──► Looked(members) ──► Change ──► ChangeEnded ──► Change ... ──► [wait one period] ──► Look
//!              └─ no reply ──► AskOthers ──► OthersAnswered ──► [wait], or Stop
//! ```
//!
//! Every node polls the list. A group's leader applies these changes, one at a time:
//!
//! 1. A member that is not in the group is added.
//! 2. A node marked as removed is removed from the group. Mere absence from the list is not enough, because the list
//!    may be older than the group.
//! 3. Last, a leader that is itself marked as removed transfers leadership.
//!
//! A failed change is retried after the next poll. A removed node stops only once it is out of the group: two of three
//! nodes may be removed within a second, and if both stopped immediately the third would never regain a majority. A
//! node that was removed from the group may never be notified, and its database reads fail, so it asks the other
//! members.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rockpool_base::{Now, Time, TimerTable};
use rockpool_proto::{GroupId, NodeId};

#[doc(hidden)]
pub use crate::aliases::reconciler::*;

/// Interval between reads of the member list.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The nodes of the cluster, as the database lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Current members, with the addresses of their gRPC listeners.
    pub members: BTreeMap<NodeId, String>,
    /// Nodes that were removed from the cluster.
    pub former: BTreeSet<NodeId>,
}

/// A Raft group, as this node's replica sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub group: GroupId,
    /// True if this node is the group's leader.
    pub leads: bool,
    /// All nodes in the group, in any role.
    pub nodes: BTreeSet<NodeId>,
}

/// A change to a Raft group's membership or leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Add a node to the group.
    Add {
        group: GroupId,
        node: NodeId,
        /// The address of the node's gRPC listener.
        address: String,
    },
    /// Remove a node from the group.
    Remove { group: GroupId, node: NodeId },
    /// Transfer leadership to another node.
    HandOver { group: GroupId },
}

/// An input to the reconciler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Timeout,
    /// The member list changed: a node registered or was removed.
    MembersChanged,
    /// The current state of this node's replicas. Must be passed in before any other input.
    Replicas(Vec<Replica>),
    /// The reply to [`Output::Look`], or `None` if the database did not respond.
    Looked(Option<Membership>),
    /// The reply to [`Output::AskOthers`].
    OthersAnswered {
        /// True if a member reports that this node was removed from both the cluster and the Raft group.
        removed: bool,
    },
    /// The reply to [`Output::Change`], whether the change succeeded or failed.
    ChangeEnded,
}

/// An action that the reconciler requests from its driver. Only one is outstanding at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Read the members from the database.
    Look,
    /// Ask the other members whether this node was removed.
    AskOthers,
    /// Change a group that this node leads.
    Change(Change),
    /// This node was removed from the cluster and has nothing left to do.
    Stop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The reconciler is waiting for its poll timer or for a change to the member list.
    Idle,
    /// The driver is executing an output.
    Busy,
    Stopped,
}

/// State machine that reconciles Raft membership on one node.
#[derive(Debug)]
pub struct Reconciler {
    me: NodeId,
    phase: Phase,
    /// The member list changed while an output was being executed.
    poll_again: bool,
    replicas: Vec<Replica>,
    membership: Membership,
    /// The Raft group changes attempted since the member list was last polled. Failed ones are retried after the next
    /// poll.
    tried: BTreeSet<Change>,
    timers: TimerTable<()>,
    outputs: VecDeque<Output>,
}

impl Reconciler {
    /// Creates the reconciler of a node that has just started. Its first output reads the member list.
    pub fn new(me: NodeId) -> Self {
        let mut reconciler = Self {
            me,
            phase: Phase::Idle,
            poll_again: false,
            replicas: Vec::new(),
            membership: Membership::default(),
            tried: BTreeSet::new(),
            timers: TimerTable::default(),
            outputs: VecDeque::new(),
        };
        reconciler.emit_and_mark_busy(Output::Look);
        reconciler
    }

    pub fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::Replicas(replicas) => self.replicas = replicas,
            _ if self.phase == Phase::Stopped => {}
            Input::Timeout => {
                if self.timers.expire(now.time).is_some() {
                    self.emit_and_mark_busy(Output::Look);
                }
            }
            Input::MembersChanged if self.phase == Phase::Idle => self.emit_and_mark_busy(Output::Look),
            Input::MembersChanged => self.poll_again = true,
            Input::Looked(None) => self.emit_and_mark_busy(Output::AskOthers),
            Input::Looked(Some(membership)) => {
                if !self.leads_any_group() && !membership.members.contains_key(&self.me) {
                    // A node that was removed from the cluster keeps running while its Raft group still needs its vote.
                    return if self.is_in_group() { self.emit_and_mark_busy(Output::AskOthers) } else { self.stop() };
                }
                self.membership = membership;
                self.tried.clear();
                self.apply_next_change(now);
            }
            Input::OthersAnswered { removed: true } if !self.leads_any_group() => self.stop(),
            Input::OthersAnswered { .. } => self.go_idle(now),
            Input::ChangeEnded => self.apply_next_change(now),
        }
    }

    /// Returns the next pending output, if any.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the time at which [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Returns whether this node leads any group. A removed leader transfers leadership before it stops, so that the
    /// others need not detect its failure.
    fn leads_any_group(&self) -> bool {
        self.replicas.iter().any(|replica| replica.leads)
    }

    fn is_in_group(&self) -> bool {
        self.replicas.iter().any(|replica| replica.nodes.contains(&self.me))
    }

    fn apply_next_change(&mut self, now: Now) {
        let next = self.needed_changes().find(|change| !self.tried.contains(change));
        match next {
            Some(change) => {
                self.tried.insert(change.clone());
                self.emit_and_mark_busy(Output::Change(change));
            }
            None => self.go_idle(now),
        }
    }

    /// Returns the changes needed in the groups that this node leads, in the order to apply them.
    fn needed_changes(&self) -> impl Iterator<Item = Change> {
        let Membership { members, former } = &self.membership;
        self.replicas.iter().filter(|replica| replica.leads).flat_map(move |Replica { group, nodes, .. }| {
            let group = *group;
            let missing = members.iter().filter(|(node, _)| !nodes.contains(node));
            let gone = former.iter().filter(|node| nodes.contains(node) && **node != self.me);
            let hands_over = former.contains(&self.me).then_some(Change::HandOver { group });
            missing
                .map(move |(node, address)| Change::Add { group, node: *node, address: address.clone() })
                .chain(gone.map(move |node| Change::Remove { group, node: *node }))
                .chain(hands_over)
        })
    }

    fn emit_and_mark_busy(&mut self, output: Output) {
        self.phase = Phase::Busy;
        self.timers.stop(());
        self.outputs.push_back(output);
    }

    fn go_idle(&mut self, now: Now) {
        if std::mem::take(&mut self.poll_again) {
            return self.emit_and_mark_busy(Output::Look);
        }
        self.phase = Phase::Idle;
        self.timers.set((), now.time.after(POLL_INTERVAL));
    }

    fn stop(&mut self) {
        self.emit_and_mark_busy(Output::Stop);
        self.phase = Phase::Stopped;
    }
}
