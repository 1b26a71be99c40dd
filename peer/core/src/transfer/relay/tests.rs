//! Tests of one relay, between an upstream and clients that the tests play.

use std::time::Duration;

use super::*;
use crate::transfer::seeder::validate_pieces;
use crate::transfer::work::{read_relayed, verify};
use crate::transfer::{GroupRange, Outboard, OutboardBuilder, ReadRange, encode_range};
use crate::{FileName, Item, ItemKind};

const SEEDER: DeviceId = DeviceId([1; 16]);
const OTHER_RELAY: DeviceId = DeviceId([2; 16]);
const BOB: DeviceId = DeviceId([3; 16]);
const CID: DeviceId = DeviceId([4; 16]);
const MIB: u64 = 1 << 20;

struct Scene {
    relay: Relay,
    content: Vec<u8>,
    outboard: Outboard,
    counters: TransferCounters,
    now: Time,
    /// The upstream that sends wrong bytes, and the one that sends nothing.
    cheater: Option<DeviceId>,
    staller: Option<DeviceId>,
    fetched: Vec<(DeviceId, u64)>,
    ready: Vec<(DeviceId, u64)>,
    blamed: Vec<DeviceId>,
}

fn block(number: u64) -> GroupRange {
    GroupRange { first: number * 64, count: 64 }
}

impl Scene {
    fn new() -> Scene {
        let mut content = vec![0; 8 * MIB as usize];
        blake3::Hasher::new().finalize_xof().fill(&mut content);
        let mut builder = OutboardBuilder::new();
        builder.update(&content);
        let outboard = builder.finish();
        let kind = ItemKind::File { size_bytes: 8 * MIB, root: outboard.root(), zero_bytes: 0, mode: 0o644 };
        let mut relay =
            Relay::new(Arc::new(Manifest::new(vec![Item { path: vec![FileName::from("a")], kind }]).unwrap()));
        relay.set_upstreams(Time(0), [(SEEDER, Vec::new()), (OTHER_RELAY, vec![DeviceId([9; 16])])].into());
        let (counters, now, cheater, staller, fetched, ready, blamed) = Default::default();
        Scene { relay, content, outboard, counters, now, cheater, staller, fetched, ready, blamed }
    }

    fn range(&self, request: u32, pieces: Vec<(u32, GroupRange)>) -> ReadRange {
        let manifest = self.relay.manifest();
        ReadRange { manifest_root: manifest.root(), request, pieces: validate_pieces(manifest, pieces).unwrap().into() }
    }

    fn encode(&self, range: &ReadRange) -> Vec<bytes::Bytes> {
        let read_at = |_, offset: u64, buffer: &mut [u8]| {
            buffer.copy_from_slice(&self.content[offset as usize..][..buffer.len()]);
            Ok(())
        };
        encode_range(range, |_| Some(&self.outboard), read_at).unwrap()
    }

    fn request(&mut self, client: DeviceId, ranges: impl IntoIterator<Item = GroupRange>) -> ReadRange {
        let range = self.range(7, ranges.into_iter().map(|range| (0, range)).collect());
        self.relay.handle_request(client, 7, range.pieces.iter().copied()).unwrap();
        range
    }

    /// Runs the relay with a cache of 4 MiB until it has nothing left to do.
    fn run(&mut self) {
        loop {
            self.relay.advance(self.now, 4 * MIB, &mut self.counters);
            assert!(self.relay.cached_bytes() <= 4 * MIB);
            match self.relay.actions.pop_front() {
                None => return,
                Some(RelayAction::Frame(from, Frame::RangesRequest { request, pieces, .. }))
                    if Some(from) != self.staller =>
                {
                    self.fetched.extend(pieces.iter().map(|(_, range)| (from, range.first / 64)));
                    for frame in self.encode(&self.range(request, pieces)) {
                        let mut frame = frame.to_vec();
                        if Some(from) == self.cheater && frame.len() > 16_000 {
                            frame[100] ^= 1;
                        }
                        self.relay.handle_bulk(
                            self.now,
                            from,
                            BulkFrame::decode(frame.into()).unwrap(),
                            &mut self.counters,
                        );
                    }
                }
                Some(RelayAction::Frame(..) | RelayAction::Unreadable { .. }) => {}
                Some(RelayAction::Verify(ticket, pieces)) => {
                    self.relay.handle_verified(ticket, verify(&pieces).is_ok())
                }
                Some(RelayAction::Ready { client, pieces, .. }) => {
                    self.ready.extend(pieces.iter().map(|piece| (client, piece.range.first / 64)));
                }
                Some(RelayAction::SentWrongBytes(device)) => self.blamed.push(device),
            }
        }
    }

