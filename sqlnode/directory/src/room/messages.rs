//! What a room is told, and what it says.
//!
//! `C` is a member's *card*: what devices are shown of a member. The room passes cards on and never looks into them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use rockpool_overlay::{Address, Seated};
use rockpool_proto::{AccountId, ChangeNumber, DeviceId, LeaseEpoch, PresenceEpoch};

/// One stream of one device, as the owner knows it. Never reused within a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Whose connection it is, as the node that accepted it has checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The account that the device belongs to.
    pub account: AccountId,
    /// The authenticated device.
    pub device: DeviceId,
}

/// Where a device says that it sat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The seat that the device says it had.
    pub address: Address,
    /// Its join number then.
    pub join_number: u64,
    /// The lease epoch under which it had the seat.
    pub lease_epoch: LeaseEpoch,
}

/// Why the cluster ends a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// No reason that a program could act on; the text says it.
    Unspecified,
    /// The device connected again.
    Fenced,
    /// The device was thrown out.
    Revoked,
    /// The account left the pool.
    Left,
    /// The node or the owner is stopping.
    Moved,
    /// The login session ended.
    Expired,
}

/// How a connection ended by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The device closed it.
    Closed,
    /// It broke; the device may not know yet.
    Broken,
}

/// A device's presence, as the database has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PresenceFact {
    /// The newest epoch given to the device.
    pub epoch: PresenceEpoch,
    /// Whether that epoch is a presence in this pool.
    pub here: bool,
}

impl PresenceFact {
    /// What holds of two readings: a presence begins with its epoch, and ends once.
    pub(super) fn newer(self, other: PresenceFact) -> PresenceFact {
        match self.epoch.cmp(&other.epoch) {
            Ordering::Less => other,
            Ordering::Equal => PresenceFact { epoch: self.epoch, here: self.here && other.here },
            Ordering::Greater => self,
        }
    }
}

/// Somebody who belongs to the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member<C> {
    /// The devices that may be here: all that were not revoked.
    pub devices: BTreeSet<DeviceId>,
    /// What devices are shown.
    pub card: C,
}

/// What the database says about a pool, read in one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts<C> {
    /// Grows with every change of members and their devices.
    pub change_number: ChangeNumber,
    /// The pool's members, by account.
    pub members: BTreeMap<AccountId, Member<C>>,
    /// The cards of those who were members.
    pub former: BTreeMap<AccountId, C>,
    /// The presence of the members' devices.
    pub presence: BTreeMap<DeviceId, PresenceFact>,
}

/// Nothing is known yet.
impl<C> Default for Facts<C> {
    fn default() -> Self {
        Self {
            change_number: ChangeNumber(0),
            members: BTreeMap::new(),
            former: BTreeMap::new(),
            presence: BTreeMap::new(),
        }
    }
}

/// What a room is told.
#[derive(Clone, Debug)]
pub enum Input<C> {
    /// Time has passed.
    Timeout,
    /// What the database says now.
    Facts(Facts<C>),
    /// What it says of one device, where nothing else has changed.
    Presence {
        /// The device that the presence belongs to.
        device: DeviceId,
        /// Its presence.
        fact: PresenceFact,
    },
    /// A device's stream arrived.
    Attach {
        /// A fresh id.
        connection: ConnectionId,
        /// The account and device behind the connection.
        identity: Identity,
        /// Given by the database for this connection.
        presence_epoch: PresenceEpoch,
        /// Where it sat before.
        claim: Option<Claim>,
        /// It should relay for nobody.
        weak: bool,
    },
    /// A sign of life.
    Ping {
        /// The connection that it arrived on.
        connection: ConnectionId,
        /// The pong carries it back.
        nonce: u64,
    },
    /// Something for another device.
    Signal {
        /// The connection that it arrived on.
        connection: ConnectionId,
        /// The device that receives the signal.
        to: DeviceId,
        /// Signed between the two, opaque here.
        payload: Bytes,
    },
    /// A stream ended.
    Detach {
        /// The connection that ended.
        connection: ConnectionId,
        /// How the stream ended.
        ending: Ending,
    },
    /// A device must go, up to that presence epoch.
    Evict {
        /// The device to put out of the room.
        device: DeviceId,
        /// A newer connection stays.
        presence_epoch_max: PresenceEpoch,
        /// The reason that the device is told.
        reason: EndReason,
    },
    /// Everybody must go: the owner stops, or has lost its lease.
    Close,
}

/// What a room wants done.
#[derive(Clone, Debug)]
pub enum Output<C> {
    /// Send a message to devices.
    Send {
        /// To whom: at least one.
        connections: Vec<ConnectionId>,
        /// The message to deliver.
        message: Message<C>,
    },
    /// Close the stream, after what was sent.
    Drop {
        /// The connection to close.
        connection: ConnectionId,
    },
    /// A presence ended here: let the database know, unless it knows already.
    Departed {
        /// The device that the presence belongs to.
        device: DeviceId,
        /// The epoch of the presence that ended.
        presence_epoch: PresenceEpoch,
        /// How long ago the device was last heard; none where this owner never heard it.
        silent_for: Option<Duration>,
    },
    /// Nobody has been here for a while: the lease can be given up and the room closed.
    Vacated,
}

/// What a room says to a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<C> {
    /// The first message: the device has a seat.
    Welcome {
        /// Which presence this is.
        presence_epoch: PresenceEpoch,
        /// Who is here.
        roster: Roster,
        /// Who belongs to the pool, and who did.
        members: Vec<C>,
    },
    /// Somebody sat down, or came back to its seat.
    Joined {
        /// Which event of the roster this is.
        event: RosterEvent,
        /// The device that joined.
        node: RosterNode,
        /// Others who changed seats, so that weak devices are spared.
        moved: Vec<RosterNode>,
    },
    /// Somebody left.
    Removed {
        /// Which event of the roster this is.
        event: RosterEvent,
        /// The device that left.
        device: DeviceId,
        /// Those who moved up in the tree, or changed seats so that weak devices are spared.
        moved: Vec<RosterNode>,
    },
    /// The whole table anew.
    Roster(Roster),
    /// Something from another device.
    Signal {
        /// The device that sent the signal.
        from: DeviceId,
        /// The device that receives the signal.
        to: DeviceId,
        /// Opaque here.
        payload: Bytes,
    },
    /// The answer to a ping.
    Pong {
        /// Copied from the ping.
        nonce: u64,
    },
    /// A member is new or has changed.
    Member(C),
    /// Somebody is no member any more.
    FormerMember(C),
    /// The last message of a connection.
    Ended(EndReason),
}

/// An event of the roster in the order of all of them: that of the higher lease epoch counts, then the higher sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RosterEvent {
    /// The lease epoch of the room's owner.
    pub lease_epoch: LeaseEpoch,
    /// Grows by one with each event of this owner.
    pub sequence: u64,
}

/// Who is present, and where everybody sits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// The last event in it.
    pub event: RosterEvent,
    /// In order of the devices' ids.
    pub nodes: Vec<RosterNode>,
}

/// A device that is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RosterNode {
    /// The device that holds the seat.
    pub device: DeviceId,
    /// The newest connection's epoch.
    pub presence_epoch: PresenceEpoch,
    /// Where it sits.
    pub seated: Seated,
}
