//! Whose a room is when a device arrives for it.

use rockpool_proto::LeaseEpoch;

use super::{Beat, Owner};

/// A pool's lease, as the database has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Whose room it was last. None: it was given up empty.
    pub owner: Option<Owner>,
    /// Grows with each owner.
    pub epoch: LeaseEpoch,
}

/// Whose room it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// This node's, and it hosts the room already.
    Here,
    /// This node's from now on: host it under this epoch. `succeeds` when the owner before vanished without clearing it.
    Taken {
        /// The epoch of the new lease.
        lease_epoch: LeaseEpoch,
        /// Whether devices may come back with claims.
        succeeds: bool,
    },
    /// Another node holds the lease; this is its beat.
    There(Beat),
}

/// Finds a room's owner, and takes the room where there is none. To be read and written in one transaction.
///
/// `hosted` is the epoch under which this node hosts the room, `lease` what stands in the database, `beat` that of the
/// lease's owner (none when that run is over), and `stopped` a beat that was seen to stand still.
pub fn claim(
    me: Owner,
    hosted: Option<LeaseEpoch>,
    lease: Option<Lease>,
    beat: Option<Beat>,
    stopped: Option<Beat>,
) -> Holder {
    let epoch = lease.map_or(LeaseEpoch(0), |lease| lease.epoch);
    let owner = lease.and_then(|lease| lease.owner);
    match (owner, beat) {
        (Some(owner), _) if owner == me && hosted == Some(epoch) => Holder::Here,
        (Some(owner), Some(beat)) if owner != me && stopped != Some(beat) => Holder::There(beat),
        _ => Holder::Taken { lease_epoch: epoch.next(), succeeds: owner.is_some() },
    }
}
