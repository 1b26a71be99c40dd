//! Tests of the handshake and of the data path.

use super::*;

/// A sender that halves its window at each loss carries under 4 Mbit/s here.
#[test]
fn a_lossy_link_is_filled() {
    let mut network = Network::connected();
    network.loss_permille = 10;
    let frames = 600;
    let bits_per_second = (8 * frames * FRAME_BYTES) as f64 / network.transfer(frames).as_secs_f64();
    assert!(bits_per_second > 0.7 * BITS_PER_SECOND as f64, "{bits_per_second}");
    assert!(network.batch_max >= 8, "{}", network.batch_max);
}

#[test]
fn packets_grow_to_the_path_mtu_and_no_further() {
    for (mtu_bytes, expected) in
        [(1500, 1432..=1432), (1400, 1189..=1335), (1280, 1188..=1215), (1200, 1000..=1135), (576, 504..=511)]
    {
        let mut network = Network { mtu_bytes, ..Network::new() };
        network.negotiate(|_, sdp| sdp);
        network.run_until_open();
        for _ in 0..10 {
            network.transfer(4);
            network.run_for(Duration::from_secs(1));
        }
        let packet_bytes = network.ends[0].connection.stats().unwrap().packet_bytes;
        assert!(expected.contains(&packet_bytes), "{packet_bytes} of {mtu_bytes}");
    }
}

#[test]
fn a_transfer_continues_at_once_after_a_restart_on_another_address() {
    let mut network = Network::connected();
    network.ends[0].frames_to_send = 100;
    network.run_until(|ends| ends[1].frames_received >= 20);
    network.ends[0].address = "198.51.100.1:1001".parse().unwrap();
    network.run_until(|ends| ends.iter().all(|end| end.events.contains(&Event::Disconnected)));
    network.negotiate(|_, sdp| sdp);
    let took = network.transfer(0);
    assert!(took < Duration::from_secs(2), "{took:?}");
    assert_eq!(network.ends[1].connection.path().unwrap().remote, network.ends[0].address);
}

#[test]
fn a_certificate_that_the_description_does_not_name_is_refused_in_both_roles() {
    for forger in [0, 1] {
        let mut network = Network::new();
        network.negotiate(|author, sdp| {
            let digits = &sdp[sdp.find("sha-256 ").unwrap() + 8..][..95];
            if author == forger { sdp.replace(digits, &["07"; 32].join(":")) } else { sdp.clone() }
        });
        network.run_until(|ends| ends[1 - forger].closed().is_some());
        let events = &network.ends[1 - forger].events;
        assert!(matches!(&events[..], [Event::Closed(reason)] if reason.contains("certificate")), "{events:?}");
    }
}

#[test]
fn a_restart_cannot_change_the_certificate() {
    let (network, mut stranger) = (Network::connected(), End::new(Instant::now(), "192.0.2.9:9", 0));
    let offer = Description::parse(&stranger.connection.create_offer()).unwrap();
    assert!(network.ends[1].connection.offer_starts_ice(&offer).is_err());
}

#[test]
fn the_offerer_can_be_the_dtls_client_and_keeps_to_the_peers_message_size() {
    let mut network = Network::new();
    network.negotiate(|_, sdp| sdp.replace("actpass", "active").replace("size:65536", "size:60000"));
    network.run_until_open();
    network.transfer(1);
    assert!(network.ends[0].events.contains(&Event::Open { channel: ChannelId::Reliable, frame_bytes_max: 60_000 }));
}

#[test]
fn a_name_lookup_delays_only_the_candidates_of_its_server() {
    let mut network = Network::new();
    network.ends[0].servers = IceServer::parse("stun:slow.example stun:silent.example").unwrap();
    network.negotiate(|_, sdp| sdp);
    assert!(network.run_until_open() < Duration::from_secs(1));
    let Request::Resolve(slow, _) = network.ends[0].requests[0] else { panic!("{:?}", network.ends[0].requests) };
    let found = Destination { address: turn_server::addresses()[0], source: None };
    network.ends[0].connection.handle_resolved(network.now, slow, &[found]);
    network.run_until(|ends| ends[0].candidates.last() == Some(&None));
    let [_host, Some(reflexive), None] = &network.ends[0].candidates[..] else { panic!("three events are expected") };
    assert!(reflexive.ends_with("203.0.113.5 1000 typ srflx raddr 192.0.2.1 rport 1000"), "{reflexive}");
}

