//! Typing indicators: soft state that is never stored, and expires unless it is renewed.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_base::{Rate, RateLimiter, TokenBucket};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::TYPING_PRESENT_DEVICES_MAX;

use super::connections::{ConnectionContext, Connections};
use crate::api::event::Event;
use crate::api::outbox::Outbox;
use crate::common::time::Time;
use crate::network::frame::Frame;

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
const LIFETIME: Duration = Duration::from_secs(6);
/// The most devices shown as typing.
const TYPISTS_MAX: usize = 16;
/// The limit on indicators that this device starts or renews. Each can be followed by one stop.
const SEND_RATE: Rate = Rate::per_second(4, 1);
/// The limit on starts and renewals accepted from one device.
const RECEIVE_RATE: Rate = Rate::per_second(8, 2);

#[derive(Debug)]
pub(super) struct Typing {
    /// When this device last announced that its user is typing, unless it has stopped since.
    announced_at: Option<Time>,
    sends: TokenBucket,
    /// The devices that are typing, and until when.
    typists: BTreeMap<DeviceId, Time>,
    has_changed: bool,
    limiter: RateLimiter<DeviceId>,
}

impl Typing {
    pub(super) fn new() -> Typing {
        let (typists, limiter) = Default::default();
        Typing { announced_at: None, sends: TokenBucket::new(SEND_RATE), typists, has_changed: false, limiter }
    }

    pub(super) fn typists(&self) -> impl Iterator<Item = DeviceId> {
        self.typists.keys().copied()
    }

    /// Announces that the user is typing or has stopped, unless the others know already.
    pub(super) fn announce(&mut self, connections: &mut Connections, ctx: &mut ConnectionContext<'_>, active: bool) {
        let now = ctx.sender.now.time;
        let is_due = match active {
            true => {
                self.announced_at.is_none_or(|at| now.since(at) >= RENEW_INTERVAL)
                    && self.sends.try_take(now, 1).is_ok()
            }
            false => self.announced_at.is_some(),
        };
        if !is_due || ctx.sender.membership.roster().nodes().count() > TYPING_PRESENT_DEVICES_MAX {
            return;
        }
        self.announced_at = active.then_some(now);
        if connections.topology.overlay().is_multi_hop() {
            return connections.broadcast_routed(ctx, 0, Frame::Typing(active));
        }
        for device in Vec::from_iter(ctx.sender.links.receipt_neighbours()) {
            ctx.sender.send(device, Frame::Typing(active));
        }
    }

    pub(super) fn handle_indicator(&mut self, now: Time, from: DeviceId, active: bool) {
        if !active {
            self.has_changed |= self.typists.remove(&from).is_some();
        } else if (self.typists.len() < TYPISTS_MAX || self.typists.contains_key(&from))
            && self.limiter.try_take(now, from, RECEIVE_RATE, 1).is_ok()
        {
            self.has_changed |= self.typists.insert(from, now.after(LIFETIME)).is_none();
        }
    }

    /// Drops the expired indicators, and reports the list if it has changed.
    pub(super) fn report(&mut self, now: Time, outbox: &mut Outbox) {
        let expired = self.typists.extract_if(.., |_, until| *until <= now).count();
        if std::mem::take(&mut self.has_changed) || expired > 0 {
            outbox.event(Event::Typing);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.typists.values().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_indicators_are_bounded_and_rate_limited() {
        let (mut typing, mut outbox) = (Typing::new(), Outbox::default());
        for active in [true, false].repeat(100) {
            typing.handle_indicator(Time(0), DeviceId([200; 16]), active);
            typing.report(Time(0), &mut outbox);
        }
        assert_eq!(std::iter::from_fn(|| outbox.pop()).count() as u64, 2 * RECEIVE_RATE.burst());
        (0..100).for_each(|device| typing.handle_indicator(Time(0), DeviceId([device; 16]), true));
        assert_eq!(typing.typists().count(), TYPISTS_MAX);
    }
}
