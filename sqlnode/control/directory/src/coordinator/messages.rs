//! Inputs, outputs and device messages of a pool's coordinator.
//!
//! `C` is a member's *card*, the profile that devices see. The coordinator forwards cards without inspecting them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use rockpool_overlay::{Address, Placement};
use rockpool_proto::{AccountId, ChangeNumber, DeviceId, LeaseEpoch, PresenceEpoch};

/// Id of one device's stream to the coordinator. Never reused within a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// The account and device behind a connection, as authenticated by the node that accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub account: AccountId,
    pub device: DeviceId,
}

/// A reconnecting device's claim to its previous seat in the overlay tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeatClaim {
    /// The claimed seat.
    pub address: Address,
    /// The device's previous join number in the pool's overlay tree.
    pub join_number: u64,
    /// The lease epoch under which the device had the seat.
    pub lease_epoch: LeaseEpoch,
}

/// Why the cluster ends a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// No machine-readable reason; the message text explains.
    Unspecified,
    /// A newer connection of the same device replaced this one.
    Fenced,
    /// The device was revoked.
    Revoked,
    /// The account left the pool.
    Left,
    /// The node or the coordinator is stopping.
    Moved,
    /// The login session ended.
    Expired,
}

/// How a connection ended when the coordinator did not close it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisconnectKind {
    /// The device closed the connection cleanly.
    Closed,
    /// The connection broke, possibly without the device noticing yet.
    Broken,
}

/// A device's presence, as stored in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PresenceRecord {
    /// The latest presence epoch assigned to the device.
    pub epoch: PresenceEpoch,
    /// True if the device's latest presence epoch is an active presence in this pool.
    pub here: bool,
}

impl PresenceRecord {
    /// Merges two reads of a presence. The higher epoch wins; within one epoch, an ended presence stays ended.
    pub(super) fn merge(self, other: PresenceRecord) -> PresenceRecord {
        match self.epoch.cmp(&other.epoch) {
            Ordering::Less => other,
            Ordering::Equal => PresenceRecord { epoch: self.epoch, here: self.here && other.here },
            Ordering::Greater => self,
        }
    }
}

/// An account that belongs to the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member<C> {
    /// The member's non-revoked devices, which may connect.
    pub devices: BTreeSet<DeviceId>,
    /// The member's profile, as sent to devices.
    pub card: C,
}

/// A pool's members and presence, read from the database in one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolSnapshot<C> {
    /// Incremented at every change to the members or their devices.
    pub change_number: ChangeNumber,
    pub members: BTreeMap<AccountId, Member<C>>,
    /// The profiles of former members.
    pub former: BTreeMap<AccountId, C>,
    /// The presence record of each member's devices.
    pub presence: BTreeMap<DeviceId, PresenceRecord>,
}

/// An empty snapshot, used before the first database read.
impl<C> Default for PoolSnapshot<C> {
    fn default() -> Self {
        Self {
            change_number: ChangeNumber(0),
            members: BTreeMap::new(),
            former: BTreeMap::new(),
            presence: BTreeMap::new(),
        }
    }
}

/// An input to a pool's coordinator.
#[derive(Clone, Debug)]
pub enum Input<C> {
    Timeout,
    /// A fresh snapshot of the pool from the database.
    Facts(PoolSnapshot<C>),
    /// One device's presence from the database, when nothing else has changed.
    Presence {
        device: DeviceId,
        fact: PresenceRecord,
    },
    /// A device opened a stream.
    Attach {
        /// A connection id that was not used before.
        connection: ConnectionId,
        identity: Identity,
        /// The presence epoch that the database assigned to this connection.
        presence_epoch: PresenceEpoch,
        /// The device's previous seat, if it had one.
        claim: Option<SeatClaim>,
        /// True if the device should not relay traffic for others.
        weak: bool,
    },
    /// A keepalive from a device.
    Ping {
        connection: ConnectionId,
        /// A value that the coordinator echoes in its pong.
        nonce: u64,
    },
    /// A WebRTC signalling message to relay to another device.
    Signal {
        /// The sender's connection.
        connection: ConnectionId,
        to: DeviceId,
        /// The signalling message, signed end to end by the devices and opaque to the coordinator.
        payload: Bytes,
    },
    /// A device's stream was closed or broke.
    Detach {
        connection: ConnectionId,
        ending: DisconnectKind,
    },
    /// Disconnect a device, unless its presence epoch is above `presence_epoch_max`.
    Evict {
        device: DeviceId,
        /// Connections with a higher presence epoch are not evicted.
        presence_epoch_max: PresenceEpoch,
        /// The reason sent to the device.
        reason: EndReason,
    },
    /// Disconnect all devices, because the owning node is stopping or has lost its lease.
    Close,
}

/// An action that a pool's coordinator requests from its driver.
#[derive(Clone, Debug)]
pub enum Output<C> {
    /// Send a message to devices.
    Send {
        /// The recipients. Never empty.
        connections: Vec<ConnectionId>,
        message: Message<C>,
    },
    /// Close a stream after delivering the messages already sent on it.
    Drop { connection: ConnectionId },
    /// A presence ended. Record that in the database, unless it is already recorded.
    Departed {
        device: DeviceId,
        presence_epoch: PresenceEpoch,
        /// Time since the device's last message, or `None` if it never connected to the node that now owns the
        /// coordinator.
        silent_for: Option<Duration>,
    },
    /// No device has been present for a while. Release the lease and close the coordinator.
    Vacated,
}

/// A message from the coordinator to a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<C> {
    /// The first message on a connection, sent once the device has a seat.
    Welcome {
        presence_epoch: PresenceEpoch,
        roster: Roster,
        /// The profiles of current and former members.
        members: Vec<C>,
    },
    /// A device took a seat, or reconnected to its existing one.
    Joined {
        event: RosterEvent,
        node: RosterNode,
        /// Other devices that changed seats in the overlay tree, so that weak devices need not relay traffic.
        moved: Vec<RosterNode>,
    },
    /// A device left the roster.
    Removed {
        event: RosterEvent,
        device: DeviceId,
        /// Devices that moved up in the tree, or changed seats so that weak devices need not relay.
        moved: Vec<RosterNode>,
    },
    /// The complete roster, which replaces the device's copy.
    Roster(Roster),
    /// A WebRTC signalling message relayed from another device.
    Signal {
        from: DeviceId,
        to: DeviceId,
        /// The relayed signalling message, which is opaque to the coordinator.
        payload: Bytes,
    },
    /// The answer to a ping.
    Pong {
        /// The nonce of the ping being answered.
        nonce: u64,
    },
    /// The profile of a new or changed member.
    Member(C),
    /// An account is no longer a member of the pool.
    FormerMember(C),
    /// The last message of a connection.
    Ended(EndReason),
}

/// The version of a roster change. Ordered by lease epoch, then by sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RosterEvent {
    /// The lease epoch of the coordinator that made the change.
    pub lease_epoch: LeaseEpoch,
    /// The roster change's sequence number within its lease epoch, incremented at each change.
    pub sequence: u64,
}

/// The devices present in a pool, with their seats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// The latest change included in this roster.
    pub event: RosterEvent,
    /// The present devices, sorted by device id.
    pub nodes: Vec<RosterNode>,
}

/// One device's entry in the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RosterNode {
    pub device: DeviceId,
    /// The presence epoch of the device's newest connection.
    pub presence_epoch: PresenceEpoch,
    /// The device's seat in the overlay tree.
    pub seated: Placement,
}
