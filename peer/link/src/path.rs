//! Classifies a link's route (direct, reflexive or relayed) and its cause, from the selected ICE pair and both sides'
//! candidates.
//!
//! The result is only for display. Candidate types alone do not suffice: a device behind a NAT sends from a host
//! candidate, and any address seen before it is signalled counts as peer-reflexive.

use std::net::{IpAddr, SocketAddr};

use rtc_ice::candidate::{Candidate, CandidateType as Type};

use crate::connection::is_private;
use crate::servers::IceTransport;

/// The network path that a link uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    /// The route type: direct, reflexive or relayed.
    pub way: Route,
    /// The transport leaving this device: UDP, unless it is a TCP or TLS stream to a relay.
    pub carrier: IceTransport,
    /// The packets' destination: the other device, its NAT or its relay.
    pub remote: SocketAddr,
}

/// A link's route type, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Directly between the devices' own addresses.
    Direct,
    /// Peer to peer, through a NAT on one or both sides.
    Reflexive(Side),
    /// Through a TURN server.
    Relayed(RelayReason),
}

/// The end of a link that a condition applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The local device.
    Here,
    /// The remote device.
    There,
    Both,
}

/// The reason why a link needs a TURN relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayReason {
    /// No STUN server is configured.
    NoStun,
    /// No STUN server replied, so UDP seems to be blocked.
    NoUdp(Side),
    /// One device has only IPv4, the other only IPv6.
    Families,
    /// A symmetric NAT: two servers saw different mappings for one socket.
    Symmetric(Side),
    /// All connectivity checks failed for no visible reason, presumably filtering.
    Filtered,
}

impl Side {
    fn from_flags(here: bool, there: bool) -> Option<Side> {
        match (here, there) {
            (true, true) => Some(Side::Both),
            (true, false) => Some(Side::Here),
            (false, true) => Some(Side::There),
            (false, false) => None,
        }
    }

    fn subject_phrase(self) -> &'static str {
        match self {
            Side::Here => "this device is",
            Side::There => "the other device is",
            Side::Both => "both devices are",
        }
    }
}

impl Route {
    /// Returns the route type's one-word name.
    pub fn name(self) -> &'static str {
        match self {
            Route::Direct => "direct",
            Route::Reflexive(_) => "reflexive",
            Route::Relayed(_) => "relayed",
        }
    }

    /// Explains why the route is not direct; `None` if it is.
    pub fn why(self) -> Option<String> {
        Some(match self {
            Route::Direct => return None,
            Route::Reflexive(side) => format!("{} behind a NAT; no relay is needed", side.subject_phrase()),
            Route::Relayed(RelayReason::NoStun) => "no STUN server is known that could find a way through NATs".into(),
            Route::Relayed(RelayReason::NoUdp(side)) => {
                format!("{} in a network that seems to block UDP", side.subject_phrase())
            }
            Route::Relayed(RelayReason::Families) => "one device has only IPv4, the other only IPv6".into(),
            Route::Relayed(RelayReason::Symmetric(side)) => {
                format!("{} behind a symmetric NAT, and neither router lets the other in", side.subject_phrase())
            }
            Route::Relayed(RelayReason::Filtered) => {
                "neither router lets the other in; rockpool doctor says more".into()
            }
        })
    }
}

/// One end of a link: its selected address and all candidates that it gathered.
pub(crate) struct LinkEnd<'a> {
    pub(crate) chosen: SocketAddr,
    pub(crate) found: &'a [Candidate],
}

