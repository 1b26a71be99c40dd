//! Chooses between the cluster's STUN and TURN servers and those that the user has configured.

use rockpool_proto::meta::v1 as meta;

use crate::link::{IceServer, IceTransport};

/// Returns the user's servers if there are any, as STUN servers only in a pool that refuses relays. The open pool has already
/// restricted the cluster's.
pub(super) fn choose(own: &[IceServer], of_cluster: Vec<meta::IceServer>, allows_relay: bool) -> Vec<IceServer> {
    if own.is_empty() {
        return IceServer::from_wire(of_cluster);
    }
    if allows_relay {
        return own.to_vec();
    }
    let on_udp = own.iter().flat_map(IceServer::endpoints).filter(|at| at.carrier == IceTransport::Udp);
    let urls = on_udp.map(|at| match at.host.contains(':') {
        true => format!("stun:[{}]:{}", at.host, at.port),
        false => format!("stun:{}:{}", at.host, at.port),
    });
    urls.filter_map(|url| IceServer::new(vec![url], String::new(), String::new()).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_relay_is_only_a_stun_server_in_a_pool_that_refuses_relays() {
        let urls = ["turn:[2001:db8::1]:3478", "turns:example.org:443"].map(String::from);
        let own = [IceServer::new(urls.into(), "ann".into(), "secret".into()).unwrap()];
        assert_eq!(choose(&own, Vec::new(), true), own);
        assert_eq!(choose(&own, Vec::new(), false), IceServer::parse("stun:[2001:db8::1]:3478").unwrap());
    }
}
