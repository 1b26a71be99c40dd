//! Simulated WebRTC: connections, and the frames on them.

use bytes::Bytes;
use rand::RngExt;
use rockpool_proto::DeviceId;

use super::{Node, ScheduledEvent, World};
use crate::*;

impl World {
    pub(super) fn execute_link_command(&mut self, node: usize, command: LinkCommand) {
        let sdp = |certificate: u8| {
            format!("v=0\r\na=fingerprint:sha-256 {}\r\n", vec![format!("{certificate:02X}"); 32].join(":"))
        };
        let certificate = self.nodes[node].certificate;
        self.nodes[node].link_commands += 1;
        match command {
            LinkCommand::CreateOffer { connection, .. } | LinkCommand::AcceptOffer { connection, .. } => {
                self.schedule_input(2_000, node, Input::LocalDescription { connection, sdp: sdp(certificate) });
                let candidate =
                    Candidate { candidate: format!("candidate:{node}"), sdp_mid: "0".into(), sdp_mline_index: 0 };
                self.schedule_input(3_000, node, Input::LocalCandidate { connection, candidate: Some(candidate) });
            }
            LinkCommand::AcceptAnswer { connection, .. } => {
                let Some(other) = self.index_of(connection.device) else { return };
                let there = ConnectionId { device: self.nodes[node].id, ..connection };
                if self.cut.contains(&(node.min(other), node.max(other))) || self.nodes[other].peer.is_none() {
                    return;
                }
                self.channels.insert((node, connection), (other, there));
                self.channels.insert((other, there), (node, connection));
                for (end, connection, remote) in [(node, connection, other), (other, there, node)] {
                    let remote = Fingerprint([self.nodes[remote].presented_certificate(); 32]);
                    let delay = self.rng.random_range(5_000..80_000);
                    self.schedule_input(delay, end, Input::Connected { connection, remote });
                    for channel in [ChannelId::Unreliable, ChannelId::Reliable] {
                        self.schedule_input(delay + 1_000, end, Input::ChannelOpen(connection, channel));
                    }
                }
            }
            LinkCommand::AddCandidate { .. } => {}
            LinkCommand::Close(connection) => {
                if let Some((other, there)) = self.channels.remove(&(node, connection)) {
                    self.channels.remove(&(other, there));
                    self.schedule_input(50_000, other, Input::Closed(there));
                }
            }
        }
    }

    pub(super) fn send_frames(
        &mut self,
        node: usize,
        connection: ConnectionId,
        channel: ChannelId,
        frames: Vec<Bytes>,
    ) {
        let Some(end) = self.channels.get(&(node, connection)).copied() else { return };
        let most = match connection.purpose {
            Purpose::Bulk => self.bulk_delay_us.unwrap_or(self.delay_us),
            Purpose::Control => self.delay_us,
        };
        let delay = self.rng.random_range(most / 2..most);
        let earliest = self.arrivals.get(&end).copied().unwrap_or(0);
        let mut at = (self.now_us + delay).max(earliest);
        let bytes = frames.iter().map(|frame| frame.len() as u64).sum();
        for frame in frames {
            at += self.connection_rate.map_or(0, |rate| frame.len() as u64 * 1_000_000 / rate);
            let features = self.features.filter(|_| connection.purpose == Purpose::Control);
            let frame = features.map_or(frame.clone(), |it| with_features(frame, self.nodes[node].id, it));
            self.schedule_event(at, ScheduledEvent::Deliver(end.0, end.1, frame));
        }
        self.arrivals.insert(end, at);
        self.nodes[node].sent_bytes += bytes;
        self.schedule_input(200, node, Input::Sent(connection, channel, bytes));
    }
}

/// Replaces the features in a handshake frame.
fn with_features(message: Bytes, sender: DeviceId, features: Features) -> Bytes {
    use network::frame::Frame;
    let mut frame = Frame::decode(message, sender).expect("a peer's frames are valid");
    if let Frame::Hello { speaks, .. } | Frame::HelloAck(speaks) = &mut frame {
        speaks.features = features;
    }
    frame.encode(sender)
}

impl Node {
    fn presented_certificate(&self) -> u8 {
        self.intercepted.unwrap_or(self.certificate)
    }
}
