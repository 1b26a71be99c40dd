//! Routes signals, and changes of connections and channels.

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_trust::DevicePublicKey;

use crate::api::event::Event;
use crate::network::capabilities::Capabilities;
use crate::network::negotiation::ConnectionId;
use crate::network::signal::{Purpose, Signal, SignalError};
use crate::peer::Peer;
use crate::peer::connections::{SignalSource, UnverifiedNote};
use crate::peer::sender::sender;

impl Peer {
    pub(in crate::peer) fn handle_cluster_signal(&mut self, from: DeviceId, payload: Bytes) {
        self.connections.signalling.mark_attached(from);
        if self.membership.directory().device(from).is_some() {
            if let Some(note) = UnverifiedNote::parse(payload.clone()) {
                return self.handle_note(from, note);
            }
            self.handle_signal(SignalSource::Relayed(from), |key| Signal::open(payload, key));
        } else {
            self.membership.authority_mut().handle_unknown_signal(self.now.time, &mut self.outbox, from, payload);
        }
    }

    fn handle_note(&mut self, from: DeviceId, note: UnverifiedNote) {
        let Some(note) = self.with_connections(|connections, ctx| connections.notes.accept(ctx, from, note)) else {
            return;
        };
        if note.has_news {
            self.mailbox.handle_news(self.now.time);
        }
        self.with_delivery(|delivery, ctx| delivery.handle_receipts(ctx, from, Vec::from_iter(note.receipt)));
    }

    pub(super) fn handle_signal(
        &mut self,
        source: SignalSource,
        open: impl FnOnce(&DevicePublicKey) -> Result<Signal, SignalError>,
    ) {
        let Some(signal) = self.with_connections(|connections, ctx| connections.admit_signal(ctx, source, open)) else {
            return;
        };
        if self.membership.is_in_roster(signal.from) && !self.connections.negotiation.wants(signal.from) {
            // The device sent `Goodbye` and came back before the roster changed, so recompute the wanted links.
            self.handle_roster_change();
        }
        self.connections.negotiation.handle_signal(self.now, signal);
    }

    pub(super) fn handle_connection_up(&mut self, connection: ConnectionId) {
        self.links.connection_up(self.now.time, connection);
        if connection.purpose == Purpose::Control {
            self.transfers.downloads.expect_announcement(connection.device);
        }
    }

    pub(super) fn handle_channel_ready(&mut self, connection: ConnectionId, agreed: Capabilities) {
        let device = connection.device;
        if connection.purpose == Purpose::Control {
            self.presence.invalidate();
            self.outbox.event(Event::LinkUp(device));
            self.reports.link_up(device);
            self.connections.negotiation.set_ready(self.now, device, agreed.features);
            self.with_ledger(|ledger, ctx, _| ledger.link_up(ctx.now, device));
            self.with_replication(|replication, ctx| replication.link_up(ctx, device, agreed));
            self.with_delivery(|delivery, ctx| delivery.link_up(ctx, device));
            self.person.send_positions(&mut sender!(self), device);
            self.with_transfers(|transfers, ctx| transfers.seeding.announce_to(ctx, device));
        }
        self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
    }

    pub(super) fn handle_connection_down(&mut self, connection: ConnectionId) {
        let (device, was_linked) = (connection.device, self.links.is_linked(connection.device));
        if !self.links.connection_down(connection) {
            return;
        }
        self.presence.invalidate();
        match connection.purpose {
            Purpose::Bulk => self.transfers.seeding.drop_requests_of(device),
            Purpose::Control => {
                self.with_ledger(|ledger, _, _| ledger.link_down(device));
                self.connections.detours.link_down(device);
                if was_linked {
                    // The link may have lost entries.
                    self.mailbox.poll_soon(self.now.time);
                    self.replication.link_down(self.now.time, &self.log, device);
                    self.delivery.handle_route_change();
                    self.outbox.event(Event::LinkDown(device));
                }
            }
        }
        self.with_transfers(|transfers, ctx| transfers.downloads.forget_absent_seeders(ctx));
    }

    pub(in crate::peer) fn handle_sent(&mut self, connection: ConnectionId, bytes: u64) {
        if self.links.handle_sent(connection, bytes) {
            self.replication.handle_link_drained(&self.log, connection.device);
        }
        if connection.purpose == Purpose::Bulk && self.links.has_channel(connection) {
            self.transfers.seeding.handle_sent(connection.device, bytes);
        }
    }
}
