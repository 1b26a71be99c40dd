//! Unit tests of a pool's coordinator, with time and connections passed in explicitly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Now, Rng, Time};
use rockpool_overlay::Address;
use rockpool_proto::{AccountId, ChangeNumber, DeviceId, LeaseEpoch, PresenceEpoch};

use super::*;

mod takeover;

const START: Now = Now { time: Time(100_000_000), wall_ms: 0 };

/// Returns the time `later` after the start of the test.
fn time_after_start(later: Duration) -> Now {
    Now { time: START.time.after(later), ..START }
}

fn account(number: u8) -> AccountId {
    AccountId([number; 16])
}

fn device(number: u8) -> DeviceId {
    DeviceId([number; 16])
}

fn presence_record(epoch: u64, here: bool) -> PresenceRecord {
    PresenceRecord { epoch: PresenceEpoch(epoch), here }
}

/// Builds a snapshot with members 1 to `count`. Member `n` has device `n` and profile `n`.
fn snapshot(count: u8) -> PoolSnapshot<u8> {
    let member = |number: u8| Member { devices: BTreeSet::from([device(number)]), card: number };
    let members = (1..=count).map(|number| (account(number), member(number))).collect();
    PoolSnapshot { change_number: ChangeNumber(1), members, ..PoolSnapshot::default() }
}

/// A coordinator and its recorded outputs. Device `n` uses connection `n` unless the test chooses another.
struct Harness {
    coordinator: Coordinator<u8>,
    sent: Vec<(u64, Message<u8>)>,
    dropped: Vec<u64>,
    departed: Vec<(DeviceId, PresenceEpoch)>,
    /// How long each departed device had been silent.
    silences: Vec<Option<Duration>>,
    vacated: bool,
}

impl Harness {
    fn new(succeeds: bool) -> Self {
        let coordinator = Coordinator::new(START, LeaseEpoch(3), succeeds);
        let mut harness = Self {
            coordinator,
            sent: Vec::new(),
            dropped: Vec::new(),
            departed: Vec::new(),
            silences: Vec::new(),
            vacated: false,
        };
        harness.input_at(START, Input::Facts(snapshot(30)));
        harness
    }

    fn input_at(&mut self, now: Now, input: Input<u8>) {
        self.coordinator.handle_input(now, input);
        self.drain_outputs();
    }

    fn advance_to(&mut self, now: Now) {
        self.input_at(now, Input::Timeout);
    }

    /// Advances time until the empty coordinator shuts down.
    fn run_until_shutdown(&mut self, now: Now) {
        while !self.vacated {
            let due = self.coordinator.poll_timeout().expect("an empty coordinator has a shutdown timer");
            self.advance_to(Now { time: due.max(now.time), ..now });
        }
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Send { connections, message } => {
                    assert!(!connections.is_empty(), "a message has at least one recipient");
                    for connection in connections {
                        assert!(!self.dropped.contains(&connection.0), "nothing is sent on a closed connection");
                        self.sent.push((connection.0, message.clone()));
                    }
                }
                Output::Drop { connection } => self.dropped.push(connection.0),
                Output::Departed { device, presence_epoch, silent_for } => {
                    assert!(!self.vacated, "no departure is reported after shutdown");
                    self.departed.push((device, presence_epoch));
                    self.silences.push(silent_for);
                }
                Output::Vacated => self.vacated = true,
            }
        }
    }

    fn attach(&mut self, connection: u64, number: u8, presence_epoch: u64, claim: Option<SeatClaim>) {
        let identity = Identity { account: account(number), device: device(number) };
        let (connection, presence_epoch) = (ConnectionId(connection), PresenceEpoch(presence_epoch));
        self.input_at(START, Input::Attach { connection, identity, presence_epoch, claim, weak: false });
    }

    fn join(&mut self, number: u8) {
        self.attach(number.into(), number, 1, None);
    }

    /// Returns the reason that a connection was ended, if it was.
    fn end_reason(&self, connection: u64) -> Option<EndReason> {
        self.sent.iter().find_map(|(to, message)| match message {
            Message::Ended(reason) if *to == connection => Some(*reason),
            _ => None,
        })
    }

    fn welcome_roster(&self, connection: u64) -> &Roster {
        let welcome = self.sent.iter().find_map(|(to, message)| match message {
            Message::Welcome { roster, .. } if *to == connection => Some(roster),
            _ => None,
        });
        welcome.expect("a welcome")
    }

    /// Returns a device's seat and join number from the welcome sent on a connection.
    fn seat_from_welcome(&self, connection: u64, number: u8) -> (Address, u64) {
        let nodes = &self.welcome_roster(connection).nodes;
        let node = nodes.iter().find(|node| node.device == device(number)).expect("the device is in the roster");
        (node.seated.address, node.seated.join_number)
    }
}

