//! Connections by name, and what the driver is asked to do with them.

use std::fmt;

use rockpool_proto::DeviceId;

use crate::signal::{Candidate, Purpose};

/// One attempt at one connection. The driver keeps its WebRTC connections under these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The other end.
    pub device: DeviceId,
    /// What it is for.
    pub purpose: Purpose,
    /// Higher than of any attempt before.
    pub generation: u64,
}

impl fmt::Debug for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:?}#{}", &self.device.to_string()[..8], self.purpose, self.generation)
    }
}

/// A data channel of a connection. Each connection has both from its start, so that a new use of one needs no new
/// offer and answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChannelId {
    /// Ordered, and everything arrives: label `rockpool`.
    Reliable,
    /// In no order, and nothing is sent twice: label `rockpool-live`. For what is worth nothing when it comes late.
    Unreliable,
}

/// What the driver does to WebRTC connections. Commands for one connection are carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkCommand {
    /// Make the connection with a data channel for each [`ChannelId`] (unless it exists: then `ice_restart` is set), make
    /// an offer, set it as local description and answer `LocalDescription`.
    CreateOffer {
        /// The connection that makes the offer.
        connection: ConnectionId,
        /// On an existing connection.
        ice_restart: bool,
    },
    /// Make the connection unless it exists, set the remote offer, answer it and give `LocalDescription`.
    AcceptOffer {
        /// The connection that answers the offer.
        connection: ConnectionId,
        /// The other end's session description.
        sdp: String,
    },
    /// Set the remote answer.
    AcceptAnswer {
        /// The connection that made the offer.
        connection: ConnectionId,
        /// The other end's session description.
        sdp: String,
    },
    /// Add a remote candidate; `None`: there are no more.
    AddCandidate {
        /// The connection that the candidate belongs to.
        connection: ConnectionId,
        /// An ICE candidate of the other end; `None` after the last.
        candidate: Option<Candidate>,
    },
    /// Close and forget it. No event of it is wanted any more.
    Close(ConnectionId),
}
