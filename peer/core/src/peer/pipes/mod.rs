//! Pipes: a connection's frames through the cluster, where WebRTC finds no path. A browser can reach a TURN server only
//! by TLS, which a reverse proxy does not pass.
//!
//! ```text
//!   Peer <──> Pipes <──┬──> the WebRTC driver
//!                      └──> a stream to the cluster, which joins it to the other device's
//! ```
//!
//! The offer carries a new public key, and the answer the pipe's key encrypted to that. Both are signed, so the pipe is
//! as authentic as DTLS. If WebRTC is not up after [`PATIENCE`], both ends open the pipe, and whichever way works first
//! keeps the connection. The peer sees no difference.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_seal::{ExchangeSecret, Key};

use super::links::tunnels::stream::{Broken, MessageKind, Stream};
use crate::api::input::Input;
use crate::common::rng::{Rng, Seed};
use crate::common::time::Time;
use crate::network::negotiation::{ChannelId, ConnectionId, LinkCommand};
use crate::network::signal::{Candidate, Fingerprint, Purpose, fingerprint_of_sdp};

/// How long WebRTC has to itself.
pub const PATIENCE: Duration = Duration::from_secs(3);
/// Added when both ends have reached a TURN server: WebRTC will work then, and may find a direct path on slow devices.
const MORE_PATIENCE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long no pipe is opened after the cluster has refused one.
const REFUSAL_PAUSE: Duration = Duration::from_secs(20);
const SDP_ATTRIBUTE: &str = "a=rockpool-pipe:";
const KEY_CONTEXT: &[u8] = b"rockpool pipe v1";

pub type PipeId = [u8; 16];

/// What a pipe's stream reports.
#[derive(Debug)]
pub enum PipeEvent {
    /// A record, or nothing when the other end has arrived.
    Data(Bytes),
    Ended,
    /// The cluster relays nothing.
    Refused,
}

#[derive(Debug)]
pub enum PipeOutput {
    Peer(Box<Input>),
    /// A command for WebRTC.
    Link(LinkCommand),
    /// Frames for WebRTC.
    Send(ConnectionId, ChannelId, Vec<Bytes>),
    Open(PipeId),
    Write(PipeId, Bytes),
    Close(PipeId),
    /// A pipe has taken this connection over.
    Carrying(ConnectionId),
}

pub struct Pipes {
    connections: BTreeMap<ConnectionId, Connection>,
    /// The connections with a relay candidate, and whether that is this device's.
    relay_candidates: BTreeSet<(ConnectionId, bool)>,
    is_allowed: bool,
    refused_until: Time,
    rng: Rng,
    outputs: VecDeque<PipeOutput>,
}

enum Connection {
    /// WebRTC has it, or it has failed.
    WebRtc,
    Offering {
        secret: ExchangeSecret,
        sdp: String,
    },
    /// Its key is agreed.
    Keyed(Box<Pipe>),
}

struct Pipe {
    id: PipeId,
    stream: Stream<ChannelId>,
    remote: Fingerprint,
    /// The local description. Until an answer is made, it is the line to add to that.
    sdp: String,
    has_webrtc_failed: bool,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Waiting { until: Time, may_extend: bool },
    Opening,
    Carrying { heard_at: Time, keepalive_at: Time },
}

impl MessageKind for ChannelId {
    const PLAIN: Self = ChannelId::Unreliable;
    const COUNTED: Self = ChannelId::Reliable;
}

impl Pipes {
    pub fn new(seed: &Seed) -> Pipes {
        let (connections, relay_candidates, refused_until, outputs) = Default::default();
        Pipes {
            connections,
            relay_candidates,
            is_allowed: false,
            refused_until,
            rng: seed.derive_rng("pipes"),
            outputs,
        }
    }

    /// Says whether pipes may be used. If not, those in use are closed.
    pub fn set_allowed(&mut self, is_allowed: bool) {
        if std::mem::replace(&mut self.is_allowed, is_allowed) && !is_allowed {
            Vec::from_iter(self.connections.keys().copied()).into_iter().for_each(|id| self.give_up(id));
            // The cluster may have known first. Its refusal must not outlast the pool's.
            self.refused_until = Time::default();
        }
    }

