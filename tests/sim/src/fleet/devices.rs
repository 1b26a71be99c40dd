//! The model of a device's cluster client.

use std::time::Duration;

use rockpool_base::Backoff;
use rockpool_directory::coordinator::{Message, Roster, SeatClaim};
use rockpool_proto::DeviceId;

use super::world::{Down, Event, POOL_DEVICES, World, device_number};

const PING_INTERVAL: Duration = Duration::from_secs(4);
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// Returns the seat that a roster gives a device.
pub(super) fn seat_in(roster: &Roster, device: usize) -> Option<SeatClaim> {
    let seated = roster.nodes.iter().find(|node| device_number(node.device) == device)?.seated;
    Some(SeatClaim { address: seated.address, join_number: seated.join_number, lease_epoch: roster.event.lease_epoch })
}

fn bit(device: DeviceId) -> u8 {
    1 << (device_number(device) % POOL_DEVICES)
}

impl World {
    /// Starts the devices at random nodes, at half the rate that the nodes can take. Returns how long that takes.
    pub(super) fn start_devices(&mut self) -> Duration {
        let duration = self.join_time * (2 * self.devices.len() / self.nodes.len()) as u32;
        for device in 0..self.devices.len() {
            self.devices[device].node = self.rng.below(self.nodes.len() as u64) as usize;
            let (start, phase) = (self.up_to(duration), self.up_to(PING_INTERVAL));
            self.after(start, Event::Connect { device });
            self.after(start + phase, Event::Ping { device });
        }
        duration
    }

    pub(super) fn connect(&mut self, device: usize) {
        while !self.nodes[self.devices[device].node].is_up {
            self.switch_node(device);
        }
        self.devices[device].requested_pause = Duration::ZERO;
        self.accept_stream(device);
    }

    fn switch_node(&mut self, device: usize) {
        let step = 1 + self.rng.below(self.nodes.len() as u64 - 1) as usize;
        self.devices[device].node = (self.devices[device].node + step) % self.nodes.len();
    }

    pub(super) fn ping(&mut self, device: usize) {
        self.after(PING_INTERVAL, Event::Ping { device });
        if let Some(stream) = self.devices[device].stream.filter(|_| self.devices[device].is_welcomed) {
            self.answer_ping(stream);
        }
    }

    pub(super) fn receive(&mut self, device: usize, stream: usize, message: Down) {
        if self.devices[device].stream != Some(stream) {
            return;
        }
        match message {
            Down::Coordinator(sent) => self.receive_from_coordinator(device, stream, &sent.0, &sent.1),
            Down::Pong => {}
            Down::Pacing(spread) => self.devices[device].requested_pause = self.up_to(spread),
            Down::Redirect { node } => {
                self.counts.redirected += 1;
                (self.devices[device].node, self.devices[device].is_welcomed) = (node, false);
                self.connect(device);
            }
            Down::Refused { retry_after } => {
                self.devices[device].requested_pause = retry_after + self.up_to(retry_after / 2);
                self.reconnect_later(device);
            }
            Down::Closed => {
                self.counts.broken += usize::from(self.devices[device].is_welcomed);
                self.switch_node(device);
                self.reconnect_later(device);
            }
        }
    }

    fn reconnect_later(&mut self, device: usize) {
        let state = &mut self.devices[device];
        let pause = RECONNECT.pause(state.failures, self.rng.next_u64()).max(state.requested_pause);
        (state.stream, state.is_welcomed) = (None, false);
        state.failures += 1;
        self.after(pause, Event::Connect { device });
    }

    fn receive_from_coordinator(&mut self, device: usize, stream: usize, message: &Message<()>, awaited: &[DeviceId]) {
        let state = &mut self.devices[device];
        let before = state.listed;
        match message {
            Message::Welcome { roster, .. } | Message::Roster(roster) => {
                state.seat = seat_in(roster, device);
                state.seated = roster.nodes.iter().fold(0, |bits, node| bits | bit(node.device));
                state.listed = awaited.iter().fold(state.seated, |bits, other| bits | bit(*other));
            }
            Message::Joined { node, .. } => {
                state.seated |= bit(node.device);
                state.listed |= bit(node.device);
            }
            Message::Removed { device: other, .. } => {
                state.seated &= !bit(*other);
                state.listed &= !bit(*other);
            }
            _ => {}
        }
        self.counts.departures_seen += (before & !state.listed).count_ones() as usize;
        if matches!(message, Message::Welcome { .. }) {
            // A redirected device comes here with neither a failure nor an earlier welcome.
            if std::mem::take(&mut state.failures) > 0 || state.is_welcomed {
                self.last_return = self.now;
            }
            if std::mem::replace(&mut state.is_welcomed, true) {
                self.counts.resumed += 1;
            } else {
                self.accept_features(stream);
            }
        }
    }
}