#[test]
fn all_devices_receive_roster_events_in_the_same_order() {
    let mut harness = Harness::new(false);
    (1..=3).for_each(|number| harness.join(number));
    harness.input_at(START, Input::Detach { connection: ConnectionId(2), ending: DisconnectKind::Closed });
    let sequences = |connection: u64| -> Vec<u64> {
        let own = harness.sent.iter().filter(|(to, _)| *to == connection);
        own.filter_map(|(_, message)| match message {
            Message::Welcome { roster, .. } => Some(roster.event.sequence),
            Message::Joined { event, .. } | Message::Removed { event, .. } => Some(event.sequence),
            _ => None,
        })
        .collect()
    };
    assert_eq!(sequences(1), [1, 2, 3, 4]);
    assert_eq!(sequences(2), [2, 3]);
    assert_eq!(sequences(3), [3, 4]);
    assert_eq!(harness.departed, [(device(2), PresenceEpoch(1))]);
}

#[test]
fn higher_presence_epoch_wins_regardless_of_arrival_order() {
    let mut harness = Harness::new(false);
    harness.attach(1, 1, 5, None);
    harness.attach(2, 1, 6, None);
    assert_eq!(harness.end_reason(1), Some(EndReason::Fenced));
    harness.attach(3, 1, 5, None);
    assert_eq!(harness.end_reason(3), Some(EndReason::Fenced), "an older epoch that arrives late is fenced");
    assert_eq!(harness.end_reason(2), None);
    assert_eq!(harness.dropped, [1, 3]);
    // Closing or evicting the superseded connection has no effect.
    harness.input_at(START, Input::Detach { connection: ConnectionId(1), ending: DisconnectKind::Closed });
    harness.input_at(
        START,
        Input::Evict { device: device(1), presence_epoch_max: PresenceEpoch(5), reason: EndReason::Fenced },
    );
    assert!(harness.departed.is_empty());
    harness.input_at(
        START,
        Input::Evict { device: device(1), presence_epoch_max: PresenceEpoch(6), reason: EndReason::Revoked },
    );
    assert_eq!(harness.end_reason(2), Some(EndReason::Revoked));
    assert_eq!(harness.departed, [(device(1), PresenceEpoch(6))]);
}

#[test]
fn broken_connection_keeps_its_seat_until_the_silence_timeout() {
    let mut harness = Harness::new(false);
    harness.join(1);
    harness.join(2);
    harness.input_at(START, Input::Detach { connection: ConnectionId(2), ending: DisconnectKind::Broken });
    harness.input_at(time_after_start(SILENCE_TIMEOUT / 2), Input::Ping { connection: ConnectionId(1), nonce: 1 });
    harness.attach(9, 2, 2, None);
    assert_eq!(harness.seat_from_welcome(9, 2), (Address::from_slots(&[1], 0).unwrap(), 2), "back in its seat");
    assert!(harness.departed.is_empty());

    harness.input_at(START, Input::Detach { connection: ConnectionId(9), ending: DisconnectKind::Broken });
    assert_eq!(harness.coordinator.poll_timeout(), Some(time_after_start(SILENCE_TIMEOUT).time));
    harness.advance_to(time_after_start(SILENCE_TIMEOUT));
    assert_eq!(harness.departed, [(device(2), PresenceEpoch(2))]);
    assert_eq!(harness.end_reason(1), None);
    harness.advance_to(time_after_start(SILENCE_TIMEOUT / 2 + SILENCE_TIMEOUT));
    assert_eq!(harness.end_reason(1), Some(EndReason::Moved), "silent for three pings");
    let vacant = time_after_start(SILENCE_TIMEOUT / 2 + SILENCE_TIMEOUT + EMPTY_TIMEOUT);
    assert_eq!(harness.coordinator.poll_timeout(), Some(vacant.time));
    harness.advance_to(vacant);
    assert!(harness.vacated);
}

