//! Tests of every transition and timer of the signalling state machine, on a simulated clock.

use super::ClusterEvent;
use super::machine::{Input, Machine, Output};
use crate::api::{ApiError, ErrorCode};
use rockpool_base::Time;
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster::Kind};
use rockpool_proto::{DeviceId, PoolId};
use std::time::Duration;
use tonic::{Code, Status};

mod features;

const POOL: PoolId = PoolId([7; 16]);
const ME: DeviceId = DeviceId([1; 16]);
const OTHER: DeviceId = DeviceId([2; 16]);

/// A machine and its clock.
struct Harness {
    machine: Machine,
    now: Time,
}

impl Harness {
    fn seeded(seed: u64) -> Harness {
        let mut harness = Harness { machine: Machine::new(POOL, ME, Some(true), seed), now: Time(0) };
        assert_eq!(harness.outputs(), [connect(None)]);
        harness
    }

    fn connecting() -> Harness {
        Harness::seeded(1)
    }

    fn connected() -> Harness {
        let mut harness = Harness::connecting();
        harness.input(Input::Connected);
        harness
    }

    fn welcomed() -> Harness {
        let mut harness = Harness::connected();
        harness.receive(welcome([]));
        harness
    }

    /// Returns a machine that is connecting after so many failures that its backoff is at the maximum.
    fn failing() -> Harness {
        let mut harness = Harness::connecting();
        (0..8).for_each(|_| _ = harness.fail_and_retry());
        harness
    }

    fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.machine.poll_output()).collect()
    }

    fn input(&mut self, input: Input) -> Vec<Output> {
        self.machine.handle_input(self.now, input);
        self.outputs()
    }

    fn receive(&mut self, kind: Kind) -> Vec<Output> {
        self.input(Input::Received(meta::FromCluster { kind: Some(kind) }))
    }

    fn jump_to(&mut self, ms: u64) {
        self.now = Time(ms * 1000);
    }

    /// Fires each timer on time until `ms`, and returns the outputs with their times in milliseconds.
    fn run_until(&mut self, ms: u64) -> Vec<(u64, Output)> {
        let mut outputs = Vec::new();
        while let Some(due) = self.machine.poll_timeout().filter(|due| due.0 <= ms * 1000) {
            self.now = due;
            outputs.extend(self.input(Input::Timeout).into_iter().map(|output| (due.0 / 1000, output)));
        }
        self.jump_to(ms);
        outputs
    }

    /// Runs until `ms`, and returns when the stream was dropped, if it was.
    fn disconnect_time(&mut self, ms: u64) -> Option<u64> {
        self.run_until(ms).into_iter().find(|(_, output)| *output == Output::Disconnect).map(|(at, _)| at)
    }

    /// Runs for `seconds` against a responsive node, and returns the seconds at which `wanted` is output.
    fn seconds_of(&mut self, wanted: &Output, seconds: u64) -> Vec<u64> {
        let mut times = Vec::new();
        for second in (5..=seconds).step_by(5) {
            let outputs = self.run_until(second * 1000);
            times.extend(outputs.iter().filter(|(_, output)| output == wanted).map(|(ms, _)| ms / 1000));
            self.receive(pong());
        }
        times
    }

    /// Confirms the delivery of the `Lost` event and waits out the backoff. Returns the backoff's length and the
    /// outputs at its end.
    fn wait_out_backoff(&mut self) -> (Duration, Vec<Output>) {
        assert_eq!(self.input(Input::Delivered), []);
        let begun = self.now;
        self.now = self.machine.poll_timeout().expect("the backoff has begun");
        (self.now.since(begun), self.input(Input::Timeout))
    }

    /// Fails the current attempt to connect, and returns the pause before the next.
    fn fail_and_retry(&mut self) -> Duration {
        self.input(Input::ConnectFailed(ApiError::new(ErrorCode::Unavailable, "down")));
        let (pause, outputs) = self.wait_out_backoff();
        assert_eq!(outputs, [connect(None)]);
        pause
    }

    fn assert_stopped(&mut self) {
        for input in [Input::Delivered, Input::ReceiverDropped, Input::Probe, Input::Connected, Input::Timeout] {
            assert_eq!(self.input(input), []);
        }
        assert_eq!((self.machine.poll_timeout(), self.machine.accepts_signals()), (None, false));
    }
}

