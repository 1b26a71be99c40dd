//! The state machine of one device's signalling stream, on the node that accepted it.
//!
//! ```text
//!   AwaitingOpen --Open--> OpeningPresence --recorded--> Attaching --route and absence--> Relaying
//!                                |
//!                                +--device gone--> Abandoned          every phase can end in Closed
//! ```
//!
//! * **Every recorded presence is ended.** The coordinator is responsible for that once the stream is relaying. A
//!   stream that closes earlier withdraws the presence itself, and so stays open until it knows whether there is one.
//! * **Backpressure.** A device that exceeds its rate of messages or signal bytes is not read until it is within the
//!   rate again. The coordinator is always read, because all routes between two nodes share one connection.
//! * **Failure detection.** If the route breaks or a ping stays unanswered, the stream ends with
//!   [`EndReason::Moved`], upon which the device reconnects. If the device has
//!   [accepted](SignallingStream::handle_accept) that, the node opens the route again instead.
//!
//! The [coordinator](crate::coordinator) makes all decisions about the roster.

mod gateway;
mod messages;
mod route_state;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use rockpool_base::{Now, Rate, Time, TimerTable, TokenBucket};
use rockpool_proto::PoolId;
use rockpool_proto::limits::{
    CLIENT_MESSAGES_BURST_MAX, CLIENT_MESSAGES_PER_SECOND_MAX, SIGNAL_BYTES_MAX, SIGNALS_BYTES_BURST_MAX,
    SIGNALS_BYTES_PER_SECOND_MAX,
};

use crate::coordinator::{EndReason, Identity, SILENCE_TIMEOUT, SeatClaim};
pub use messages::{
    AttachRequest, CloseReason, CoordinatorMessage, DeviceMessage, Input, OpenRequest, Output, Presence, Rejection,
};
use route_state::RouteState;

/// How long a device may take to send `Open`, which names its pool.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for attaching to a pool's coordinator, and for reading the absence report meanwhile.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(12);
/// How long the coordinator may leave a ping unanswered before the route counts as broken.
const PONG_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a device may be silent. The coordinator times it out sooner, unless the route to it was lost.
const IDLE_TIMEOUT: Duration = SILENCE_TIMEOUT.saturating_add(PONG_TIMEOUT);

const MESSAGE_RATE: Rate = Rate::per_second(CLIENT_MESSAGES_BURST_MAX as u64, CLIENT_MESSAGES_PER_SECOND_MAX as u64);
const SIGNAL_BYTES_RATE: Rate = Rate::per_second(SIGNALS_BYTES_BURST_MAX as u64, SIGNALS_BYTES_PER_SECOND_MAX as u64);

/// The close reason that makes a device reconnect, to any node.
const MOVED: CloseReason = CloseReason::Ended(EndReason::Moved);

/// State machine that opens a device's presence, attaches it to its pool's coordinator, and relays messages both ways.
#[derive(Debug)]
pub struct SignallingStream<U, D> {
    identity: Identity,
    ice_renewal_interval: Option<Duration>,
    phase: Phase,
    route: RouteState,
    /// Whether the node began to shut down during a phase that is not interrupted.
    stopping: bool,
    /// The number of messages received from the device.
    received: u64,
    message_tokens: TokenBucket,
    signal_byte_tokens: TokenBucket,
    timers: TimerTable<Timer>,
    outputs: VecDeque<Output<U, D>>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    AwaitingOpen,
    OpeningPresence {
        pool: PoolId,
        claim: Option<SeatClaim>,
        weak: Option<bool>,
    },
    /// The device disconnected while its presence was being recorded.
    Abandoned,
    Attaching {
        presence: Presence,
        has_route: bool,
        has_absence: bool,
    },
    Relaying {
        /// Whether the account's expiry time has passed, and the database is being asked if it still applies.
        checking_account: bool,
    },
    Closed,
}

/// A signalling stream's timers. Timers that are due together fire in declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Open,
    Attach,
    /// Runs from the oldest unanswered ping.
    Pong,
    Idle,
    AccountExpiry,
    IceRenewal,
    /// Runs while the device is over its rate limit.
    Throttle,
}

impl<U, D> SignallingStream<U, D> {
    /// Creates the stream of an authenticated device. Its TURN credentials are renewed at `ice_renewal_interval`, if
    /// they expire.
    pub fn new(now: Now, identity: Identity, ice_renewal_interval: Option<Duration>) -> Self {
        let mut timers = TimerTable::default();
        timers.set(Timer::Open, now.time.after(OPEN_TIMEOUT));
        Self {
            identity,
            ice_renewal_interval,
            phase: Phase::AwaitingOpen,
            route: RouteState::default(),
            stopping: false,
            received: 0,
            message_tokens: TokenBucket::new(MESSAGE_RATE),
            signal_byte_tokens: TokenBucket::new(SIGNAL_BYTES_RATE),
            timers,
            outputs: VecDeque::new(),
        }
    }

