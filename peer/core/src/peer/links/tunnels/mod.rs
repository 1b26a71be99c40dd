//! Tunnels: the frames of a download, encrypted end to end, through a member that is linked to both ends.
//!
//! ```text
//!   bob --open--> eve --> ann      bob wants a file that ann has whispered, and cannot link to her
//!   bob <-------- eve <--accept--
//!   bob <======== records =======> ann
//! ```
//!
//! The carrier keeps no state. Nothing is retransmitted: a tunnel that loses a record or falls silent is closed, and the
//! downloader opens another through the next carrier. Of two tunnels between the same devices, the higher id wins.

mod handshake;
pub(in crate::peer) mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::DeviceId;
use rockpool_proto::internal::peer::v1::{self as wire, tunnel_frame::Kind};
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use rockpool_seal::Key;

use self::handshake::{Handshake, join_halves};
use self::stream::Stream;
use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::common::time::{Now, Time};
use crate::network::signal::Purpose;
use crate::peer::membership::Membership;
use crate::transfer::bulk::HEADER_BYTES;

/// The kind of bulk frame that holds a `TunnelFrame`.
const TUNNEL_KIND: u8 = 8;
const TUNNELS_MAX: usize = 8;
/// How long a tunnel may receive nothing. A handshake can wait that long behind its carrier's own uploads.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// The limit on the handshake messages accepted from one carrier.
const HANDSHAKE_RATE: Rate = Rate::per_second(2 * TUNNELS_MAX as u64, 1);

pub(super) fn is_tunnel_message(message: &[u8]) -> bool {
    message.first() == Some(&TUNNEL_KIND)
}

/// A decoded TUNNEL frame.
pub(crate) struct TunnelFrame {
    pub(crate) source: DeviceId,
    pub(crate) destination: DeviceId,
    id: u64,
    kind: Kind,
}

impl TunnelFrame {
    pub(crate) fn decode(message: &Bytes) -> Option<TunnelFrame> {
        let payload =
            (HEADER_BYTES..=PEER_FRAME_BYTES_MAX).contains(&message.len()).then(|| message.slice(HEADER_BYTES..))?;
        let frame = wire::TunnelFrame::decode(payload).ok()?;
        Some(TunnelFrame {
            source: frame.source_device_id[..].try_into().ok()?,
            destination: frame.destination_device_id[..].try_into().ok()?,
            id: frame.tunnel_id,
            kind: frame.kind?,
        })
    }

    fn encode(self) -> Bytes {
        let frame = wire::TunnelFrame {
            source_device_id: self.source.0.to_vec().into(),
            destination_device_id: self.destination.0.to_vec().into(),
            tunnel_id: self.id,
            kind: Some(self.kind),
        };
        [&[TUNNEL_KIND][..], &[0; HEADER_BYTES - 1], &frame.encode_to_vec()].concat().into()
    }
}

/// What the tunnels need the other parts of the peer to do or to know.
#[derive(Debug)]
pub(crate) enum TunnelAction {
    /// Send a message on the Bulk connection to this carrier.
    Transmit(DeviceId, Bytes),
    Received(DeviceId, Purpose, Bytes),
    /// The tunnel to a device has taken so many bytes of bulk frames.
    Sent(DeviceId, u64),
    Up,
    Down(DeviceId),
}

#[derive(Clone, Copy)]
pub(in crate::peer) struct TunnelContext<'a> {
    pub(in crate::peer) now: Now,
    pub(in crate::peer) local: &'a LocalDevice,
    pub(in crate::peer) membership: &'a Membership,
}

#[derive(Debug)]
struct Tunnel {
    id: u64,
    carrier: DeviceId,
    heard_at: Time,
    state: State,
}

#[derive(Debug)]
enum State {
    /// We have sent this half of the key.
    Opening(Key),
    Open(Stream<Purpose>),
}

/// The tunnels that end at this device, by their other ends.
#[derive(Debug)]
pub(crate) struct Tunnels {
    me: DeviceId,
    tunnels: BTreeMap<DeviceId, Tunnel>,
    /// The carrier that was last tried for each device.
    tried: BTreeMap<DeviceId, DeviceId>,
    handshakes: RateLimiter<DeviceId>,
    actions: VecDeque<TunnelAction>,
    rng: Rng,
}

impl Tunnels {
    pub(super) fn new(local: &LocalDevice) -> Tunnels {
        let (tunnels, tried, handshakes, actions) = Default::default();
        Tunnels { me: local.id, tunnels, tried, handshakes, actions, rng: local.seed.derive_rng("tunnels") }
    }

    pub(crate) fn is_open(&self, device: DeviceId) -> bool {
        self.tunnels.get(&device).is_some_and(|tunnel| matches!(tunnel.state, State::Open(_)))
    }

    /// Returns each tunnel's other end and carrier.
    pub(super) fn routes(&self) -> Vec<(DeviceId, DeviceId)> {
        self.tunnels.iter().map(|(device, tunnel)| (*device, tunnel.carrier)).collect()
    }

