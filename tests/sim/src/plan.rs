//! What a seed decides before the run: cluster, network, disks, clients, and which faults strike when.
//!
//! Calm runs are as likely as wild ones: a bug that hides behind constant elections shows only where there are none.

mod hardships;

use crate::build::Build;
use crate::disk::Defect;
use crate::mutant::Mutant;
pub(crate) use hardships::{Blow, LONG_PAUSE_US, Moment};
use rockpool_base::{Stream, mix};
use rockpool_engine::{Config, GroupId, NodeId, NodeLimits, Start, Timing};

/// Faults strike only after the cluster had time to form.
const FIRST_FAULT_US: u64 = 1_500_000;

/// The time in which a cluster's other nodes are removed when it is to be a single one.
pub(crate) const SHRINKING_US: u64 = 1_000_000;

/// Simulated time in which faults strike, and the longest that one lasts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) safety_phase_us: u64,
    pub(crate) fault_us_max: u64,
}

impl Span {
    /// Of a run about the store, whoever its clients are.
    pub(crate) const OF_STORE: Span = Span { safety_phase_us: 12_000_000, fault_us_max: 3_000_000 };
}

/// A fault and when it strikes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Kills a node; it is started again after a while.
    Crash { node: NodeId, down_us: u64 },
    /// A node stands still.
    Pause { node: NodeId, for_us: u64 },
    /// The nodes given can't talk to the others, either way.
    Partition { side: Vec<NodeId>, for_us: u64 },
    /// Nothing gets from one node to another; the way back is free.
    Clog { from: NodeId, to: NodeId, for_us: u64 },
    /// A node speaks and hears nobody.
    Deafen { node: NodeId, for_us: u64 },
    /// A node hears and nobody hears it.
    Silence { node: NodeId, for_us: u64 },
    /// A disk takes many times as long for each write.
    SlowDisk { node: NodeId, times: u64, for_us: u64 },
    /// A disk takes no more writes: the node stops at the next one, and starts again when there is room.
    FullDisk { node: NodeId, for_us: u64 },
    /// A wall clock jumps, forwards or backwards.
    ClockJump { node: NodeId, by_us: i64 },
    /// Whoever leads is asked to hand over.
    Transfer,
    /// Versions older than this (by the leader's wall clock) are collected.
    Collect { age_us: u64 },
    /// A new node joins.
    Join { node: NodeId },
    /// A node is removed for good.
    Remove { node: NodeId },
    /// All nodes but the leader are removed within a second.
    Shrink,
    /// A node is killed and comes back as this build of the program.
    Exchange { node: NodeId, build: Build, down_us: u64 },
    /// The operator wants the cluster to run the next version, and asks until it does.
    Upgrade,
    /// The next node to come to this moment is struck.
    Ambush { moment: Moment, blow: Blow, for_us: u64 },
    /// A follower campaigns against a leader that is well, among others that have just started.
    Mutiny { node: NodeId },
    /// The leader's disk does not answer.
    HungDisk { for_us: u64 },
    /// A node is cut off until it needs a snapshot, and is made the leader when it has one.
    Straggle { node: NodeId, for_us: u64 },
    /// Reads every millisecond, and hardly a write.
    Lull { for_us: u64 },
    /// One of the next calls to a node's state store goes wrong.
    Defect { node: NodeId, defect: Defect },
}

/// Everything that a seed decides in advance.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(crate) seed: u64,
    pub(crate) nodes: u64,
    pub(crate) delay_us: (u64, u64),
    pub(crate) slow_permille: u64,
    pub(crate) loss_permille: u64,
    pub(crate) duplicate_permille: u64,
    pub(crate) sync_us: (u64, u64),
    pub(crate) apply_us: (u64, u64),
    /// The longest that a machine's thread takes to wake up. What comes meanwhile is handed in together.
    pub(crate) wake_us_max: u64,
    pub(crate) clients: u64,
    pub(crate) keys: u64,
    pub(crate) accounts: u64,
    pub(crate) think_us: u64,
    /// The longest that a transaction takes from its reads to its commit.
    pub(crate) work_us: u64,
    pub(crate) limits: NodeLimits,
    pub(crate) faults: Vec<(u64, Fault)>,
    pub(crate) safety_phase_us: u64,
    pub(crate) mutant: Option<Mutant>,
    /// The cluster is upgraded to the next build; otherwise it is never heard of.
    pub(crate) upgrades: bool,
    pub(crate) groups: Vec<GroupId>,
    pub(crate) leases: bool,
    /// The power fails whenever a removed node has stopped.
    pub(crate) fails_after_removals: bool,
    pub(crate) runs_oldest_version: bool,
    /// Starts at which a bit of the log flips.
    pub(crate) rotten_permille: u64,
    /// Messages of which a copy comes seconds later, in another term perhaps.
    pub(crate) echo_permille: u64,
    pub(crate) flip_permille: u64,
    pub(crate) queue_full_permille: u64,
    /// The safe point passes transactions that are under way.
    pub(crate) collects_ruthlessly: bool,
    /// Commits whose fate is asked for while they are still on their way.
    pub(crate) hasty_permille: u64,
    /// Transactions that start at what their replica has applied, without a begin.
    pub(crate) local_permille: u64,
}

