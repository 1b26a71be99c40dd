//! Runs one seed: checks safety under faults, then liveness, then the history.

use crate::checker::{self, State};
use crate::differential;
use crate::downloads;
use crate::mutant::Mutant;
use crate::overlay;
use crate::plan::Plan;
use crate::pool;
use crate::sql;
use crate::swarm;
use crate::trace::Trace;
use crate::world::{Failure, World, WriteFollower};
use clap::ValueEnum;
use rockpool_engine::kv::Direction;
use rockpool_engine::{GroupId, NodeId, Time};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The simulated time within which a healed cluster must converge and resolve all outcomes.
pub(crate) const CONVERGENCE_TIMEOUT_US: u64 = 60_000_000;

/// The subsystem that a run simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// The replicated store: clients run transactions, and the history must be serializable.
    Store,
    /// SQL sessions on the replicated store, with the same history check.
    Sql,
    /// Pools: devices that communicate through coordinators, whose leases are in the store.
    Pool,
    /// The overlay: up to 300 devices that join, leave, crash and route packets.
    Overlay,
    /// The overlay with 500 devices, for longer.
    Crowd,
    /// The download manager: concurrent requests, crashes, disk errors, and seeders that come and go.
    Downloads,
    /// Swarms and relays: 27 devices download one offer, while some cannot link, and others cheat, stall or leave.
    Swarm,
    /// Years of a pool, with the whole daemon and real files. The program `rockpool-years` runs it.
    Years,
}

/// The options for running a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The bug to inject, if any.
    pub mutant: Option<Mutant>,
    /// The kind of run. By default the mutant determines it, or else the seed, in rotation.
    pub kind: Option<Kind>,
    /// Print each line of the trace.
    pub print: bool,
}

impl Settings {
    /// Returns the command-line flags that reproduce a run.
    pub fn flags(&self, seed: u64) -> String {
        let kind = self.kind.and_then(|kind| kind.to_possible_value()).map(|kind| ("kind", kind));
        let mutant = self.mutant.and_then(|mutant| mutant.to_possible_value()).map(|mutant| ("mutant", mutant));
        let flags = kind.into_iter().chain(mutant).map(|(flag, value)| format!(" --{flag} {}", value.get_name()));
        format!("--seed {seed}{}", flags.collect::<String>())
    }
}

/// The result of a simulation run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed that replays the run.
    pub seed: u64,
    /// The failure message, if the run failed.
    pub failure: Option<String>,
    /// Hex hash of the trace.
    pub trace_hash: String,
    /// Lines in the trace.
    pub trace_lines: u64,
    /// The number of transactions with a known outcome.
    pub transactions: usize,
    /// Coverage counters: how often each rare event occurred.
    pub marks: BTreeMap<&'static str, u64>,
}

impl Outcome {
    pub(crate) fn new(seed: u64, failure: Option<String>, trace: &Trace, transactions: usize) -> Outcome {
        let (trace_hash, trace_lines, mut marks) = (trace.hash(), trace.line_count(), trace.coverage_counts().clone());
        // The engine's counters are thread-local, and a run stays on one thread.
        marks.extend(rockpool_engine::take_rare_branches());
        Outcome { seed, failure, trace_hash, trace_lines, transactions, marks }
    }
}

/// Runs a seed. A panic in a state machine fails the run.
pub fn run(seed: u64, settings: Settings) -> Outcome {
    let of_seed = [Kind::Sql, Kind::Store, Kind::Pool][(seed % 3) as usize];
    match settings.kind.or(settings.mutant.map(Mutant::applicable_run_kind)).unwrap_or(of_seed) {
        Kind::Pool => pool::run(seed, settings),
        Kind::Overlay | Kind::Crowd => overlay::run(seed, settings),
        Kind::Downloads => downloads::run(seed, settings),
        Kind::Swarm => swarm::run(seed, settings),
        Kind::Sql => sql::run(seed, settings),
        Kind::Years => panic!("years of a pool need files, so they have a program of their own"),
        Kind::Store => {
            let mut world = World::new(Plan::new(seed, settings.mutant), settings.print);
            let failure = catch_failure(|| run_phases(&mut world));
            Outcome::new(seed, failure, &world.trace, world.history.len())
        }
    }
}

/// Runs `play` and returns its failure, converting a panic to one.
pub(crate) fn catch_failure(play: impl FnOnce() -> Result<(), Failure>) -> Option<String> {
    catch_unwind(AssertUnwindSafe(|| play().err())).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        Some(format!("panicked: {}", text.unwrap_or("no message")))
    })
}

