//! Enforces a pool's refusal of relay servers, whatever the cluster or another device offers.
//!
//! The driver gets no TURN server and no relayed candidate, and a connection whose path is relayed all the same is closed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use rockpool_peer_core::{ConnectionId, Input, LinkCommand};
use rockpool_proto::meta::v1::IceServer;
use rockpool_trust::Ledger;

use super::open::{OpenPool, Work};
use super::paths::LinkPath;
use crate::api::Obstacle;

/// The most relayed addresses remembered for one connection.
const RELAYED_ADDRESSES_MAX: usize = 64;
/// The most inputs of one connection that wait for its path.
const HELD_INPUTS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct RelayPolicy {
    /// `None` until the ledger was first read.
    is_allowed: Option<bool>,
    /// The cluster's servers.
    servers: Vec<IceServer>,
    /// Whether this device has had candidates from a STUN server, and from a relay. It may have servers of its own.
    has_gathered: (bool, bool),
    /// The addresses of the candidates that were withheld. A device of an earlier release still sends checks from them, which
    /// ICE takes for a direct path.
    withheld: BTreeMap<ConnectionId, BTreeSet<SocketAddr>>,
    /// What such a connection has reported before its path is known.
    held: BTreeMap<ConnectionId, Vec<Input>>,
}

impl RelayPolicy {
    /// Returns what is lacking when no path to a device works.
    pub(super) fn obstacle(&self) -> Obstacle {
        match (self.offered().1 || self.has_gathered.1, !self.servers.is_empty() || self.has_gathered.0) {
            (false, false) => Obstacle::NoServers,
            _ if self.refuses() => Obstacle::RelayRefused,
            (false, true) => Obstacle::NoRelay,
            (true, _) => Obstacle::NoPath,
        }
    }

    /// Returns whether the cluster offers any server, and a relay.
    fn offered(&self) -> (bool, bool) {
        (!self.servers.is_empty(), self.servers.iter().flat_map(|server| &server.urls).any(|url| is_turn(url)))
    }

    fn set_servers(&mut self, servers: Vec<IceServer>) {
        let before = self.offered();
        self.servers = servers;
        if self.offered() != before {
            self.has_gathered = (false, false);
        }
    }

    pub(super) fn track_input(&mut self, input: &Input) {
        if let Input::LocalCandidate { candidate: Some(found), .. } = input {
            self.has_gathered.0 |= has_type(&found.candidate, "srflx");
            self.has_gathered.1 |= has_type(&found.candidate, "relay");
        }
    }

    /// Removes the refused candidates from a command. Returns whether anything of it is left.
    pub(super) fn screen(&mut self, command: &mut LinkCommand) -> bool {
        match command {
            LinkCommand::AcceptOffer { connection, sdp } | LinkCommand::AcceptAnswer { connection, sdp } => {
                *sdp = sdp.split_inclusive('\n').filter(|line| self.admit(*connection, line)).collect();
            }
            LinkCommand::AddCandidate { connection, candidate: Some(it) } => {
                return self.admit(*connection, &it.candidate);
            }
            LinkCommand::Close(connection) => drop((self.withheld.remove(connection), self.held.remove(connection))),
            LinkCommand::CreateOffer { .. } | LinkCommand::AddCandidate { .. } => {}
        }
        true
    }

    pub(super) fn forbids(&self, connection: ConnectionId, path: &LinkPath) -> bool {
        // A browser hides an address that it has learnt from a check.
        let may_be_among = |all: &BTreeSet<_>| path.address.parse().ok().is_none_or(|it: SocketAddr| all.contains(&it));
        self.refuses() && (path.way == "relayed" || self.withheld.get(&connection).is_some_and(may_be_among))
    }

