//! The peer's interface to a driver that has a multicast socket.

use bytes::Bytes;

use super::Peer;
use crate::api::input::Input;
use crate::common::time::Now;

impl Peer {
    /// Sets whether the peer looks for the pool's devices on the LAN while the cluster is unreachable. It is off at
    /// first. Drain the outputs afterwards, as after an input.
    pub fn set_lan_discovery(&mut self, now: Now, is_enabled: bool) {
        self.connections.lan.set_enabled(is_enabled);
        self.handle_input(now, Input::Timeout);
    }

    /// Returns whether the driver should have its multicast socket open.
    pub fn is_searching_lan(&self) -> bool {
        self.connections.lan.is_searching()
    }

    /// Returns the next datagram to multicast. Drain to `None` along with [`Peer::poll_output`].
    pub fn poll_lan_datagram(&mut self) -> Option<Bytes> {
        self.connections.lan.poll_datagram()
    }

    /// Handles a multicast datagram. Drain the outputs afterwards, as after an input.
    pub fn handle_lan_datagram(&mut self, now: Now, datagram: &[u8]) {
        if let Some(event) = self.connections.lan.handle_datagram(now, &self.local, &self.membership, datagram) {
            self.now = now;
            self.with_connections(|connections, ctx| connections.handle_lan_event(ctx, event));
            self.handle_input(now, Input::Timeout);
        }
    }

    pub(super) fn update_lan(&mut self) {
        if self.connections.lan.update(self.now, &self.local, &self.membership, self.log.epoch_keys()) {
            self.with_connections(|connections, ctx| connections.update_lan_links(ctx));
        }
    }
}
