//! The conditions of a simulated pool's network: rates, which devices can link, and what each does to its frames.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use rockpool_peer_core::transfer::BulkFrame;
use rockpool_peer_core::{ConnectionId, Purpose, Time};
use rockpool_proto::peer::v1::PeerFrame;
use rockpool_proto::peer::v1::peer_frame::Kind;

/// The feature bits of the last release without swarms and relays.
const FEATURES_BEFORE_SWARMS: u64 = 0b111;

#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    pub(crate) devices: usize,
    /// The one-way delay.
    pub(crate) latency_us: u64,
    pub(crate) rate: Rate,
    /// Whether only neighbours in the overlay can link.
    pub(crate) overlay_only: bool,
    /// The pairs of devices that cannot link, lower index first.
    pub(crate) cut: BTreeSet<(usize, usize)>,
}

/// What limits the rate of file data, in bytes per second.
#[derive(Clone, Debug)]
pub(crate) enum Rate {
    /// Each connection has this rate to itself.
    PerConnection(u64),
    /// Each device has an uplink of the rate at its index, which its bulk connections share equally. Downlinks and
    /// control connections have no limit.
    PerDevice(Vec<u64>),
}

/// How a device treats other devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conduct {
    Honest,
    /// The device is honest, but runs a release without swarms and relays.
    Old,
    /// The device changes one byte in each proof or frame of file data.
    Cheats,
    /// The device accepts requests, and sends no file data.
    Stalls,
}

impl Conduct {
    /// Returns what a device really sends in place of `frame`.
    pub(super) fn tamper(self, purpose: Purpose, frame: Bytes) -> Option<Bytes> {
        let is_reply = purpose == Purpose::Bulk
            && !matches!(BulkFrame::decode(frame.clone()), Ok(BulkFrame::Hello | BulkFrame::HelloAck));
        match self {
            Conduct::Stalls if is_reply => None,
            // Every other request keeps its proofs, so that the bytes are caught by the worker too.
            Conduct::Cheats if is_reply && (frame[7].is_multiple_of(2) || frame.len() > 10_000) => {
                let mut frame = frame.to_vec();
                *frame.last_mut().expect("a frame has a header") ^= 1;
                Some(frame.into())
            }
            _ => Some(frame),
        }
    }
}

/// Rewrites a control frame on a link with an old device, so that both ends negotiate as that release does.
///
/// # Panics
/// If the frame is of a kind that the old release does not know.
pub(super) fn as_old_release(frame: Bytes) -> Bytes {
    let mut decoded = PeerFrame::decode(frame).expect("peers send valid frames");
    match &mut decoded.kind {
        Some(Kind::Hello(hello)) => hello.features &= FEATURES_BEFORE_SWARMS,
        Some(Kind::HelloAck(ack)) => ack.features &= FEATURES_BEFORE_SWARMS,
        Some(
            kind @ (Kind::SegmentsHeld(_) | Kind::SegmentsAssigned(_) | Kind::RelayRequest(_) | Kind::RelayRoute(_)),
        ) => {
            panic!("a link with an old device carries {kind:?}")
        }
        _ => {}
    }
    decoded.encode_to_vec().into()
}

/// A device's uplink, which sends one frame of each connection in turn.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    queues: VecDeque<(ConnectionId, VecDeque<Bytes>)>,
    pub(super) busy_until: Time,
}

impl Uplink {
    pub(super) fn push(&mut self, connection: ConnectionId, frame: Bytes) {
        match self.queues.iter_mut().find(|(known, _)| *known == connection) {
            Some((_, queue)) => queue.push_back(frame),
            None => self.queues.push_back((connection, [frame].into())),
        }
    }

    /// Returns when the next frame can be sent, if there is one.
    pub(super) fn next_time(&self) -> Option<Time> {
        (!self.queues.is_empty()).then_some(self.busy_until)
    }

    pub(super) fn pop(&mut self) -> Option<(ConnectionId, Bytes)> {
        let (connection, mut queue) = self.queues.pop_front()?;
        let frame = queue.pop_front()?;
        self.queues.extend((!queue.is_empty()).then_some((connection, queue)));
        Some((connection, frame))
    }
}
