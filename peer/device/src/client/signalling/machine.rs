//! The sans-IO state machine of a device's signalling stream: keepalive, failover and reconnection with backoff.
//!
//! ```text
//!   Connecting ──connected──► Open ──close──► Closing ──► Stopped
//!      ▲  │ failed, probe      │ broken, silent
//!      │  ▼                    │                 A permanent refusal, or the loss of the event
//!     Backoff ◄────────────────┘                 receiver, also leads to Stopped.
//! ```
//!
//! The machine follows the contract in [`rockpool_base`]. The cluster client owns the node list and the tokens, so the
//! machine only says when to switch nodes and when to refresh.

use super::ClusterEvent;
use super::pacing::Pacing;
use crate::api::{ApiError, ErrorCode};
use crate::client::errors::overload_pause;
use rockpool_base::{Backoff, Rng, Time, TimerTable};
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster};
use rockpool_proto::{DeviceId, PoolId};
use std::collections::VecDeque;
use std::time::Duration;
use tonic::{Code, Status};

const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The ping interval and idle timeout on a resumable stream. Its node answers pings itself, so fewer are needed to tell
/// a slow answer from none. The interval is below that of the native transport's HTTP/2 pings, which it replaces.
const RESUMABLE_PING_INTERVAL: Duration = Duration::from_secs(4);
const RESUMABLE_SILENCE_MAX: Duration = Duration::from_secs(8);
/// How often to refresh the node list, so that failover can use nodes that joined since.
const NODE_LIST_REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How often to refresh the session's tokens while the stream is up.
const TOKEN_REFRESH_INTERVAL: Duration = Duration::from_secs(12 * 60 * 60);
/// The idle timeout after which the stream is considered broken.
const SILENCE_MAX: Duration = Duration::from_secs(7);
/// The ping timeout after this device's addresses change. It is short, because the signalling stream is then usually
/// dead.
const PROBE_MAX: Duration = Duration::from_millis(1500);
/// The idle timeout until the `Welcome` arrives.
const WELCOME_DEADLINE: Duration = Duration::from_secs(10);
/// How long the cluster may take to close its half of the stream when this device leaves.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// The longest pause before reconnecting that a node can ask for.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(6);
/// How late a periodic timer may fire without shifting its schedule.
const TIMER_SLACK: Duration = Duration::from_millis(5);

/// The state of one device's presence in one pool, across any number of streams.
pub(super) struct Machine {
    me: DeviceId,
    /// The first message of every signalling stream. It holds this device's latest seat in the overlay tree.
    open: meta::Open,
    state: State,
    /// Whether the current stream outlives the pool's coordinator.
    is_resumable: bool,
    redirects: Redirects,
    /// The number of failed attempts since a stream last worked.
    failures: u32,
    /// The least pause before the next attempt, as the node has asked.
    requested_pause: Duration,
    pacing: Pacing,
    rng: Rng,
    timers: TimerTable<Timer>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Connecting,
    Open {
        welcomed: bool,
        pings_sent: u64,
    },
    /// There is no stream. The pause before reconnecting begins once the `Lost` event has been delivered to the caller.
    Backoff,
    /// This device has closed its half of the stream, and waits for the cluster to close the other.
    Closing,
    Stopped,
}

/// Whether nodes may send this device to another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Redirects {
    /// The transport can't choose a node, or a redirect has failed: the nodes' own addresses may be out of reach.
    Declined,
    Accepted,
    /// The device is connecting to the node that it was sent to.
    Following,
}

/// The machine's timers. Each belongs to one state, and stops when that state ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Silence,
    Probe,
    Ping,
    RefreshNodes,
    RefreshTokens,
    Reconnect,
    Close,
}

/// An event for the machine to handle.
#[derive(Debug)]
pub(super) enum Input {
    /// A node accepted the stream that [`Output::Connect`] asked for.
    Connected,
    /// No node accepted the stream. The cluster client has already switched nodes if that could help.
    ConnectFailed(ApiError),
    Received(meta::FromCluster),
    /// The node closed its half of the stream.
    StreamClosed,
    StreamFailed(Status),
    /// The stream no longer accepts messages, so an [`Output::Signal`] was lost.
    SendFailed,
    /// The caller has a signal for another device.
    Signal(meta::Signal),
    /// This device's addresses changed, so the stream may be dead.
    Probe,
    /// The caller wants to leave the pool.
    Close,
    /// The event of an [`Output::Deliver`] is now in the caller's queue.
    Delivered,
    /// The caller dropped its event receiver.
    ReceiverDropped,
    Timeout,
}