    /// Checks that the relay answers a request with the very frames that a seeder would send.
    fn assert_serves(&mut self, client: DeviceId, range: &ReadRange) {
        let cached = self.relay.take(client, range.request, &range.pieces).expect("the pieces are cached");
        assert!(read_relayed(range, &cached).unwrap() == self.encode(range));
    }
}

#[test]
fn piece_that_two_clients_want_is_fetched_once() {
    let mut scene = Scene::new();
    let range = scene.request(BOB, [block(3)]);
    scene.request(CID, [block(3)]);
    scene.run();
    assert_eq!(scene.fetched, [(SEEDER, 3)]);
    [BOB, CID].into_iter().for_each(|client| scene.assert_serves(client, &range));
}

#[test]
fn wrong_bytes_are_blamed_on_their_sender_and_never_forwarded() {
    let mut scene = Scene::new();
    scene.cheater = Some(SEEDER);
    let range = scene.request(BOB, [block(0)]);
    scene.run();
    assert_eq!((&scene.blamed[..], &scene.fetched[..]), (&[SEEDER][..], &[(SEEDER, 0), (OTHER_RELAY, 0)][..]));
    assert_eq!(scene.relay.route(scene.now), [OTHER_RELAY, DeviceId([9; 16])]);
    scene.assert_serves(BOB, &range);
}

#[test]
fn stalled_upstream_is_replaced_without_blame() {
    let mut scene = Scene::new();
    scene.staller = Some(SEEDER);
    let range = scene.request(BOB, [block(0)]);
    scene.run();
    scene.now = scene.relay.poll_timeout().unwrap();
    assert_eq!(scene.now, Time(0).after(Duration::from_secs(8)));
    scene.run();
    scene.assert_serves(BOB, &range);
    assert!(scene.blamed.is_empty() && !scene.relay.has_working_seeder());
}

#[test]
fn cache_stays_bounded_and_keeps_what_clients_wait_for() {
    let mut scene = Scene::new();
    let stuck = scene.request(CID, [block(0)]);
    scene.request(BOB, (1..8).map(block));
    for number in 1..8 {
        scene.run();
        assert!(scene.ready.contains(&(BOB, number)));
        scene.assert_serves(BOB, &scene.range(7, vec![(0, block(number))]));
    }
    assert_eq!(scene.fetched.len(), 8);
    scene.assert_serves(CID, &stuck);
}

/// An honest upstream must not be blamed for its reply to whatever a client asks for.
#[test]
fn overlapping_pieces_are_fetched_in_separate_requests() {
    let mut scene = Scene::new();
    let range =
        scene.request(BOB, [(2, 2), (0, 8), (2, 1), (7, 3), (2, 2)].map(|(first, count)| GroupRange { first, count }));
    scene.run();
    assert_eq!(scene.blamed, []);
    scene.assert_serves(BOB, &range);
}

#[test]
fn client_with_too_many_waiting_pieces_is_refused() {
    let mut scene = Scene::new();
    let range = scene.request(BOB, std::iter::repeat_n(block(0), PIECES_PER_CLIENT_MAX));
    assert_eq!(scene.relay.handle_request(BOB, 8, range.pieces[..1].iter().copied()), Err(RefusedReason::Busy));
    scene.run();
    assert!(scene.relay.take(BOB, 7, &range.pieces[..1]).is_some());
    let two = range.pieces[..2].iter().copied();
    assert_eq!(scene.relay.handle_request(BOB, 8, two), Err(RefusedReason::Busy), "one piece was sent, not all");
}
