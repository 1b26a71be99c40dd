//! Brings the Raft group in line with the members that the database lists.
//!
//! ```text
//!   Look ──► Looked(members) ──► Change ──► ChangeEnded ──► Change ... ──► [rest for a period] ──► Look
//!              └─ no answer ──► AskOthers ──► OthersAnswered ──► [rest], or Stop
//! ```
//!
//! Every node looks; those that lead a group change it, one change at a time:
//!
//! 1. A member that is not in the group is added.
//! 2. A node that was removed from the members is removed from the group. Being absent from the list is not enough: a list
//!    may be older than the group.
//! 3. A leader that was removed itself hands the group over, last of all.
//!
//! A change that fails is tried again after the next look. A node that is no member any more stops once it is out of the
//! group, and not before: of three nodes two may be removed within a second, and if both stopped at once, the third would
//! never have a majority again. Who was taken out of the group may never hear of it, and gets no answers from the database,
//! so it asks the others.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rockpool_base::{Now, Time, TimerTable};
use rockpool_proto::{GroupId, NodeId};

/// Between two looks at the members.
pub const PERIOD: Duration = Duration::from_secs(1);

/// The nodes of the cluster, as the database lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Those that belong to it, with the addresses of their gRPC listeners.
    pub members: BTreeMap<NodeId, String>,
    /// Those that were removed.
    pub former: BTreeSet<NodeId>,
}

/// A Raft group, as this node's replica sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The Raft group that the replica belongs to.
    pub group: GroupId,
    /// Whether this node leads it.
    pub leads: bool,
    /// All nodes in it, whatever their part.
    pub nodes: BTreeSet<NodeId>,
}

/// A change of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A node comes in.
    Add {
        /// The group that gains a replica.
        group: GroupId,
        /// The node to add.
        node: NodeId,
        /// Where it listens.
        address: String,
    },
    /// A node goes.
    Remove {
        /// Out of this group.
        group: GroupId,
        /// The node to remove.
        node: NodeId,
    },
    /// Another node is to lead.
    HandOver {
        /// The group that needs a new leader.
        group: GroupId,
    },
}

/// What the reconciler is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Time has passed.
    Timeout,
    /// The members have changed: somebody announced itself or was removed.
    MembersChanged,
    /// This node's replicas as they are now. To be handed in before any other input.
    Replicas(Vec<Replica>),
    /// The answer to [`Output::Look`]; none when the database gave none.
    Looked(Option<Membership>),
    /// The answer to [`Output::AskOthers`].
    OthersAnswered {
        /// Whether a member says that this node was removed, and that the group does without it.
        removed: bool,
    },
    /// The answer to [`Output::Change`], whether it worked or not.
    ChangeEnded,
}

/// What the reconciler wants done. One thing at a time: the next comes after the answer.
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
    /// Until the timer, or until the members change.
    Resting,
    /// An output is being carried out.
    Busy,
    Stopped,
}

/// The reconciler of one node.
#[derive(Debug)]
pub struct Reconciler {
    me: NodeId,
    phase: Phase,
    /// The members changed while something was being carried out.
    look_again: bool,
    replicas: Vec<Replica>,
    membership: Membership,
    /// Changes since the last look. Those that failed are left for the next one.
    tried: BTreeSet<Change>,
    timers: TimerTable<()>,
    outputs: VecDeque<Output>,
}

impl Reconciler {
    /// The reconciler of a node that has just come up. It looks at once.
    pub fn new(me: NodeId) -> Self {
        let mut reconciler = Self {
            me,
            phase: Phase::Resting,
            look_again: false,
            replicas: Vec::new(),
            membership: Membership::default(),
            tried: BTreeSet::new(),
            timers: TimerTable::default(),
            outputs: VecDeque::new(),
        };
        reconciler.start(Output::Look);
        reconciler
    }

    /// Takes an input.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::Replicas(replicas) => self.replicas = replicas,
            _ if self.phase == Phase::Stopped => {}
            Input::Timeout => {
                if self.timers.expire(now.time).is_some() {
                    self.start(Output::Look);
                }
            }
            Input::MembersChanged if self.phase == Phase::Resting => self.start(Output::Look),
            Input::MembersChanged => self.look_again = true,
            Input::Looked(None) => self.start(Output::AskOthers),
            Input::Looked(Some(membership)) => {
                if !self.leads() && !membership.members.contains_key(&self.me) {
                    // While the group counts on this node's vote, it votes.
                    return if self.is_in_group() { self.start(Output::AskOthers) } else { self.stop() };
                }
                self.membership = membership;
                self.tried.clear();
                self.change_or_rest(now);
            }
            Input::OthersAnswered { removed: true } if !self.leads() => self.stop(),
            Input::OthersAnswered { .. } => self.rest(now),
            Input::ChangeEnded => self.change_or_rest(now),
        }
    }

    /// The next thing to do, until there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// A leader that was removed hands over before it stops, or the others would have to find out that it is gone.
    fn leads(&self) -> bool {
        self.replicas.iter().any(|replica| replica.leads)
    }

    fn is_in_group(&self) -> bool {
        self.replicas.iter().any(|replica| replica.nodes.contains(&self.me))
    }

    fn change_or_rest(&mut self, now: Now) {
        let next = self.changes().find(|change| !self.tried.contains(change));
        match next {
            Some(change) => {
                self.tried.insert(change.clone());
                self.start(Output::Change(change));
            }
            None => self.rest(now),
        }
    }

    /// What is to change in the groups that this node leads, in this order.
    fn changes(&self) -> impl Iterator<Item = Change> {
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

    fn start(&mut self, output: Output) {
        self.phase = Phase::Busy;
        self.timers.stop(());
        self.outputs.push_back(output);
    }

    fn rest(&mut self, now: Now) {
        if std::mem::take(&mut self.look_again) {
            return self.start(Output::Look);
        }
        self.phase = Phase::Resting;
        self.timers.set((), now.time.after(PERIOD));
    }

    fn stop(&mut self) {
        self.start(Output::Stop);
        self.phase = Phase::Stopped;
    }
}