#[test]
fn database_snapshot_evicts_unauthorized_devices() {
    let mut harness = Harness::new(false);
    (1..=6).for_each(|number| harness.join(number));
    let mut news = snapshot(30);
    news.change_number = ChangeNumber(2);
    news.members.get_mut(&account(1)).unwrap().devices.clear();
    news.members.remove(&account(2));
    news.presence.insert(device(3), presence_record(2, false));
    news.presence.insert(device(4), presence_record(1, false));
    news.presence.insert(device(5), presence_record(1, true));
    news.presence.insert(device(6), presence_record(2, true));
    harness.input_at(START, Input::Facts(news));
    let ends: Vec<_> = (1..=6).map(|connection| harness.end_reason(connection)).collect();
    use EndReason::{Expired, Fenced, Left, Revoked};
    assert_eq!(ends, [Some(Revoked), Some(Left), Some(Fenced), Some(Expired), None, Some(Fenced)]);
    assert!(
        !harness.departed.contains(&(device(6), PresenceEpoch(1))),
        "the seat is reserved for the device's newer connection"
    );

    // An older snapshot that arrives late changes nothing.
    harness.input_at(START, Input::Facts(snapshot(1)));
    assert_eq!(harness.end_reason(5), None);
    // Evicted devices cannot reconnect.
    harness.attach(11, 1, 9, None);
    harness.attach(12, 2, 9, None);
    assert_eq!((harness.end_reason(11), harness.end_reason(12)), (Some(Revoked), Some(Left)));
    assert!(
        harness.departed.ends_with(&[(device(1), PresenceEpoch(9)), (device(2), PresenceEpoch(9))]),
        "rejected presences are reported as ended"
    );
}

#[test]
fn new_owner_restores_claimed_seats_then_fills_gaps() {
    let mut old = Harness::new(false);
    (1..=12).for_each(|number| old.join(number));
    let claim = |number: u8| {
        let (address, join_number) = old.seat_from_welcome(number.into(), number);
        Some(SeatClaim { address, join_number, lease_epoch: LeaseEpoch(2) })
    };
    let mut harness = Harness::new(true);
    // Only one device of the centre panel `[2]` reconnects, along with all devices from the level below.
    for number in [12, 11, 10, 9, 8, 6, 5, 3, 2, 1] {
        harness.attach(number.into(), number, 2, claim(number));
        assert_eq!(harness.seat_from_welcome(number.into(), number).1, u64::from(number), "join numbers are kept");
    }
    assert_eq!(harness.seat_from_welcome(10, 10).0.path().slots(), [2, 1]);
    harness.advance_to(time_after_start(SEAT_RECLAIM_PERIOD));
    let whole = harness.sent.iter().rev().find_map(|(_, message)| match message {
        Message::Roster(whole) => Some(whole),
        _ => None,
    });
    let whole = whole.expect("seat changes are sent as a full roster");
    assert_eq!(whole.event.lease_epoch, LeaseEpoch(3));
    let below = whole.nodes.iter().filter(|node| node.seated.address.path().level() > 1).count();
    assert_eq!((whole.nodes.len(), below), (10, 2), "device 10 moved up; 11 and 12 hang below panels that are full");

    // A claim for an occupied seat, or from a device that was never present, is treated as a new join.
    let mut late = Harness::new(true);
    late.attach(1, 1, 1, claim(1));
    late.attach(2, 2, 1, claim(1));
    assert_ne!(late.seat_from_welcome(2, 2).0, late.seat_from_welcome(1, 1).0);
}

