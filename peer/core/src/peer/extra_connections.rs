//! Connects a link's extra connections to its control channel and to file transfer.

use rockpool_proto::peer::v1::extra_connection::Kind;

use super::Peer;
use super::links::ExtraAction;
use crate::network::frame::{Frame, RefusedReason};

impl Peer {
    /// Lets the peer open further connections for the files that it sends, while that raises their total rate. It helps
    /// a driver whose congestion control backs off at every loss, as a browser's does.
    pub fn enable_extra_connections(&mut self) {
        self.links.extra.enable_opening();
    }

    pub(super) fn update_extra_connections(&mut self) {
        self.links.update_extra(self.now, &mut self.outbox);
        while let Some(action) = self.links.extra.poll_action() {
            match action {
                // A device that does not read its control channel must not fill it by sending marks or offers.
                ExtraAction::Signal(device, signal) => {
                    let is_reply = matches!(signal.kind, Some(Kind::ReceivedBytes(_) | Kind::Close(_)));
                    if !is_reply || self.links.has_capacity(device) {
                        self.links.send_control(&mut self.outbox, device, Frame::ExtraConnection(signal));
                    }
                }
                ExtraAction::Received(device, frame) => self.transfers.handle_bulk(self.now.time, device, frame),
                ExtraAction::Sent(device, bytes) => self.transfers.seeding.handle_sent(device, bytes),
                ExtraAction::Lost(device, request) => {
                    self.transfers.handle_cancel(device, request);
                    let refusal = Frame::RangesRefused { request, reason: RefusedReason::Busy };
                    self.with_transfers(|_, ctx| ctx.sender.send(device, refusal));
                }
            }
        }
        let counts = self.links.extra.incoming_counts();
        self.with_transfers(|transfers, ctx| transfers.set_extra_connections(ctx, counts));
    }
}