/// An action for the driver to perform, in order.
#[derive(Debug, PartialEq)]
pub(super) enum Output {
    /// Opens a stream that starts with this message.
    Connect(meta::Open),
    /// Opens a stream at the node with this address, and at no other.
    ConnectAt(String, meta::Open),
    /// Sends a signal, waiting while the stream's queue is full.
    Signal(meta::Signal),
    /// Sends a ping, unless the stream's queue is full.
    Ping(meta::Ping),
    /// Switches on features that the node has offered.
    Accept(meta::Accept),
    /// Closes the sending half of the stream.
    HalfClose,
    /// Drops the stream, or cancels the attempt to open one.
    Disconnect,
    /// Makes the next attempt start at another node.
    SwitchNode,
    RefreshNodes,
    RefreshTokens,
    /// Passes an event to the caller, waiting while its queue is full.
    Deliver(ClusterEvent),
    /// Ends the task. This is the last output.
    Stop,
}

/// The node at which to reconnect after a stream is lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryAt {
    CurrentNode,
    NextNode,
}

impl Machine {
    /// Creates a machine whose first output is to connect. `seed` determines the jitter of its backoff.
    pub(super) fn new(pool: PoolId, me: DeviceId, weak: Option<bool>, seed: u64) -> Machine {
        let mut machine = Machine {
            me,
            open: meta::Open { pool_id: pool.0.to_vec().into(), last_place: None, weak },
            state: State::Connecting,
            is_resumable: false,
            redirects: Redirects::Declined,
            failures: 0,
            requested_pause: Duration::ZERO,
            pacing: Pacing::default(),
            rng: Rng::new(seed, "signalling backoff"),
            timers: TimerTable::default(),
            outputs: VecDeque::new(),
        };
        machine.connect();
        machine
    }

    /// Lets nodes send this device to another one.
    pub(super) fn accept_redirects(&mut self) {
        self.redirects = Redirects::Accepted;
    }

