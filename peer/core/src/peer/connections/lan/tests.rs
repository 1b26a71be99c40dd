//! Tests of the LAN handshake against recordings, strangers and floods.

use super::*;
use crate::common::rng::Seed;
use crate::network::signal::SignalKind;
use crate::peer::test_fixture::{BOB, CID, Fixture, ME, account, device, local_device};

struct Host {
    local: LocalDevice,
    lan: Lan,
    keys: BTreeMap<Epoch, Key>,
}

impl Host {
    /// Starts a run of a device that has the keys of `epochs`, and waits until it searches.
    fn start(f: &mut Fixture, number: u8, run: u8, epochs: &[u8]) -> Host {
        let local = LocalDevice { seed: Seed::new([number * 16 + run; 32]), ..local_device(number) };
        let keys = epochs.iter().map(|epoch| (Epoch((*epoch).into()), Key::new([*epoch; 32]))).collect();
        let mut host = Host { lan: Lan::new(&local), local, keys };
        host.lan.set_enabled(true);
        f.membership.detach();
        assert!(host.sent(f).is_empty());
        f.advance(SEARCH_DELAY);
        host
    }

    fn sent(&mut self, f: &Fixture) -> Vec<Bytes> {
        self.lan.update(f.now, &self.local, &f.membership, &self.keys);
        std::iter::from_fn(|| self.lan.poll_datagram()).collect()
    }

    fn hear(&mut self, f: &Fixture, datagrams: &[Bytes]) -> Vec<LanEvent> {
        datagrams.iter().filter_map(|it| self.lan.handle_datagram(f.now, &self.local, &f.membership, it)).collect()
    }

    fn signal(&mut self, f: &Fixture, to: u8) -> Vec<Bytes> {
        let (pool, from, to, purpose) = (self.local.pool, self.local.id, device(to), Purpose::Control);
        let kind = SignalKind::OfferRequest;
        let signal =
            Signal { pool, from, to, from_epoch: 0, to_epoch: 0, sequence: 0, purpose, generation: 1, round: 0, kind };
        self.lan.send_signal(f.now.time, &self.local, signal);
        self.sent(f)
    }
}

/// Lets two hosts hear each other for four intervals. Returns the first one's events, and all that the second has sent.
fn meet(f: &mut Fixture, one: &mut Host, other: &mut Host) -> (Vec<LanEvent>, Vec<Bytes>) {
    let (mut events, mut recording) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        f.advance(BEACON_INTERVAL);
        other.hear(f, &one.sent(f));
        let sent = other.sent(f);
        events.extend(one.hear(f, &sent));
        recording.extend(sent);
    }
    (events, recording)
}

fn found(number: u8, has_restarted: bool) -> LanEvent {
    LanEvent::Found { device: device(number), has_restarted }
}

fn pair(f: &mut Fixture) -> (Host, Host) {
    (Host::start(f, ME, 0, &[1]), Host::start(f, BOB, 0, &[1]))
}

#[test]
fn signal_is_accepted_once_and_only_by_its_receiver_while_it_is_recent() {
    let f = &mut Fixture::new();
    let ((mut me, mut bob), mut cid) = (pair(f), Host::start(f, CID, 0, &[1]));
    meet(f, &mut cid, &mut bob);
    assert_eq!(meet(f, &mut me, &mut bob).0, [found(BOB, false)]);
    let (signal, withheld) = (bob.signal(f, ME), bob.signal(f, ME));
    assert_eq!(cid.hear(f, &signal), []);
    assert!(matches!(me.hear(f, &signal)[..], [LanEvent::Signal(Signal { from_epoch: 0, .. })]));
    assert_eq!(me.hear(f, &signal), []);
    (0..2).for_each(|_| drop(meet(f, &mut me, &mut bob)));
    assert_eq!(me.hear(f, &withheld), []);
}

#[test]
fn recording_makes_no_neighbour_causes_no_reply_and_undoes_no_restart() {
    let f = &mut Fixture::new();
    let (mut me, mut bob) = pair(f);
    let (_, mut recording) = meet(f, &mut me, &mut bob);
    recording.extend(bob.signal(f, ME));
    let mut bob = Host::start(f, BOB, 1, &[1]);
    assert_eq!(meet(f, &mut me, &mut bob).0, [found(BOB, true)]);
    assert_eq!(me.hear(f, &recording), []);

    let mut me = Host::start(f, ME, 1, &[1]);
    let beacon = me.sent(f);
    assert_eq!((me.hear(f, &recording), me.sent(f)), (vec![], vec![]));
    f.advance(BEACON_INTERVAL);
    assert!(me.sent(f).iter().map(Bytes::len).eq(beacon.iter().map(Bytes::len)));
    me.hear(f, &bob.sent(f));
    me.hear(f, &recording);
    f.advance(BEACON_INTERVAL);
    assert_eq!(bob.hear(f, &me.sent(f)), [found(ME, true)], "the recording has not displaced bob's challenge");
}

#[test]
fn datagrams_repeat_no_bytes_and_show_no_id() {
    let f = &mut Fixture::new();
    let (mut me, mut bob) = pair(f);
    let (_, mut sent) = meet(f, &mut me, &mut bob);
    sent.extend(bob.signal(f, ME));
    let ids = [device(ME).0, device(BOB).0, account(BOB).0, me.local.pool.0];
    let mut seen: BTreeSet<&[u8]> = ids.iter().map(|id| &id[..6]).collect();
    assert!(sent.iter().flat_map(|datagram| datagram.windows(6)).all(|bytes| seen.insert(bytes)));
}

#[test]
fn stranger_with_the_key_removed_member_and_member_without_it_are_not_found() {
    let f = &mut Fixture::new();
    let (mut me, mut bob) = pair(f);
    f.append(f.membership.removal_body(account(BOB)).unwrap());
    f.membership.apply_removals(&mut f.log);
    for other in [&mut Host::start(f, 9, 0, &[1]), &mut Host::start(f, CID, 0, &[2]), &mut bob] {
        assert_eq!(meet(f, &mut me, other).0, []);
    }
}

#[test]
fn older_key_is_used_only_for_a_recent_beacon_of_a_device_that_lacks_the_new_one() {
    let f = &mut Fixture::new();
    let (mut me, mut bob) = (Host::start(f, ME, 0, &[1, 2]), Host::start(f, BOB, 0, &[1]));
    let (events, recording) = meet(f, &mut me, &mut bob);
    assert_eq!(events, [found(BOB, false)]);
    assert!(matches!(bob.hear(f, &me.signal(f, BOB))[..], [LanEvent::Signal(_)]));
    f.advance(Duration::from_secs(3_600));
    me.sent(f);
    me.hear(f, &recording);
    f.advance(BEACON_INTERVAL);
    assert_eq!(me.sent(f).len(), 1);
}

#[test]
fn floods_are_limited_in_both_directions() {
    let f = &mut Fixture::new();
    let (mut me, mut bob) = pair(f);
    meet(f, &mut me, &mut bob);
    let sent = Vec::from_iter((0..300).flat_map(|_| bob.signal(f, ME)));
    assert_eq!(sent.len() as u64, SIGNAL_SEND_RATE.burst());
    me.hear(f, &vec![Bytes::new(); RECEIVE_RATE.burst() as usize]);
    assert_eq!(me.hear(f, &sent[..1]), []);
    f.advance(Duration::from_secs(1));
    assert_eq!(me.hear(f, &sent[..1]).len(), 1);
}