    pub fn handle_input(&mut self, now: Now, input: Input<U, D>) {
        match (self.phase, input) {
            (Phase::Closed, _) => {}
            (_, Input::Timeout) => self.handle_timeout(now),

            (Phase::AwaitingOpen, Input::FromDevice(DeviceMessage::Open(open))) => self.handle_open(open),
            (Phase::AwaitingOpen, Input::FromDevice(_) | Input::DeviceClosed) => self.reject(Rejection::OpenMissing),

            (Phase::OpeningPresence { pool, claim, weak }, Input::PresenceOpened(presence)) => {
                let (identity, weak) = (self.identity, weak.unwrap_or(presence.weak_by_kind));
                let request = AttachRequest { pool, identity, presence_epoch: presence.epoch, claim, weak };
                self.start_attaching(now, presence, request);
            }
            (Phase::OpeningPresence { .. } | Phase::Abandoned, Input::Disconnected) => self.phase = Phase::Abandoned,
            (Phase::Abandoned, Input::PresenceOpened(presence)) => {
                self.outputs.push_back(Output::WithdrawPresence { presence_epoch: presence.epoch });
                self.close(CloseReason::Finished);
            }

            (Phase::Attaching { presence, has_absence, .. }, Input::RouteOpened) => {
                self.continue_attaching(now, presence, true, has_absence);
            }
            (Phase::Attaching { presence, has_route, .. }, Input::AbsenceRead) => {
                self.continue_attaching(now, presence, has_route, true);
            }

            (Phase::Relaying { .. }, Input::FromDevice(message)) => self.relay_from_device(now.time, message),
            (Phase::Relaying { .. }, Input::FromCoordinator(message)) => self.relay_from_coordinator(message),
            (Phase::Relaying { .. }, Input::DeviceClosed) => self.leave(CloseReason::Finished),
            (Phase::Relaying { .. }, Input::RouteBroken) => self.handle_lost_route(now.time),
            (Phase::Relaying { .. }, Input::RouteOpened) => self.finish_resuming(now.time),
            (Phase::Relaying { checking_account: true }, Input::AccountChecked { is_permanent }) => {
                match is_permanent {
                    true => self.phase = Phase::Relaying { checking_account: false },
                    false => self.leave(CloseReason::Ended(EndReason::Expired)),
                }
            }

            (Phase::Attaching { .. } | Phase::Relaying { .. }, Input::Stopping) => self.close(MOVED),
            (_, Input::Stopping) => self.stopping = true,
            (_, Input::Disconnected | Input::Failed) => self.close(CloseReason::Finished),
            _ => {}
        }
    }

    /// Returns the next pending output, if any.
    pub fn poll_output(&mut self) -> Option<Output<U, D>> {
        self.outputs.pop_front()
    }

    /// Returns the time at which [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Returns whether the driver should read the device's next message. Until then, messages wait in the transport.
    pub fn reads_device(&self) -> bool {
        match self.phase {
            Phase::AwaitingOpen => true,
            Phase::Relaying { checking_account } => !checking_account && self.timers.get(Timer::Throttle).is_none(),
            _ => false,
        }
    }

    /// Returns whether the driver should read the coordinator's next message.
    pub fn reads_coordinator(&self) -> bool {
        matches!(self.phase, Phase::Relaying { .. }) && !self.route.is_resuming
    }

    fn handle_timeout(&mut self, now: Now) {
        while let Some(timer) = self.timers.expire(now.time) {
            match timer {
                Timer::Open => self.reject(Rejection::OpenTimedOut),
                Timer::Attach => match self.phase {
                    // The absence report is only informational, so the stream continues without it.
                    Phase::Attaching { presence, has_route: true, .. } => self.start_relaying(now, presence),
                    Phase::Relaying { .. } => self.close(MOVED),
                    _ => self.reject(Rejection::CoordinatorUnreachable),
                },
                Timer::Pong => self.handle_lost_route(now.time),
                Timer::Idle => self.close(MOVED),
                Timer::AccountExpiry => {
                    // A guest may have upgraded to a full account since connecting.
                    self.phase = Phase::Relaying { checking_account: true };
                    self.outputs.push_back(Output::CheckAccount);
                }
                Timer::IceRenewal => {
                    self.outputs.push_back(Output::RenewIceServers);
                    self.schedule_ice_renewal(now.time);
                }
                // Once the throttle timer has expired, reading from the device resumes without further action.
                Timer::Throttle => {}
            }
        }
    }

    fn handle_open(&mut self, OpenRequest { pool_id, claim, weak }: OpenRequest) {
        let Ok(pool) = PoolId::try_from(&pool_id[..]) else {
            return self.reject(Rejection::MalformedPoolId { bytes: pool_id.len() });
        };
        if self.stopping {
            return self.close(MOVED);
        }
        self.received += 1;
        self.timers.stop(Timer::Open);
        self.phase = Phase::OpeningPresence { pool, claim, weak };
        self.outputs.push_back(Output::OpenPresence { pool });
    }

