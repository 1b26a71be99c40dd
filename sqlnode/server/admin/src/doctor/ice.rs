//! Checks the STUN and TURN servers that the node announces to devices.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::config::NodeConfig;
use rockpool_database::address::split_port;
use rockpool_metadata::ice::{IceServer, IceServers, is_relay};
use rockpool_proto::DeviceId;
use rockpool_proto::operations::v1::OverviewReply;

use super::finding::{Finding, Level};
use super::members::check_name;
use super::stun_client::{Failure, StunClient, Transport};

const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks the STUN and TURN servers. `running` is the node's own account, if it answers.
pub async fn check_ice_servers(config: &NodeConfig, running: Option<&OverviewReply>, now_us: i64) -> Vec<Finding> {
    let urls = &config.ice_servers;
    let servers = IceServers::new(urls, config.turn_secret.clone(), Duration::from_secs(600));
    let servers = servers.for_device(now_us, DeviceId([0; 16]));
    let checks = servers.iter().flat_map(|server| server.urls.iter().map(move |url| check_server(url, server)));
    let mut findings: Vec<Finding> = join_all(checks).await.into_iter().flatten().collect();
    if let Some(overview) = running.filter(|it| it.ice_servers.first().is_some_and(|url| !urls.contains(url))) {
        findings.extend(check_own_stun(overview).await);
    }
    if running.map_or(config.access.relay, |overview| overview.relays) {
        findings.extend(running.map(judge_own_relay));
    } else if !urls.iter().any(|url| is_relay(url)) {
        let advice = "Its devices can't link across strict NATs. On every node, run `rockpool-node setup --relay on`";
        findings.push(Finding::new(
            "turn",
            Level::Warning,
            "no TURN server is configured here, and the relay is off".to_owned(),
            advice,
        ));
    }
    findings
}

fn judge_own_relay(overview: &OverviewReply) -> Finding {
    let detail = match overview.is_relay_used_up {
        true => "the node's daily relay allowance is used up, so files stall",
        false => "the node's relay is on; `rockpool doctor` on a device tests it",
    };
    let advice = "Wait, or raise `relay_node_bytes` with `rockpool-node policy`";
    Finding::new("turn", Level::of(false, overview.is_relay_used_up), detail.to_owned(), advice)
}

/// Checks the first server that a node announces, which is its own. A host may be unable to reach its public address.
pub async fn check_own_stun(overview: &OverviewReply) -> Vec<Finding> {
    let Some(url) = overview.ice_servers.first().filter(|url| !is_relay(url)) else { return Vec::new() };
    let server = IceServer { urls: Vec::new(), user: String::new(), credential: String::new(), expires_us: None };
    let advice = "Open that UDP port. Without it, devices in different networks find no direct path";
    let soften = |it: Finding| {
        if it.level == Level::Ok { it } else { Finding::new(it.check, Level::Warning, it.detail, advice) }
    };
    check_server(url, &server).await.into_iter().map(soften).collect()
}

async fn check_server(url: &str, credentials: &IceServer) -> Vec<Finding> {
    let (address, transport) = parse_url(url);
    let mut findings = Vec::from_iter(check_name(&address).await);
    let exchange = async {
        let mut client = StunClient::connect(&address, transport).await?;
        if !is_relay(url) {
            return Ok(Finding::ok("stun", format!("{url} sees this host as {}", client.bind().await?.ip())));
        }
        let relay = client.allocate(&credentials.user, &credentials.credential).await?;
        Ok::<_, Failure>(judge_relay(url, client.server(), relay))
    };
    let result = tokio::time::timeout(SERVER_TIMEOUT, exchange).await.unwrap_or_else(|_| Err("no answer".into()));
    findings.push(result.unwrap_or_else(|why| {
        let advice = "Check that the server runs, that its port is open, and that TURN and the nodes have one secret";
        Finding::new(if is_relay(url) { "turn" } else { "stun" }, Level::Problem, format!("{url}: {why}"), advice)
    }));
    findings
}

/// Splits a URL that the settings have validated.
fn parse_url(url: &str) -> (String, Transport) {
    let (scheme, rest) = url.split_once(':').unwrap_or_default();
    let (authority, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (transport, default_port) = match (scheme.ends_with('s'), query) {
        (true, _) => (Transport::Tls, 5349),
        (false, "transport=tcp") => (Transport::Tcp, 3478),
        (false, _) => (Transport::Udp, 3478),
    };
    match split_port(authority) {
        Some((_, Some(_))) => (authority.to_owned(), transport),
        _ => (format!("{authority}:{default_port}"), transport),
    }
}

fn judge_relay(url: &str, server: SocketAddr, relay: SocketAddr) -> Finding {
    let level = Level::of(is_private(relay.ip()) && !is_private(server.ip()), false);
    let advice = "Devices can't reach that private address. Give coturn external-ip=PUBLIC/PRIVATE";
    Finding::new("turn", level, format!("{url} relays at {}", relay.ip()), advice)
}

fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_carrier_nat = ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64;
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_carrier_nat
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_give_address_and_transport() {
        assert_eq!(parse_url("stun:a"), ("a:3478".to_owned(), Transport::Udp));
        assert_eq!(parse_url("turn:[fd00::1]?transport=tcp"), ("[fd00::1]:3478".to_owned(), Transport::Tcp));
        assert_eq!(parse_url("turns:a:443?transport=tcp"), ("a:443".to_owned(), Transport::Tls));
    }

    #[test]
    fn public_server_that_relays_at_a_private_address_is_a_problem() {
        let level =
            |server: &str, relay: &str| judge_relay("turn:a", server.parse().unwrap(), relay.parse().unwrap()).level;
        assert_eq!(level("203.0.113.4:3478", "172.31.5.9:50000"), Level::Problem);
        assert_eq!(level("203.0.113.4:3478", "203.0.113.4:50000"), Level::Ok);
        assert_eq!(level("192.168.1.2:3478", "192.168.1.2:50000"), Level::Ok);
    }
}
