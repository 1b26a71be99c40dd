//! Tests of finding, keeping and releasing paths.

use super::*;
use crate::path::Route;

const SECOND: Duration = Duration::from_secs(1);
const RELAYED_LINK_DEADLINE: Duration = Duration::from_millis(1500);

impl Network {
    /// Gives both ends the TURN server, and this many addresses.
    fn with_relay(has_direct_path: bool, addresses: u8) -> Network {
        let mut network = Network { has_direct_path, ..Network::new() };
        for (side, end) in (0..).zip(&mut network.ends) {
            end.servers = turn_server::accounts("secret");
            end.dead_ends = (1..addresses).map(|number| ([10, side, number, 1], 7).into()).collect();
        }
        network
    }

    /// Returns how long the link took to open, after it has settled and carried a frame.
    fn settle(&mut self) -> Duration {
        self.negotiate(|_, sdp| sdp);
        let took = self.run_until_open();
        self.run_for(7 * SECOND);
        self.transfer(1);
        took
    }

    fn is_relayed(&self) -> bool {
        self.ends.iter().any(|end| matches!(end.connection.path().unwrap().way, Route::Relayed(_)))
    }

    fn was_disturbed(&self) -> bool {
        self.ends.iter().any(|end| end.events.contains(&Event::Disconnected) || end.closed().is_some())
    }

    fn take_new_ports(&mut self) {
        self.ends.iter_mut().for_each(|end| end.address.set_port(end.address.port() + 1));
    }
}

#[test]
fn a_relayed_link_is_quick_and_cheap_with_any_number_of_addresses() {
    for (addresses, blocks_udp) in [(1, false), (20, false), (20, true), (200, false)] {
        let mut network = Network::with_relay(false, addresses);
        network.ends.iter_mut().for_each(|end| end.blocks_udp = blocks_udp);
        let took = network.settle();
        assert!(took < RELAYED_LINK_DEADLINE && network.is_relayed(), "{addresses}: {took:?}");
        assert_eq!((network.server.granted, &network.server.errors), (2, &[401].into()));
        for end in &network.ends {
            assert!(end.datagrams_sent < 350 && end.candidates.len() < 24, "{addresses}: {}", end.datagrams_sent);
        }
    }
}

#[test]
fn a_relay_joins_ipv6_to_ipv4() {
    let mut network = Network::with_relay(true, 1);
    network.ends[0].address = "[2001:db8:1::2]:1000".parse().unwrap();
    assert!(network.settle() < RELAYED_LINK_DEADLINE && network.is_relayed());
}

#[test]
fn the_pair_between_relays_survives_refused_candidates_and_a_flood_of_them() {
    for candidates in [3, 120] {
        let mut network = Network::with_relay(false, 1);
        network.server.looks_public = true;
        for (side, port) in (1..=candidates).flat_map(|port| [(0, port), (1, port)]) {
            let line = format!("1 1 udp 2000000000 198.51.100.1 {port} typ srflx");
            network.ends[side].connection.add_candidate(&line).unwrap();
        }
        assert!(network.settle() < RELAYED_LINK_DEADLINE && network.ends[0].datagrams_sent < 350);
        assert!(candidates > 100 || network.server.errors.contains(&403));
    }
}

#[test]
fn a_direct_link_gives_back_its_allocations_and_other_sockets() {
    let mut network = Network::with_relay(true, 30);
    assert!(network.settle() < SECOND && !network.is_relayed());
    assert_eq!((network.server.granted, network.server.allocations.len()), (2, 0));
    assert!(network.ends.iter().all(|end| !end.dead_ends.iter().any(|it| end.connection.needs_socket(*it))));
}

#[test]
fn a_link_that_opened_through_a_relay_moves_to_a_direct_path_that_opens_later() {
    let mut network = Network::with_relay(false, 1);
    network.negotiate(|_, sdp| sdp);
    network.run_until_open();
    network.has_direct_path = true;
    network.transfer(20);
    network.run_for(5 * SECOND);
    assert!(!network.is_relayed() && network.server.allocations.is_empty());
}