    /// Handles a command of the peer.
    pub fn handle_command(&mut self, now: Time, command: LinkCommand) {
        let (LinkCommand::CreateOffer { connection: id, .. }
        | LinkCommand::AcceptOffer { connection: id, .. }
        | LinkCommand::AcceptAnswer { connection: id, .. }
        | LinkCommand::AddCandidate { connection: id, .. }
        | LinkCommand::Close(id)) = command;
        match &command {
            LinkCommand::AddCandidate { candidate: Some(Candidate { candidate: text, .. }), .. }
            | LinkCommand::AcceptOffer { sdp: text, .. }
            | LinkCommand::AcceptAnswer { sdp: text, .. } => self.note_candidates(id, false, text),
            LinkCommand::Close(_) => self.relay_candidates.retain(|(other, _)| *other != id),
            _ => {}
        }
        let next = match (&command, self.connections.remove(&id)) {
            (LinkCommand::Close(_), Some(Connection::Keyed(pipe))) => {
                self.outputs.push_back(PipeOutput::Close(pipe.id));
                None
            }
            (LinkCommand::Close(_), _) => None,
            (_, Some(Connection::Keyed(pipe))) if pipe.is_carrying() => {
                // An ICE restart changes nothing. The peer's probe finds out whether the pipe still works.
                if matches!(command, LinkCommand::CreateOffer { .. } | LinkCommand::AcceptOffer { .. }) {
                    self.tell(Input::LocalDescription { connection: id, sdp: pipe.sdp.clone() });
                }
                self.connections.insert(id, Connection::Keyed(pipe));
                return;
            }
            (_, None) if !self.is_allowed || self.is_extra(id) => Some(Connection::WebRtc),
            (LinkCommand::CreateOffer { .. }, None) => {
                Some(Connection::Offering { secret: ExchangeSecret::new(self.rng.random_bytes()), sdp: String::new() })
            }
            (LinkCommand::AcceptOffer { sdp, .. }, None) => Some(self.answer(now, sdp).unwrap_or(Connection::WebRtc)),
            (LinkCommand::AcceptAnswer { sdp: answer, .. }, Some(Connection::Offering { secret, sdp })) => {
                let key = read_attribute(answer).and_then(|wrapped| secret.unwrap_key(KEY_CONTEXT, &wrapped));
                Some(key.and_then(|key| Self::keyed(now, (key, true), answer, sdp)).unwrap_or(Connection::WebRtc))
            }
            (_, unchanged) => unchanged,
        };
        self.connections.extend(next.map(|next| (id, next)));
        self.outputs.push_back(PipeOutput::Link(command));
    }

    /// Handles frames from the peer.
    pub fn send(&mut self, id: ConnectionId, channel: ChannelId, frames: Vec<Bytes>) {
        let Some(pipe) = self.pipe_mut(id).filter(|pipe| pipe.is_carrying()) else {
            return self.outputs.push_back(PipeOutput::Send(id, channel, frames));
        };
        let (is_live, bytes) = (channel == ChannelId::Unreliable, frames.iter().map(|frame| frame.len() as u64).sum());
        let is_late = is_live && pipe.stream.is_backed_up();
        if !is_late && frames.into_iter().try_for_each(|frame| pipe.stream.push(channel, frame)).is_err() {
            return self.give_up(id);
        }
        if is_live {
            self.tell(Input::Sent(id, channel, bytes));
        }
        self.flush(id);
    }

