//! What a stream does without its coordinator: answering pings, and attaching again when the route is lost.
//!
//! * **Pings.** The node answers them itself, and reports the device to the coordinator in a batch of keepalives. A ping
//!   is forwarded while those batches fail, and otherwise once a minute, to check the route.
//! * **Resuming.** If the device has accepted that, a lost route does not end the stream. The node attaches it again,
//!   with the same presence epoch and its latest seat, and the device gets another Welcome.

use std::time::Duration;

use rockpool_base::{Now, Time};
use rockpool_proto::{PoolId, PresenceEpoch};

use super::{DeviceMessage, Input, MOVED, Output, Phase, SignallingStream, Timer};
use crate::coordinator::SeatClaim;
use crate::overload::reconnect_spread;

/// How long attaching again may take. It ends before a new coordinator stops awaiting the device.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a ping is forwarded although keepalives are batched. Batches may take another connection than the route.
const ROUTE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

impl<U, D> SignallingStream<U, D> {
    /// Handles the message with which a device accepts features. `resumes` says that further Welcomes are among them.
    pub fn handle_accept(&mut self, now: Now, resumes: bool) {
        if !matches!(self.phase, Phase::Relaying { .. }) {
            // Before `Open` it is refused like any other message.
            return self.handle_input(now, Input::FromDevice(DeviceMessage::Unknown));
        }
        self.route.is_resumable |= resumes;
        self.count_message(now.time);
        self.charge_rate_limits(now.time, 0);
    }

    /// Handles a device's ping, to which `pong` is the answer. `is_batching` says that batches of keepalives reach the
    /// coordinator's node. Call [`poll_keepalive`](Self::poll_keepalive) afterwards.
    pub fn handle_ping(&mut self, now: Now, ping: U, pong: D, is_batching: bool) {
        if !matches!(self.phase, Phase::Relaying { .. }) {
            return self.handle_input(now, Input::FromDevice(DeviceMessage::Ping(ping)));
        }
        // Other devices get the coordinator's own pong after a signal, which shows them that the signal has arrived.
        let follows_relayed = self.route.has_new_signal || self.timers.get(Timer::Pong).is_some();
        let forwards = !self.route.is_resuming
            && (!is_batching
                || now.time.since(self.route.checked_at) >= ROUTE_CHECK_INTERVAL
                || (follows_relayed && !self.route.is_resumable));
        if self.route.is_resumable || !forwards {
            self.outputs.push_back(Output::Deliver(pong));
        }
        if forwards {
            (self.route.checked_at, self.route.has_new_signal) = (now.time, false);
            return self.relay_from_device(now.time, DeviceMessage::Ping(ping));
        }
        self.route.is_keepalive_due = !self.route.is_resuming;
        self.count_message(now.time);
        self.charge_rate_limits(now.time, 0);
    }

    /// Returns the presence to add to the next batch of keepalives, once after each ping that was not forwarded.
    pub fn poll_keepalive(&mut self) -> Option<(PoolId, PresenceEpoch)> {
        let is_due = std::mem::take(&mut self.route.is_keepalive_due);
        self.route.request.filter(|_| is_due).map(|request| (request.pool, request.presence_epoch))
    }

    /// Tells a resumable stream's device how to pace its reconnect, if that changes with the node's number of `devices`.
    pub fn update_pacing(&mut self, devices: usize, to_message: impl FnOnce(Duration) -> D) {
        let spread = reconnect_spread(devices);
        let is_open = self.route.is_resumable && matches!(self.phase, Phase::Relaying { .. });
        if is_open && std::mem::replace(&mut self.route.reconnect_spread, spread) != spread {
            self.outputs.push_back(Output::Deliver(to_message(spread)));
        }
    }

    /// Sends the device a `message` that names another node, and ends the stream. The coordinator holds the seat.
    pub fn redirect(&mut self, message: D) {
        if matches!(self.phase, Phase::Relaying { .. }) {
            self.outputs.push_back(Output::Deliver(message));
            self.close(MOVED);
        }
    }

    /// Ends the stream so that the device reconnects to another node, because this one is cut off from the cluster. It
    /// would otherwise go on answering pings until the device's seat is given up.
    pub fn send_elsewhere(&mut self) {
        if matches!(self.phase, Phase::Relaying { .. }) {
            self.close(MOVED);
        }
    }

    /// Records the seat that a message of the coordinator gives the device.
    pub fn record_seat(&mut self, seat: SeatClaim) {
        if let Some(request) = &mut self.route.request {
            request.claim = Some(seat);
        }
    }

    /// Opens the route again, or ends the stream so that the device reconnects.
    pub(super) fn handle_lost_route(&mut self, now: Time) {
        if self.route.is_resuming {
            return;
        }
        let resumes = self.route.is_resumable && self.route.resumes.try_take(now, 1).is_ok();
        let Some(request) = self.route.request.filter(|_| resumes) else { return self.close(MOVED) };
        self.route.is_resuming = true;
        self.timers.stop(Timer::Pong);
        self.timers.set(Timer::Attach, now.after(RESUME_TIMEOUT));
        self.outputs.push_back(Output::OpenRoute(request));
    }

    pub(super) fn finish_resuming(&mut self, now: Time) {
        (self.route.is_resuming, self.route.checked_at) = (false, now);
        self.timers.stop(Timer::Attach);
    }
}
