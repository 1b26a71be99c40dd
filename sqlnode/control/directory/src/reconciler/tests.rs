//! Unit tests of a single reconciler, and a randomized simulation of a cluster of them.

use rockpool_base::Rng;

use super::*;

const GROUP: GroupId = GroupId(1);

fn nodes<const N: usize>(ids: [u64; N]) -> BTreeSet<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

fn address(node: NodeId) -> String {
    format!("host{}:7400", node.0)
}

fn membership<const M: usize, const F: usize>(members: [u64; M], former: [u64; F]) -> Membership {
    let members = members.map(|id| (NodeId(id), address(NodeId(id)))).into();
    Membership { members, former: nodes(former) }
}

fn replicas<const N: usize>(leads: bool, ids: [u64; N]) -> Input {
    Input::Replicas(vec![Replica { group: GROUP, leads, nodes: nodes(ids) }])
}

/// Feeds an input to the reconciler and returns its next output.
fn step(reconciler: &mut Reconciler, now: Now, input: Input) -> Option<Output> {
    reconciler.handle_input(now, input);
    let output = reconciler.poll_output();
    assert_eq!(reconciler.poll_output(), None, "only one output may be outstanding");
    output
}

fn add_node_output(id: u64) -> Option<Output> {
    Some(Output::Change(Change::Add { group: GROUP, node: NodeId(id), address: address(NodeId(id)) }))
}

fn remove_node_output(id: u64) -> Option<Output> {
    Some(Output::Change(Change::Remove { group: GROUP, node: NodeId(id) }))
}

#[test]
fn leader_adds_missing_members_and_removes_former_ones() {
    let now = Now::default();
    let mut reconciler = Reconciler::new(NodeId(1));
    assert_eq!(reconciler.poll_output(), Some(Output::Look));
    reconciler.handle_input(now, replicas(true, [1, 2, 5, 9]));
    let looked = Input::Looked(Some(membership([1, 3, 4], [2, 7])));
    assert_eq!(step(&mut reconciler, now, looked.clone()), add_node_output(3));
    reconciler.handle_input(now, replicas(true, [1, 2, 3, 5, 9]));
    assert_eq!(step(&mut reconciler, now, Input::ChangeEnded), add_node_output(4));
    // Adding node 4 failed. Other changes proceed, and the failed one waits for the next poll.
    assert_eq!(step(&mut reconciler, now, Input::ChangeEnded), remove_node_output(2));
    assert_eq!(
        step(&mut reconciler, now, Input::ChangeEnded),
        None,
        "nodes 5 and 9 are unlisted but not marked as removed"
    );
    let due = reconciler.poll_timeout().expect("the next poll is scheduled");
    assert_eq!(due, now.time.after(POLL_INTERVAL));
    let later = Now { time: due, ..now };
    assert_eq!(step(&mut reconciler, later, Input::Timeout), Some(Output::Look));
    assert_eq!(step(&mut reconciler, later, looked), add_node_output(4));
    // The node has lost leadership in the meantime.
    reconciler.handle_input(later, replicas(false, [1, 2, 3, 5, 9]));
    assert_eq!(step(&mut reconciler, later, Input::ChangeEnded), None);
}

#[test]
fn removed_leader_transfers_leadership_then_stops() {
    let now = Now::default();
    let mut reconciler = Reconciler::new(NodeId(1));
    assert_eq!(reconciler.poll_output(), Some(Output::Look));
    reconciler.handle_input(now, replicas(true, [1, 2, 3]));
    let looked = Input::Looked(Some(membership([2], [1, 3])));
    assert_eq!(step(&mut reconciler, now, looked.clone()), remove_node_output(3));
    let hand_over = Some(Output::Change(Change::HandOver { group: GROUP }));
    assert_eq!(step(&mut reconciler, now, Input::ChangeEnded), hand_over);
    reconciler.handle_input(now, replicas(false, [1, 2]));
    assert_eq!(step(&mut reconciler, now, Input::ChangeEnded), None);
    assert_eq!(step(&mut reconciler, now, Input::MembersChanged), Some(Output::Look));
    // The group still needs the removed node's vote.
    assert_eq!(step(&mut reconciler, now, looked.clone()), Some(Output::AskOthers));
    assert_eq!(step(&mut reconciler, now, Input::OthersAnswered { removed: false }), None);
    assert_eq!(step(&mut reconciler, now, Input::MembersChanged), Some(Output::Look));
    reconciler.handle_input(now, replicas(false, [2]));
    assert_eq!(step(&mut reconciler, now, looked), Some(Output::Stop));
    assert_eq!(step(&mut reconciler, now, Input::MembersChanged), None);
    assert_eq!(reconciler.poll_timeout(), None);
}

#[test]
fn asks_other_nodes_about_removal_when_the_database_read_fails() {
    let now = Now::default();
    let mut reconciler = Reconciler::new(NodeId(3));
    assert_eq!(reconciler.poll_output(), Some(Output::Look));
    assert_eq!(step(&mut reconciler, now, Input::Looked(None)), Some(Output::AskOthers));
    assert_eq!(step(&mut reconciler, now, Input::MembersChanged), None, "a request to the other nodes is outstanding");
    let again = step(&mut reconciler, now, Input::OthersAnswered { removed: false });
    assert_eq!(again, Some(Output::Look), "a change during the request triggers an immediate poll");
    assert_eq!(step(&mut reconciler, now, Input::Looked(None)), Some(Output::AskOthers));
    assert_eq!(step(&mut reconciler, now, Input::OthersAnswered { removed: true }), Some(Output::Stop));
}