fn run_phases(world: &mut World) -> Result<(), Failure> {
    differential::run(world.plan.seed, &mut world.trace)?;
    // The tests of the simulator's own mutants expect particular checks to fail.
    world.follower = world.plan.mutant.is_none().then(|| WriteFollower::new(world.plan.seed));
    world.run_until(Time(world.plan.safety_phase_us), |_| false)?;
    world.heal()?;
    let deadline = world.now.plus_us(CONVERGENCE_TIMEOUT_US);
    world.run_until(deadline, |world| {
        world.unfinished_client_count() == 0
            && has_converged(world)
            && (!world.plan.upgrades || world.is_upgrade_active())
    })?;
    if world.unfinished_client_count() > 0 {
        return Err(format!(
            "{} transactions are unfinished or have an unknown outcome {CONVERGENCE_TIMEOUT_US} us after everything was healed",
            world.unfinished_client_count()
        ));
    }
    ensure_converged(world)?;
    world.members().into_iter().try_for_each(|node| world.compare_state(node))?;
    if world.plan.upgrades && !world.is_upgrade_active() {
        return Err(format!(
            "the cluster's version is not raised {CONVERGENCE_TIMEOUT_US} us after all nodes know the next one"
        ));
    }
    world.plan.groups.iter().try_for_each(|group| run_final_checks(world, *group))?;
    world.plan.groups.clone().into_iter().try_for_each(|group| world.check_staged_data_is_gone(group))?;
    world.check_follower_catches_up()?;
    if world.plan.locking_clients > 0 {
        world.plan.groups.clone().into_iter().try_for_each(|group| world.check_locks_are_released(group))?;
    }
    Ok(())
}

/// Checks a group's history for serializability, and every member's final state against it.
fn run_final_checks(world: &World, group: GroupId) -> Result<(), Failure> {
    let history = world.history.iter().filter(|event| world.plan.group_of_client(event.client) == group);
    let expected = checker::check(history).map_err(|violation| format!("history: {}", violation.0))?;
    for node in world.members() {
        let holds = read_node_state(world, group, node)?;
        if holds != expected {
            return Err(format!(
                "{node} differs from the history's final state: {} keys, not {}",
                holds.len(),
                expected.len()
            ));
        }
    }
    Ok(())
}

/// Returns whether the cluster has converged: each group has a leader and the listed members, all fully caught up.
pub(crate) fn has_converged(world: &World) -> bool {
    world.membership_converged() && world.plan.groups.iter().all(|group| group_has_converged(world, *group))
}

fn group_has_converged(world: &World, group: GroupId) -> bool {
    let Some((_, leader)) = world.leader_of(group) else { return false };
    leader.voters_outgoing.is_empty()
        && leader.applied == leader.last_index
        && (leader.learners.is_empty() || leader.voters.len() >= rockpool_proto::limits::VOTERS_MAX)
        && world.members().iter().all(|node| {
            let status = world.hosts.get(node).and_then(|host| host.status_in(group));
            status.is_some_and(|status| status.applied == leader.applied)
        })
}

/// Fails with every node's status unless the cluster has converged.
pub(crate) fn ensure_converged(world: &World) -> Result<(), Failure> {
    if has_converged(world) {
        return Ok(());
    }
    let standing = world.hosts.values().map(|host| {
        let statuses: Vec<String> = host.statuses().iter().map(ToString::to_string).collect();
        format!("{}: {}", host.id, if statuses.is_empty() { "down".to_owned() } else { statuses.join(", ") })
    });
    let standing = standing.collect::<Vec<_>>().join("; ");
    Err(format!("the nodes do not agree {CONVERGENCE_TIMEOUT_US} us after everything was healed: {standing}"))
}

fn read_node_state(world: &World, group: GroupId, node: NodeId) -> Result<State, String> {
    let transaction =
        world.begin_transaction_in_group(group, node, world.invariants.log_model(group).newest_state().last_commit)?;
    let transaction = transaction.ok_or_else(|| format!("{node}'s newest state can't be read"))?;
    transaction.scan(b"", b"\xff", Direction::Forward).collect::<Result<_, _>>().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reproduction_flags_include_kind_and_mutant() {
        assert_eq!(Settings::default().flags(7), "--seed 7");
        let settings = Settings { kind: Some(Kind::Sql), mutant: Some(Mutant::SkipReads), print: false };
        assert_eq!(settings.flags(7), "--seed 7 --kind sql --mutant skip-reads");
    }
}
