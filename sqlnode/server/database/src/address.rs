//! Parsing and validation of host names and ports. Names are resolved later, by the code that connects.

use std::net::{IpAddr, SocketAddr};

pub use rockpool_metadata::network::Network;

/// Validates a host name or IP address that other machines can connect to.
pub fn parse_host(value: &str) -> Result<String, String> {
    let named = value.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    let valid = named || value.parse::<std::net::Ipv6Addr>().is_ok();
    if value.is_empty() || value.len() > 253 || !valid {
        return Err("a host name or an IP address without a port is expected".to_owned());
    }
    if value.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return Err("others can't connect to this address; name one of this machine's own".to_owned());
    }
    Ok(value.to_owned())
}

/// Validates `HOST:PORT` without resolving the host.
pub fn host_and_port(value: &str) -> Result<String, String> {
    let expected = "HOST:PORT is expected, as in 127.0.0.1:7400";
    if value.parse::<SocketAddr>().is_ok() {
        return Ok(value.to_owned());
    }
    let (name, port) = value.rsplit_once(':').ok_or(expected)?;
    if port.parse::<u16>().is_err() {
        return Err(expected.to_owned());
    }
    parse_host(name.trim_start_matches('[').trim_end_matches(']')).map_err(|_| expected.to_owned())?;
    Ok(value.to_owned())
}

/// Returns the host of `HOST:PORT`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']').to_owned()
}

/// Splits a URL authority (`HOST` or `HOST:PORT`, with IPv6 addresses in brackets) into host and port.
pub fn split_port(authority: &str) -> Option<(&str, Option<u16>)> {
    let (host, rest) = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    Some((host, if rest.is_empty() { None } else { Some(rest.strip_prefix(':')?.parse().ok()?) }))
}

/// Returns whether a host always means the local machine, regardless of DNS.
pub fn is_loopback(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    host == "localhost" || host.ends_with(".localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