impl LinkEnd<'_> {
    /// Returns whether the selected address was signalled as a candidate of this type.
    fn has_selected_type(&self, typ: Type) -> bool {
        self.found.iter().any(|found| found.candidate_type() == typ && found.addr() == self.chosen)
    }

    /// Returns whether an address is one of this end's host addresses.
    fn has_host_address(&self, other: SocketAddr) -> bool {
        self.found.iter().any(|found| found.candidate_type() == Type::Host && found.addr().ip() == other.ip())
    }

    /// Returns this end's server-reflexive candidates.
    fn reflexive_candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.found.iter().filter(|found| found.candidate_type() == Type::ServerReflexive)
    }

    fn is_behind_symmetric_nat(&self) -> bool {
        // Browsers hide the related port, so their candidates cannot be matched to a socket.
        self.reflexive_candidates().filter(|one| one.related_address().is_some_and(|socket| socket.port != 0)).any(
            |one| {
                self.reflexive_candidates()
                    .any(|other| other.related_address() == one.related_address() && other.port() != one.port())
            },
        )
    }

    /// Returns the public addresses from which UDP reached a server. Besides STUN results, it uses relay candidates
    /// allocated over UDP, because earlier releases drop STUN responses over 120 bytes, as coturn's can be over IPv6.
    fn udp_egress_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.found.iter().filter_map(|found| match found.candidate_type() {
            Type::ServerReflexive => Some(found.addr().ip()),
            Type::Relay => found.related_address()?.address.parse().ok(),
            _ => None,
        });
        addresses.filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
    }
}

/// Classifies the route between two ends.
pub(crate) fn classify_route(here: &LinkEnd<'_>, there: &LinkEnd<'_>, has_stun: bool) -> Route {
    if here.has_selected_type(Type::Relay) || there.has_selected_type(Type::Relay) {
        Route::Relayed(if has_stun { relay_reason(here, there) } else { RelayReason::NoStun })
    } else if is_private(there.chosen) || here.has_host_address(there.chosen) {
        Route::Direct
    } else {
        Side::from_flags(is_private(here.chosen), !there.has_selected_type(Type::Host))
            .map_or(Route::Direct, Route::Reflexive)
    }
}

fn relay_reason(here: &LinkEnd<'_>, there: &LinkEnd<'_>) -> RelayReason {
    if let Some(side) =
        Side::from_flags(here.udp_egress_addresses().next().is_none(), there.udp_egress_addresses().next().is_none())
    {
        RelayReason::NoUdp(side)
    } else if !here
        .udp_egress_addresses()
        .any(|ours| there.udp_egress_addresses().any(|theirs| ours.is_ipv4() == theirs.is_ipv4()))
    {
        RelayReason::Families
    } else {
        Side::from_flags(here.is_behind_symmetric_nat(), there.is_behind_symmetric_nat())
            .map_or(RelayReason::Filtered, RelayReason::Symmetric)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type TestCandidate = (Type, &'static str, u16);

    /// Classifies a route, taking each side's first candidate as the selected one.
    fn classify_test_route(here: &[TestCandidate], there: &[TestCandidate]) -> Route {
        let candidate = |&(typ, address, port): &TestCandidate| {
            let line = format!("1 1 udp 1 {address} {port} typ {typ} raddr 0.0.0.0 rport 1");
            rtc_ice::candidate::unmarshal_candidate(&line).unwrap()
        };
        let [here, there] = [here, there].map(|found| found.iter().map(candidate).collect::<Vec<_>>());
        classify_route(
            &LinkEnd { chosen: here[0].addr(), found: &here },
            &LinkEnd { chosen: there[0].addr(), found: &there },
            true,
        )
    }

    #[test]
    fn classifies_routes_and_relay_reasons_from_candidates() {
        let (home, public) = ((Type::Host, "10.0.0.2", 1), (Type::Host, "192.0.2.1", 1));
        let (seen, relay) = ((Type::ServerReflexive, "192.0.2.2", 1), (Type::Relay, "192.0.2.3", 1));
        assert_eq!(classify_test_route(&[home, seen], &[home, seen]), Route::Direct);
        assert_eq!(classify_test_route(&[public], &[(Type::PeerReflexive, "192.0.2.1", 1), public]), Route::Direct);
        assert_eq!(classify_test_route(&[home], &[public]), Route::Reflexive(Side::Here));
        assert_eq!(classify_test_route(&[home], &[seen, home]), Route::Reflexive(Side::Both));
        for (there, obstacle) in [
            (&[relay][..], RelayReason::NoUdp(Side::There)),
            (&[relay, (Type::ServerReflexive, "2001:db8::1", 1)], RelayReason::Families),
            (&[relay, seen, (Type::ServerReflexive, "192.0.2.2", 2)], RelayReason::Symmetric(Side::There)),
            (&[relay, seen], RelayReason::Filtered),
        ] {
            assert_eq!(classify_test_route(&[home, seen], there), Route::Relayed(obstacle));
        }
    }
}
