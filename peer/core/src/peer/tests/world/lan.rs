//! A simulated LAN that all devices are on. It loses datagrams as often as the cluster loses signals.

use rand::RngExt;

use super::{ScheduledEvent, World};
use crate::Peer;

impl World {
    pub(crate) fn set_lan_discovery(&mut self, node: usize, is_enabled: bool) {
        let now = self.now_of(node);
        self.nodes[node].peer.as_mut().expect("the peer is running").set_lan_discovery(now, is_enabled);
        self.execute_outputs(node);
    }

    pub(super) fn multicast_datagrams(&mut self, node: usize) {
        while let Some(datagram) = self.nodes[node].peer.as_mut().and_then(Peer::poll_lan_datagram) {
            self.datagrams += 1;
            for receiver in self.running_nodes() {
                if !self.rng.random_bool(self.signal_loss) {
                    let at = self.now_us + self.rng.random_range(500..5_000);
                    self.schedule_event(at, ScheduledEvent::Datagram(receiver, datagram.clone()));
                }
            }
        }
    }

    pub(super) fn deliver_datagram(&mut self, node: usize, datagram: &[u8]) {
        let now = self.now_of(node);
        if let Some(peer) = &mut self.nodes[node].peer {
            peer.handle_lan_datagram(now, datagram);
            self.execute_outputs(node);
        }
    }
}