#[test]
fn relays_signals_only_to_their_recipient() {
    let mut harness = Harness::new(false);
    (1..=3).for_each(|number| harness.join(number));
    harness.sent.clear();
    let signal =
        |to, payload: Vec<u8>| Input::Signal { connection: ConnectionId(1), to, payload: Bytes::from(payload) };
    harness.input_at(START, signal(device(2), b"hello".to_vec()));
    harness.input_at(START, signal(device(9), b"absent".to_vec()));
    harness.input_at(START, signal(device(2), vec![0; SIGNAL_BYTES_MAX + 1]));
    assert_eq!(harness.sent.len(), 1);
    let signal = Message::Signal { from: device(1), to: device(2), payload: Bytes::from_static(b"hello") };
    assert_eq!(harness.sent[0], (2, signal));
}

#[test]
fn closing_the_coordinator_tells_all_devices_to_reconnect() {
    let mut harness = Harness::new(false);
    (1..=3).for_each(|number| harness.join(number));
    harness.input_at(START, Input::Close);
    assert!((1..=3).all(|connection| harness.end_reason(connection) == Some(EndReason::Moved)));
    assert!(harness.departed.is_empty(), "presences continue under the next owner");
}

#[test]
fn device_that_does_not_reconnect_after_takeover_departs() {
    let mut harness = Harness { coordinator: Coordinator::new(START, LeaseEpoch(3), true), ..Harness::new(false) };
    let mut before = snapshot(30);
    before.presence.insert(device(1), presence_record(4, true));
    before.presence.insert(device(2), presence_record(4, true));
    before.presence.insert(device(3), presence_record(4, false));
    harness.input_at(START, Input::Facts(before));
    harness.attach(1, 1, 5, None);
    harness.advance_to(time_after_start(SEAT_RECLAIM_PERIOD));
    assert!(harness.departed.is_empty(), "the reconnect deadline has not passed");
    harness.input_at(time_after_start(SILENCE_TIMEOUT / 2), Input::Ping { connection: ConnectionId(1), nonce: 1 });
    harness.advance_to(time_after_start(SILENCE_TIMEOUT));
    assert_eq!(harness.departed, [(device(2), PresenceEpoch(4))]);
}

#[test]
fn new_owner_reports_missing_devices_before_shutting_down() {
    let mut harness = Harness { coordinator: Coordinator::new(START, LeaseEpoch(3), true), ..Harness::new(false) };
    let mut before = snapshot(30);
    before.presence.insert(device(2), presence_record(4, true));
    harness.input_at(START, Input::Facts(before));
    harness.attach(1, 1, 1, None);
    harness.input_at(START, Input::Detach { connection: ConnectionId(1), ending: DisconnectKind::Closed });
    harness.run_until_shutdown(START);
    assert_eq!(harness.departed, [(device(1), PresenceEpoch(1)), (device(2), PresenceEpoch(4))]);
    assert_eq!(harness.silences, [Some(Duration::ZERO), None], "the second device never connected to this owner");
}

#[test]
fn rejects_presence_superseded_by_another_pool() {
    let mut harness = Harness::new(false);
    harness.join(2);
    // This snapshot was read after the device also connected to another pool, and before its first stream arrived here.
    let mut elsewhere = snapshot(30);
    elsewhere.presence.insert(device(1), presence_record(6, false));
    harness.input_at(START, Input::Facts(elsewhere));
    harness.attach(1, 1, 5, None);
    assert_eq!(harness.end_reason(1), Some(EndReason::Fenced));
    // This presence is the latest, but it ended while its stream was in transit.
    harness.attach(3, 1, 6, None);
    assert_eq!(harness.end_reason(3), Some(EndReason::Expired));
    let seen: Vec<_> = harness
        .sent
        .iter()
        .filter(|(to, kind)| *to == 2 && matches!(kind, Message::Joined { .. } | Message::Removed { .. }))
        .collect();
    assert!(seen.is_empty(), "other devices must not be notified: {seen:?}");
    // An older snapshot does not revive the ended presence. The next presence is accepted.
    let mut older = snapshot(30);
    older.presence.insert(device(1), presence_record(6, true));
    harness.input_at(START, Input::Facts(older));
    harness.attach(4, 1, 6, None);
    assert_eq!(harness.end_reason(4), Some(EndReason::Expired));
    harness.attach(5, 1, 7, None);
    assert_eq!(harness.end_reason(5), None);
}