fn place(seat: u32) -> meta::Place {
    meta::Place { seat, ..meta::Place::default() }
}

fn seated(device: DeviceId, seat: u32) -> meta::RosterNode {
    meta::RosterNode { device_id: device.0.to_vec().into(), place: Some(place(seat)), ..meta::RosterNode::default() }
}

fn roster(nodes: impl Into<Vec<meta::RosterNode>>) -> Option<meta::Roster> {
    Some(meta::Roster { nodes: nodes.into(), ..meta::Roster::default() })
}

fn welcome(nodes: impl Into<Vec<meta::RosterNode>>) -> Kind {
    Kind::Welcome(meta::Welcome { roster: roster(nodes), ..meta::Welcome::default() })
}

fn pong() -> Kind {
    Kind::Pong(meta::Pong { nonce: 1 })
}

fn ended(reason: i32) -> Kind {
    Kind::Ended(meta::Ended { reason, text: "why".into() })
}

fn signal() -> meta::Signal {
    meta::Signal { payload: vec![9].into(), ..meta::Signal::default() }
}

fn connect(seat: Option<u32>) -> Output {
    Output::Connect(meta::Open { pool_id: POOL.0.to_vec().into(), last_place: seat.map(place), weak: Some(true) })
}

fn ping(nonce: u64) -> Output {
    Output::Ping(meta::Ping { nonce })
}

fn retry_at_current_node(text: &str) -> Vec<Output> {
    vec![Output::Disconnect, Output::Deliver(ClusterEvent::Lost { text: text.into() })]
}

fn retry_at_next_node(text: &str) -> Vec<Output> {
    vec![Output::Disconnect, Output::SwitchNode, Output::Deliver(ClusterEvent::Lost { text: text.into() })]
}

fn final_end(reason: Reason) -> Vec<Output> {
    vec![Output::Disconnect, Output::Deliver(ClusterEvent::Ended { reason, text: "why".into() }), Output::Stop]
}

/// Returns true if `pause` is a jittered form of `full_ms`.
fn is_backoff_of(pause: Duration, full_ms: u64) -> bool {
    (Duration::from_millis(full_ms / 2)..=Duration::from_millis(full_ms)).contains(&pause)
}

#[test]
fn connecting_runs_no_timer_and_leaves_signals_queued() {
    let harness = Harness::connecting();
    assert_eq!((harness.machine.poll_timeout(), harness.machine.accepts_signals()), (None, false));
}

#[test]
fn every_new_stream_starts_with_a_ping_and_a_token_refresh() {
    let mut harness = Harness::connecting();
    for _ in 0..2 {
        assert_eq!(harness.input(Input::Connected), [ping(1), Output::RefreshTokens]);
        assert!(harness.machine.accepts_signals());
        harness.input(Input::StreamClosed);
        assert_eq!(harness.wait_out_backoff().1, [connect(None)]);
    }
}

#[test]
fn delivers_all_messages_except_pongs_and_unknown_kinds() {
    let mut harness = Harness::connected();
    let welcome = meta::Welcome { presence_epoch: 3, ..meta::Welcome::default() };
    assert_eq!(harness.receive(Kind::Welcome(welcome.clone())), [Output::Deliver(ClusterEvent::Up(welcome))]);
    for kind in [Kind::Signal(signal()), Kind::Roster(Default::default()), Kind::Member(Default::default())] {
        assert_eq!(harness.receive(kind.clone()), [Output::Deliver(ClusterEvent::Message(kind))]);
        assert_eq!(harness.input(Input::Delivered), []);
    }
    assert_eq!(harness.receive(pong()), []);
    assert_eq!(harness.input(Input::Received(meta::FromCluster { kind: None })), []);
}