    /// Returns an input unless it must wait, since its connection may be relayed: ICE carries data before it settles on a path.
    pub(super) fn hold(&mut self, input: Input, has_path: impl Fn(ConnectionId) -> bool) -> Option<Input> {
        let (Input::Connected { connection: id, .. } | Input::ChannelOpen(id, _) | Input::Frame(id, ..)) = input else {
            return Some(input);
        };
        if !self.withheld.contains_key(&id) || has_path(id) {
            return Some(input);
        }
        let held = self.held.entry(id).or_default();
        held.push(input);
        (held.len() > HELD_INPUTS_MAX).then_some(Input::Closed(id))
    }

    pub(super) fn release(&mut self, connection: ConnectionId) -> Vec<Input> {
        self.held.remove(&connection).unwrap_or_default()
    }

    fn refuses(&self) -> bool {
        self.is_allowed == Some(false)
    }

    fn admit(&mut self, connection: ConnectionId, line: &str) -> bool {
        if !self.refuses() || !has_type(line, "relay") {
            return true;
        }
        let addresses = self.withheld.entry(connection).or_default();
        if addresses.len() < RELAYED_ADDRESSES_MAX {
            addresses.extend(candidate_address(line));
        }
        false
    }

    fn usable_servers(&self) -> Vec<IceServer> {
        if !self.refuses() {
            return self.servers.clone();
        }
        let urls = self.servers.iter().flat_map(|server| &server.urls).filter_map(|url| as_stun(url));
        BTreeSet::from_iter(urls).into_iter().map(|url| IceServer { urls: vec![url], ..IceServer::default() }).collect()
    }
}

impl OpenPool {
    /// Returns whether the pool allows relay servers. [`Work::IceServers`] follows each change.
    #[doc(hidden)]
    pub fn allows_relay(&self) -> bool {
        self.peer().ledger().is_none_or(Ledger::allows_relay)
    }

    pub(super) fn set_ice_servers(&mut self, servers: Vec<IceServer>) {
        self.relay_policy.set_servers(servers);
        self.work.push_back(Work::IceServers(self.relay_policy.usable_servers()));
    }

    pub(super) fn close_forbidden_connections(&mut self) {
        for (connection, _) in self.paths.selected().filter(|(id, path)| self.relay_policy.forbids(*id, path)) {
            self.machine.handle_input(Input::Closed(connection));
        }
    }

    /// Applies a change of the ledger's setting. The caller then handles the core's outputs.
    pub(super) fn follow_relay_setting(&mut self) {
        let is_allowed = self.allows_relay();
        let before = self.relay_policy.is_allowed.replace(is_allowed);
        if before == Some(is_allowed) {
            return;
        }
        self.work.push_back(Work::IceServers(self.relay_policy.usable_servers()));
        self.permit_pipes();
        self.close_forbidden_connections();
        if is_allowed && before.is_some() {
            // Attempts that began without the relay would run until their timeout.
            self.paths.pending().for_each(|id| self.machine.handle_input(Input::Closed(id)));
            // This ends the backoff of the links that have failed.
            self.machine.handle_input(Input::NetworkChanged);
        }
        if before.is_some() {
            self.warn(format!("this pool now {} relay servers", if is_allowed { "allows" } else { "refuses" }));
        }
    }
}

fn is_turn(url: &str) -> bool {
    url.get(..4).is_some_and(|scheme| scheme.eq_ignore_ascii_case("turn"))
}

/// Returns a STUN URL unchanged, and a TURN server on UDP as the STUN server that it also is.
fn as_stun(url: &str) -> Option<String> {
    if url.starts_with("stun") {
        return Some(url.to_owned());
    }
    let address = url.strip_prefix("turn:")?.trim_end_matches("?transport=udp");
    (!address.contains('?')).then(|| format!("stun:{address}"))
}

/// Returns whether a line is a candidate of this type (RFC 8839).
fn has_type(line: &str, kind: &str) -> bool {
    line.contains("candidate:") && line.split_ascii_whitespace().nth(7).is_some_and(|it| it.eq_ignore_ascii_case(kind))
}

