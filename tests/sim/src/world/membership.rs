//! Who belongs to the cluster: an operator changes the list of members, and each node's reconciler, the machine that ships,
//! brings the Raft group in line with it.
//!
//! In production the list is a table. Here it stands beside the store, but whoever reads or changes it has a node begin a
//! transaction first: so both take a majority, and nobody sees a list older than the last change.

use super::*;
use rockpool_directory::reconciler::{Change, Output as Wanted, Replica};
use std::collections::BTreeSet;

/// Between two tries of an operator.
const ORDER_EVERY_US: u64 = 300_000;
/// How long a node waits for another that could know whether it was removed.
const OTHERS_WITHIN_US: u64 = 3_000_000;

impl World {
    /// Has the list of members changed, by any node, until it is.
    pub(super) fn order_membership(&mut self, change: MembershipChange) {
        if self.is_settled(change) {
            return;
        }
        let again = match change {
            MembershipChange::Add(node) => Happening::Enlist { node },
            MembershipChange::Remove(node) => Happening::Dismiss { node },
        };
        self.after(ORDER_EVERY_US, again);
        if let Some(node) = self.any_running() {
            self.begin_for(node, Asker::Order(change));
        }
    }

    /// The list can be changed now, through this node.
    pub(super) fn change_list(&mut self, node: NodeId, change: MembershipChange) -> Result<(), Failure> {
        if self.is_settled(change) {
            return Ok(());
        }
        match change {
            MembershipChange::Add(new) => drop(self.membership.members.insert(new, String::new())),
            MembershipChange::Remove(gone) => {
                self.membership.members.remove(&gone);
                self.membership.former.insert(gone);
            }
        }
        self.trace.line(self.now, node, format_args!("lists {change:?}"));
        if let MembershipChange::Remove(gone) = change
            && self.plan.mutant == Some(Mutant::RemovedAtOnce)
        {
            self.reconcile(gone, Some(Told::MembersChanged))?;
        }
        self.reconcile(node, Some(Told::MembersChanged))
    }

    /// Whether there is nothing left to change. Who was removed never comes back, however late an order to add it gets
    /// through, and nobody may remove the last member.
    fn is_settled(&self, change: MembershipChange) -> bool {
        let Membership { members, former } = &self.membership;
        match change {
            MembershipChange::Add(node) => members.contains_key(&node) || former.contains(&node),
            MembershipChange::Remove(node) => former.contains(&node) || members.keys().eq([&node]),
        }
    }

    /// Whether the Raft group is what the list says, and those that were removed have stopped.
    pub(crate) fn membership_stands(&self) -> bool {
        let stopped = |node: &NodeId| self.hosts.get(node).is_none_or(|host| host.removed);
        let members: BTreeSet<NodeId> = self.members().into_iter().collect();
        members.iter().eq(self.membership.members.keys()) && self.membership.former.iter().all(stopped)
    }

    /// Tells a node's reconciler something, and does what it wants.
    pub(super) fn reconcile(&mut self, node: NodeId, told: Option<Told>) -> Result<(), Failure> {
        let replicas = self.replicas(node);
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let (now, life) = (host.now(self.now), host.life);
        let Some(reconciler) = &mut host.reconciler else { return Ok(()) };
        if let Some(told) = told {
            reconciler.handle_input(now, Told::Replicas(replicas));
            reconciler.handle_input(now, told);
        }
        let (wanted, timeout) = (reconciler.poll_output(), reconciler.poll_timeout());
        if let Some(wake) = timeout {
            self.at(wake, Happening::Reconcile { node, life });
        }
        let Some(wanted) = wanted else { return Ok(()) };
        match wanted {
            Wanted::Look => {
                self.begin_for(node, Asker::Look);
            }
            Wanted::AskOthers => return self.ask_others(node),
            Wanted::Change(change) => {
                self.trace.line(self.now, node, format_args!("reconciles: {change:?}"));
                self.change_group(node, &change);
            }
            Wanted::Stop => {
                self.trace.line(self.now, node, format_args!("was removed and stops"));
                self.hosts.entry(node).and_modify(|host| host.removed = true);
                self.crash(node)?;
                if self.plan.fails_after_removals {
                    // Whatever the others have not made durable, they must do without it.
                    self.strike(node, Blow::Blackout, 0)?;
                }
            }
        }
        Ok(())
    }

