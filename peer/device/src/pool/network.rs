//! The ways of connecting that only some drivers have: discovery on the LAN, and extra connections for file data.

use bytes::Bytes;

use super::open::OpenPool;

impl OpenPool {
    /// Lets the pool search the LAN in an outage, unless the home's setting forbids it. Call it again when that changes.
    pub fn apply_lan_setting(&mut self) {
        let is_enabled = self.home.lan_discovery().unwrap_or_else(|error| {
            self.warn(format!("discovery on the LAN is off: {error}"));
            false
        });
        let now = self.machine.now();
        self.machine.peer.set_lan_discovery(now, is_enabled);
        self.handle_outputs();
    }

    /// Handles a datagram from the driver's multicast socket.
    pub fn handle_lan_datagram(&mut self, datagram: &[u8]) {
        let now = self.machine.now();
        self.machine.peer.handle_lan_datagram(now, datagram);
        self.handle_outputs();
    }

    /// Returns the next datagram for the driver's multicast socket.
    pub fn poll_lan_datagram(&mut self) -> Option<Bytes> {
        self.machine.peer.poll_lan_datagram()
    }

    /// See [`Peer::enable_extra_connections`](rockpool_peer_core::Peer::enable_extra_connections).
    pub fn enable_extra_connections(&mut self) {
        self.machine.peer.enable_extra_connections();
    }
}
