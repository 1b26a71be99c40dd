//! Tests of every transition and timer of a signalling stream.

use bytes::Bytes;
use rockpool_overlay::Address;
use rockpool_proto::{AccountId, DeviceId, LeaseEpoch, PresenceEpoch};

use super::*;

mod gateway;

type Input = super::Input<&'static str, &'static str>;
type Output = super::Output<&'static str, &'static str>;

const POOL: PoolId = PoolId([5; 16]);
const IDENTITY: Identity = Identity { account: AccountId([1; 16]), device: DeviceId([2; 16]) };
const PRESENCE: Presence = Presence { epoch: PresenceEpoch(7), replaced: None, expires_us: None, weak_by_kind: false };
const REQUEST: AttachRequest =
    AttachRequest { pool: POOL, identity: IDENTITY, presence_epoch: PRESENCE.epoch, claim: None, weak: false };
const START_WALL_MS: u64 = 1_800_000_000_000;
const TICK: Duration = Duration::from_micros(1);

const PING: Input = Input::FromDevice(DeviceMessage::Ping("ping"));
const PONG: Input = Input::FromCoordinator(CoordinatorMessage::Pong("pong"));
const WITHDRAW: Output = Output::WithdrawPresence { presence_epoch: PRESENCE.epoch };
const FINISH: Output = Output::Close(CloseReason::Finished);
const MOVE: Output = Output::Close(MOVED);

fn open_request() -> OpenRequest {
    OpenRequest { pool_id: Bytes::copy_from_slice(&POOL.0), claim: None, weak: None }
}

fn open(request: OpenRequest) -> Input {
    Input::FromDevice(DeviceMessage::Open(request))
}

fn signal(payload_bytes: usize) -> Input {
    Input::FromDevice(DeviceMessage::Signal { payload_bytes, message: "signal" })
}