impl Plan {
    /// The plan of a seed.
    pub fn new(seed: u64, mutant: Option<Mutant>) -> Plan {
        let mut plan = Plan::spanning(seed, mutant, Span::OF_STORE);
        // A stream of its own: what else a seed decides is the same with and without an upgrade.
        let mut draw = Stream::new(seed, "upgrade");
        plan.upgrades = draw.permille(400);
        if plan.upgrades {
            plan.faults.extend(upgrade(&mut draw, &plan));
        }
        let mut draw = Stream::new(seed, "shrink");
        if plan.nodes > 1 && draw.permille(200) {
            plan.faults.push((draw.between(FIRST_FAULT_US, plan.safety_phase_us - SHRINKING_US), Fault::Shrink));
        }
        plan.aim_faults();
        plan.add_hardships();
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    /// The plan of a seed for a run of another length.
    pub(crate) fn spanning(seed: u64, mutant: Option<Mutant>, span: Span) -> Plan {
        let mut draw = Stream::new(seed, "plan");
        let nodes = *draw.pick(&[1, 3, 3, 3, 3, 5, 5]).expect("the list is not empty");
        let bad = draw.below(4);
        let delay_max = *draw.pick(&[500, 2_000, 20_000, 60_000]).expect("the list is not empty");
        let sync_max = *draw.pick(&[100, 1_000, 10_000, 80_000]).expect("the list is not empty");
        let mut limits = NodeLimits::default();
        if draw.permille(700) {
            // A log that is cut often, so that followers need snapshots.
            limits.log_keep_entries = draw.between(1, 40);
            limits.log_keep_bytes = draw.between(1_000, 20_000) as usize;
            limits.log_lag_bytes_max = limits.log_keep_bytes / 2;
            limits.log_flush_entries = draw.between(5, 60);
            limits.snapshot_chunk_bytes = draw.between(64, 2_000) as usize;
        }
        if draw.permille(200) {
            limits.window_commits_max = draw.between(10, 200) as usize;
        }
        let mut plan = Plan {
            seed,
            nodes,
            delay_us: (50, delay_max),
            slow_permille: if bad == 0 { 0 } else { draw.below(30) },
            loss_permille: if bad == 0 { 0 } else { draw.below(40 * bad) },
            duplicate_permille: if bad == 0 { 0 } else { draw.below(40) },
            sync_us: (20, sync_max),
            apply_us: (5, *draw.pick(&[50, 500, 20_000]).expect("the list is not empty")),
            wake_us_max: *draw.pick(&[0, 50, 1_000, 5_000]).expect("the list is not empty"),
            clients: draw.between(2, 12),
            keys: draw.between(2, 12),
            accounts: draw.between(3, 15),
            think_us: *draw.pick(&[500, 5_000, 50_000]).expect("the list is not empty"),
            work_us: *draw.pick(&[1, 1_000, 100_000]).expect("the list is not empty"),
            limits,
            faults: Vec::new(),
            safety_phase_us: span.safety_phase_us,
            mutant,
            upgrades: false,
            groups: vec![Config::FIRST_GROUP],
            leases: true,
            fails_after_removals: false,
            runs_oldest_version: false,
            rotten_permille: 0,
            echo_permille: 0,
            flip_permille: 0,
            queue_full_permille: 0,
            collects_ruthlessly: false,
            hasty_permille: 0,
            local_permille: 0,
        };
        plan.faults = faults(&mut draw, &plan, bad, span.fault_us_max);
        plan
    }

    /// The group that a client works in.
    pub(crate) fn group_of(&self, client: u64) -> GroupId {
        self.groups[client as usize % self.groups.len()]
    }

    /// The first group, and in most runs the only one.
    pub(crate) fn group(&self) -> GroupId {
        Config::FIRST_GROUP
    }

    /// A node's settings.
    pub(crate) fn config(&self, node: NodeId) -> Config {
        let start = if node == NodeId(1) { Start::Bootstrap } else { Start::Join };
        let mut config = Config::new(node, start, mix(self.seed, node.0));
        config.limits = self.limits;
        config.groups.clone_from(&self.groups);
        config.timing = Timing { commit_deadline_us: 4_000_000, begin_deadline_us: 2_000_000, ..Timing::default() };
        config.timing.leases = self.leases;
        config
    }
}

fn faults(draw: &mut Stream, plan: &Plan, bad: u64, fault_us_max: u64) -> Vec<(u64, Fault)> {
    let mut found = Vec::new();
    let count = if bad == 0 { draw.below(2) } else { draw.between(bad, bad * 9) };
    let any = |draw: &mut Stream| NodeId(draw.between(1, plan.nodes));
    for _ in 0..count {
        let at = draw.between(FIRST_FAULT_US, plan.safety_phase_us);
        let length = draw.between(20_000, fault_us_max);
        let fault = match draw.below(16) {
            0..=3 => Fault::Crash { node: any(draw), down_us: length },
            4 => Fault::Pause { node: any(draw), for_us: length },
            5 | 6 => {
                let side = (1..=plan.nodes).map(NodeId).filter(|_| draw.permille(500)).collect();
                Fault::Partition { side, for_us: length }
            }
            7 => Fault::Clog { from: any(draw), to: any(draw), for_us: length },
            8 => {
                let by_us = draw.below(7_200_000_000) as i64 - 3_600_000_000;
                Fault::ClockJump { node: any(draw), by_us }
            }
            9 | 10 => Fault::Transfer,
            11 => Fault::Deafen { node: any(draw), for_us: length },
            12 => Fault::Silence { node: any(draw), for_us: length },
            13 => Fault::SlowDisk { node: any(draw), times: draw.between(5, 100), for_us: length },
            14 => Fault::FullDisk { node: any(draw), for_us: length },
            _ => Fault::Collect { age_us: draw.below(fault_us_max) },
        };
        found.push((at, fault));
    }
    // As the node's housekeeping does it, in most runs: again and again, at a fixed age.
    if draw.permille(700) {
        let (every, age_us) = (draw.between(100_000, 2_000_000), draw.below(2_000_000));
        let times = (plan.safety_phase_us - FIRST_FAULT_US) / every;
        found.extend((0..times).map(|time| (FIRST_FAULT_US + time * every, Fault::Collect { age_us })));
    }
    // Everybody at once, as a power failure does.
    if draw.permille(150) {
        let at = draw.between(FIRST_FAULT_US, plan.safety_phase_us);
        for node in 1..=plan.nodes {
            let crash = Fault::Crash { node: NodeId(node), down_us: draw.between(1_000, 500_000) };
            found.push((at + draw.below(2_000), crash));
        }
    }
    // A membership that changes under load and faults: a new node comes, one of the old ones goes, whoever leads.
    if plan.nodes > 1 && draw.permille(400) {
        let at = draw.between(FIRST_FAULT_US, plan.safety_phase_us / 2);
        found.push((at, Fault::Join { node: NodeId(plan.nodes + 1) }));
        if draw.permille(600) {
            let (gone, at) = (draw.between(1, plan.nodes), draw.between(at, plan.safety_phase_us));
            found.push((at, Fault::Remove { node: NodeId(gone) }));
            // And another one within a second: the group can lose both only one after the other.
            if draw.permille(500) {
                let other = gone % plan.nodes + 1;
                found.push((at + draw.below(1_000_000), Fault::Remove { node: NodeId(other) }));
            }
        }
    }
    found.sort_by_key(|(at, _)| *at);
    found
}

/// Nodes that become the next build one after the other, some of them back and forth, and an operator who at some time wants
/// the cluster to run the next version, whether or not all are there yet.
fn upgrade(draw: &mut Stream, plan: &Plan) -> Vec<(u64, Fault)> {
    let (begin, end) = (FIRST_FAULT_US, plan.safety_phase_us);
    let mut found = vec![(draw.between(begin, end), Fault::Upgrade)];
    for node in (1..=plan.nodes).map(NodeId) {
        let mut at = begin;
        for build in [Build::Next, Build::This, Build::Next].into_iter().take(*draw.pick(&[1, 1, 2, 3]).unwrap_or(&1)) {
            at = draw.between(at, end);
            found.push((at, Fault::Exchange { node, build, down_us: draw.between(1_000, 300_000) }));
        }
    }
    found
}