fn candidate_address(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_ascii_whitespace().skip(4);
    Some(SocketAddr::new(fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use rockpool_peer_core::{Candidate, Purpose};
    use rockpool_proto::DeviceId;

    use super::*;

    const HOST: &str = "candidate:1 1 udp 9 192.0.2.1 4000 typ host";
    const RELAYED: &str = "candidate:2 1 udp 1 192.0.2.9 5000 typ relay raddr 0.0.0.0 rport 0";

    fn policy(is_allowed: bool, urls: &[&str]) -> RelayPolicy {
        let server = |url: &&str| IceServer { urls: vec![(*url).to_owned()], ..IceServer::default() };
        RelayPolicy {
            is_allowed: Some(is_allowed),
            servers: urls.iter().map(server).collect(),
            ..RelayPolicy::default()
        }
    }

    #[test]
    fn refusal_leaves_only_stun_servers() {
        let urls = ["stun:a:1", "turn:a:1", "turn:b:2?transport=udp", "turn:c:3?transport=tcp", "turns:d:4", "TURN:e"];
        let usable =
            |allowed| Vec::from_iter(policy(allowed, &urls).usable_servers().into_iter().flat_map(|it| it.urls));
        assert_eq!(usable(true), urls);
        assert_eq!(usable(false), ["stun:a:1", "stun:b:2"]);
    }

    #[test]
    fn refusal_withholds_relayed_candidates_and_forbids_paths_to_them() {
        let connection = ConnectionId { device: DeviceId([1; 16]), purpose: Purpose::Control, generation: 1 };
        let path =
            |way: &str, at: &str| LinkPath { way: way.into(), over: "UDP".into(), address: at.into(), why: None };
        for is_allowed in [true, false] {
            let mut policy = policy(is_allowed, &[]);
            let mut offer = LinkCommand::AcceptOffer { connection, sdp: format!("a={RELAYED}\r\na={HOST}\r\n") };
            assert!(policy.screen(&mut offer));
            assert_eq!(offer != LinkCommand::AcceptOffer { connection, sdp: format!("a={HOST}\r\n") }, is_allowed);
            let candidate = Some(Candidate { candidate: RELAYED.into(), sdp_mid: "0".into(), sdp_mline_index: 0 });
            assert_eq!(policy.screen(&mut LinkCommand::AddCandidate { connection, candidate }), is_allowed);
            let paths = [path("direct", "192.0.2.1:4000"), path("reflexive", "192.0.2.9:5000"), path("relayed", "")];
            assert_eq!(paths.map(|it| policy.forbids(connection, &it)), [false, !is_allowed, !is_allowed]);
            assert_eq!(policy.forbids(connection, &path("direct", "")), !is_allowed);
            let opened = || Input::ChannelOpen(connection, rockpool_peer_core::ChannelId::Reliable);
            assert_eq!(policy.hold(opened(), |_| false).is_some(), is_allowed);
            assert_eq!(policy.release(connection).is_empty(), is_allowed);
            assert!(policy.hold(opened(), |_| true).is_some());
        }
    }

    #[test]
    fn relay_that_the_cluster_has_withdrawn_is_forgotten() {
        let mut used = RelayPolicy { has_gathered: (true, true), ..policy(true, &["turn:a"]) };
        used.set_servers(policy(true, &["stun:a"]).servers);
        assert_eq!(used.obstacle(), Obstacle::NoRelay);
    }

    #[test]
    fn obstacle_names_what_is_lacking() {
        let all =
            [policy(true, &[]), policy(true, &["stun:a"]), policy(true, &["turns:a"]), policy(false, &["turn:a"])];
        assert_eq!(
            all.map(|it| it.obstacle()),
            [Obstacle::NoServers, Obstacle::NoRelay, Obstacle::NoPath, Obstacle::RelayRefused]
        );
    }
}
