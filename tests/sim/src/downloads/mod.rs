//! Download runs: one device's download manager and real peers, on a model disk that fails and loses unsynced writes.
//!
//! ```text
//!   world     the event loop, the user's requests and the faults
//!   driver    the download manager's driver
//!   network   three peers with their links; device 0 downloads and the others seed
//!   conditions  the network's rates and faults, which swarm runs vary
//!   disk      the downloader's files and records
//!   checks    the invariants
//!   content   the offered files
//! ```
//!
//! A run first injects faults and checks only safety. Then everything is healed: every request must be answered, every
//! interrupted download must finish after a restart, and all content that is still offered must be downloadable.

mod checks;
pub(crate) mod conditions;
pub(crate) mod content;
mod disk;
mod driver;
pub(crate) mod network;
mod world;

use self::world::World;
use crate::run::{CONVERGENCE_TIMEOUT_US, Outcome, Settings, catch_failure};
use crate::world::Failure;

/// The simulated duration of the phase with faults.
const FAULT_PHASE_US: u64 = 40_000_000;
/// The time within which healed devices have each other's log entries.
const SYNC_US: u64 = 15_000_000;

/// Runs one seed. Each answered request counts as a transaction.
pub(crate) fn run(seed: u64, settings: Settings) -> Outcome {
    let mut world = World::new(seed, FAULT_PHASE_US, settings.print);
    let failure = catch_failure(|| play(&mut world));
    Outcome::new(seed, failure, &world.env.trace, world.env.answered)
}

fn play(world: &mut World) -> Result<(), Failure> {
    world.run_for(FAULT_PHASE_US, |_| false)?;
    world.heal();
    // Let withdrawals reach the downloader, so that it knows which content is still offered.
    world.run_for(SYNC_US, |_| false)?;
    settle(world, "healing")?;

    let interrupted = world.restart_downloader();
    settle(world, "the last restart")?;
    interrupted.into_iter().try_for_each(|root| world.check_finished(root))?;

    let offered = world.get_everything();
    settle(world, "the last requests")?;
    offered.into_iter().try_for_each(|root| world.check_finished(root))?;
    world.check_listing()?;
    checks::check_all_ended(&world.env.disk)
}

/// Runs until every request is answered and nothing is being downloaded or written.
fn settle(world: &mut World, since: &str) -> Result<(), Failure> {
    world.run_for(CONVERGENCE_TIMEOUT_US, World::is_quiet)?;
    match world.is_quiet() {
        true => Ok(()),
        false => {
            Err(format!("{CONVERGENCE_TIMEOUT_US} us after {since}, there is still work: {}", world.describe_work()))
        }
    }
}
