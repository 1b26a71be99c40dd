//! A peer that has completed the handshake and then sends whatever it likes.

use std::time::Duration;

use rockpool_base::Rng;
use rockpool_sctp::{Association, CloseReason, Config, Event, Received, Reliability, SendOptions};

use crate::sim::{Stack, events, message, received};

/// The tag and initial TSN of the association under test, which follow from its entropy.
const LOCAL: u32 = 0x0101_0101;
const PEER_TSN: u32 = u32::MAX - 5;
const WINDOW: usize = 1 << 20;
const WHOLE: u8 = 3;

struct Peer {
    target: Association,
    now: Duration,
}

fn tlv(head: [u8; 2], value: &[u8]) -> Vec<u8> {
    let mut out = [&head[..], &(4 + value.len() as u16).to_be_bytes(), value].concat();
    out.resize(out.len().next_multiple_of(4), 0);
    out
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// Builds a DATA chunk. TSNs count from the peer's initial one.
fn data(tsn: u32, flags: u8, stream: u16, ssn: u16, len: usize) -> Vec<u8> {
    let fields = words(&[PEER_TSN.wrapping_add(tsn), u32::from(stream) << 16 | u32::from(ssn), 53]);
    tlv([0, flags], &[fields, vec![0; len]].concat())
}

fn reset_request(number: u32, last_tsn: u32, stream: u16) -> Vec<u8> {
    let fields = words(&[PEER_TSN.wrapping_add(number), 0, PEER_TSN.wrapping_add(last_tsn)]);
    tlv([130, 0], &tlv([0, 13], &[&fields[..], &stream.to_be_bytes()].concat()))
}

fn packet(tag: u32, chunks: &[u8]) -> Vec<u8> {
    [&words(&[5000 << 16 | 5000, tag, 0]), chunks].concat()
}

impl Peer {
    /// Returns a peer that has sent INIT, and the cookie that it got.
    fn after_init() -> (Self, Vec<u8>) {
        let mut peer = Self { target: Association::new(Config::default(), [1; 32]), now: Duration::ZERO };
        let init = [words(&[7, 1 << 20, 16 << 16 | 16, PEER_TSN]), tlv([0x80, 8], &[130, 192])].concat();
        let ack = peer.target.drive(peer.now, vec![packet(0, &tlv([1, 0], &init))]).remove(0);
        (peer, ack[36..32 + usize::from(ack[35])].to_vec())
    }

    fn new() -> Self {
        let (mut peer, cookie) = Self::after_init();
        peer.send(&tlv([10, 0], &cookie));
        assert_eq!(events(&mut peer.target), [Event::Connected]);
        peer
    }

    /// Sends a packet and returns the replies.
    fn send(&mut self, chunks: &[u8]) -> Vec<Vec<u8>> {
        self.now += Duration::from_micros(10);
        self.target.drive(self.now, vec![packet(LOCAL, chunks)])
    }

    fn is_aborted(&mut self) -> bool {
        matches!(events(&mut self.target)[..], [Event::Closed(CloseReason::ProtocolViolation(_))])
    }
}

#[test]
fn a_cookie_that_we_did_not_issue_is_refused() {
    let (mut peer, mut cookie) = Peer::after_init();
    cookie[3] ^= 1;
    assert!(peer.send(&tlv([10, 0], &cookie)).is_empty() && !peer.target.is_established());
}

#[test]
fn packets_with_a_wrong_tag_port_checksum_or_length_are_dropped() {
    let mut peer = Peer::new();
    let good = packet(LOCAL, &tlv([6, 0], &[]));
    for at in [1, 3, 7, 11, 13, 15] {
        let mut bad = good.clone();
        bad[at] ^= 1;
        peer.target.handle_packet(peer.now, &bad);
    }
    assert_eq!((peer.target.is_closed(), peer.target.stats().packets_rejected), (false, 6));
    peer.target.handle_packet(peer.now, &good);
    assert!(peer.target.is_closed());
}

#[test]
fn unknown_chunks_are_handled_as_their_type_says() {
    for (kind, skipped, reported) in
        [(0x3e, false, false), (0x7e, false, true), (0xbe, true, false), (0xfe, true, true)]
    {
        let mut peer = Peer::new();
        let replies = peer.send(&[tlv([kind, 0], &[1]), data(0, WHOLE, 0, 0, 1)].concat());
        assert_eq!(peer.target.poll_receive().is_some(), skipped);
        assert_eq!(replies.iter().any(|packet| packet[12] == 9), reported);
    }
}

#[test]
fn no_order_of_chunks_overfills_the_receive_buffer() {
    let floods: [fn(u32) -> Vec<u8>; 6] = [
        |index| data(index, WHOLE, 0, index as u16, 1000),
        |index| data(index, WHOLE, index as u16, 0, 1),
        |index| data(index + 1, 0, 0, 0, 1000),
        |index| data(65_534_u32.wrapping_sub(index), WHOLE, 0, 9, 1000),
        |index| data(index * 1000, WHOLE | 4, 0, 0, 1000),
        |index| reset_request(index, u32::MAX, index as u16),
    ];
    for flood in floods {
        let mut peer = Peer::new();
        for index in 0..70_000 {
            peer.send(&flood(index));
        }
        assert!(peer.target.stats().receive_buffer_bytes <= WINDOW + WINDOW / 8 + 1064);
        assert!(received(&mut peer.target).len() <= WINDOW / 64 + 1);
    }
}

#[test]
fn a_full_buffer_still_takes_the_chunk_that_frees_it() {
    let mut peer = Peer::new();
    for index in (1..2000).rev() {
        peer.send(&data(index, WHOLE, 0, index as u16, 1000));
    }
    peer.send(&data(0, WHOLE, 0, 0, 1000));
    assert!(peer.target.poll_receive().is_some());
}

#[test]
fn an_endless_empty_or_interleaved_message_aborts() {
    let endless = (0..300).map(|index| data(index, if index == 0 { 2 } else { 0 }, 0, 0, 1000)).collect();
    let ahead = (1..=300).map(|index| data(index, u8::from(index == 1) * 2 + u8::from(index == 300), 0, 0, 1000));
    let interleaved = vec![data(0, 2, 0, 0, 9), data(1, 1, 1, 0, 9)];
    for chunks in [endless, ahead.collect(), vec![data(0, WHOLE, 0, 0, 0)], interleaved] {
        let mut peer = Peer::new();
        let replies: Vec<_> = chunks.iter().flat_map(|chunk| peer.send(chunk)).collect();
        assert!(peer.is_aborted() && replies.last().unwrap()[12] == 6);
    }
}

#[test]
fn replies_to_a_flood_of_heartbeats_are_bounded() {
    let mut peer = Peer::new();
    assert_eq!(peer.send(&tlv([4, 0], &tlv([0, 1], &[0; 4])).repeat(1000)).len(), 64);
    assert!(peer.send(&tlv([4, 0], &tlv([0, 1], &[0; 60_000]))).is_empty());
}

#[test]
fn a_reset_waits_for_earlier_data_and_happens_once() {
    let mut peer = Peer::new();
    let mut result =
        |chunk: Vec<u8>| peer.send(&chunk).iter().find(|packet| packet[12] == 130).map(|packet| packet[27]);
    assert_eq!(result(reset_request(0, 0, 4)), Some(6));
    // This message was sent after the reset, with the first sequence number again.
    result(data(1, WHOLE, 4, 0, 2));
    result(data(0, WHOLE, 4, 0, 1));
    assert_eq!(result(reset_request(1, 1, 4)), Some(1));
    assert_eq!(result(reset_request(0, 0, 4)), Some(1));
    let [before, after] = [1, 2].map(|len| Received::Message(message(4, vec![0; len])));
    assert_eq!(received(&mut peer.target), [before, Received::Reset { stream: 4 }, after]);
}

#[test]
fn data_that_the_peer_drops_after_reporting_it_is_sent_again() {
    let mut peer = Peer::new();
    for _ in 0..2 {
        peer.target.send(peer.now, message(0, vec![0; 400]), SendOptions::default()).unwrap();
    }
    // A cumulative ack beyond what was sent is ignored.
    peer.send(&tlv([3, 0], &words(&[LOCAL + 100, 1 << 20, 0])));
    peer.send(&tlv([3, 0], &words(&[LOCAL - 1, 1 << 20, 1 << 16, 2 << 16 | 2])));
    peer.send(&tlv([3, 0], &words(&[LOCAL, 1 << 20, 0])));
    let mut resent = Vec::new();
    for _ in 0..20 {
        peer.now += Duration::from_millis(500);
        resent.extend(peer.send(&[]).into_iter().filter(|packet| packet[12] == 0));
    }
    assert!(!resent.is_empty() && resent.iter().all(|packet| packet[16..20] == (LOCAL + 1).to_be_bytes()));
}

/// Returns a chunk of any type whose numbers are mostly near the valid ones.
fn random_chunk(rng: &mut Rng, progress: u32) -> Vec<u8> {
    let mut near = |base: u32| match rng.below(40) {
        0 => rng.next_u64() as u32,
        1 => base.wrapping_add(rng.below(70_000) as u32),
        _ => base.wrapping_add(rng.below(12) as u32).wrapping_sub(2),
    };
    let (theirs, ours, number) = (near(progress), near(LOCAL + progress), near(progress / 8));
    let small: Vec<u32> = (0..4).map(|_| near(2) << 16 | near(2) & 0xffff).collect();
    let mut chunk = match rng.below(12) {
        0..=3 => {
            let flags = *rng.pick(&[3, 3, 3, 7, 7, 11, 2, 1, 0, 6, 5]).unwrap();
            data(theirs, flags, rng.below(2) as u16, rng.below(3) as u16, rng.between(1, 99) as usize)
        }
        4..=6 => {
            let window = *rng.pick(&[0, 3, 2000, 1 << 20, u32::MAX]).unwrap();
            tlv([3, 0], &[words(&[ours, window, 3 << 16 | 1]), words(&small)].concat())
        }
        7 => tlv([192, 0], &words(&[PEER_TSN.wrapping_add(theirs), small[0]])),
        8 => reset_request(number, theirs, rng.below(3) as u16),
        9 => tlv([130, 0], &tlv([0, rng.between(13, 18) as u8], &words(&[LOCAL + rng.below(3) as u32, 1]))),
        10 => {
            let info =
                [&b"rockpl\x00\x01"[..], &words(&[0, theirs, *rng.pick(&[0, 1432, u32::MAX]).unwrap()])].concat();
            tlv([rng.between(4, 5) as u8, 0], &tlv([0, 1], &info))
        }
        _ => tlv([*rng.pick(&[1, 2, 7, 8, 9, 10, 11, 14, 64, 176]).unwrap(), 0], &words(&[ours, small[0], small[1]])),
    };
    if rng.permille(50) {
        let at = rng.below(chunk.len() as u64) as usize;
        chunk[at] = rng.next_u64() as u8;
    }
    chunk
}

#[test]
fn random_chunks_never_panic_or_make_the_driver_spin() {
    let mut delivered = 0;
    for seed in 0..3000 {
        let (mut peer, mut rng) = (Peer::new(), Rng::new(seed, "chunks"));
        for step in 0..200 {
            let reliability = [
                Reliability::Reliable,
                Reliability::MaxRetransmits(0),
                Reliability::Lifetime(Duration::from_millis(5)),
            ];
            let options = SendOptions { unordered: rng.permille(300), reliability: *rng.pick(&reliability).unwrap() };
            match rng.below(40) {
                0..4 => _ = peer.target.send(peer.now, message(0, vec![0; rng.below(12_000) as usize]), options),
                4..8 => peer.now += Duration::from_millis(1 << rng.below(12)),
                8 => peer.target.reset_stream(rng.below(8) as u16),
                9 => peer.target.handle_path_change(peer.now),
                10 => delivered += received(&mut peer.target).len(),
                _ => {}
            }
            peer.send(&random_chunk(&mut rng, step / 4));
        }
    }
    assert!(delivered > 3000, "only {delivered} messages got through, so the chunks are too random");
}
