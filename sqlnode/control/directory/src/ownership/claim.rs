//! Decides which node owns a pool's coordinator when a device connects.

use rockpool_proto::LeaseEpoch;

use super::{Heartbeat, Owner};

/// The lease on a pool's coordinator, as stored in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The last owner, or `None` if the lease was released because no device was present.
    pub owner: Option<Owner>,
    /// Fencing token, incremented at each change of owner.
    pub epoch: LeaseEpoch,
}

/// The result of trying to acquire a pool's coordinator lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseOutcome {
    /// This node holds the lease and already runs the coordinator.
    Here,
    /// This node has just acquired the lease and must start the coordinator under the new epoch.
    Taken {
        lease_epoch: LeaseEpoch,
        /// True if the previous owner disappeared without releasing the lease, so devices may return to reclaim their
        /// seats.
        succeeds: bool,
    },
    /// Another node holds the lease. Carries that node's heartbeat.
    There(Heartbeat),
}

/// Finds the owner of a pool's coordinator, and acquires the lease if there is no live owner. The caller must read the
/// arguments and write the result in one transaction.
///
/// `hosted` is the epoch under which this node runs the coordinator, `lease` is the stored lease, `heartbeat` is the
/// heartbeat of the lease's owner (`None` if that incarnation has ended), and `stopped` is a heartbeat that was
/// observed to have stalled.
pub fn claim(
    me: Owner,
    hosted: Option<LeaseEpoch>,
    lease: Option<Lease>,
    heartbeat: Option<Heartbeat>,
    stopped: Option<Heartbeat>,
) -> LeaseOutcome {
    let epoch = lease.map_or(LeaseEpoch(0), |lease| lease.epoch);
    let owner = lease.and_then(|lease| lease.owner);
    match (owner, heartbeat) {
        (Some(owner), _) if owner == me && hosted == Some(epoch) => LeaseOutcome::Here,
        (Some(owner), Some(heartbeat)) if owner != me && stopped != Some(heartbeat) => LeaseOutcome::There(heartbeat),
        _ => LeaseOutcome::Taken { lease_epoch: epoch.next(), succeeds: owner.is_some() },
    }
}
