//! Which node owns a pool's room: the lease, and the beat that keeps it.
//!
//! ```text
//!   device arrives ──► claim(lease, beat) ──► Here: into the room
//!                        ▲                ├─► Taken: this node opens the room
//!                        │ stopped        └─► There(beat): ask that node, and watch its beat ──► gone?
//!                        └───────────────────────────────────────────────────────────────────────┘
//!
//!   Keeper:  Beat ──► Beaten(what is held) ──► Close what another owns, Refresh what changed ──► [rest] ──► Beat
//! ```
//!
//! A node moves one beat on for all its rooms. No clock of one node is compared with another's: whoever wants to take over
//! watches the beat with its own clock. A lease is anybody's when its node has restarted (another incarnation), has said
//! goodbye (no beat), or has not moved its beat while it was watched. Each change of owner raises the lease epoch, by which
//! devices tell the rosters of two owners apart: should an owner that was taken for dead be alive, it is outvoted by the
//! higher epoch until it notices, which is at its next beat, or when it could not beat for [`LEASE_FOR`].

mod claim;
mod keeper;
#[cfg(test)]
mod tests;
mod watch;

use std::time::Duration;

use rockpool_proto::NodeId;

pub use claim::{Holder, Lease, claim};
pub use keeper::{Held, Input, Keeper, Output};
pub use watch::{NoLine, Watch};

/// How often an owner moves its beat on, and looks for changes of its pools.
pub const BEAT_EVERY: Duration = Duration::from_millis(400);
/// An owner that could not beat for so long gives its rooms up.
pub const LEASE_FOR: Duration = Duration::from_secs(5);
/// A beat that stands still for so long, at a node that does not answer, has stopped.
pub const BEAT_STOPPED_AFTER: Duration = Duration::from_millis(1_200);

/// One run of a node's process, told from the runs before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub [u8; 16]);

/// A node in one of its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    /// The node that hosts the room.
    pub node: NodeId,
    /// Tells this run of the node from earlier ones.
    pub incarnation: Incarnation,
}

/// An owner and where its beat stood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beat {
    /// The run of a node that moves this beat on.
    pub owner: Owner,
    /// Moves on while the owner lives.
    pub beat: u64,
}
