//! Connects the packet router to the links: signs, verifies and rate-limits routed packets.
//!
//! Routed packets carry the search for seeders, the signals of a device that cannot reach the cluster, and the replies
//! to both. Every hop verifies the source's signature, so no device can send or acknowledge in another's name.

use std::time::Duration;

use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::limits::{PACKAGES_BURST_MAX, PACKAGES_PER_SECOND_MAX};
use rockpool_proto::{DeviceId, PresenceEpoch};

use crate::common::local_device::LocalDevice;
use crate::common::time::Time;
use crate::network::frame::Frame;
use crate::network::overlay::Overlay;
use crate::network::packet::{PayloadKind, RoutedPacket};
use crate::network::router::{Router, Routes};
use crate::peer::sender::Sender;

/// How long a packet is retransmitted. By then an SDP offer has timed out, and a seeder search has been repeated.
const RETRANSMIT_GIVE_UP_TIMEOUT: Duration = Duration::from_secs(8);
const PACKET_RATE: Rate = Rate::per_second(PACKAGES_BURST_MAX, PACKAGES_PER_SECOND_MAX);

/// The state that routing borrows.
pub(super) struct RoutingContext<'a, 'b> {
    pub(super) local: &'a LocalDevice,
    /// The epoch that distinguishes this process's packets from earlier ones; `None` before the first presence.
    pub(super) epoch: Option<PresenceEpoch>,
    pub(super) overlay: &'a Overlay,
    pub(super) sender: &'a mut Sender<'b>,
}

/// The packet router, with its rate limit.
#[derive(Debug, Default)]
pub(super) struct Routing {
    /// The packet router; `None` until this device first connects to the cluster, since packets name a presence epoch.
    router: Option<Router>,
    /// Rate limit per link and source, so that a flooding source does not starve others on the same link.
    limiter: RateLimiter<(DeviceId, DeviceId)>,
}

impl Routing {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.router.as_ref()?.poll_timeout()
    }

    pub(super) fn send(&mut self, ctx: RoutingContext<'_, '_>, to: DeviceId, frame: Frame) {
        let (now, frame) = (ctx.sender.now.time, frame.encode(ctx.local.id));
        self.with_router(ctx, |router, routes| router.send(now, routes, &[to], frame, RETRANSMIT_GIVE_UP_TIMEOUT));
    }

    pub(super) fn broadcast(&mut self, ctx: RoutingContext<'_, '_>, lane: u8, frame: Frame) {
        let frame = frame.encode(ctx.local.id);
        self.with_router(ctx, |router, routes| router.broadcast(routes, lane, frame));
    }

    /// Retransmits the packets that are due.
    pub(super) fn retransmit(&mut self, ctx: RoutingContext<'_, '_>) {
        let now = ctx.sender.now.time;
        if self.poll_timeout().is_some_and(|at| at <= now) {
            self.with_router(ctx, |router, routes| router.handle_timeout(now, routes));
        }
    }

    /// Verifies and forwards a packet. Returns its source and frame if it is addressed to this device.
    pub(super) fn handle_packet(
        &mut self,
        ctx: RoutingContext<'_, '_>,
        from: DeviceId,
        packet: RoutedPacket,
    ) -> Option<(DeviceId, Frame)> {
        let (now, membership, source) = (ctx.sender.now.time, ctx.sender.membership, packet.source);
        let author = membership.directory().device(source).filter(|_| !membership.is_excluded(source))?;
        if self.limiter.bucket(&(from, source), PACKET_RATE).available(now) == 0 {
            return None;
        }
        let weight = 1 + packet.payload.len() / 1024 + packet.destinations.len() / 16;
        self.limiter.take(now, (from, source), PACKET_RATE, weight as u64);
        if !packet.is_signed_by(ctx.local.pool, &author.key) {
            ctx.sender.warn_refused(from, "a package that its source has not signed");
            return None;
        }
        let ours = self.with_router(ctx, |router, routes| router.handle_packet(now, routes, from, packet))?;
        let packet = ours.filter(|packet| packet.kind == PayloadKind::Control)?;
        Some((source, Frame::decode(packet.payload, source).ok()?))
    }

    /// Runs `step` on the router, then signs and sends the resulting packets.
    fn with_router<T>(
        &mut self,
        ctx: RoutingContext<'_, '_>,
        step: impl FnOnce(&mut Router, Routes<'_>) -> T,
    ) -> Option<T> {
        let RoutingContext { local, epoch, overlay, sender } = ctx;
        let PresenceEpoch(epoch) = epoch?;
        let linked: Vec<DeviceId> = sender.links.routing_neighbours().collect();
        let router = self.router.get_or_insert_with(|| Router::new(local.id, epoch));
        let result = step(router, Routes { overlay, linked: &linked });
        while let Some((next, mut packet)) = router.poll_copy() {
            if packet.signature.is_empty() {
                packet.sign(local.pool, &local.keys);
            }
            sender.send(next, Frame::Package(packet));
        }
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::event::{Event, Warning};
    use crate::peer::test_fixture::{BOB, CID, Fixture, ME, device, local_device};

    #[test]
    fn sent_packet_is_signed_and_cannot_be_passed_off_as_anothers() {
        let (mut f, mut routing) = (Fixture::new(), Routing::default());
        f.link(BOB);
        let (local, epoch, overlay) = (&local_device(ME), Some(PresenceEpoch(1)), &Overlay::of(f.membership.roster()));
        routing.send(RoutingContext { local, epoch, overlay, sender: &mut f.sender() }, device(BOB), Frame::Goodbye);
        let Some(Frame::Package(mut packet)) = f.frames().pop() else { panic!("no packet was sent") };
        assert!(packet.is_signed_by(local.pool, local.keys.public()));

        packet.source = device(CID);
        let sender = &mut f.sender();
        assert!(routing.handle_packet(RoutingContext { local, epoch, overlay, sender }, device(BOB), packet).is_none());
        assert!(matches!(f.events()[..], [Event::Warning(Warning::Refused { .. })]));
    }
}