    /// Looks at an input on its way to the peer, and returns it unless a pipe has made it void.
    pub fn filter_input(&mut self, now: Time, mut input: Input) -> Option<Input> {
        let id = match input {
            Input::LocalDescription { connection, .. }
            | Input::LocalCandidate { connection, .. }
            | Input::ConnectionError { connection, .. }
            | Input::Connected { connection, .. }
            | Input::ChannelOpen(connection, _)
            | Input::Frame(connection, ..)
            | Input::Disconnected(connection)
            | Input::Closed(connection) => connection,
            Input::Timeout => {
                self.handle_timeout(now);
                return Some(input);
            }
            _ => return Some(input),
        };
        if let Input::LocalDescription { sdp: text, .. }
        | Input::LocalCandidate { candidate: Some(Candidate { candidate: text, .. }), .. } = &input
            && self.connections.contains_key(&id)
        {
            self.note_candidates(id, true, text);
        }
        match (self.connections.get_mut(&id), &mut input) {
            (Some(Connection::Keyed(pipe)), _) if pipe.is_carrying() => return None,
            (Some(Connection::Offering { secret, sdp: kept }), Input::LocalDescription { sdp, .. }) => {
                *sdp += &attribute(&secret.public());
                kept.clone_from(sdp);
            }
            (Some(Connection::Keyed(pipe)), Input::LocalDescription { sdp, .. }) if pipe.lacks_answer() => {
                *sdp += &pipe.sdp;
                pipe.sdp.clone_from(sdp);
            }
            (Some(Connection::Keyed(pipe)), Input::Closed(_)) if !pipe.lacks_answer() => {
                pipe.has_webrtc_failed = true;
                return None;
            }
            (Some(Connection::Keyed(_)), Input::Connected { .. }) => self.give_up(id),
            _ => {}
        }
        Some(input)
    }

    pub fn handle_event(&mut self, now: Time, pipe: PipeId, event: PipeEvent) {
        let Some((id, _)) = self.pipes().find(|(_, known)| known.id == pipe) else { return };
        match event {
            PipeEvent::Data(record) if self.receive(now, id, &record).is_ok() => return self.flush(id),
            PipeEvent::Refused => self.refused_until = now.after(REFUSAL_PAUSE),
            PipeEvent::Data(_) | PipeEvent::Ended => {}
        }
        self.give_up(id);
    }

    pub fn carries(&self, id: ConnectionId) -> bool {
        matches!(self.connections.get(&id), Some(Connection::Keyed(pipe)) if pipe.is_carrying())
    }

    pub fn poll_output(&mut self) -> Option<PipeOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Time> {
        self.pipes().filter_map(|(_, pipe)| pipe.deadline()).min()
    }

    fn note_candidates(&mut self, id: ConnectionId, is_local: bool, text: &str) {
        if text.contains(" typ relay") {
            self.relay_candidates.insert((id, is_local));
        }
    }

    fn handle_timeout(&mut self, now: Time) {
        let due = self.pipes().filter(|(_, pipe)| pipe.deadline().is_some_and(|deadline| deadline <= now));
        for id in Vec::from_iter(due.map(|(id, _)| id)) {
            let Some(Connection::Keyed(pipe)) = self.connections.get_mut(&id) else { continue };
            let stage = pipe.stage;
            let both_have_turn = [false, true].iter().all(|is_local| self.relay_candidates.contains(&(id, *is_local)));
            match stage {
                Stage::Waiting { may_extend: true, .. } if both_have_turn && !pipe.has_webrtc_failed => {
                    pipe.stage = Stage::Waiting { until: now.after(MORE_PATIENCE), may_extend: false };
                }
                Stage::Waiting { .. } if now >= self.refused_until => {
                    pipe.stage = Stage::Opening;
                    self.outputs.push_back(PipeOutput::Open(pipe.id));
                }
                Stage::Carrying { heard_at, .. } if now.since(heard_at) < SILENCE_TIMEOUT && pipe.greet().is_ok() => {
                    pipe.stage = Stage::Carrying { heard_at, keepalive_at: now.after(KEEPALIVE_INTERVAL) };
                    self.flush(id);
                }
                _ => self.give_up(id),
            }
        }
    }

    /// Handles a record. The first shows that the other end has no WebRTC path either.
    fn receive(&mut self, now: Time, id: ConnectionId, record: &[u8]) -> Result<(), Broken> {
        let pipe = self.pipe_mut(id).ok_or(Broken)?;
        if record.is_empty() && !pipe.is_carrying() {
            return pipe.greet();
        }
        let message = pipe.stream.receive(record)?;
        if let Stage::Carrying { heard_at, .. } = &mut pipe.stage {
            *heard_at = now;
        } else {
            pipe.stage = Stage::Carrying { heard_at: now, keepalive_at: now.after(KEEPALIVE_INTERVAL) };
            let remote = pipe.remote;
            self.outputs.extend([PipeOutput::Link(LinkCommand::Close(id)), PipeOutput::Carrying(id)]);
            self.tell(Input::Connected { connection: id, remote });
            self.tell(Input::ChannelOpen(id, ChannelId::Reliable));
            self.tell(Input::ChannelOpen(id, ChannelId::Unreliable));
        }
        if let Some((channel, frame)) = message.filter(|(_, frame)| !frame.is_empty()) {
            self.tell(Input::Frame(id, channel, frame));
        }
        Ok(())
    }