#[test]
fn retried_stream_does_not_fence_itself() {
    let mut harness = Harness::new(false);
    harness.attach(1, 1, 5, None);
    let seat = harness.seat_from_welcome(1, 1);
    harness.input_at(START, Input::Detach { connection: ConnectionId(1), ending: DisconnectKind::Broken });
    harness.attach(2, 1, 5, None);
    assert_eq!(harness.seat_from_welcome(2, 1), seat);
    // A retried stream keeps the device's seat even while the earlier connection is still open.
    harness.attach(3, 1, 5, None);
    assert_eq!(harness.seat_from_welcome(3, 1), seat);
    assert!((1..=3).all(|connection| harness.end_reason(connection).is_none()));
    assert_eq!(harness.dropped, [2]);
}

#[test]
fn departure_reports_how_long_the_device_was_silent() {
    let mut harness = Harness::new(false);
    (1..=2).for_each(|number| harness.join(number));
    let later = Duration::from_secs(4);
    harness.input_at(time_after_start(later), Input::Ping { connection: ConnectionId(1), nonce: 1 });
    harness.input_at(time_after_start(later), Input::Ping { connection: ConnectionId(2), nonce: 1 });
    harness.input_at(
        time_after_start(later + Duration::from_secs(9)),
        Input::Detach { connection: ConnectionId(1), ending: DisconnectKind::Closed },
    );
    harness.advance_to(time_after_start(later + SILENCE_TIMEOUT));
    assert_eq!(harness.departed, [(device(1), PresenceEpoch(1)), (device(2), PresenceEpoch(1))]);
    assert_eq!(
        harness.silences,
        [Some(Duration::ZERO), Some(SILENCE_TIMEOUT)],
        "a clean close counts as activity, a timeout does not"
    );
}

/// One device's copy of the roster, with the sequence number of the last event applied.
#[derive(Debug, Default, PartialEq)]
struct RosterReplica {
    sequence: u64,
    nodes: BTreeMap<DeviceId, RosterNode>,
}

impl RosterReplica {
    fn put(&mut self, node: &RosterNode) {
        self.nodes.insert(node.device, *node);
    }

    fn advance_sequence(&mut self, event: RosterEvent) {
        assert_eq!(event.sequence, self.sequence + 1, "no event is missing");
        self.sequence = event.sequence;
    }

    /// Applies a message as a device would. Returns false if the message ends the connection.
    fn apply(&mut self, message: &Message<u8>) -> bool {
        match message {
            Message::Joined { event, node, moved } => {
                self.advance_sequence(*event);
                moved.iter().chain([node]).for_each(|node| self.put(node));
            }
            Message::Removed { event, device, moved } => {
                self.advance_sequence(*event);
                self.nodes.remove(device);
                moved.iter().for_each(|node| self.put(node));
            }
            Message::Welcome { roster, .. } | Message::Roster(roster) => {
                if matches!(message, Message::Roster(_)) {
                    self.advance_sequence(roster.event);
                }
                *self = RosterReplica { sequence: roster.event.sequence, ..RosterReplica::default() };
                roster.nodes.iter().for_each(|node| self.put(node));
            }
            Message::Ended(_) => return false,
            _ => {}
        }
        true
    }
}