#[test]
fn sends_signals_on_an_open_stream_and_discards_them_during_backoff() {
    let mut harness = Harness::connected();
    assert_eq!(harness.input(Input::Signal(signal())), [Output::Signal(signal())]);
    assert_eq!(harness.input(Input::SendFailed), retry_at_current_node("the node closed the stream"));
    assert!(harness.machine.accepts_signals());
    assert_eq!(harness.input(Input::Signal(signal())), []);
    harness.wait_out_backoff();
    assert_eq!(harness.input(Input::Connected), [ping(1), Output::RefreshTokens]);
}

#[test]
fn reconnects_with_the_latest_own_seat() {
    let change = meta::RosterEvent::default;
    let cases = [
        (change(), 1),
        (meta::RosterEvent { joined: Some(seated(OTHER, 2)), ..change() }, 1),
        (meta::RosterEvent { joined: Some(seated(ME, 2)), ..change() }, 2),
        (meta::RosterEvent { moved: vec![seated(ME, 2), seated(OTHER, 0)], ..change() }, 2),
        (meta::RosterEvent { moved: vec![seated(ME, 2)], whole: roster([seated(ME, 0)]), ..change() }, 0),
    ];
    for (change, seat) in cases {
        let mut harness = Harness::connected();
        harness.receive(welcome([seated(ME, 1), seated(OTHER, 0)]));
        harness.receive(Kind::Roster(change));
        harness.input(Input::StreamClosed);
        assert_eq!(harness.wait_out_backoff().1, [connect(Some(seat))]);
    }
}

#[test]
fn pings_every_two_seconds() {
    assert_eq!(Harness::welcomed().run_until(6_000), [(2_000, ping(2)), (4_000, ping(3)), (6_000, ping(4))]);
}

#[test]
fn early_timeout_does_nothing_and_slightly_late_one_keeps_the_schedule() {
    let mut harness = Harness::welcomed();
    harness.jump_to(1_999);
    assert_eq!(harness.input(Input::Timeout), []);
    harness.jump_to(2_005);
    assert_eq!(harness.input(Input::Timeout), [ping(2)]);
    assert_eq!(harness.run_until(4_100), [(4_000, ping(3))]);
}

#[test]
fn missed_periods_fire_once_after_a_suspend() {
    let mut harness = Harness::welcomed();
    harness.jump_to(600_500);
    harness.receive(pong());
    assert_eq!(harness.input(Input::Timeout), [ping(2), Output::RefreshNodes]);
    assert_eq!(harness.run_until(603_000), [(602_500, ping(3))]);
}

#[test]
fn refreshes_the_node_list_every_minute() {
    assert_eq!(Harness::welcomed().seconds_of(&Output::RefreshNodes, 200), [60, 120, 180]);
}

#[test]
fn refreshes_tokens_every_twelve_hours() {
    assert_eq!(Harness::welcomed().seconds_of(&Output::RefreshTokens, 25 * 3600), [12 * 3600, 24 * 3600]);
}

#[test]
fn fails_over_after_seven_silent_seconds() {
    let mut harness = Harness::welcomed();
    assert_eq!(harness.disconnect_time(6_999), None);
    harness.jump_to(7_000);
    assert_eq!(harness.input(Input::Timeout), retry_at_next_node("the node stopped responding"));
}

#[test]
fn any_message_restarts_the_silence_timer() {
    for kind in [Some(pong()), Some(Kind::Signal(signal())), None] {
        let mut harness = Harness::welcomed();
        harness.run_until(6_500);
        harness.input(Input::Received(meta::FromCluster { kind }));
        assert_eq!(harness.disconnect_time(60_000), Some(13_500));
    }
}

#[test]
fn allows_ten_silent_seconds_before_the_welcome() {
    assert_eq!(Harness::connected().disconnect_time(60_000), Some(10_000));
    let mut harness = Harness::connected();
    harness.run_until(1_000);
    harness.receive(pong());
    assert_eq!(harness.disconnect_time(60_000), Some(11_000));
}

