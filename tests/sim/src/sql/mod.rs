//! SQL sessions on the simulated store. Clients speak the PostgreSQL protocol, and the history checker verifies their
//! rows.
//!
//! ```text
//!   client ──messages──► connection        SqlSession: the production state machine, over the node's view
//!                          │ begin, commit
//!                        engine node ═══Raft═══ engine node      Node: the same world as in the other kinds of run
//! ```
//!
//! A connection belongs to one node and dies with it. Its client then does not know whether its commit took effect, and
//! queries any node until it does, as in a store run. SQL runs on the simulator's thread and takes no simulated time.
//!
//! | file | contents |
//! |---|---|
//! | `world` | the clients and their events, on the same clock as the engine's |
//! | `workload`, `effects` | the transactions, and the reads, writes and locks inferred from their results |
//! | `connection`, `requests` | a session's driver, and its requests to the engine |
//! | `schema_clients`, `schema_checks` | schema jobs and dropped tables under writes, and the audits of their table |
//! | `feed_consumer` | a copy of the tables, kept from the change feed |
//! | `isolation` | what each isolation level and row lock must guarantee |
//!
//! Not simulated: wire encoding, logins and roles (see `sqlnode/tests`), COPY, cursors, advisory locks, and sequence
//! preallocation.

mod connection;
mod effects;
mod feed_consumer;
mod isolation;
mod requests;
mod schema_checks;
mod schema_clients;
mod workload;
mod world;

use crate::plan::{Plan, Span};
use crate::run::{CONVERGENCE_TIMEOUT_US, Outcome, Settings, catch_failure, ensure_converged, has_converged};
use crate::world::Failure;
use rockpool_engine::Time;
pub(crate) use world::Sessions;
use world::World;

pub(crate) fn run(seed: u64, settings: Settings) -> Outcome {
    let mut plan = Plan::with_durations(seed, settings.mutant, Span::FOR_STORE_RUNS);
    plan.add_targeted_faults();
    let mut sessions = Sessions::new(&mut plan);
    sessions.schema = Some(schema_clients::SchemaClients::new(seed));
    // The tests of the simulator's own mutants expect particular checks to fail.
    sessions.feed = settings.mutant.is_none().then(|| feed_consumer::FeedConsumer::new(seed));
    let mut cluster = crate::world::World::new(plan, settings.print);
    let failure = catch_failure(|| run_phases(&mut sessions.with_cluster(&mut cluster)));
    Outcome::new(seed, failure, &cluster.trace, cluster.history.len())
}

fn run_phases(world: &mut World) -> Result<(), Failure> {
    world.run_until(Time(world.cluster.plan.safety_phase_us), |_| false)?;
    world.cluster.heal()?;
    run_final_checks(world)
}

/// Lets the clients of a healed cluster finish, then checks the tables against their history.
pub(crate) fn run_final_checks(world: &mut World) -> Result<(), Failure> {
    let deadline = world.cluster.now.plus_us(CONVERGENCE_TIMEOUT_US);
    world.run_until(deadline, |world| world.sessions.busy_client_count() == 0 && has_converged(world.cluster))?;
    if world.sessions.busy_client_count() > 0 {
        return Err(format!(
            "{} clients are still busy {CONVERGENCE_TIMEOUT_US} us after everything was healed",
            world.sessions.busy_client_count()
        ));
    }
    ensure_converged(world.cluster)?;
    let expected = world.sessions.isolation.check(&world.cluster.history)?;
    for node in world.cluster.members() {
        world.sessions.schema.iter().try_for_each(|schema| schema.check_node(world.cluster, node))?;
        world.sessions.feed.iter_mut().try_for_each(|feed| feed.finish(world.cluster, node))?;
        let holds = world.read_all_rows(node)?;
        if holds != expected {
            let other = holds.iter().find(|(key, value)| expected.get(*key) != Some(value));
            let missing = expected.iter().find(|(key, _)| !holds.contains_key(*key));
            let (key, value) = other.or(missing).ok_or("the states are unequal but no key differs")?;
            let (key, value) = (key.escape_ascii(), value.escape_ascii());
            return Err(format!("{node}'s tables are not the history's outcome, in {key}: {value}"));
        }
    }
    Ok(())
}
