//! Connects tunnels to the links that carry them, and to file transfer.

use bytes::Bytes;
use rockpool_proto::DeviceId;

use crate::network::frame::Frame;
use crate::network::signal::Purpose;
use crate::peer::Peer;
use crate::peer::links::{TunnelAction, TunnelContext, TunnelFrame};
use crate::transfer::bulk::BulkFrame;

impl Peer {
    /// Handles a TUNNEL frame as one of its ends, or passes it on as its carrier.
    pub(super) fn handle_tunnel_message(&mut self, from: DeviceId, message: Bytes) {
        let Some(frame) = TunnelFrame::decode(&message) else { return };
        if frame.destination != self.local.id {
            if frame.source == from && self.transfers.relays_for_others() && self.links.carries_bulk(frame.destination)
            {
                self.transfers.seeding.carry(frame.destination, message);
            }
        } else if self.links.may_tunnel(&self.membership, frame.source, from) {
            let ctx = TunnelContext { now: self.now, local: &self.local, membership: &self.membership };
            self.links.tunnels.receive(ctx, from, frame);
        }
    }

    /// Opens tunnels to the unreachable authors of whispered files, and executes the tunnels' actions. Returns whether there
    /// were any.
    pub(super) fn update_tunnels(&mut self) -> bool {
        let (now, detours) = (self.now.time, &self.connections.detours);
        self.links.advance_tunnels(now, &self.membership);
        let ctx = TunnelContext { now: self.now, local: &self.local, membership: &self.membership };
        for author in detours.unreachable(now).filter(|it| self.transfers.downloads.awaits_whisper_of(*it)) {
            let carriers = detours.carriers_towards(author);
            let carriers = Vec::from_iter(carriers.filter(|it| self.links.may_tunnel(&self.membership, author, *it)));
            self.links.tunnels.open(ctx, author, &carriers);
        }
        let mut has_acted = false;
        while let Some(action) = self.links.tunnels.poll_action() {
            has_acted = true;
            self.execute_tunnel_action(action);
        }
        has_acted
    }

    fn execute_tunnel_action(&mut self, action: TunnelAction) {
        match action {
            TunnelAction::Transmit(carrier, message) => {
                if self.links.carries_bulk(carrier) && self.transfers.seeding.reserve(carrier, &message) {
                    self.links.send_bulk(&mut self.outbox, carrier, vec![message]);
                }
            }
            TunnelAction::Received(from, Purpose::Control, message) => {
                if let Some(frame) = Frame::decode(message, from).ok().filter(Frame::fits_tunnel)
                    && let Err(reason) = self.handle_frame(from, frame)
                {
                    self.outbox.warn_refused(self.now.time, from, reason);
                }
            }
            TunnelAction::Received(from, Purpose::Bulk, message) => match BulkFrame::decode(message) {
                Ok(frame) => self.transfers.handle_bulk(self.now.time, from, frame),
                Err(error) => self.outbox.warn_refused(self.now.time, from, error.to_string()),
            },
            TunnelAction::Sent(device, bytes) => self.transfers.seeding.handle_sent(device, bytes),
            TunnelAction::Up => self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx)),
            TunnelAction::Down(device) => {
                self.transfers.seeding.drop_requests_of(device);
                self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
            }
        }
    }
}
