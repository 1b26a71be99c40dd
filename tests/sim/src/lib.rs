//! Deterministic simulation testing: a whole cluster in one thread, driven by one seed.
//!
//! The state machines are the production ones. Their environment is simulated: the network (delay, loss, duplication,
//! reordering, partitions, one-way cuts), disks (slow syncs; a crash loses any suffix of the unsynced writes), clocks
//! (wall clocks that jump), processes (kill, restart, pause), and clients that record every reply.
//!
//! ```text
//!   seed ── plan      cluster size, network quality, fault schedule, number of clients
//!        └─ differential  validation and the lock table, compared with reference models
//!        └─ world     an event queue ordered by time and sequence number
//!             ├ host      one node: its state machine, disks and pending events
//!             ├ build     the version that a node runs: the current one, or the next
//!             ├ inbox     a state machine's input queue and its batching
//!             ├ network   message delay, loss and duplication
//!             ├ clients   begin, read, lock, write, commit; query lost outcomes
//!             └ trace     one line per event, and a running hash of all lines
//!        └─ verdict   invariants during the run; then liveness, convergence and the history checker
//! ```
//!
//! There are three main kinds of run: store runs, as drawn; pool runs, where devices and their coordinators replace the
//! clients on the same nodes, network and clock (see `pool`); and SQL session runs (see `sql`). Overlay runs have
//! hundreds of devices and no store (see `overlay`), and download runs have one device's download manager on a failing
//! disk (see `downloads`). Swarm runs have 27 devices that share and relay one offer (see `swarm`). These three run only
//! on request.
//!
//! A run has two phases. The first injects faults and checks only safety. Then all faults are healed, and within
//! bounded simulated time a leader must be elected, every node must catch up, every lost outcome must be resolved, and
//! the clients' history must be strictly serializable (see [`checker`]). In a pool run, all devices must converge.
//!
//! A seed produces the same trace on any machine, because there is no other source of randomness or time.

mod aliases;
mod build;
pub mod checker;
mod client;
mod differential;
mod disk;
mod downloads;
pub mod fleet;
pub mod history;
mod host;
mod inbox;
mod invariants;
pub mod live;
mod locking_txn;
mod mutant;
mod network;
mod overlay;
mod plan;
mod pool;
mod run;
mod sql;
pub mod swarm;
mod trace;
mod wire;
mod workload;
mod world;

pub use mutant::Mutant;
pub use plan::Plan;
pub use run::{Kind, Outcome, Settings, run};
pub use trace::{FAULTS, say};
