//! The address of a client behind reverse proxies.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;
use ipnet::IpNet;

pub(super) fn is_trusted(proxies: &[IpNet], address: IpAddr) -> bool {
    proxies.iter().any(|proxy| proxy.contains(&address.to_canonical()))
}

/// Follows `X-Forwarded-For` backwards for as long as a trusted proxy has written it. The rest is the client's own claim.
pub(super) fn client_address(proxies: &[IpNet], peer: IpAddr, headers: &HeaderMap) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for").iter().rev();
    let mut hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    let mut client = peer;
    while is_trusted(proxies, client)
        && let Some(hop) = hops.next().and_then(|hop| str::from_utf8(hop.trim_ascii()).ok())
        && let Ok(address) = hop.parse().or_else(|_| hop.parse().map(|address: SocketAddr| address.ip()))
    {
        client = address;
    }
    client
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_trusted_proxies_have_added_counts() {
        let client = |peer: &str, lines: &[&str]| {
            let headers =
                lines.iter().map(|line| ("x-forwarded-for".parse().unwrap(), line.parse().unwrap())).collect();
            client_address(&["10.0.0.0/8".parse().unwrap()], peer.parse().unwrap(), &headers).to_string()
        };
        assert_eq!(client("192.0.2.9", &["192.0.2.1"]), "192.0.2.9");
        assert_eq!(client("::ffff:10.0.0.1", &["é, 192.0.2.2, 192.0.2.1:5000"]), "192.0.2.1");
        assert_eq!(client("10.0.0.1", &["192.0.2.2", "2001:db8::1, 10.0.0.2"]), "2001:db8::1");
        assert_eq!(client("10.0.0.1", &["192.0.2.2, unknown"]), "10.0.0.1");
    }
}
