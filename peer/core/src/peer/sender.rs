//! Sends control frames to the devices that may get them.

use rockpool_proto::DeviceId;

use super::links::Links;
use super::membership::Membership;
use super::misbehaviour::MisbehaviourReports;
use crate::api::outbox::Outbox;
use crate::common::time::Now;
use crate::network::frame::Frame;
use crate::network::signal::Purpose;

/// The state that sending a frame involves. It is the core of the context of every part that uses links.
pub(super) struct Sender<'a> {
    pub(super) now: Now,
    pub(super) membership: &'a Membership,
    pub(super) links: &'a mut Links,
    pub(super) reports: &'a mut MisbehaviourReports,
    pub(super) outbox: &'a mut Outbox,
}

impl Sender<'_> {
    /// Sends a frame to a device whose control channel is ready, and starts to track it if it is a request. Without a
    /// link, a download's frames take the tunnel to the device, if there is one.
    pub(super) fn send(&mut self, device: DeviceId, frame: Frame) {
        // Restrict what is sent in two cases: after a ledger fork, links carry only the proof of the fork; and a link
        // to a removed device is about to close.
        let is_restricted = self.membership.authority().is_forked() || self.membership.is_excluded(device);
        let is_exempt = matches!(frame, Frame::Ledger(_) | Frame::Ping { .. } | Frame::Pong { .. } | Frame::Goodbye);
        if self.links.is_linked(device) && (is_exempt || !is_restricted) {
            self.reports.track_sent(self.now.time, device, &frame);
            self.links.send_control(self.outbox, device, frame);
        } else if !is_restricted && frame.fits_tunnel() {
            self.links.tunnels.send(device, Purpose::Control, frame.encode(self.membership.me()));
        }
    }

    /// Sends the pings that check whether a device has ignored a request.
    pub(super) fn send_due_probes(&mut self) {
        for (device, nonce) in self.reports.take_due_probes(self.now.time) {
            self.send(device, Frame::Ping { nonce });
        }
    }

    /// Warns that input from `device` was refused.
    pub(super) fn warn_refused(&mut self, device: DeviceId, reason: impl Into<String>) {
        self.outbox.warn_refused(self.now.time, device, reason);
    }
}

/// Borrows a peer's [`Sender`]. Unlike a method, a macro leaves the peer's other fields free to be borrowed too.
macro_rules! sender {
    ($peer:ident) => {
        $crate::peer::sender::Sender {
            now: $peer.now,
            membership: &$peer.membership,
            links: &mut $peer.links,
            reports: &mut $peer.reports,
            outbox: &mut $peer.outbox,
        }
    };
}
pub(super) use sender;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{BOB, Fixture, account, device};

    #[test]
    fn removed_member_gets_only_the_frames_that_end_its_link() {
        let mut f = Fixture::new();
        f.link(BOB);
        f.append(f.membership.removal_body(account(BOB)).unwrap());
        f.membership.apply_removals(&mut f.log);
        f.sender().send(device(BOB), Frame::Have(Vec::new()));
        f.sender().send(device(BOB), Frame::Goodbye);
        assert!(matches!(f.frames()[..], [Frame::Goodbye]));
    }
}