#[test]
fn a_relayed_link_outlives_nonces_permissions_and_allocations_and_then_releases_them() {
    let mut network = Network::with_relay(false, 1);
    network.settle();
    for _ in 0..7 {
        network.server.nonce += 1;
        for _ in 0..1000 {
            network.now += SECOND / 10;
            network.step();
        }
        assert!(network.transfer(1) < SECOND / 2 && !network.was_disturbed());
    }
    network.server.nonce += 1;
    network.ends[0].connection.close(network.now, "closed");
    network.run_for(SECOND);
    assert_eq!((network.server.allocations.len(), network.server.errors), (0, [401, 438].into()));
}

#[test]
fn a_redirect_is_followed_over_udp_and_over_a_stream() {
    let mut network = Network::with_relay(false, 1);
    (network.server.redirects_to, network.ends[0].blocks_udp) = (Some(turn_server::ALTERNATE), true);
    assert!(network.settle() < RELAYED_LINK_DEADLINE && network.server.errors.contains(&300));
}

#[test]
fn a_failed_allocation_names_its_cause() {
    for (password, redirects_to, cause) in [
        ("wrong", None, "refuses the credential"),
        ("secret", Some([203, 0, 113, 8]), "redirects do not end"),
        ("secret", Some([127, 0, 0, 1]), "no server can be"),
    ] {
        let mut network = Network::new();
        (network.ends[0].servers, network.server.redirects_to) = (turn_server::accounts(password), redirects_to);
        network.ends[0].start_ice(network.now);
        assert!(network.run_until(|ends| ends[0].candidates.last() == Some(&None)) < 2 * SECOND);
        assert!(network.ends[0].connection.relay_failure().unwrap().ends_with(cause), "{cause}");
    }
}

#[test]
fn restarts_that_get_no_answer_leave_the_path_working() {
    for has_direct_path in [true, false] {
        let mut network = Network::with_relay(has_direct_path, 1);
        network.settle();
        let before = (network.ends[0].connection.path(), network.server.allocations.len());
        for seconds in [0, 0, 0, 0, 0, 0, 1, 20] {
            network.take_new_ports();
            network.ends[0].start_ice(network.now);
            network.ends[0].connection.create_offer();
            network.run_for(seconds * SECOND);
            assert!(network.transfer(1) < SECOND / 2 && !network.was_disturbed());
        }
        assert_eq!((network.ends[0].connection.path(), network.server.allocations.len()), before);
    }
}

#[test]
fn a_restart_moves_a_transfer_and_then_frees_the_old_path() {
    let mut network = Network::with_relay(false, 1);
    network.settle();
    let old = network.ends[0].address;
    network.take_new_ports();
    (network.has_direct_path, network.ends[0].frames_to_send) = (true, 50);
    network.settle();
    assert!(!network.is_relayed() && !network.was_disturbed());
    assert!(network.server.allocations.is_empty() && !network.ends[0].connection.needs_socket(old));
}

#[test]
fn two_controlling_agents_settle_their_roles() {
    let mut network = Network::new();
    network.negotiate(|_, sdp| sdp + "a=ice-lite\r\n");
    assert!(network.run_until(|ends| ends.iter().all(|end| end.connection.path().is_some())) < SECOND);
}

#[test]
fn checks_with_a_wrong_password_find_no_path() {
    let mut network = Network::new();
    network.negotiate(|_, sdp| sdp.replace("ice-pwd:", "ice-pwd:x"));
    network.run_until(|ends| ends.iter().all(|end| end.closed().is_some()));
    assert_eq!(network.ends[0].events, [Event::Closed("no path to the other device works".into())]);
}

#[test]
fn loopback_is_paired_only_with_loopback_unless_there_is_no_other_socket() {
    let [loopback, lan]: [SocketAddr; 2] = ["127.0.0.1:1", "192.0.2.1:2"].map(|address| address.parse().unwrap());
    for (sockets, address, expected) in
        [(&[loopback, lan][..], lan, lan), (&[loopback, lan], loopback, loopback), (&[loopback], lan, loopback)]
    {
        assert_eq!(Destination { address, source: None }.reachable_from(sockets), [expected]);
    }
}