    pub(super) fn handle_input(&mut self, now: Time, input: Input) {
        match (self.state, input) {
            (State::Stopped, _) => {}
            (_, Input::Timeout) => self.expire_timers(now),
            (_, Input::ReceiverDropped) => self.stop(),

            (State::Connecting, Input::Connected) => self.start_stream(now),
            (State::Connecting, Input::ConnectFailed(error)) => self.handle_connect_error(error),
            (State::Connecting, Input::Probe) => {
                self.failures = 0;
                self.pacing.forget_failures();
                self.lose_stream(RetryAt::NextNode, "this device's addresses changed");
            }

            (State::Open { .. }, Input::Received(message)) => self.handle_message(now, message),
            (State::Open { .. }, Input::StreamClosed) => {
                self.lose_stream(RetryAt::NextNode, "the node closed the stream")
            }
            (State::Open { .. }, Input::StreamFailed(status)) => self.handle_stream_error(&status),
            (State::Open { .. }, Input::SendFailed) => {
                self.lose_stream(RetryAt::CurrentNode, "the node closed the stream")
            }
            (State::Open { .. }, Input::Signal(signal)) => self.outputs.push_back(Output::Signal(signal)),
            (State::Open { .. }, Input::Probe) => self.probe(now),
            (State::Open { .. }, Input::Close) => self.leave(now),

            (State::Backoff, Input::Delivered) => self.start_pause(now),
            (State::Backoff, Input::Probe) => {
                self.failures = 0;
                self.pacing.forget_failures();
                self.connect();
            }
            // Drop the signal, which would be stale after the reconnect backoff. Link negotiation retries it.
            (State::Backoff, Input::Signal(_)) => {}
            (State::Backoff, Input::Close) => self.stop(),

            (State::Closing, Input::StreamClosed | Input::StreamFailed(_)) => self.stop(),
            _ => {}
        }
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Returns true if the machine takes [`Input::Signal`] and [`Input::Close`] now. While the machine is connecting,
    /// both inputs wait in the caller's bounded queue, and so go out on the new stream.
    pub(super) fn accepts_signals(&self) -> bool {
        matches!(self.state, State::Open { .. } | State::Backoff)
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        self.is_resumable = false;
        if self.redirects == Redirects::Following {
            self.redirects = Redirects::Accepted;
        }
        self.timers = TimerTable::default();
    }

    fn connect(&mut self) {
        self.enter(State::Connecting);
        self.requested_pause = Duration::ZERO;
        self.outputs.push_back(Output::Connect(self.open.clone()));
    }

    fn start_stream(&mut self, now: Time) {
        self.enter(State::Open { welcomed: false, pings_sent: 0 });
        self.pacing.set_spread(Duration::ZERO);
        self.timers.set(Timer::Silence, now.after(WELCOME_DEADLINE));
        self.timers.set(Timer::RefreshNodes, now.after(NODE_LIST_REFRESH_INTERVAL));
        self.ping(now);
        self.refresh_tokens(now);
    }

    fn expire_timers(&mut self, now: Time) {
        while let Some(due) = self.timers.next()
            && let Some(timer) = self.timers.expire(now)
        {
            // After a system suspend, a periodic timer fires once rather than once for each missed period.
            let period_start = if now.since(due) > TIMER_SLACK { now } else { due };
            match timer {
                Timer::Silence | Timer::Probe => {
                    // The devices of a silent node notice at different times anyway, and have little time left.
                    self.requested_pause = Duration::ZERO;
                    if timer == Timer::Silence && (self.pacing.has_failed() || self.awaits_welcome()) {
                        self.back_off();
                    }
                    self.lose_stream(RetryAt::NextNode, "the node stopped responding");
                }
                Timer::Ping => self.ping(period_start),
                Timer::RefreshNodes => {
                    self.pacing.handle_stable_stream();
                    self.refresh_nodes(period_start);
                }
                Timer::RefreshTokens => self.refresh_tokens(due),
                Timer::Reconnect => self.connect(),
                Timer::Close => self.stop(),
            }
        }
    }

    fn ping(&mut self, period_start: Time) {
        if let State::Open { pings_sent, .. } = &mut self.state {
            *pings_sent += 1;
            self.outputs.push_back(Output::Ping(meta::Ping { nonce: *pings_sent }));
            let interval = if self.is_resumable { RESUMABLE_PING_INTERVAL } else { PING_INTERVAL };
            self.timers.set(Timer::Ping, period_start.after(interval));
        }
    }

    fn refresh_nodes(&mut self, period_start: Time) {
        self.outputs.push_back(Output::RefreshNodes);
        self.timers.set(Timer::RefreshNodes, period_start.after(NODE_LIST_REFRESH_INTERVAL));
    }

    fn refresh_tokens(&mut self, period_start: Time) {
        self.outputs.push_back(Output::RefreshTokens);
        self.timers.set(Timer::RefreshTokens, period_start.after(TOKEN_REFRESH_INTERVAL));
    }

    /// Pings at once and expects a quick answer. Further probes do not extend the deadline.
    fn probe(&mut self, now: Time) {
        if self.timers.get(Timer::Probe).is_none() {
            self.timers.set(Timer::Probe, now.after(PROBE_MAX));
        }
        self.ping(now);
    }

    fn handle_message(&mut self, now: Time, message: meta::FromCluster) {
        let State::Open { welcomed, .. } = &mut self.state else { return };
        *welcomed |= matches!(message.kind, Some(from_cluster::Kind::Welcome(_)));
        let silence_max = match (*welcomed, self.is_resumable) {
            (false, _) => WELCOME_DEADLINE,
            (true, false) => SILENCE_MAX,
            (true, true) => RESUMABLE_SILENCE_MAX,
        };
        self.timers.set(Timer::Silence, now.after(silence_max));
        self.timers.stop(Timer::Probe);
        match message.kind {
            Some(from_cluster::Kind::Pong(_)) | None => {}
            Some(from_cluster::Kind::Welcome(welcome)) => {
                self.failures = 0;
                self.accept_features(welcome.features);
                self.remember_place(welcome.roster.iter().flat_map(|roster| &roster.nodes));
                self.deliver(ClusterEvent::Up(welcome));
            }
            Some(from_cluster::Kind::Roster(change)) => {
                let whole = change.whole.iter().flat_map(|roster| &roster.nodes);
                self.remember_place(change.joined.iter().chain(&change.moved).chain(whole));
                self.deliver(ClusterEvent::Message(from_cluster::Kind::Roster(change)));
            }
            Some(from_cluster::Kind::Ended(ended)) => match ended.reason() {
                reason @ (Reason::Fenced | Reason::Revoked | Reason::Left) => self.end_presence(reason, ended.text),
                Reason::Moved => self.lose_stream(RetryAt::NextNode, ended.text),
                Reason::Expired | Reason::Unspecified => self.lose_stream(RetryAt::CurrentNode, ended.text),
            },
            Some(from_cluster::Kind::Pacing(pacing)) => {
                let spread_ms = u64::from(pacing.reconnect_spread_ms).min(REQUESTED_PAUSE_MAX.as_millis() as u64);
                self.pacing.set_spread(Duration::from_millis(spread_ms));
                self.requested_pause = Duration::from_millis(self.rng.below(spread_ms + 1));
            }
            Some(from_cluster::Kind::Redirect(redirect)) => self.follow_redirect(redirect.address),
            Some(kind) => self.deliver(ClusterEvent::Message(kind)),
        }
    }

    /// Accepts, once for each stream, the offered features that this device uses.
    fn accept_features(&mut self, offered: u64) {
        let resumes = meta::Feature::Resumes as u64;
        let redirects = if self.redirects == Redirects::Accepted { meta::Feature::Redirects as u64 } else { 0 };
        if offered & resumes != 0 && !self.is_resumable {
            self.is_resumable = true;
            self.outputs.push_back(Output::Accept(meta::Accept { features: offered & (resumes | redirects) }));
        }
    }

    /// Reconnects at another node. The caller is told of no loss unless that fails.
    fn follow_redirect(&mut self, address: String) {
        if self.redirects == Redirects::Accepted {
            self.enter(State::Connecting);
            (self.redirects, self.requested_pause) = (Redirects::Following, Duration::ZERO);
            self.outputs.extend([Output::Disconnect, Output::ConnectAt(address, self.open.clone())]);
        }
    }

    /// Records this device's latest seat in the overlay tree, which it reclaims when a new coordinator rebuilds the
    /// tree.
    fn remember_place<'a>(&mut self, nodes: impl Iterator<Item = &'a meta::RosterNode>) {
        for node in nodes.filter(|node| node.device_id == self.me.0[..]) {
            self.open.last_place.clone_from(&node.place);
        }
    }