fn rejected(rejection: Rejection) -> Output {
    Output::Close(CloseReason::Rejected(rejection))
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A stream with a manual clock.
struct Harness {
    stream: SignallingStream<&'static str, &'static str>,
    time: Time,
}

impl Harness {
    fn new(ice_renewal_interval: Option<Duration>) -> Self {
        let now = Now { time: Time(0), wall_ms: START_WALL_MS };
        Self { stream: SignallingStream::new(now, IDENTITY, ice_renewal_interval), time: now.time }
    }

    fn awaiting_open() -> Self {
        Self::new(None)
    }

    fn opening_presence() -> Self {
        Self::awaiting_open().after([open(open_request())])
    }

    fn attaching() -> Self {
        Self::opening_presence().after([Input::PresenceOpened(PRESENCE)])
    }

    fn relaying() -> Self {
        Self::awaiting_open().attached(PRESENCE)
    }

    /// Returns a relaying stream whose account expires this many microseconds from now.
    fn guest(left_us: i64) -> Self {
        let expires_us = Some(START_WALL_MS.cast_signed() * 1_000 + left_us);
        Self::awaiting_open().attached(Presence { expires_us, ..PRESENCE })
    }

    fn attached(self, presence: Presence) -> Self {
        self.after([open(open_request()), Input::PresenceOpened(presence), Input::RouteOpened, Input::AbsenceRead])
    }

    fn after(mut self, inputs: impl IntoIterator<Item = Input>) -> Self {
        for input in inputs {
            self.feed(input);
        }
        self
    }

    fn feed(&mut self, input: Input) -> Vec<Output> {
        self.stream.handle_input(Now { time: self.time, wall_ms: START_WALL_MS + self.time.0 / 1_000 }, input);
        std::iter::from_fn(|| self.stream.poll_output()).collect()
    }

    /// Advances the clock, passing in a timeout at each deadline that the stream reports.
    fn wait(&mut self, duration: Duration) -> Vec<Output> {
        let (until, mut outputs) = (self.time.after(duration), Vec::new());
        while let Some(due) = self.stream.poll_timeout().filter(|due| *due <= until) {
            self.time = due;
            outputs.extend(self.feed(Input::Timeout));
        }
        self.time = until;
        outputs
    }

    /// Asserts that nothing happens before `duration` has passed, and returns what happens then.
    #[track_caller]
    fn wait_exactly(&mut self, duration: Duration) -> Vec<Output> {
        assert_eq!(self.wait(duration - TICK), []);
        self.wait(TICK)
    }

    /// Returns whether the stream is reading from the device, and whether it is reading from the coordinator.
    fn reads(&self) -> (bool, bool) {
        (self.stream.reads_device(), self.stream.reads_coordinator())
    }
}

#[test]
fn stream_opens_presence_then_attaches_then_relays() {
    let mut stream = Harness::awaiting_open();
    assert_eq!(stream.reads(), (true, false));
    assert_eq!(stream.feed(open(open_request())), [Output::OpenPresence { pool: POOL }]);
    assert_eq!(stream.reads(), (false, false));
    let attaching = stream.feed(Input::PresenceOpened(PRESENCE));
    assert_eq!(attaching, [Output::OpenRoute(REQUEST), Output::ReadAbsence { pool: POOL }]);
    assert_eq!(stream.reads(), (false, false));

    let mut stream = stream.after([Input::RouteOpened, Input::AbsenceRead]);
    assert_eq!(stream.reads(), (true, true));
    let welcome = Input::FromCoordinator(CoordinatorMessage::Welcome("welcome"));
    assert_eq!(stream.feed(welcome), [Output::DeliverWelcome("welcome")]);
    assert_eq!(stream.feed(signal(100)), [Output::Forward("signal")]);
    assert_eq!(stream.feed(Input::FromCoordinator(CoordinatorMessage::Other("roster"))), [Output::Deliver("roster")]);
}

#[test]
fn open_must_arrive_in_time() {
    assert_eq!(Harness::awaiting_open().wait_exactly(seconds(10)), [rejected(Rejection::OpenTimedOut)]);
    assert_eq!(Harness::opening_presence().wait(seconds(3_600)), [], "recording the presence has no timeout");
}

#[test]
fn first_message_must_be_open() {
    for first in [PING, signal(1), Input::FromDevice(DeviceMessage::Unknown), Input::DeviceClosed] {
        assert_eq!(Harness::awaiting_open().feed(first), [rejected(Rejection::OpenMissing)]);
    }
}

#[test]
fn malformed_pool_id_is_rejected() {
    let request = OpenRequest { pool_id: Bytes::from_static(b"short"), ..open_request() };
    assert_eq!(Harness::awaiting_open().feed(open(request)), [rejected(Rejection::MalformedPoolId { bytes: 5 })]);
}

#[test]
fn attach_request_carries_seat_claim_and_device_choice_overrides_its_kind() {
    let address = Address::from_slots(&[1], 2).unwrap();
    let claim = Some(SeatClaim { address, join_number: 3, lease_epoch: LeaseEpoch(4) });
    for (chosen, weak_by_kind, weak) in
        [(None, false, false), (None, true, true), (Some(false), true, false), (Some(true), false, true)]
    {
        let mut stream = Harness::awaiting_open().after([open(OpenRequest { claim, weak: chosen, ..open_request() })]);
        let outputs = stream.feed(Input::PresenceOpened(Presence { weak_by_kind, ..PRESENCE }));
        assert_eq!(outputs[0], Output::OpenRoute(AttachRequest { claim, weak, ..REQUEST }));
    }
}

#[test]
fn presence_in_another_pool_is_fenced() {
    let (pool, presence_epoch) = (PoolId([6; 16]), PresenceEpoch(6));
    let presence = Presence { replaced: Some((pool, presence_epoch)), ..PRESENCE };
    let outputs = Harness::opening_presence().feed(Input::PresenceOpened(presence));
    assert_eq!(outputs[..2], [Output::FencePresence { pool, presence_epoch }, Output::OpenRoute(REQUEST)]);
}

#[test]
fn presence_that_commits_after_device_disconnected_is_withdrawn() {
    let mut stream = Harness::opening_presence();
    for input in [Input::Disconnected, Input::Disconnected, Input::Stopping] {
        assert_eq!(stream.feed(input), [], "the outcome of the transaction is not known yet");
    }
    assert_eq!(stream.feed(Input::PresenceOpened(PRESENCE)), [WITHDRAW, FINISH]);

    let mut stream = Harness::opening_presence().after([Input::Disconnected]);
    assert_eq!(stream.feed(Input::Failed), [FINISH]);
}

#[test]
fn relaying_waits_for_route_and_absence_in_either_order() {
    for [first, second] in [[Input::RouteOpened, Input::AbsenceRead], [Input::AbsenceRead, Input::RouteOpened]] {
        let stream = Harness::attaching().after([first]);
        assert_eq!(stream.reads(), (false, false));
        let mut stream = stream.after([second]);
        assert_eq!(stream.reads(), (true, true));
        assert_eq!(stream.wait(seconds(13)), [], "the attach timeout no longer applies");
    }
}

#[test]
fn unreachable_coordinator_closes_stream_and_withdraws_presence() {
    for mut stream in [Harness::attaching(), Harness::attaching().after([Input::AbsenceRead])] {
        assert_eq!(stream.wait_exactly(seconds(12)), [WITHDRAW, rejected(Rejection::CoordinatorUnreachable)]);
    }
}

#[test]
fn slow_absence_report_is_skipped() {
    let mut stream = Harness::attaching().after([Input::RouteOpened]);
    assert_eq!(stream.wait_exactly(seconds(12)), []);
    assert_eq!(stream.reads(), (true, true));
    assert_eq!(stream.feed(Input::AbsenceRead), []);
}

#[test]
fn failure_or_disconnect_withdraws_presence_only_while_attaching() {
    for input in [Input::Failed, Input::Disconnected] {
        assert_eq!(Harness::awaiting_open().feed(input.clone()), [FINISH]);
        assert_eq!(Harness::attaching().feed(input.clone()), [WITHDRAW, FINISH]);
        assert_eq!(Harness::attaching().after([Input::RouteOpened]).feed(input.clone()), [WITHDRAW, FINISH]);
        assert_eq!(Harness::relaying().feed(input), [FINISH], "without a leave, the coordinator holds the seat");
    }
    assert_eq!(Harness::opening_presence().feed(Input::Failed), [FINISH]);
}

#[test]
fn stopping_node_moves_device_in_every_phase() {
    let mut stream = Harness::awaiting_open();
    assert_eq!(stream.feed(Input::Stopping), []);
    assert_eq!(stream.feed(open(open_request())), [MOVE]);

    let mut stream = Harness::opening_presence();
    assert_eq!(stream.feed(Input::Stopping), []);
    assert_eq!(stream.feed(Input::PresenceOpened(PRESENCE)), [WITHDRAW, MOVE]);

    assert_eq!(Harness::attaching().feed(Input::Stopping), [WITHDRAW, MOVE]);
    assert_eq!(Harness::relaying().feed(Input::Stopping), [MOVE]);
}

#[test]
fn clean_close_leaves_the_pool() {
    assert_eq!(Harness::relaying().feed(Input::DeviceClosed), [Output::Leave, FINISH]);
}

#[test]
fn broken_route_moves_device() {
    assert_eq!(Harness::relaying().feed(Input::RouteBroken), [MOVE]);
}

#[test]
fn last_message_of_coordinator_is_delivered_before_closing() {
    let ended = Input::FromCoordinator(CoordinatorMessage::Ended("fenced"));
    assert_eq!(Harness::relaying().feed(ended), [Output::Deliver("fenced"), FINISH]);
}

#[test]
fn second_open_and_oversized_signal_are_rejected() {
    assert_eq!(Harness::relaying().feed(open(open_request())), [rejected(Rejection::OpenRepeated)]);
    let (mut stream, bytes) = (Harness::relaying(), SIGNAL_BYTES_MAX + 1);
    assert_eq!(stream.feed(signal(SIGNAL_BYTES_MAX)), [Output::Forward("signal")]);
    assert_eq!(stream.feed(signal(bytes)), [rejected(Rejection::SignalTooLarge { bytes })]);
}

#[test]
fn unknown_message_is_reported_with_its_position() {
    let mut stream = Harness::relaying().after([PING]);
    assert_eq!(stream.feed(Input::FromDevice(DeviceMessage::Unknown)), [Output::ReportUnsupported { position: 3 }]);
    assert_eq!(stream.reads(), (true, true));
}

#[test]
fn pong_timeout_runs_from_oldest_unanswered_ping() {
    let mut stream = Harness::relaying();
    assert_eq!(stream.feed(PING), [Output::Forward("ping")]);
    assert_eq!(stream.wait(seconds(3)), []);
    assert_eq!(stream.feed(PONG), [Output::Deliver("pong")]);
    assert_eq!(stream.wait(seconds(5)), []);

    stream.feed(PING);
    assert_eq!(stream.wait(seconds(3)), []);
    stream.feed(PING);
    assert_eq!(stream.wait_exactly(seconds(1)), [MOVE]);
}

#[test]
fn silent_device_is_moved() {
    assert_eq!(Harness::relaying().wait_exactly(seconds(19)), [MOVE]);

    let mut stream = Harness::relaying();
    assert_eq!(stream.wait(seconds(18)), []);
    stream.feed(signal(1));
    assert_eq!(stream.wait(seconds(18)), []);
    stream.feed(PONG);
    assert_eq!(stream.wait_exactly(seconds(1)), [MOVE], "only the device's messages are signs of life");
}

#[test]
fn ice_servers_are_renewed_periodically() {
    let mut stream = Harness::new(Some(seconds(5))).attached(PRESENCE);
    for _ in 0..3 {
        assert_eq!(stream.wait_exactly(seconds(5)), [Output::RenewIceServers]);
    }
    let mut stream = Harness::new(Some(Duration::ZERO)).attached(PRESENCE);
    assert_eq!(stream.wait(TICK), [Output::RenewIceServers], "a zero interval does not loop");
}

#[test]
fn expired_account_leaves_the_pool() {
    let mut stream = Harness::guest(5_000_000);
    assert_eq!(stream.feed(Input::AccountChecked { is_permanent: false }), [], "no check was requested");
    assert_eq!(stream.wait_exactly(seconds(5)), [Output::CheckAccount]);
    assert_eq!(stream.reads(), (false, true));
    let expired = stream.feed(Input::AccountChecked { is_permanent: false });
    assert_eq!(expired, [Output::Leave, Output::Close(CloseReason::Ended(EndReason::Expired))]);
}

#[test]
fn account_that_expired_while_attaching_is_checked_at_once() {
    assert_eq!(Harness::guest(-1_000).wait(Duration::ZERO), [Output::CheckAccount]);
}

#[test]
fn guest_that_upgraded_stays_connected() {
    let mut stream = Harness::guest(5_000_000);
    assert_eq!(stream.wait(seconds(5)), [Output::CheckAccount]);
    assert_eq!(stream.feed(Input::AccountChecked { is_permanent: true }), []);
    assert_eq!(stream.reads(), (true, true));
    assert_eq!(stream.wait(seconds(10)), []);
}

/// Sends the same message for as long as the stream reads, and returns how often.
fn send_until_throttled(stream: &mut Harness, input: &Input) -> u32 {
    let mut sent = 0;
    while stream.stream.reads_device() {
        assert_eq!(stream.feed(input.clone()).len(), 1, "a message that was read is handled");
        sent += 1;
    }
    sent
}

#[test]
fn device_over_message_rate_is_read_more_slowly() {
    for input in [signal(100), Input::FromDevice(DeviceMessage::Unknown)] {
        let mut stream = Harness::relaying();
        assert_eq!(send_until_throttled(&mut stream, &input), CLIENT_MESSAGES_BURST_MAX + 1);
        stream.wait(seconds(1) / CLIENT_MESSAGES_PER_SECOND_MAX - TICK);
        assert_eq!(stream.reads(), (false, true));
        stream.wait(TICK);
        assert_eq!(send_until_throttled(&mut stream, &input), 1);
        stream.wait(seconds(18));
        let burst = send_until_throttled(&mut stream, &input);
        assert_eq!(burst, CLIENT_MESSAGES_BURST_MAX + 1, "idle time accumulates at most one burst");
    }
}

#[test]
fn device_over_signal_byte_rate_is_read_more_slowly() {
    let (mut stream, largest) = (Harness::relaying(), SIGNAL_BYTES_MAX as u32);
    assert_eq!(send_until_throttled(&mut stream, &signal(SIGNAL_BYTES_MAX)), SIGNALS_BYTES_BURST_MAX / largest + 1);
    stream.wait(seconds(1) * largest / SIGNALS_BYTES_PER_SECOND_MAX - TICK);
    assert_eq!(stream.reads(), (false, true));
    stream.wait(TICK);
    assert_eq!(stream.reads(), (true, true));
}

#[test]
fn closed_stream_has_no_timers_and_ignores_inputs() {
    let mut stream = Harness::new(Some(seconds(5))).attached(PRESENCE).after([PING, Input::RouteBroken]);
    assert_eq!((stream.stream.poll_timeout(), stream.reads()), (None, (false, false)));
    for input in [PING, PONG, Input::Timeout, Input::DeviceClosed, Input::Disconnected, Input::Failed, Input::Stopping]
    {
        assert_eq!(stream.feed(input), []);
    }
}