    /// What a node knows of its groups.
    fn replicas(&self, node: NodeId) -> Vec<Replica> {
        let statuses = self.hosts.get(&node).map(Host::statuses).unwrap_or_default();
        statuses.iter().map(|status| self.replica(node, status)).collect()
    }

    fn replica(&self, node: NodeId, status: &GroupStatus) -> Replica {
        let leads = status.role == Role::Leader;
        let mut nodes: BTreeSet<NodeId> =
            [&status.voters, &status.voters_outgoing, &status.learners].into_iter().flatten().copied().collect();
        if self.plan.mutant == Some(Mutant::RemovedAtOnce) && !leads {
            nodes.remove(&node);
        }
        Replica { group: status.group, leads, nodes }
    }

    fn change_group(&mut self, node: NodeId, change: &Change) {
        let request = self.requests.next();
        self.askers.insert(request, Asker::Change);
        let input = match change {
            Change::Add { group, node, .. } => {
                Input::ChangeMembership { request, group: *group, change: MembershipChange::Add(*node) }
            }
            Change::Remove { group, node } => {
                Input::ChangeMembership { request, group: *group, change: MembershipChange::Remove(*node) }
            }
            Change::HandOver { group } => Input::TransferLeadership { request, group: *group, to: None },
        };
        self.input(node, None, Class::Log, input);
    }

    /// A node asks one of those that it can reach whether it was removed; the next time perhaps another.
    fn ask_others(&mut self, node: NodeId) -> Result<(), Failure> {
        let others = self.running().map(|host| host.id).filter(|other| *other != node);
        let others: Vec<NodeId> = others.filter(|other| self.network.connects(node, *other)).collect();
        let Some(other) = self.operator.pick(&others).copied() else {
            return self.reconcile(node, Some(Told::OthersAnswered { removed: false }));
        };
        let life = self.hosts.get(&node).map_or(0, |host| host.life);
        let question = self.begin_for(other, Asker::Other(node));
        self.questions.insert(node, question);
        self.after(OTHERS_WITHIN_US, Happening::NoAnswer { node, life, question });
        Ok(())
    }

    /// Another node says, if it can, whether this one was removed and the group does without it.
    pub(super) fn other_answers(
        &mut self,
        node: NodeId,
        question: RequestId,
        other: Option<NodeId>,
    ) -> Result<(), Failure> {
        if self.questions.get(&node) != Some(&question) {
            return Ok(());
        }
        self.questions.remove(&node);
        let heard = other.filter(|other| self.network.connects(node, *other));
        let removed = heard.is_some_and(|other| {
            let counted = self.replicas(other).iter().any(|replica| replica.nodes.contains(&node));
            self.membership.former.contains(&node) && !counted
        });
        self.reconcile(node, Some(Told::OthersAnswered { removed }))
    }

    /// Has a node begin a transaction, as everybody does who reads or changes the list.
    fn begin_for(&mut self, node: NodeId, asker: Asker) -> RequestId {
        let (request, group) = (self.requests.next(), self.plan.group());
        self.askers.insert(request, asker);
        self.input(node, None, Class::Log, Input::Begin { request, group });
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_to_add_a_node_that_comes_after_its_removal_changes_nothing() {
        let mut world = World::new(Plan::new(1, None), false);
        let (asked, node) = (NodeId(1), NodeId(9));
        world.change_list(asked, MembershipChange::Add(node)).unwrap();
        assert!(world.membership.members.contains_key(&node));
        world.change_list(asked, MembershipChange::Remove(node)).unwrap();
        world.change_list(asked, MembershipChange::Add(node)).unwrap();
        assert!(!world.membership.members.contains_key(&node));
    }
}