#[test]
fn unanswered_probe_fails_over_at_its_first_deadline() {
    let mut harness = Harness::welcomed();
    harness.run_until(100);
    assert_eq!(harness.input(Input::Probe), [ping(2)]);
    harness.run_until(1_000);
    assert_eq!(harness.input(Input::Probe), [ping(3)]);
    assert_eq!(harness.run_until(1_599), []);
    harness.jump_to(1_600);
    assert_eq!(harness.input(Input::Timeout), retry_at_next_node("the node stopped responding"));
}

#[test]
fn answered_probe_keeps_the_stream_and_restarts_the_ping_period() {
    let mut harness = Harness::welcomed();
    harness.run_until(500);
    harness.input(Input::Probe);
    harness.receive(pong());
    assert_eq!(harness.run_until(5_000), [(2_500, ping(3)), (4_500, ping(4))]);
}

#[test]
fn probe_does_not_extend_the_silence_timer() {
    let mut harness = Harness::welcomed();
    harness.run_until(6_500);
    harness.input(Input::Probe);
    assert_eq!(harness.disconnect_time(60_000), Some(7_000));
}

#[test]
fn probe_while_connecting_fails_over_and_resets_the_backoff() {
    let mut harness = Harness::failing();
    assert_eq!(harness.input(Input::Probe), retry_at_next_node("this device's addresses changed"));
    assert!(is_backoff_of(harness.wait_out_backoff().0, 100));
}

#[test]
fn probe_during_backoff_reconnects_at_once_and_resets_it() {
    let mut harness = Harness::failing();
    harness.input(Input::ConnectFailed(ApiError::new(ErrorCode::Unavailable, "down")));
    harness.input(Input::Delivered);
    assert_eq!(harness.input(Input::Probe), [connect(None)]);
    assert_eq!(harness.machine.poll_timeout(), None);
    assert!(is_backoff_of(harness.fail_and_retry(), 100));
}

#[test]
fn backoff_doubles_up_to_five_seconds() {
    for seed in 0..20 {
        let mut harness = Harness::seeded(seed);
        for full_ms in [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000] {
            let pause = harness.fail_and_retry();
            assert!(is_backoff_of(pause, full_ms), "seed {seed}: {pause:?} for {full_ms} ms");
        }
    }
}

#[test]
fn seed_determines_the_jitter() {
    let pauses = |seed| {
        let mut harness = Harness::seeded(seed);
        [(); 4].map(|()| harness.fail_and_retry())
    };
    assert_eq!(pauses(1), pauses(1));
    assert_ne!(pauses(1), pauses(2));
}

#[test]
fn backoff_resets_on_a_welcome_but_not_on_a_mere_connection() {
    for (kind, full_ms) in [(welcome([]), 100), (pong(), 5_000)] {
        let mut harness = Harness::failing();
        harness.input(Input::Connected);
        harness.receive(kind);
        harness.input(Input::StreamClosed);
        assert!(is_backoff_of(harness.wait_out_backoff().0, full_ms));
    }
}

#[test]
fn backoff_begins_once_the_loss_is_delivered() {
    let mut harness = Harness::welcomed();
    harness.input(Input::StreamClosed);
    assert_eq!(harness.run_until(60_000), []);
    harness.input(Input::Delivered);
    let due = harness.machine.poll_timeout().expect("the backoff has begun");
    assert!(is_backoff_of(due.since(harness.now), 100));
    harness.input(Input::Delivered);
    assert_eq!(harness.machine.poll_timeout(), Some(due));
}

