//! One run of a seed: safety under faults, then liveness, then the history.

use crate::checker::{self, State};
use crate::mutant::Mutant;
use crate::overlay;
use crate::plan::Plan;
use crate::pool;
use crate::sql;
use crate::trace::Trace;
use crate::world::{Failure, World};
use clap::ValueEnum;
use rockpool_engine::kv::Direction;
use rockpool_engine::{GroupId, NodeId, Time};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Simulated time within which a healed cluster must agree and settle everything.
pub(crate) const LIVENESS_US: u64 = 60_000_000;

/// What a run is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// The replicated store: clients with transactions, and a history that must be serializable.
    Store,
    /// SQL sessions on that store, and the same history.
    Sql,
    /// Pools: devices that talk through rooms, whose owners keep them in that store.
    Pool,
    /// The overlay: up to 300 devices that join, leave and crash, and the packages between them.
    Overlay,
    /// The same with 500 devices, for longer.
    Crowd,
}

/// How to run a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// A deliberate mistake.
    pub mutant: Option<Mutant>,
    /// Only this kind of run. Otherwise the mutant says which, or the seed: they take turns.
    pub kind: Option<Kind>,
    /// Print each line of the trace.
    pub print: bool,
}

impl Settings {
    /// What says on the command line to run a seed like this.
    pub fn flags(&self, seed: u64) -> String {
        let kind = self.kind.and_then(|kind| kind.to_possible_value()).map(|kind| ("kind", kind));
        let mutant = self.mutant.and_then(|mutant| mutant.to_possible_value()).map(|mutant| ("mutant", mutant));
        let flags = kind.into_iter().chain(mutant).map(|(flag, value)| format!(" --{flag} {}", value.get_name()));
        format!("--seed {seed}{}", flags.collect::<String>())
    }
}

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed that replays the run.
    pub seed: u64,
    /// What went wrong, if anything did.
    pub failure: Option<String>,
    /// Hex hash of the trace.
    pub trace_hash: String,
    /// Lines in the trace.
    pub trace_lines: u64,
    /// Transactions whose fate is known.
    pub transactions: usize,
    /// How often each rare thing happened.
    pub marks: BTreeMap<&'static str, u64>,
}

impl Outcome {
    pub(crate) fn new(seed: u64, failure: Option<String>, trace: &Trace, transactions: usize) -> Outcome {
        let (trace_hash, trace_lines, mut marks) = (trace.hash(), trace.lines(), trace.marks().clone());
        // A run stays on its thread.
        marks.extend(rockpool_engine::take_rare_branches());
        Outcome { seed, failure, trace_hash, trace_lines, transactions, marks }
    }
}

/// Runs a seed. A machine that panics fails the run.
pub fn run(seed: u64, settings: Settings) -> Outcome {
    let of_seed = [Kind::Sql, Kind::Store, Kind::Pool][(seed % 3) as usize];
    match settings.kind.or(settings.mutant.map(Mutant::kind)).unwrap_or(of_seed) {
        Kind::Pool => pool::run(seed, settings),
        Kind::Overlay | Kind::Crowd => overlay::run(seed, settings),
        Kind::Sql => sql::run(seed, settings),
        Kind::Store => {
            let mut world = World::new(Plan::new(seed, settings.mutant), settings.print);
            let failure = guard(|| play(&mut world));
            Outcome::new(seed, failure, &world.trace, world.history.len())
        }
    }
}

/// What went wrong in a run, a panic included.
pub(crate) fn guard(play: impl FnOnce() -> Result<(), Failure>) -> Option<String> {
    catch_unwind(AssertUnwindSafe(|| play().err())).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        Some(format!("panicked: {}", text.unwrap_or("without words")))
    })
}

fn play(world: &mut World) -> Result<(), Failure> {
    world.run_until(Time(world.plan.safety_phase_us), |_| false)?;
    world.heal()?;
    let deadline = world.now.plus_us(LIVENESS_US);
    world.run_until(deadline, |world| {
        world.open_fates() == 0 && agrees(world) && (!world.plan.upgrades || world.upgraded())
    })?;
    if world.open_fates() > 0 {
        return Err(format!(
            "{} fates are still open {LIVENESS_US} us after everything was healed",
            world.open_fates()
        ));
    }
    must_agree(world)?;
    world.members().into_iter().try_for_each(|node| world.compare_state(node))?;
    if world.plan.upgrades && !world.upgraded() {
        return Err(format!("the cluster's version is not raised {LIVENESS_US} us after all nodes know the next one"));
    }
    world.plan.groups.iter().try_for_each(|group| judge(world, *group))
}

/// Holds a group's history against itself, and against what every member is left with.
fn judge(world: &World, group: GroupId) -> Result<(), Failure> {
    let history = world.history.iter().filter(|event| world.plan.group_of(event.client) == group);
    let expected = checker::check(history).map_err(|violation| format!("history: {}", violation.0))?;
    for node in world.members() {
        let holds = contents(world, group, node)?;
        if holds != expected {
            return Err(format!(
                "{node} holds something else than the history's outcome: {} keys, not {}",
                holds.len(),
                expected.len()
            ));
        }
    }
    Ok(())
}

/// A leader stands, the group is what the list of members says, and every member has applied what the leader has.
pub(crate) fn agrees(world: &World) -> bool {
    world.membership_stands() && world.plan.groups.iter().all(|group| agrees_in(world, *group))
}

fn agrees_in(world: &World, group: GroupId) -> bool {
    let Some((_, leader)) = world.leader_of(group) else { return false };
    leader.voters_outgoing.is_empty()
        && leader.applied == leader.last_index
        && leader.learners.is_empty()
        && world.members().iter().all(|node| {
            let status = world.hosts.get(node).and_then(|host| host.status_in(group));
            status.is_some_and(|status| status.applied == leader.applied)
        })
}

/// The same, once there was time enough.
pub(crate) fn must_agree(world: &World) -> Result<(), Failure> {
    if agrees(world) {
        return Ok(());
    }
    let standing = world.hosts.values().map(|host| {
        let statuses: Vec<String> = host.statuses().iter().map(ToString::to_string).collect();
        format!("{}: {}", host.id, if statuses.is_empty() { "down".to_owned() } else { statuses.join(", ") })
    });
    let standing = standing.collect::<Vec<_>>().join("; ");
    Err(format!("the nodes do not agree {LIVENESS_US} us after everything was healed: {standing}"))
}

fn contents(world: &World, group: GroupId, node: NodeId) -> Result<State, String> {
    let transaction = world.transaction_in(group, node, world.invariants.ledger(group).newest().last_commit)?;
    let transaction = transaction.ok_or_else(|| format!("{node}'s newest state can't be read"))?;
    transaction.scan(b"", b"\xff", Direction::Forward).collect::<Result<_, _>>().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_failed_is_told_with_all_that_makes_the_run() {
        assert_eq!(Settings::default().flags(7), "--seed 7");
        let settings = Settings { kind: Some(Kind::Sql), mutant: Some(Mutant::SkipReads), print: false };
        assert_eq!(settings.flags(7), "--seed 7 --kind sql --mutant skip-reads");
    }
}
