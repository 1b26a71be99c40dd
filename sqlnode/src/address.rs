//! Hosts and ports as people write them: checked here, resolved by whoever connects.

use std::net::{IpAddr, SocketAddr};

/// A host name or an IP address that others can connect to.
pub(crate) fn host(value: &str) -> Result<String, String> {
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

/// `HOST:PORT`, not resolved.
pub(crate) fn host_and_port(value: &str) -> Result<String, String> {
    let expected = "HOST:PORT is expected, as in 127.0.0.1:7400";
    if value.parse::<SocketAddr>().is_ok() {
        return Ok(value.to_owned());
    }
    let (name, port) = value.rsplit_once(':').ok_or(expected)?;
    if port.parse::<u16>().is_err() {
        return Err(expected.to_owned());
    }
    host(name.trim_start_matches('[').trim_end_matches(']')).map_err(|_| expected.to_owned())?;
    Ok(value.to_owned())
}

/// The host of `HOST:PORT`, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']').to_owned()
}

/// `HOST` or `HOST:PORT` as in a URL, where an IPv6 address has brackets.
pub(crate) fn split_port(authority: &str) -> Option<(&str, Option<u16>)> {
    let (host, rest) = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    Some((host, if rest.is_empty() { None } else { Some(rest.strip_prefix(':')?.parse().ok()?) }))
}

/// Whether a host is this machine for whoever names it, whatever the DNS says.
pub(crate) fn is_loopback(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    host == "localhost" || host.ends_with(".localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// What counts as one address: one household or attacker gets a whole /64 of IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Network(IpAddr);

impl Network {
    /// Of somebody who connects. A listener on `[::]` sees addresses of IPv4 as IPv6, and they all look alike in their first
    /// half.
    pub(crate) fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 64 << 64).into()),
            address => address,
        })
    }

    /// The network around it: what one customer of a provider can have at most.
    pub(crate) fn around(self) -> IpAddr {
        match self.0 {
            IpAddr::V4(address) => IpAddr::V4((u32::from(address) >> 16 << 16).into()),
            IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 80 << 80).into()),
        }
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            IpAddr::V4(address) => write!(f, "{address}"),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}