    fn handle_connect_error(&mut self, error: ApiError) {
        if self.redirects == Redirects::Following {
            self.redirects = Redirects::Declined;
        }
        match error.code {
            ErrorCode::Denied | ErrorCode::NotFound => self.end_presence(Reason::Expired, error.message),
            _ => {
                self.back_off();
                self.lose_stream(RetryAt::CurrentNode, error.message);
            }
        }
    }

    fn handle_stream_error(&mut self, status: &Status) {
        // A gRPC status with an error source comes from the transport, and its message is too technical for users.
        let text = match std::error::Error::source(status) {
            Some(cause) => {
                tracing::debug!(%cause, "the stream broke");
                "the connection to its node broke"
            }
            None => status.message(),
        };
        if let Some(pause) = overload_pause(status, self.rng.next_u64()) {
            self.requested_pause = pause.min(REQUESTED_PAUSE_MAX);
        } else if self.awaits_welcome() {
            self.back_off();
        }
        match status.code() {
            Code::PermissionDenied | Code::NotFound => self.end_presence(Reason::Expired, text.into()),
            Code::Unavailable | Code::Unknown | Code::Cancelled => self.lose_stream(RetryAt::NextNode, text),
            _ => self.lose_stream(RetryAt::CurrentNode, text),
        }
    }

    fn awaits_welcome(&self) -> bool {
        matches!(self.state, State::Open { welcomed: false, .. })
    }

    fn back_off(&mut self) {
        self.requested_pause = self.pacing.pause_after_failure(self.rng.next_u64());
    }

    /// Drops the stream or the attempt to open one, and reports the loss.
    fn lose_stream(&mut self, retry_at: RetryAt, text: impl Into<String>) {
        self.enter(State::Backoff);
        self.outputs.push_back(Output::Disconnect);
        if retry_at == RetryAt::NextNode {
            self.outputs.push_back(Output::SwitchNode);
        }
        self.deliver(ClusterEvent::Lost { text: text.into() });
    }

    /// Starts the pause before the next attempt to connect. The pause starts only after the `Lost` event is delivered.
    /// However slow the caller is, the signals that it queued for the old stream are therefore discarded.
    fn start_pause(&mut self, now: Time) {
        if self.timers.get(Timer::Reconnect).is_none() {
            let backoff = RECONNECT.pause(self.failures, self.rng.next_u64());
            self.timers.set(Timer::Reconnect, now.after(backoff.max(self.requested_pause)));
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Half-closes the stream to leave cleanly. Dropping it would look like a broken connection, and the other devices
    /// would wait for a reconnect.
    fn leave(&mut self, now: Time) {
        self.enter(State::Closing);
        self.timers.set(Timer::Close, now.after(CLOSE_TIMEOUT));
        self.outputs.push_back(Output::HalfClose);
    }

    /// Reports a permanent refusal and stops.
    fn end_presence(&mut self, reason: Reason, text: String) {
        self.outputs.push_back(Output::Disconnect);
        self.deliver(ClusterEvent::Ended { reason, text });
        self.stop();
    }

    fn stop(&mut self) {
        self.enter(State::Stopped);
        self.outputs.push_back(Output::Stop);
    }

    fn deliver(&mut self, event: ClusterEvent) {
        self.outputs.push_back(Output::Deliver(event));
    }
}
