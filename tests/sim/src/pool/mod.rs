//! The whole path in one run: devices that sign up, join a pool, talk, offer and download, through nodes that own its room,
//! on the engine that keeps who is where.
//!
//! ```text
//!   people ──acts──► device ═════════links═════════ device        Peer: log, transfer, negotiation
//!                      │ stream                       │
//!                      ▼                              ▼
//!                    process ──────line──────────► process        Room, Keeper, Watch: rosters, leases, beats
//!                      │ transactions                 │
//!                    engine node ═══Raft═══ engine node           Node: the same world as in the store's run
//! ```
//!
//! Every box is the machine that ships, driven as its driver does. A node that crashes, pauses or is cut off takes its process
//! along, so rooms are lost, taken over and found again while people talk. Devices die, lose links, go to another pool and
//! leave their old stream behind, as a second program of the same device would, or are removed from the pool.
//!
//! | file | what |
//! |---|---|
//! | `world` | events, beside those of the engine's world, on one clock |
//! | `acts`, `people` | what people do, and who they are |
//! | `device`, `links`, `files`, `disk` | a device's driver and what it stands on |
//! | `process`, `streams`, `convert` | a node's process: rooms, what keeps them, streams into them |
//! | `tables`, `database` | what is kept, and the transactions on it |
//! | `calls`, `ledgers`, `members` | devices' calls, the cluster's ordering of commits, and what members decide |
//! | `delivery`, `chronicle`, `secrecy` | what must hold of messages, of members and votes, of keys |
//! | `checks`, `verdict` | what must always hold, and what must in the end |
//! | `cheats` | a device that cheats, and its reports |
//! | `conversation`, `kept` | whispers, edits, reactions; saved messages, announcements |
//! | `mutant` | the machines, with a mistake around them |
//!
//! Left out: what is said on the wire between devices and nodes (`sqlnode/tests` does that), guests, accounts
//! that expire, and who was there while somebody was away. Nodes' wall clocks stay within a second of each other here.

mod acts;
mod calls;
mod cheats;
mod checks;
mod chronicle;
mod conversation;
mod convert;
mod database;
mod delivery;
mod device;
mod disk;
mod files;
mod kept;
mod ledgers;
mod links;
mod members;
mod mutant;
mod people;
mod process;
mod secrecy;
mod streams;
mod tables;
mod verdict;
mod world;

use crate::plan::{Fault, Plan, Span};
use crate::run::{Outcome, Settings, guard};
use crate::world::Failure;
use rockpool_engine::Time;
use world::World;

/// Simulated time in which faults strike, and how long one lasts: long enough for rooms to be taken over.
const SPAN: Span = Span { safety_phase_us: 30_000_000, fault_us_max: 8_000_000 };
/// Simulated time within which everything must settle once it is healed.
const LIVENESS_US: u64 = 150_000_000;
/// Old versions go as late as in production: nobody reads for so long.
const COLLECT_AGE_US: u64 = 30_000_000;
/// Clients that run the workloads of the SQL runs beside the pools.
const SQL_CLIENTS: u64 = 2;

/// The cluster's plan, made to fit.
fn plan(seed: u64, settings: Settings) -> Plan {
    let mut plan = Plan::spanning(seed, settings.mutant, SPAN);
    plan.clients = SQL_CLIENTS;
    plan.faults.retain(|(_, fault)| !matches!(fault, Fault::ClockJump { .. }));
    for (_, fault) in &mut plan.faults {
        if let Fault::Collect { age_us } = fault {
            *age_us = COLLECT_AGE_US;
        }
    }
    plan
}

/// Runs a seed.
pub(crate) fn run(seed: u64, settings: Settings) -> Outcome {
    let mut world = World::new(plan(seed, settings), settings.print);
    let failure = guard(|| play(&mut world));
    Outcome::new(seed, failure, &world.cluster.trace, world.transactions as usize)
}

fn play(world: &mut World) -> Result<(), Failure> {
    world.run_until(Time(SPAN.safety_phase_us), |_| false)?;
    world.heal()?;
    let deadline = world.now().plus_us(LIVENESS_US);
    world.run_until(deadline, |world| world.unsettled().is_none())?;
    if let Some(unsettled) = world.unsettled() {
        return Err(format!("{LIVENESS_US} us after everything was healed, {unsettled}"));
    }
    world.judge()?;
    crate::sql::judge(&mut world.sessions.on(&mut world.cluster))?;
    world.play_cheat()
}
