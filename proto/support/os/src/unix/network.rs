//! Socket options, and the certificate authorities that the system trusts.

use std::net::SocketAddrV4;
use std::path::PathBuf;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

pub use super::kernel::{enlarge_buffers, loopback_identity};

/// System CA bundle paths: Debian and Arch, Fedora, SUSE, and Alpine, macOS and the BSDs.
const CA_BUNDLE_PATHS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns the address that a member of a multicast group binds. With the group's own, it takes no unicast datagrams.
pub fn multicast_bind_address(group: SocketAddrV4) -> SocketAddrV4 {
    group
}

/// Returns the CAs in `$SSL_CERT_FILE`, or else the system's.
pub fn trusted_certificates() -> Vec<CertificateDer<'static>> {
    let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let file = named.or_else(|| CA_BUNDLE_PATHS.into_iter().map(PathBuf::from).find(|file| file.exists()));
    match file.map(CertificateDer::pem_file_iter) {
        Some(Ok(certificates)) => certificates.map_while(Result::ok).collect(),
        _ => Vec::new(),
    }
}