    pub(crate) fn poll_action(&mut self) -> Option<TunnelAction> {
        self.actions.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.tunnels.values().map(|tunnel| tunnel.heard_at.after(SILENCE_TIMEOUT)).min()
    }

    /// Opens a tunnel through the next of the sorted `carriers`, unless there is one.
    pub(in crate::peer) fn open(&mut self, ctx: TunnelContext<'_>, remote: DeviceId, carriers: &[DeviceId]) {
        let next = carriers.iter().find(|it| Some(*it) > self.tried.get(&remote)).or(carriers.first());
        let has_room = !self.tunnels.contains_key(&remote) && self.tunnels.len() < TUNNELS_MAX;
        let Some(&carrier) = next.filter(|_| has_room) else { return };
        // The last bit breaks a tie between the two ends.
        let id = (ctx.now.wall_ms << 1) | u64::from(self.me > remote);
        let handshake = Handshake { local: ctx.local, membership: ctx.membership, remote, carrier, id };
        if let Some((half, message)) = handshake.write(&mut self.rng) {
            self.tried.insert(remote, carrier);
            self.start(ctx.now.time, &handshake, State::Opening(half), Kind::Open(message));
        }
    }

    pub(super) fn close(&mut self, device: DeviceId) {
        if let Some(Tunnel { state: State::Open(_), .. }) = self.tunnels.remove(&device) {
            self.actions.push_back(TunnelAction::Down(device));
        }
    }

    /// Queues a message if a tunnel to the device is open.
    pub(crate) fn send(&mut self, device: DeviceId, purpose: Purpose, message: Bytes) {
        if let Some(Tunnel { state: State::Open(stream), .. }) = self.tunnels.get_mut(&device)
            && stream.push(purpose, message).is_err()
        {
            self.close(device);
        }
    }

    /// Sends what a tunnel's window allows, or closes it if it has been silent.
    pub(super) fn advance(&mut self, now: Time, device: DeviceId) {
        let Some(tunnel) = self.tunnels.get_mut(&device).filter(|it| now.since(it.heard_at) < SILENCE_TIMEOUT) else {
            return self.close(device);
        };
        let State::Open(stream) = &mut tunnel.state else { return };
        while let Some((record, bulk_bytes)) = stream.poll_record() {
            let frame = TunnelFrame { source: self.me, destination: device, id: tunnel.id, kind: Kind::Record(record) };
            self.actions.push_back(TunnelAction::Transmit(tunnel.carrier, frame.encode()));
            self.actions.push_back(TunnelAction::Sent(device, bulk_bytes));
        }
    }

    /// Handles a frame for this device. An invalid one is dropped without blame, since either of two devices may be at fault.
    pub(in crate::peer) fn receive(&mut self, ctx: TunnelContext<'_>, carrier: DeviceId, frame: TunnelFrame) {
        let (now, TunnelFrame { source: remote, id, kind, .. }) = (ctx.now.time, frame);
        if !matches!(kind, Kind::Record(_)) && self.handshakes.try_take(now, carrier, HANDSHAKE_RATE, 1).is_err() {
            return;
        }
        let handshake = Handshake { local: ctx.local, membership: ctx.membership, remote, carrier, id };
        if let Kind::Open(message) = &kind {
            return self.accept(now, &handshake, message);
        }
        let Some(tunnel) = self.tunnels.get_mut(&remote).filter(|it| (it.id, it.carrier) == (id, carrier)) else {
            return;
        };
        match (&mut tunnel.state, kind) {
            (State::Opening(ours), Kind::Accept(message)) => {
                let Some(theirs) = handshake.read(&message) else { return };
                tunnel.state = State::Open(Stream::new(join_halves(ours, &theirs), true));
                self.actions.push_back(TunnelAction::Up);
            }
            (State::Open(stream), Kind::Record(record)) => {
                let Ok(message) = stream.receive(&record) else { return self.close(remote) };
                self.actions.extend(message.map(|(purpose, message)| TunnelAction::Received(remote, purpose, message)));
            }
            _ => return,
        }
        tunnel.heard_at = now;
    }

    fn accept(&mut self, now: Time, handshake: &Handshake<'_>, message: &[u8]) {
        let known = self.tunnels.get(&handshake.remote);
        if known.map_or(self.tunnels.len() < TUNNELS_MAX, |known| known.id < handshake.id)
            && let Some(theirs) = handshake.read(message)
            && let Some((ours, reply)) = handshake.write(&mut self.rng)
        {
            self.close(handshake.remote);
            self.start(
                now,
                handshake,
                State::Open(Stream::new(join_halves(&theirs, &ours), false)),
                Kind::Accept(reply),
            );
            self.actions.push_back(TunnelAction::Up);
        }
    }

    fn start(&mut self, now: Time, &Handshake { remote, carrier, id, .. }: &Handshake<'_>, state: State, kind: Kind) {
        self.tunnels.insert(remote, Tunnel { id, carrier, heard_at: now, state });
        let frame = TunnelFrame { source: self.me, destination: remote, id, kind };
        self.actions.push_back(TunnelAction::Transmit(carrier, frame.encode()));
    }
}
