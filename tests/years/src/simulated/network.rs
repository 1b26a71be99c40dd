//! Connections between devices, and their LAN. Each pair of devices has its own delay, and nothing overtakes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::Rng;
use rockpool_peer::daemon::stepped::Traffic;
use rockpool_peer_core::{ChannelId, ConnectionId, Fingerprint, Input, LinkCommand};
use tokio::time::Instant;

use super::cluster::Cluster;
use crate::world::Device;

pub(super) enum Arrival {
    Input(Box<Input>),
    Datagram(Bytes),
}

type End = (Device, ConnectionId);

#[derive(Default)]
pub(super) struct Network {
    seed: u64,
    ends: BTreeMap<End, End>,
    queue: BTreeMap<(Instant, u64), (Device, Arrival)>,
    sent: u64,
}

impl Network {
    pub(super) fn new(seed: u64) -> Network {
        Network { seed, ..Network::default() }
    }

    pub(super) fn carry(&mut self, from: Device, traffic: Traffic, cluster: &Cluster, open: &[Device]) {
        match traffic {
            Traffic::Link(
                LinkCommand::CreateOffer { connection, .. } | LinkCommand::AcceptOffer { connection, .. },
            ) => {
                let sdp = format!("v=0\r\na=fingerprint:sha-256 {}\r\n", vec![format!("{from:02X}"); 32].join(":"));
                self.send(from, from, Input::LocalDescription { connection, sdp });
            }
            Traffic::Link(LinkCommand::AcceptAnswer { connection, .. }) => {
                let Some(other) = cluster.device_with(connection.device).filter(|it| open.contains(it)) else { return };
                let ends = [(from, connection), (other, ConnectionId { device: cluster.id_of(from), ..connection })];
                for [(device, connection), far] in [ends, [ends[1], ends[0]]] {
                    self.send(far.0, device, Input::Connected { connection, remote: Fingerprint([far.0 as u8; 32]) });
                    if self.ends.insert((device, connection), far).is_none() {
                        self.send(far.0, device, Input::ChannelOpen(connection, ChannelId::Reliable));
                    }
                }
            }
            Traffic::Link(LinkCommand::AddCandidate { .. }) => {}
            Traffic::Link(LinkCommand::Close(connection)) => self.close((from, connection)),
            Traffic::Frames(connection, channel, frames) => {
                let Some(&(to, there)) = self.ends.get(&(from, connection)) else { return };
                self.send(from, from, Input::Sent(connection, channel, frames.iter().map(|it| it.len() as u64).sum()));
                frames.into_iter().for_each(|frame| self.send(from, to, Input::Frame(there, channel, frame)));
            }
            Traffic::Datagram(bytes) => open
                .iter()
                .filter(|to| **to != from)
                .for_each(|to| self.queue(from, *to, Arrival::Datagram(bytes.clone()))),
        }
    }

    pub(super) fn disconnect(&mut self, device: Device) {
        Vec::from_iter(self.ends.keys().copied().filter(|end| end.0 == device))
            .into_iter()
            .for_each(|end| self.close(end));
        self.queue.retain(|_, (to, _)| *to != device);
    }

    pub(super) fn next_arrival(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn pop_due(&mut self) -> Option<(Device, Arrival)> {
        self.queue.first_entry().filter(|first| first.key().0 <= Instant::now()).map(|first| first.remove())
    }

    fn close(&mut self, end: End) {
        if let Some(far) = self.ends.remove(&end) {
            self.ends.remove(&far);
            self.send(end.0, far.0, Input::Closed(far.1));
        }
    }

    fn send(&mut self, from: Device, to: Device, input: Input) {
        self.queue(from, to, Arrival::Input(Box::new(input)));
    }

    fn queue(&mut self, from: Device, to: Device, arrival: Arrival) {
        let pair = (from.min(to) << 8 | from.max(to)) as u64;
        let delay_ms = if from == to { 0 } else { 10 * Rng::new(self.seed ^ pair << 32, "delay").between(1, 4) };
        self.sent += 1;
        self.queue.insert((Instant::now() + Duration::from_millis(delay_ms), self.sent), (to, arrival));
    }
}
