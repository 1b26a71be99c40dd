//! Leases and heartbeats that determine which node owns a pool's coordinator.
//!
//! ```text
//!   device connects ─► claim(lease, heartbeat) ─► Here: attach to the coordinator
//!                        ▲                    ├─► Taken: this node starts the coordinator
//!                        │ stalled            └─► There: forward to that node, monitor its heartbeat ─► dead?
//!                        └────────────────────────────────────────────────────────────────────────────────┘
//!
//!   LeaseManager:  Beat ──► Beaten(held leases) ──► Close lost ones, Refresh changed ones ──► [wait] ──► Beat
//! ```
//!
//! A node has one heartbeat for all its coordinators. It advances only when another node challenges it, so an idle cluster
//! writes nothing. Clocks are never compared across nodes: the challenger times the answer with its own clock.
//!
//! Any node may acquire a lease whose owner has restarted (a new
//! incarnation), has shut down cleanly (no heartbeat), or has not advanced its heartbeat while monitored. Each change
//! of owner increments the lease epoch, which devices use to order the rosters of two owners. If an owner that was
//! presumed dead is alive, the higher epoch fences it until it notices, either at its next heartbeat or after failing
//! to reach the database for [`LEASE_DURATION`].

mod claim;
mod lease_manager;
mod monitor;
#[cfg(test)]
mod tests;

use std::time::Duration;

use rockpool_proto::NodeId;

pub use claim::{Lease, LeaseOutcome, claim};
pub use lease_manager::{HeldLease, Input, LeaseManager, Output};
pub use monitor::{ConnectFailure, HeartbeatMonitor};

#[doc(hidden)]
pub use crate::aliases::ownership::*;

/// Interval at which an owner answers a challenge, if there is one, and checks its pools for changes.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(400);
/// An owner that cannot reach the database for this long closes its coordinators.
pub const LEASE_DURATION: Duration = Duration::from_secs(5);
/// A node that does not respond is presumed dead once its heartbeat has been unchanged for this long.
pub const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1_200);

/// Unique id of a node's process, different after each restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub [u8; 16]);

/// A lease owner: one incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

/// A lease owner and the value of its heartbeat counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub owner: Owner,
    /// Counter that increases while the owner is alive.
    pub beat: u64,
}

impl Heartbeat {
    /// Returns whether the owner must advance the counter to show that it is alive. An even value means that.
    #[doc(hidden)]
    pub fn is_challenged(self) -> bool {
        self.beat.is_multiple_of(2)
    }

    /// Returns the value that a node must store before it monitors this heartbeat, unless that is stored already.
    #[doc(hidden)]
    pub fn challenge(self) -> Option<Heartbeat> {
        (!self.is_challenged()).then(|| Heartbeat { beat: self.beat.wrapping_add(1), ..self })
    }
}