/// A simulated cluster in which nodes join, are removed and lose leadership, and requests fail.
struct SimulatedCluster {
    rng: Rng,
    now: Now,
    listed: Membership,
    group: BTreeSet<NodeId>,
    leader: NodeId,
    running: BTreeMap<NodeId, Reconciler>,
    /// The outstanding output of each node.
    outstanding: BTreeMap<NodeId, Output>,
    /// Enables random failures of changes, reads and elections.
    inject_faults: bool,
}

impl SimulatedCluster {
    fn new(seed: u64) -> Self {
        let first = NodeId(1);
        let mut world = Self {
            rng: Rng::new(seed, "members"),
            now: Now::default(),
            listed: Membership::default(),
            group: BTreeSet::from([first]),
            leader: first,
            running: BTreeMap::new(),
            outstanding: BTreeMap::new(),
            inject_faults: true,
        };
        world.add_node(first);
        world
    }

    fn add_node(&mut self, node: NodeId) {
        self.listed.members.insert(node, address(node));
        self.running.insert(node, Reconciler::new(node));
    }

    /// Returns whether the node is in the group and a majority of the group is running.
    fn has_majority(&self, node: NodeId) -> bool {
        let alive = self.group.iter().filter(|node| self.running.contains_key(node)).count();
        self.group.contains(&node) && 2 * alive > self.group.len()
    }

    fn elect_leader(&mut self) {
        let able: Vec<NodeId> = self.group.iter().copied().filter(|node| self.running.contains_key(node)).collect();
        self.leader = *self.rng.pick(&able).expect("a node in the group is running");
    }

    fn deliver_input(&mut self, node: NodeId, input: Input) {
        let replica = Replica { group: GROUP, leads: self.leader == node, nodes: self.group.clone() };
        let Some(reconciler) = self.running.get_mut(&node) else { return };
        reconciler.handle_input(self.now, Input::Replicas(vec![replica]));
        reconciler.handle_input(self.now, input);
    }

    fn collect_outputs(&mut self) {
        for (node, reconciler) in &mut self.running {
            while let Some(output) = reconciler.poll_output() {
                assert!(output != Output::Stop || self.leader != *node, "a leader hands over first");
                let busy = self.outstanding.insert(*node, output);
                assert_eq!(busy, None, "only one output may be outstanding");
            }
        }
    }

    /// Executes a node's outstanding output, if any.
    fn execute_pending_output(&mut self, node: NodeId) {
        let Some(request) = self.outstanding.remove(&node) else { return };
        let works = !self.inject_faults || self.rng.below(3) > 0;
        let answer = match request {
            Output::Look => Input::Looked((works && self.has_majority(node)).then(|| self.listed.clone())),
            Output::AskOthers => {
                let removed = self.listed.former.contains(&node) && !self.group.contains(&node);
                Input::OthersAnswered { removed: works && removed }
            }
            Output::Change(change) => {
                if works && self.leader == node && self.has_majority(node) {
                    self.apply_change(node, change);
                }
                Input::ChangeEnded
            }
            Output::Stop => {
                assert!(self.listed.former.contains(&node), "{node} was not removed");
                self.running.remove(&node);
                return;
            }
        };
        self.deliver_input(node, answer);
    }

    fn apply_change(&mut self, by: NodeId, change: Change) {
        match change {
            // A node that is not running cannot catch up, and never becomes a voter.
            Change::Add { node, .. } if !self.running.contains_key(&node) => {}
            Change::Add { node, .. } => {
                self.group.insert(node);
            }
            Change::Remove { node, .. } => {
                assert_ne!(node, by, "a leader does not remove itself");
                assert!(self.listed.former.contains(&node), "{node} was not removed from the members");
                self.group.remove(&node);
            }
            Change::HandOver { .. } => self.elect_leader(),
        }
    }

    fn advance_to_next_timeout(&mut self) {
        let due = self.running.values().filter_map(Reconciler::poll_timeout).min();
        self.now.time = due.unwrap_or_default().max(self.now.time);
        for node in self.running.keys().copied().collect::<Vec<_>>() {
            self.deliver_input(node, Input::Timeout);
        }
    }
}

#[test]
fn raft_group_converges_to_the_member_list_under_random_faults() {
    for seed in 0..300 {
        let mut world = SimulatedCluster::new(seed);
        let mut last = 1;
        for _ in 0..250 {
            match world.rng.below(20) {
                0 if last < 9 => {
                    last += 1;
                    world.add_node(NodeId(last));
                }
                // The real service refuses to remove the last member, or one that is needed for a majority.
                1 if world.listed.members.len() > 2 && world.group.len() > 2 => {
                    let members: Vec<NodeId> = world.listed.members.keys().copied().collect();
                    let node = *world.rng.pick(&members).expect("the member list is not empty");
                    world.listed.members.remove(&node);
                    world.listed.former.insert(node);
                }
                2 => world.elect_leader(),
                3 => {
                    let node = NodeId(world.rng.between(1, last));
                    world.deliver_input(node, Input::MembersChanged);
                }
                4..=6 => world.advance_to_next_timeout(),
                _ => {
                    let node = NodeId(world.rng.between(1, last));
                    world.execute_pending_output(node);
                }
            }
            world.collect_outputs();
        }
        world.inject_faults = false;
        for _ in 0..12 {
            for _ in 0..12 {
                for node in 1..=last {
                    world.execute_pending_output(NodeId(node));
                    world.collect_outputs();
                }
            }
            world.advance_to_next_timeout();
            world.collect_outputs();
        }
        let members: BTreeSet<NodeId> = world.listed.members.keys().copied().collect();
        assert_eq!(world.group, members, "seed {seed}");
        assert_eq!(
            world.running.keys().copied().collect::<BTreeSet<_>>(),
            members,
            "seed {seed}: removed nodes have stopped"
        );
    }
}
