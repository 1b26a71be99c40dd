//! Checks which route two devices use for each pair of NAT types.

use crate::in_parallel;
use anyhow::{Context, Result, ensure};
use rockpool_e2e::lab::Router::{self, *};
use rockpool_e2e::lab::{Lab, LabUser, LinkedPair, Servers};
use std::time::Duration;

pub(crate) const ROUTER_KINDS: [Router; 8] =
    [NoNat, FullCone, AddressRestricted, PortRestricted, Symmetric, UdpBlocked, Port443Only, ProxyOnly];
/// With more, the times measure the machine, and a slow link gives way to a pipe through the cluster.
const PAIRS_AT_ONCE: usize = 2;
pub(crate) const CARRIER_PAIRS: [[Router; 2]; 6] = [
    [WebOnly, PortRestricted],
    [UdpBlocked, WebOnly],
    [Symmetric, Symmetric],
    [PortRestricted, Symmetric],
    [Ipv6Only, Ipv6Only],
    [Ipv6Only, PortRestricted],
];

/// Returns the best possible route between two networks, and a fragment of the reason that users must be shown.
fn best_route(one: Router, other: Router, has_coturn: bool) -> (&'static str, &'static str) {
    match (one.min(other), one.max(other)) {
        (NoNat, NoNat) | (Ipv6Only, Ipv6Only) => ("direct", ""),
        (_, UdpBlocked | WebOnly | Port443Only | ProxyOnly) => ("relayed", "block UDP"),
        (_, Ipv6Only) => ("relayed", "only IPv6"),
        // It takes two STUN servers to see that a NAT is symmetric.
        (PortRestricted | Symmetric, Symmetric) => {
            ("relayed", if has_coturn { "symmetric NAT" } else { "neither router" })
        }
        _ => ("reflexive", "behind a NAT"),
    }
}

/// Creates a host and a guest behind each pair of routers.
pub(crate) fn add_user_pairs(lab: &mut Lab, pairs: &[[Router; 2]]) -> Result<Vec<[LabUser; 2]>> {
    let settle = |(n, &[host, guest]): (usize, &[Router; 2])| {
        Ok([lab.add_user(&format!("host{n}"), host)?, lab.add_user(&format!("guest{n}"), guest)?])
    };
    pairs.iter().enumerate().map(settle).collect()
}

/// Exchanges messages and a file, and checks that both devices report the best route and its reason. Returns the host's
/// route and the time to link.
fn check_route(
    servers: Servers,
    [host, guest]: [&LabUser; 2],
    routers: [Router; 2],
    file_bytes: u64,
) -> Result<String> {
    let mut linked = LinkedPair::begin(&host.device, &guest.device)?;
    linked.talk("hello")?;
    linked.transfer_file(file_bytes)?;
    let has_coturn = matches!(servers, Servers::WithCoturn | Servers::RedirectingCoturn);
    let (route, why) = best_route(routers[0], routers[1], has_coturn);
    let paths = [linked.path(0)?, linked.path(1)?];
    for (path, router) in paths.iter().zip(routers) {
        let over = match router {
            UdpBlocked if has_coturn => "TCP",
            UdpBlocked | WebOnly | Port443Only | ProxyOnly => "TLS",
            _ => "UDP",
        };
        let agrees = path["way"] == route && path["why"].as_str().unwrap_or_default().contains(why);
        ensure!(agrees && path["over"] == over, "not {route} over {over} ({why}): {path}");
    }
    let seconds = linked.time_to_link.as_secs_f64();
    linked.end()?;
    Ok(match paths[0]["over"].as_str() {
        Some(over) if route == "relayed" => format!("{over} relay {seconds:.1}"),
        _ => format!("{route} {seconds:.1}"),
    })
}

pub(crate) fn check_route_for_each_nat_pair(lab: &mut Lab) -> Result<()> {
    let servers = lab.servers;
    // The last two kinds reach a node only through its web port.
    let kinds = &ROUTER_KINDS[..ROUTER_KINDS.len() - if servers == Servers::NodeRelay { 0 } else { 2 }];
    let users = add_user_pairs(lab, &Vec::from_iter(kinds.iter().map(|kind| [*kind; 2])))?;
    let mut table = vec![vec![String::new(); kinds.len()]; kinds.len()];
    for round in 0..kinds.len() {
        for (first, rows) in (0..).step_by(PAIRS_AT_ONCE).zip(table.chunks_mut(PAIRS_AT_ONCE)) {
            in_parallel((first..).zip(rows), |(host, row)| {
                let guest = (host + round) % kinds.len();
                let routers = [kinds[host], kinds[guest]];
                let met = check_route(servers, [&users[host][0], &users[guest][1]], routers, 256 << 10);
                row[guest] = met.with_context(|| format!("{routers:?}"))?;
                Ok(())
            })?;
        }
    }
    let names = Vec::from_iter(kinds.iter().map(|kind| kind.name()));
    println!("| route, seconds to link | {} |\n|---|{}", names.join(" | "), "---|".repeat(kinds.len()));
    for (name, row) in names.iter().zip(table) {
        println!("| {name} | {} |", row.join(" | "));
    }
    Ok(())
}

pub(crate) fn check_routes(lab: &mut Lab, pairs: &[[Router; 2]]) -> Result<()> {
    let servers = lab.servers;
    let routes = in_parallel(add_user_pairs(lab, pairs)?.iter().zip(pairs), |(users, routers)| {
        check_route(servers, users.each_ref(), *routers, 2 << 20).with_context(|| format!("{routers:?}"))
    })?;
    println!("| first | second | route, seconds to link |\n|---|---|---|");
    for ([host, guest], route) in pairs.iter().zip(routes) {
        println!("| {} | {} | {route} |", host.name(), guest.name());
    }
    Ok(())
}

pub(crate) fn check_turn_allocation_renewal(lab: &mut Lab) -> Result<()> {
    let users = add_user_pairs(lab, &[[Symmetric, Symmetric], [UdpBlocked, WebOnly]])?;
    in_parallel(&users, |[host, guest]| {
        let mut linked = LinkedPair::begin(&host.device, &guest.device)?;
        let first = linked.path(0)?;
        for minute in 1..=16 {
            std::thread::sleep(Duration::from_secs(60));
            linked.talk(&format!("minute {minute}"))?;
            // An unchanged network path shows that the link stayed up, since a re-established link would have different
            // ports.
            ensure!(linked.path(0)? == first, "{} lost its path in minute {minute}", host.device.name);
        }
        linked.transfer_file(1 << 20)?;
        linked.end()
    })
    .map(drop)
}
