//! Socket options, and the certificate authorities that the system trusts.

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

use rustls_pki_types::CertificateDer;
use socket2::SockRef;

/// Asks for send and receive buffers of this size. Returns the receive buffer's size.
pub fn enlarge_buffers(socket: &UdpSocket, bytes: usize) -> usize {
    let socket = SockRef::from(socket);
    let _ = socket.set_recv_buffer_size(bytes);
    let _ = socket.set_send_buffer_size(bytes);
    socket.recv_buffer_size().unwrap_or(0)
}

/// Returns `None`, so links within this machine use the packet sizes of a network.
pub fn loopback_identity() -> Option<Vec<u8>> {
    None
}

/// Returns the wildcard address, since a group's address cannot be bound. The socket takes unicast datagrams too.
pub fn multicast_bind_address(group: SocketAddrV4) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, group.port())
}

/// Returns the CAs in `$SSL_CERT_FILE`, or else those of the system's store.
pub fn trusted_certificates() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}
