//! End-to-end pool simulation: devices sign up, join, chat and transfer files, through coordinators on nodes that store
//! presence in the engine.
//!
//! ```text
//!   users ─actions──► device ═════════links═════════ device        Peer: log, transfer, negotiation
//!                      │ stream                       │
//!                      ▼                              ▼
//!                    process ──────line──────────► process        coordinators: rosters, leases, heartbeats
//!                      │ transactions                 │
//!                    engine node ═══Raft═══ engine node           Node: the same world as in a store run
//! ```
//!
//! Every box is a production state machine, driven as in production. A node's crash, pause or partition also affects
//! its process, so coordinators fail over while users chat. Devices crash, lose links, are removed, or move to another
//! pool while their old stream stays open, as with a second process on the same device.
//!
//! | file | contents |
//! |---|---|
//! | `world` | the pool's events, on the same clock as the engine's |
//! | `workload`, `people` | user actions and identities |
//! | `device`, `links`, `files`, `disk` | a device's driver and its simulated I/O |
//! | `process`, `streams`, `convert` | a node's process: coordinators, their leases, and device streams |
//! | `tables`, `database` | the control plane's rows and transactions |
//! | `calls`, `ledgers`, `members` | device RPCs, ordering of commits, membership actions |
//! | `restores` | restores from a backup, after which devices return the lost commits |
//! | `delivery`, `ledger_model`, `secrecy` | checks on messages, on members and votes, and on keys |
//! | `marks` | delivery marks and read marks |
//! | `checks`, `final_checks` | safety invariants, and final checks |
//! | `misbehaviour` | a malicious device and the reports against it |
//! | `rollback` | a device whose store is restored from an old copy |
//! | `conversation`, `stored` | whispers, edits, reactions; saved messages, announcements |
//! | `mailbox` | entries that the cluster holds, and devices that are never online together |
//! | `detours` | present devices that cannot link |
//! | `mutant` | wrappers that inject bugs |
//!
//! Not simulated: the wire protocol between devices and nodes (`sqlnode/tests` covers it), guests, expiring accounts,
//! and tracking of who was present during a device's absence. Nodes' wall clocks stay within a second of each other.

mod calls;
mod checks;
mod conversation;
mod convert;
mod database;
mod delivery;
mod detours;
mod device;
mod disk;
mod files;
mod final_checks;
mod ledger_model;
mod ledgers;
mod links;
mod mailbox;
mod marks;
mod members;
mod misbehaviour;
mod mutant;
mod people;
mod process;
mod restores;
mod rollback;
mod secrecy;
mod stored;
mod streams;
mod tables;
mod workload;
mod world;

use crate::plan::{Fault, Plan, Span};
use crate::run::{Outcome, Settings, catch_failure};
use crate::world::Failure;
use rockpool_engine::Time;
use world::World;

/// The durations of the fault phase and of one fault, long enough for coordinators to fail over.
const FAULT_PHASE_DURATIONS: Span = Span { safety_phase_us: 30_000_000, fault_us_max: 8_000_000 };
/// The simulated time within which the system must converge after healing.
const CONVERGENCE_TIMEOUT_US: u64 = 150_000_000;
/// The garbage collection age, as in production and longer than any read.
const COLLECT_AGE_US: u64 = 30_000_000;
/// The number of SQL clients that run alongside the pools.
const SQL_CLIENTS: u64 = 2;

/// Generates the cluster's plan, adapted for a pool run.
fn generate_plan(seed: u64, settings: Settings) -> Plan {
    let mut plan = Plan::with_durations(seed, settings.mutant, FAULT_PHASE_DURATIONS);
    plan.clients = SQL_CLIENTS;
    plan.faults.retain(|(_, fault)| !matches!(fault, Fault::ClockJump { .. }));
    for (_, fault) in &mut plan.faults {
        if let Fault::Collect { age_us } = fault {
            *age_us = COLLECT_AGE_US;
        }
    }
    plan
}

pub(crate) fn run(seed: u64, settings: Settings) -> Outcome {
    let mut world = World::new(generate_plan(seed, settings), settings.print);
    let failure = catch_failure(|| run_phases(&mut world));
    Outcome::new(seed, failure, &world.cluster.trace, world.transactions as usize)
}

fn run_phases(world: &mut World) -> Result<(), Failure> {
    world.run_until(Time(FAULT_PHASE_DURATIONS.safety_phase_us / 2), |_| false)?;
    let backups = world.back_up_devices();
    world.run_until(Time(FAULT_PHASE_DURATIONS.safety_phase_us), |_| false)?;
    world.end_fault_phase()?;
    let deadline = world.now().plus_us(CONVERGENCE_TIMEOUT_US);
    world.run_until(deadline, |world| world.describe_unconverged().is_none())?;
    if let Some(unsettled) = world.describe_unconverged() {
        return Err(format!("{CONVERGENCE_TIMEOUT_US} us after everything was healed, {unsettled}"));
    }
    world.run_mailbox_test()?;
    world.run_final_checks()?;
    crate::sql::run_final_checks(&mut world.sessions.with_cluster(&mut world.cluster))?;
    world.run_misbehaviour_test()?;
    if world.misbehaviour.has_misbehaviour_begun() {
        return Ok(());
    }
    if world.cluster.plan.seed.is_multiple_of(3) { world.run_rollback_test(backups) } else { world.run_detour_test() }
}