#[test]
fn connect_errors_are_retried_unless_they_are_refusals() {
    for (code, expected) in [
        (ErrorCode::Unavailable, retry_at_current_node("why")),
        (ErrorCode::Limit, retry_at_current_node("why")),
        (ErrorCode::Internal, retry_at_current_node("why")),
        (ErrorCode::Denied, final_end(Reason::Expired)),
        (ErrorCode::NotFound, final_end(Reason::Expired)),
    ] {
        assert_eq!(Harness::connecting().input(Input::ConnectFailed(ApiError::new(code, "why"))), expected, "{code:?}");
    }
}

#[test]
fn fails_over_when_the_node_closes_the_stream() {
    assert_eq!(Harness::welcomed().input(Input::StreamClosed), retry_at_next_node("the node closed the stream"));
}

#[test]
fn status_code_selects_failover_retry_or_final_end() {
    for (code, expected) in [
        (Code::Unavailable, retry_at_next_node("why")),
        (Code::Unknown, retry_at_next_node("why")),
        (Code::Cancelled, retry_at_next_node("why")),
        (Code::Unauthenticated, retry_at_current_node("why")),
        (Code::ResourceExhausted, retry_at_current_node("why")),
        (Code::DeadlineExceeded, retry_at_current_node("why")),
        (Code::PermissionDenied, final_end(Reason::Expired)),
        (Code::NotFound, final_end(Reason::Expired)),
    ] {
        assert_eq!(Harness::welcomed().input(Input::StreamFailed(Status::new(code, "why"))), expected, "{code:?}");
    }
}

#[test]
fn transport_errors_get_a_plain_message() {
    let status = Status::from_error(Box::new(std::io::Error::other("h2 protocol error")));
    let outputs = Harness::welcomed().input(Input::StreamFailed(status));
    assert_eq!(outputs, retry_at_next_node("the connection to its node broke"));
}

#[test]
fn reconnects_after_a_temporary_end() {
    let unknown_reason = 99;
    for (reason, expected) in [
        (Reason::Moved as i32, retry_at_next_node("why")),
        (Reason::Expired as i32, retry_at_current_node("why")),
        (unknown_reason, retry_at_current_node("why")),
    ] {
        let mut harness = Harness::welcomed();
        assert_eq!(harness.receive(ended(reason)), expected, "{reason}");
        assert_eq!(harness.wait_out_backoff().1, [connect(None)]);
    }
}

#[test]
fn stops_after_a_permanent_end() {
    for reason in [Reason::Fenced, Reason::Revoked, Reason::Left] {
        let mut harness = Harness::welcomed();
        assert_eq!(harness.receive(ended(reason as i32)), final_end(reason));
        harness.assert_stopped();
    }
}

#[test]
fn close_half_closes_and_stops_when_the_stream_ends() {
    for end in [Input::StreamClosed, Input::StreamFailed(Status::unavailable("gone"))] {
        let mut harness = Harness::welcomed();
        assert_eq!(harness.input(Input::Close), [Output::HalfClose]);
        assert!(!harness.machine.accepts_signals());
        assert_eq!(harness.receive(Kind::Signal(signal())), []);
        assert_eq!(harness.input(Input::Probe), []);
        assert_eq!(harness.input(end), [Output::Stop]);
        harness.assert_stopped();
    }
}

#[test]
fn close_waits_at_most_one_second_and_sends_no_pings() {
    let mut harness = Harness::welcomed();
    harness.run_until(1_500);
    harness.input(Input::Close);
    assert_eq!(harness.run_until(60_000), [(2_500, Output::Stop)]);
}

#[test]
fn close_during_backoff_stops_at_once() {
    let mut harness = Harness::welcomed();
    harness.input(Input::StreamClosed);
    harness.input(Input::Delivered);
    assert_eq!(harness.input(Input::Close), [Output::Stop]);
    harness.assert_stopped();
}

#[test]
fn stops_when_the_event_receiver_is_dropped() {
    let mut lost = Harness::welcomed();
    lost.input(Input::StreamClosed);
    for mut harness in [Harness::welcomed(), lost] {
        assert_eq!(harness.input(Input::ReceiverDropped), [Output::Stop]);
        harness.assert_stopped();
    }
}