    fn start_attaching(&mut self, now: Now, presence: Presence, request: AttachRequest) {
        if let Some((pool, presence_epoch)) = presence.replaced {
            self.outputs.push_back(Output::FencePresence { pool, presence_epoch });
        }
        self.phase = Phase::Attaching { presence, has_route: false, has_absence: false };
        if self.stopping {
            return self.close(MOVED);
        }
        self.timers.set(Timer::Attach, now.time.after(ATTACH_TIMEOUT));
        self.route.request = Some(request);
        self.outputs.push_back(Output::OpenRoute(request));
        self.outputs.push_back(Output::ReadAbsence { pool: request.pool });
    }

    fn continue_attaching(&mut self, now: Now, presence: Presence, has_route: bool, has_absence: bool) {
        match has_route && has_absence {
            true => self.start_relaying(now, presence),
            false => self.phase = Phase::Attaching { presence, has_route, has_absence },
        }
    }

    fn start_relaying(&mut self, now: Now, presence: Presence) {
        self.phase = Phase::Relaying { checking_account: false };
        self.route.checked_at = now.time;
        self.timers.stop(Timer::Attach);
        self.timers.set(Timer::Idle, now.time.after(IDLE_TIMEOUT));
        self.schedule_ice_renewal(now.time);
        if let Some(expires_us) = presence.expires_us {
            let left_us = expires_us.max(0).unsigned_abs().saturating_sub(now.wall_ms.saturating_mul(1_000));
            self.timers.set(Timer::AccountExpiry, now.time.plus_us(left_us));
        }
    }

    fn schedule_ice_renewal(&mut self, now: Time) {
        if let Some(interval) = self.ice_renewal_interval {
            // Schedule the renewal strictly after `now`. Otherwise the timer would fire again and again while one
            // timeout is handled.
            self.timers.set(Timer::IceRenewal, now.after(interval).max(now.plus_us(1)));
        }
    }

    fn count_message(&mut self, now: Time) {
        self.received += 1;
        self.timers.set(Timer::Idle, now.after(IDLE_TIMEOUT));
    }

    fn relay_from_device(&mut self, now: Time, message: DeviceMessage<U>) {
        self.count_message(now);
        let (output, signal_bytes) = match message {
            DeviceMessage::Open(_) => return self.reject(Rejection::OpenRepeated),
            DeviceMessage::Signal { payload_bytes: bytes, .. } if bytes > SIGNAL_BYTES_MAX => {
                return self.reject(Rejection::SignalTooLarge { bytes });
            }
            DeviceMessage::Signal { payload_bytes, message } => {
                self.route.has_new_signal = true;
                (Output::Forward(message), payload_bytes)
            }
            DeviceMessage::Ping(message) => {
                if self.timers.get(Timer::Pong).is_none() && !self.route.is_resuming {
                    self.timers.set(Timer::Pong, now.after(PONG_TIMEOUT));
                }
                (Output::Forward(message), 0)
            }
            // An unknown kind is no error, so that a newer device can probe for features.
            DeviceMessage::Unknown => (Output::ReportUnsupported { position: self.received }, 0),
        };
        if !(self.route.is_resuming && matches!(output, Output::Forward(_))) {
            self.outputs.push_back(output);
        }
        self.charge_rate_limits(now, signal_bytes);
    }

    /// Charges a message that has already been read to the device's rate limits, and pauses reading until any resulting
    /// debt is paid off.
    fn charge_rate_limits(&mut self, now: Time, signal_bytes: usize) {
        self.message_tokens.take(now, 1);
        self.signal_byte_tokens.take(now, signal_bytes as u64);
        let pause = self.message_tokens.wait(now, 0).max(self.signal_byte_tokens.wait(now, 0));
        if !pause.is_zero() {
            self.timers.set(Timer::Throttle, now.after(pause));
        }
    }

    fn relay_from_coordinator(&mut self, message: CoordinatorMessage<D>) {
        match message {
            CoordinatorMessage::Welcome(message) => self.outputs.push_back(Output::DeliverWelcome(message)),
            CoordinatorMessage::Pong(message) => {
                self.timers.stop(Timer::Pong);
                if !self.route.is_resumable {
                    self.outputs.push_back(Output::Deliver(message));
                }
            }
            CoordinatorMessage::Ended(message) => {
                self.outputs.push_back(Output::Deliver(message));
                self.close(CloseReason::Finished);
            }
            CoordinatorMessage::Other(message) => self.outputs.push_back(Output::Deliver(message)),
        }
    }

    fn leave(&mut self, reason: CloseReason) {
        // Without a route, no coordinator can be told.
        self.outputs.push_back(match self.route.request.filter(|_| self.route.is_resuming) {
            Some(request) => Output::WithdrawPresence { presence_epoch: request.presence_epoch },
            None => Output::Leave,
        });
        self.close(reason);
    }

    fn reject(&mut self, rejection: Rejection) {
        self.close(CloseReason::Rejected(rejection));
    }

    fn close(&mut self, reason: CloseReason) {
        if let Phase::Attaching { presence, .. } = self.phase {
            self.outputs.push_back(Output::WithdrawPresence { presence_epoch: presence.epoch });
        }
        self.phase = Phase::Closed;
        self.timers = TimerTable::default();
        self.outputs.push_back(Output::Close(reason));
    }
}