    fn flush(&mut self, id: ConnectionId) {
        let Some(Connection::Keyed(pipe)) = self.connections.get_mut(&id) else { return };
        let mut sent = 0;
        while let Some((record, reliable_bytes)) = pipe.stream.poll_record() {
            self.outputs.push_back(PipeOutput::Write(pipe.id, record));
            sent += reliable_bytes;
        }
        if sent > 0 {
            self.tell(Input::Sent(id, ChannelId::Reliable, sent));
        }
    }

    /// Ends a connection's pipe, and the connection too unless WebRTC may still make it.
    fn give_up(&mut self, id: ConnectionId) {
        let Some(Connection::Keyed(pipe)) = self.connections.insert(id, Connection::WebRtc) else { return };
        self.outputs.push_back(PipeOutput::Close(pipe.id));
        if pipe.is_carrying() || pipe.has_webrtc_failed {
            self.tell(Input::Closed(id));
        }
    }

    fn answer(&mut self, now: Time, offer: &str) -> Option<Connection> {
        let key = Key::new(self.rng.random_bytes());
        let wrapped = key.wrap(&read_attribute(offer)?, KEY_CONTEXT, &self.rng.random_bytes())?;
        Self::keyed(now, (key, false), offer, attribute(&wrapped))
    }

    fn keyed(now: Time, (key, offers): (Key, bool), remote: &str, sdp: String) -> Option<Connection> {
        Some(Connection::Keyed(Box::new(Pipe {
            id: *key.check().first_chunk()?,
            stream: Stream::new(key, offers),
            remote: fingerprint_of_sdp(remote)?,
            sdp,
            has_webrtc_failed: false,
            stage: Stage::Waiting { until: now.after(PATIENCE), may_extend: true },
        })))
    }

    /// Returns whether a connection only adds to the speed of another, which is no reason to involve a server.
    fn is_extra(&self, id: ConnectionId) -> bool {
        id.purpose == Purpose::Bulk
            && self.connections.keys().any(|it| (it.device, it.purpose) == (id.device, id.purpose))
    }

    fn pipes(&self) -> impl Iterator<Item = (ConnectionId, &Pipe)> {
        self.connections
            .iter()
            .filter_map(|(id, it)| if let Connection::Keyed(pipe) = it { Some((*id, &**pipe)) } else { None })
    }

    fn pipe_mut(&mut self, id: ConnectionId) -> Option<&mut Pipe> {
        if let Connection::Keyed(pipe) = self.connections.get_mut(&id)? { Some(pipe) } else { None }
    }

    fn tell(&mut self, input: Input) {
        self.outputs.push_back(PipeOutput::Peer(Box::new(input)));
    }
}

impl Pipe {
    fn is_carrying(&self) -> bool {
        matches!(self.stage, Stage::Carrying { .. })
    }

    fn lacks_answer(&self) -> bool {
        self.sdp.starts_with(SDP_ATTRIBUTE)
    }

    /// The peer's own deadline ends a pipe that does not open.
    fn deadline(&self) -> Option<Time> {
        match self.stage {
            Stage::Waiting { until: at, .. } | Stage::Carrying { keepalive_at: at, .. } => Some(at),
            Stage::Opening => None,
        }
    }

    /// Queues an empty message, as a sign of life.
    fn greet(&mut self) -> Result<(), Broken> {
        self.stream.push(ChannelId::Unreliable, Bytes::new())
    }
}

fn attribute(value: &[u8]) -> String {
    format!("{SDP_ATTRIBUTE}{}\r\n", hex::encode(value))
}

fn read_attribute<const N: usize>(sdp: &str) -> Option<[u8; N]> {
    hex::decode(sdp.lines().find_map(|line| line.strip_prefix(SDP_ATTRIBUTE))?).ok()?.try_into().ok()
}
