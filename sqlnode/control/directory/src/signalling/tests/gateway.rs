//! Tests of pings that the node answers, and of resuming.

use super::*;

const OWN_PONG: Output = Output::Deliver("own pong");
const FORWARD: Output = Output::Forward("ping");
const KEEPALIVE: Option<(PoolId, PresenceEpoch)> = Some((POOL, PRESENCE.epoch));

impl Harness {
    fn now(&self) -> Now {
        Now { time: self.time, wall_ms: START_WALL_MS }
    }

    fn drain(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.stream.poll_output()).collect()
    }

    fn resumable() -> Self {
        let mut harness = Self::relaying();
        harness.stream.handle_accept(harness.now(), true);
        harness
    }

    fn resuming() -> Self {
        Self::resumable().after([Input::RouteBroken])
    }

    fn ping(&mut self, is_batching: bool) -> (Vec<Output>, Option<(PoolId, PresenceEpoch)>) {
        self.stream.handle_ping(self.now(), "ping", "own pong", is_batching);
        (self.drain(), self.stream.poll_keepalive())
    }
}

#[test]
fn idle_device_costs_its_coordinator_one_ping_a_minute() {
    let mut stream = Harness::relaying();
    for _ in 0..15 {
        assert_eq!(stream.ping(true), (vec![OWN_PONG], KEEPALIVE));
        assert_eq!((stream.stream.poll_keepalive(), stream.wait(seconds(4))), (None, vec![]));
    }
    assert_eq!(stream.ping(true), (vec![FORWARD], None));
    assert_eq!(stream.feed(PONG), [Output::Deliver("pong")]);
    assert_eq!(stream.ping(true), (vec![OWN_PONG], KEEPALIVE));
}

#[test]
fn pings_are_forwarded_without_batches_and_after_a_signal() {
    assert_eq!(Harness::relaying().ping(false), (vec![FORWARD], None));
    let mut stream = Harness::relaying().after([signal(1)]);
    assert_eq!(stream.ping(true), (vec![FORWARD], None));
    assert_eq!(stream.ping(true), (vec![FORWARD], None), "no pong overtakes another");
}

#[test]
fn resumable_device_gets_each_pong_once_and_from_its_node() {
    let mut stream = Harness::resumable();
    assert_eq!(stream.ping(false), (vec![OWN_PONG, FORWARD], None));
    assert_eq!(stream.feed(PONG), []);
    assert_eq!(stream.wait(seconds(5)), []);
    stream.ping(false);
    assert_eq!(stream.wait_exactly(seconds(4)), [Output::OpenRoute(REQUEST)]);
}

#[test]
fn lost_route_is_opened_again_with_the_same_epoch_and_the_latest_seat() {
    let address = Address::from_slots(&[1], 2).unwrap();
    let seat = SeatClaim { address, join_number: 3, lease_epoch: LeaseEpoch(4) };
    let mut stream = Harness::resumable();
    stream.stream.record_seat(seat);
    assert_eq!(stream.feed(Input::RouteBroken), [Output::OpenRoute(AttachRequest { claim: Some(seat), ..REQUEST })]);
    assert_eq!((stream.feed(Input::RouteBroken), stream.reads()), (vec![], (true, false)));
    assert_eq!(stream.ping(false), (vec![OWN_PONG], None));
    assert_eq!(stream.feed(signal(1)), [], "a signal has nowhere to go");
    assert_eq!((stream.feed(Input::RouteOpened), stream.reads()), (vec![], (true, true)));
    let welcome = Input::FromCoordinator(CoordinatorMessage::Welcome("welcome"));
    assert_eq!(stream.feed(welcome), [Output::DeliverWelcome("welcome")]);
    assert_eq!(stream.wait(seconds(11)), []);
}

#[test]
fn presence_ends_while_resuming_only_if_the_device_leaves() {
    assert_eq!(Harness::resuming().feed(Input::DeviceClosed), [WITHDRAW, FINISH]);
    assert_eq!(Harness::resuming().wait_exactly(seconds(10)), [MOVE]);
    assert_eq!(Harness::resuming().feed(Input::Stopping), [MOVE]);
    for input in [Input::Disconnected, Input::Failed] {
        assert_eq!(Harness::resuming().feed(input), [FINISH]);
    }
}

#[test]
fn route_that_keeps_breaking_ends_the_stream() {
    let mut stream = Harness::resumable();
    for _ in 0..8 {
        assert_eq!(stream.feed(Input::RouteBroken), [Output::OpenRoute(REQUEST)]);
        stream.feed(Input::RouteOpened);
    }
    assert_eq!(stream.feed(Input::RouteBroken), [MOVE]);
}

#[test]
fn accept_and_ping_before_open_are_rejected() {
    let mut stream = Harness::awaiting_open();
    stream.stream.handle_accept(stream.now(), true);
    assert_eq!(stream.drain(), [rejected(Rejection::OpenMissing)]);
    assert_eq!(Harness::awaiting_open().ping(true), (vec![rejected(Rejection::OpenMissing)], None));
}

#[test]
fn pings_that_the_node_answers_count_against_the_rate_limit() {
    let (mut stream, mut sent) = (Harness::relaying(), 0);
    while stream.stream.reads_device() {
        stream.ping(true);
        sent += 1;
    }
    assert_eq!(sent, CLIENT_MESSAGES_BURST_MAX + 1);
}

#[test]
fn pacing_is_sent_when_it_changes_and_only_to_devices_that_know_it() {
    let sent = |stream: &mut Harness, devices: usize| {
        stream.stream.update_pacing(devices, |_| "pacing");
        stream.drain().len()
    };
    let mut stream = Harness::resumable();
    assert_eq!([10, 600, 700, 10].map(|devices| sent(&mut stream, devices)), [0, 1, 0, 1]);
    assert_eq!(sent(&mut Harness::relaying(), 600), 0);
}

#[test]
fn stream_that_is_sent_to_another_node_keeps_its_presence() {
    for mut stream in [Harness::resumable(), Harness::resuming()] {
        stream.stream.send_elsewhere();
        assert_eq!(stream.drain(), [MOVE]);
    }
    let mut stream = Harness::resumable();
    stream.stream.redirect("redirect");
    assert_eq!(stream.drain(), [Output::Deliver("redirect"), MOVE]);
    let mut stream = Harness::attaching();
    stream.stream.send_elsewhere();
    stream.stream.redirect("redirect");
    assert_eq!(stream.drain(), []);
}