/// Devices join, leave, lose connections, claim arbitrary seats, and connect twice or to other pools, in random order.
/// All connected devices must see the same roster, each device has one live connection, and each presence ends once.
#[test]
fn rosters_agree_under_random_device_behaviour() {
    for seed in 0..150 {
        let mut rng = Rng::new(seed, "room");
        let mut harness = Harness::new(seed % 3 == 0);
        let mut replicas: BTreeMap<u64, (u8, RosterReplica)> = BTreeMap::new();
        let mut newest = [0u64; 31];
        let (mut now, mut connections, mut delivered) = (START, 0, 0);
        for _ in 0..250 {
            now.time = now.time.after(Duration::from_millis(rng.below(1_500)));
            let number = rng.between(1, 30) as u8;
            let known = replicas.keys().nth(rng.below(replicas.len().max(1) as u64) as usize).copied();
            match rng.below(10) {
                0..=3 => {
                    newest[usize::from(number)] += 1;
                    // Sometimes an older stream arrives after the newest, or the same stream arrives again.
                    let epoch = newest[usize::from(number)].saturating_sub(rng.below(4) / 2).max(1);
                    let path: Vec<u8> = (0..1 + rng.below(5)).map(|_| rng.below(3) as u8).collect();
                    let claim = Address::from_slots(&path, rng.below(4) as u32).map(|address| SeatClaim {
                        address,
                        join_number: rng.below(40),
                        lease_epoch: LeaseEpoch(rng.below(5)),
                    });
                    connections += 1;
                    replicas.insert(connections, (number, RosterReplica::default()));
                    let identity = Identity { account: account(number), device: device(number) };
                    let connection = ConnectionId(connections);
                    let presence_epoch = PresenceEpoch(epoch);
                    harness.input_at(now, Input::Attach { connection, identity, presence_epoch, claim, weak: false });
                }
                4 | 5 => {
                    if let Some(connection) = known {
                        let ending = if rng.below(2) == 0 { DisconnectKind::Closed } else { DisconnectKind::Broken };
                        replicas.remove(&connection);
                        harness.input_at(now, Input::Detach { connection: ConnectionId(connection), ending });
                    }
                }
                6 => {
                    let mut elsewhere = snapshot(30);
                    newest[usize::from(number)] += 1;
                    let read = presence_record(newest[usize::from(number)], rng.below(2) == 0);
                    elsewhere.presence.insert(device(number), read);
                    harness.input_at(now, Input::Facts(elsewhere));
                }
                7 => {
                    let newest = newest[usize::from(number)];
                    let presence_epoch_max = PresenceEpoch(newest.saturating_sub(rng.below(2)));
                    let reason = EndReason::Expired;
                    harness.input_at(now, Input::Evict { device: device(number), presence_epoch_max, reason });
                }
                _ => {
                    for connection in replicas.keys() {
                        harness
                            .coordinator
                            .handle_input(now, Input::Ping { connection: ConnectionId(*connection), nonce: 1 });
                    }
                    harness.drain_outputs();
                }
            }
            if harness.coordinator.poll_timeout().is_some_and(|due| due <= now.time) {
                harness.advance_to(now);
            }
            for (connection, message) in &harness.sent[delivered..] {
                if let Some((_, device_knows)) = replicas.get_mut(connection)
                    && !device_knows.apply(message)
                {
                    replicas.remove(connection);
                }
            }
            delivered = harness.sent.len();
            replicas.retain(|connection, _| !harness.dropped.contains(connection));
            let mut devices: Vec<u8> = replicas.values().map(|(number, _)| *number).collect();
            devices.sort_unstable();
            assert!(
                devices.windows(2).all(|pair| pair[0] < pair[1]),
                "seed {seed}: each device has one live connection"
            );
            let mut rosters = replicas.values().map(|(_, roster)| roster);
            if let Some(first) = rosters.next() {
                assert!(rosters.all(|other| other == first), "seed {seed}: all devices have the same roster");
                assert!(devices.iter().all(|number| first.nodes.contains_key(&device(*number))), "seed {seed}");
            }
        }
        harness.run_until_shutdown(now);
    }
}
