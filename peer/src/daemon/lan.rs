//! Keeps a multicast socket open for as long as the pool searches the LAN.

use rockpool_device::pool::OpenPool;
use rockpool_link::{LanScope, LanSocket};

/// The daemon's side of discovery on the LAN.
#[derive(Default)]
pub(super) struct Lan {
    /// `None` for a daemon that never searches.
    scope: Option<LanScope>,
    socket: Option<LanSocket>,
    has_warned: bool,
}

impl Lan {
    pub(super) fn new(scope: Option<LanScope>) -> Lan {
        Lan { scope, ..Lan::default() }
    }

    pub(super) fn apply_setting(&self, open: &mut OpenPool) {
        if self.scope.is_some() {
            open.apply_lan_setting();
        }
    }

    /// Closes the socket. The next datagram opens one on the current interfaces.
    pub(super) fn close(&mut self) {
        self.socket = None;
    }

    /// Sends the pool's datagrams, and closes the socket if the search has ended.
    pub(super) fn flush(&mut self, open: &mut OpenPool) {
        let Some(scope) = self.scope.filter(|_| open.peer().is_searching_lan()) else { return self.close() };
        while let Some(datagram) = open.poll_lan_datagram() {
            match self.socket.take().map_or_else(|| LanSocket::open(scope), Ok) {
                Ok(socket) => self.socket.insert(socket).send(&datagram),
                Err(error) if !std::mem::replace(&mut self.has_warned, true) => {
                    open.warn(format!("cannot look for devices on the LAN: {error}"));
                }
                Err(_) => {}
            }
        }
    }

    /// Waits for a datagram. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Vec<u8> {
        if let Some(socket) = &mut self.socket {
            match socket.receive().await {
                Ok(datagram) => return datagram,
                Err(error) => tracing::debug!(%error, "cannot receive from the LAN"),
            }
            self.close();
        }
        std::future::pending().await
    }
}