#[test]
fn a_device_behind_a_firewall_reaches_a_browser_by_its_local_name() {
    let mut network = Network::new();
    network.ends[0].local_name = Some("4F1c.local");
    network.ends[1].firewall = Some(BTreeSet::new());
    network.negotiate(|_, sdp| sdp);
    network.run_for(Duration::from_secs(2));
    assert!(network.ends[1].events.is_empty());
    assert_eq!(network.ends[1].requests, [Request::ResolveLocal("4f1c.local".into())]);
    let address = network.ends[0].address.ip();
    network.ends[1].connection.handle_local_name("4f1c.local", Some(address));
    network.run_until_open();
}

#[test]
fn a_connection_ends_before_a_key_is_worn_out_and_delivers_all_that_it_accepted() {
    for sender in [0, 1] {
        let mut network = Network::with_key_limit(10_000_000);
        network.negotiate(|_, sdp| sdp);
        network.run_until_open();
        (network.loss_permille, network.ends[sender].frames_to_send) = (10, 300);
        network.run_until(|ends| ends.iter().all(|end| end.closed().is_some()));
        let sent = network.ends[sender].frames_sent;
        assert!((180..250).contains(&sent), "{sent}");
        assert_eq!(network.ends[1 - sender].frames_received, sent);
    }
}

#[test]
fn links_open_despite_heavy_loss() {
    for seed in 0..30 {
        let mut network = Network { rng: Rng::new(seed, "network"), loss_permille: 150, ..Network::new() };
        network.negotiate(|_, sdp| sdp);
        let took = network.run_until_open();
        assert!(took < Duration::from_secs(15), "seed {seed}: {took:?}");
    }
}

#[test]
fn frames_that_arrived_before_a_close_are_delivered_first() {
    let mut network = Network::connected();
    network.ends[0].connection.send(network.now, ChannelId::Reliable, frame(0));
    while network.ends[0].connection.has_unacknowledged() {
        network.now += Duration::from_millis(1);
        for side in [0, 1] {
            network.receive(side);
            network.transmit(side);
        }
    }
    network.ends[0].connection.close(network.now, "closed");
    network.transmit(0);
    network.now += Duration::from_secs(1);
    network.receive(1);
    network.handle_events(1);
    assert_eq!((network.ends[1].frames_received, network.ends[1].closed().is_some()), (1, true));
}

#[test]
fn a_link_without_a_path_is_disconnected_and_then_closed() {
    let mut network = Network::connected();
    network.loss_permille = 1000;
    network.run_until(|ends| ends.iter().all(|end| end.closed().is_some()));
    let last = [Event::Disconnected, Event::Closed("no path to the other device works".into())];
    assert!(network.ends.iter().all(|end| end.events.ends_with(&last)));
}

#[test]
fn stray_datagrams_do_not_disturb_a_link() {
    let mut network = Network::connected();
    let via = Via::Socket { local: network.ends[1].address, remote: network.ends[0].address };
    for first in 0..=u8::MAX {
        for epoch in [0, 1] {
            // A plaintext `close_notify` where the first byte says so.
            let mut datagram = [first, 0xfe, 0xfd, 0, epoch, 0, 0, 0, 0, 1, first, 0, 2, 1, 0];
            for bytes in [0, 1, 13, 15] {
                network.ends[1].connection.handle_datagram(network.now, via, &mut datagram[..bytes]);
            }
        }
    }
    network.transfer(3);
    assert_eq!(network.ends[1].closed(), None);
}
