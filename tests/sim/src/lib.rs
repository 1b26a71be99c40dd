//! The simulator: a cluster in one thread, from one seed.
//!
//! The machines here are those that ship. What surrounds them is simulated: the network (delay, loss, duplicates,
//! reordering, partitions, one-way clogs), disks (slow syncs; a crash loses any suffix of what was not synced), clocks (wall
//! clocks that jump), processes (kill, restart, pause), and clients whose every answer is written down.
//!
//! ```text
//!   seed ── plan      how many nodes, how bad a network, which faults when, how many clients
//!        └─ world     a heap of events, ordered by time and number; the earliest goes to its node
//!             ├ host      one node: its machine, its disks, what is on its way to it
//!             ├ build     which program a node runs: this one, or the next
//!             ├ inbox     what waits for the machine, and how much of it comes together
//!             ├ network   what becomes of a message
//!             ├ clients   begin, read and write, commit; outcomes that got lost are asked for
//!             └ trace     a line for each event, and a running hash of all of them
//!        └─ verdict   invariants while it runs; afterwards liveness, convergence, and the history's checker
//! ```
//!
//! There are three kinds of run: of the store, as drawn; of pools, where devices and their rooms stand on the same nodes,
//! network and clock instead of clients (see `pool`); and of SQL sessions (see `sql`). Runs of the overlay
//! have hundreds of devices and no store (see `overlay`), and are made only when they are asked for.
//!
//! A run has two phases. In the first, faults strike; only safety counts. Then everything is healed, and within bounded
//! simulated time a leader must stand, every node must catch up, every lost outcome must be settled, and the history of all
//! clients must be strictly serializable (see [`checker`]); or all devices of a pool must know the same.
//!
//! The same seed gives the same trace, on any machine: there is no other source of chance or time.

mod build;
pub mod checker;
mod client;
mod disk;
pub mod history;
mod host;
mod inbox;
mod invariants;
pub mod live;
mod mutant;
mod network;
mod overlay;
mod plan;
mod pool;
mod run;
mod sql;
mod trace;
mod wire;
mod workload;
mod world;

pub use mutant::Mutant;
pub use plan::Plan;
pub use run::{Kind, Outcome, Settings, run};
pub use trace::{FAULTS, say};
