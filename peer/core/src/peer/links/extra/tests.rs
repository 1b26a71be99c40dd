//! Tests of what a receiver accepts. Whole transfers are in the peer's tests.

use super::*;
use crate::peer::test_fixture::{BOB, CID, Fixture, ME, connection, device};

fn send_offer(it: &mut ExtraConnections, f: &mut Fixture, from: u8, number: u64) -> ConnectionId {
    let (bulk, generation) = (connection(from, Purpose::Bulk), generation(number, device(from), device(ME)));
    let sdp = format!("a=fingerprint:sha-256 {}\r\n", ["07"; 32].join(":"));
    let signal = wire::ExtraConnection { generation, kind: Some(Kind::Offer(wire::SdpOffer { sdp })) };
    it.handle_signal(f.now.time, &mut f.outbox, bulk, signal);
    ConnectionId { generation, ..bulk }
}

#[test]
fn connections_are_bounded_per_link_in_total_and_in_rate_and_end_with_their_link() {
    let (f, it) = (&mut Fixture::new(), &mut ExtraConnections::new(device(ME)));
    let counts = [BOB, CID, 4].map(|from| {
        (0..20).for_each(|number| _ = send_offer(it, f, from, number));
        it.connections.len()
    });
    assert_eq!(counts, [7, 14, TOTAL_MAX]);
    let accepted = (20..60).filter(|number| {
        it.update(f.now, &mut f.outbox, &[]);
        let id = send_offer(it, f, BOB, *number);
        it.connections.contains_key(&id)
    });
    assert_eq!(accepted.count() as u64, OFFER_RATE.burst() - 7);
}

#[test]
fn candidates_are_filtered_and_bounded() {
    let (f, it) = (&mut Fixture::new(), &mut ExtraConnections::new(device(ME)));
    let generation = send_offer(it, f, BOB, 1).generation;
    f.outputs();
    for (address, expected) in [("224.0.0.1", 0), ("10.0.0.1", CANDIDATES_MAX)] {
        let candidate = format!("candidate:1 1 udp 1 {address} 9 typ host");
        let kind = Some(Kind::Candidate(wire::IceCandidate { candidate, ..Default::default() }));
        for signal in vec![wire::ExtraConnection { generation, kind }; 100] {
            it.handle_signal(f.now.time, &mut f.outbox, connection(BOB, Purpose::Bulk), signal);
        }
        assert_eq!(f.outputs().len(), expected);
    }
}

#[test]
fn wrong_certificate_and_disuse_close_a_connection() {
    let (f, it) = (&mut Fixture::new(), &mut ExtraConnections::new(device(ME)));
    let [honest, _] = [7, 8].map(|certificate| {
        let connection = send_offer(it, f, BOB, certificate.into());
        let frames = [bulk::encode_hello(), bulk::encode_hello_ack()];
        let inputs = [
            Input::Connected { connection, remote: Fingerprint([certificate; 32]) },
            Input::ChannelOpen(connection, ChannelId::Reliable),
        ];
        for input in inputs.into_iter().chain(frames.map(|it| Input::Frame(connection, ChannelId::Reliable, it))) {
            it.handle_input(f.now.time, &mut f.outbox, input);
        }
        connection
    });
    assert!(it.connections.keys().eq([&honest]));
    assert_eq!(it.poll_timeout(), Some(f.now.time.after(UNUSED_TIMEOUT)));
    f.advance(UNUSED_TIMEOUT);
    it.update(f.now, &mut f.outbox, &[connection(BOB, Purpose::Bulk)]);
    assert!(it.connections.is_empty());
}
