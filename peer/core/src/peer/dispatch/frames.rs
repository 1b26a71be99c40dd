//! Routes the frames and packets that arrive on links.

use bytes::Bytes;
use rockpool_proto::DeviceId;

use crate::network::frame::Frame;
use crate::network::negotiation::ConnectionId;
use crate::network::packet::RoutedPacket;
use crate::network::signal::Signal;
use crate::peer::Peer;
use crate::peer::connections::SignalSource;
use crate::peer::links::{Incoming, ReceiveContext};
use crate::peer::sender::sender;

impl Peer {
    /// Handles a message from a reliable channel, and closes the connection if the message violates the protocol.
    pub(in crate::peer) fn handle_message(&mut self, connection: ConnectionId, message: Bytes) {
        if !self.links.has_channel(connection) {
            return;
        }
        self.connections.negotiation.handle_alive(connection);
        let (now, from) = (self.now, connection.device);
        let ctx = ReceiveContext { now, local: &self.local, reports: &mut self.reports, outbox: &mut self.outbox };
        let result = self.links.receive(ctx, connection, message).and_then(|incoming| {
            match incoming {
                Incoming::Handled => {}
                Incoming::Ready(agreed) => self.handle_channel_ready(connection, agreed),
                Incoming::Control(frame) => self.handle_frame(from, frame)?,
                Incoming::Bulk(frame) => self.transfers.handle_bulk(now.time, from, frame),
                Incoming::Tunnel(message) => self.handle_tunnel_message(from, message),
            }
            Ok(())
        });
        if let Err(reason) = result {
            self.outbox.warn_refused(now.time, from, reason);
            self.connections.negotiation.handle_closed(now, connection);
        }
    }

    pub(super) fn handle_frame(&mut self, from: DeviceId, frame: Frame) -> Result<(), String> {
        let (now, downloads) = (self.now.time, &mut self.transfers.downloads);
        match frame {
            Frame::Have(heads) => {
                if self.replication.missed.was_unreachable(from) {
                    self.presence.invalidate();
                }
                if self.replication.sync().has_compared_own_chain(from) {
                    self.with_delivery(|delivery, ctx| delivery.handle_heads(ctx, from, &heads));
                }
                self.with_replication(|replication, ctx| replication.handle_heads(ctx, from, heads));
            }
            Frame::EntriesRequest { device: author, first_counter: first, last_counter: last } => {
                self.with_replication(|replication, ctx| replication.serve_entries(ctx, from, author, (first, last)));
            }
            Frame::Entries { entries, answers } => self.handle_entries(from, answers, entries),
            Frame::HeardRequest(devices) => {
                self.with_replication(|replication, ctx| replication.serve_relayed_heads(ctx, from, devices));
            }
            Frame::Heard(heads) => {
                self.with_replication(|replication, ctx| replication.handle_relayed_heads(ctx, from, heads));
            }
            Frame::Receipts(list) => self.with_delivery(|delivery, ctx| delivery.handle_receipts(ctx, from, list)),
            Frame::Typing(active) => self.typing.handle_indicator(now, from, active),
            Frame::ReadPositions(positions) => self.person.handle_positions(&mut sender!(self), from, &positions),
            Frame::Reach(reach) => {
                let missing = self.connections.detours.handle_reach(from, reach);
                self.replication.handle_missing_links(now, &self.log, from, missing);
                self.delivery.handle_route_change();
            }
            Frame::Ledger(news) => self.handle_ledger_update(from, news)?,

            Frame::Seeding { roots, stopped } => {
                self.with_transfers(|transfers, ctx| {
                    transfers.seeding.handle_done(ctx, from, &roots);
                    transfers.downloads.handle_announcement(ctx, from, &roots, &stopped)
                });
            }
            Frame::ManifestRequest { root, offset } => {
                self.connections.topology.record_file_request(now, from);
                self.with_transfers(|transfers, ctx| transfers.serve_manifest(ctx, from, root, offset));
            }
            Frame::RangesRequest { request, root, pieces } => {
                if self.with_transfers(|transfers, ctx| transfers.serve_ranges(ctx, from, request, root, pieces)) {
                    self.connections.topology.record_file_request(now, from);
                }
            }
            Frame::RangesCancel { request } => self.transfers.handle_cancel(from, request),
            Frame::ManifestPage { root, offset, data, .. } => {
                self.transfers.handle_manifest_page(now, from, root, offset, &data)
            }
            Frame::RangesRefused { request, reason } => self.transfers.handle_refused(now, from, request, reason),
            Frame::SegmentsHeld { root, held, wants_reply } => {
                self.transfers.seeding.handle_announced_download(from, root);
                if self.with_transfers(|it, ctx| it.downloads.handle_segments_held(ctx, from, root, held, wants_reply))
                {
                    self.connections.topology.record_file_request(now, from);
                }
            }
            Frame::SegmentsAssigned { root, assigned } => downloads.handle_segments_assigned(from, root, &assigned),
            Frame::RelayRequest { offer, relays_max } => {
                self.with_transfers(|transfers, ctx| transfers.handle_relay_request(ctx, from, offer, relays_max));
            }
            Frame::RelayRoute { offer, path } => {
                self.with_transfers(|transfers, ctx| transfers.downloads.handle_route(ctx, from, offer, path));
            }
            Frame::FileTimes { root, first_item, modified_ns } => {
                self.transfers.handle_file_times(from, root, first_item, modified_ns)
            }
            Frame::DownloadDone(root) => {
                self.with_transfers(|transfers, ctx| transfers.seeding.handle_done_without_seeding(ctx, from, root))
            }

            Frame::Signal(signed) => self.handle_signal(SignalSource::Link(from), |key| Signal::open_wire(signed, key)),
            Frame::Package(packet) => self.handle_packet(from, packet),
            Frame::Goodbye => self.connections.negotiation.drop_device(from),
            // Over a link these concern only whispers, since `Seeding` frames announce all other files.
            Frame::SeedersRequest(offer) => {
                if self.with_transfers(|transfers, ctx| transfers.seeding.holds_whisper_for(ctx, from, offer)) {
                    sender!(self).send(from, Frame::SeederHere(offer));
                }
            }
            Frame::SeederHere(offer) => {
                self.with_transfers(|transfers, ctx| transfers.downloads.handle_whisper_holder(ctx, from, offer))
            }
            // `Links` has already handled these.
            Frame::ExtraConnection(_) => {}
            Frame::Hello { .. } | Frame::HelloAck(_) | Frame::Ping { .. } | Frame::Pong { .. } => {}
        }
        Ok(())
    }

    fn handle_packet(&mut self, from: DeviceId, packet: RoutedPacket) {
        let Some((source, frame)) = self.with_connections(|it, ctx| it.handle_packet(ctx, from, packet)) else {
            return;
        };
        match frame {
            Frame::Signal(signed) => {
                let is_accepted = self.connections.signalling.accept_routed_signal(
                    self.local.id,
                    self.membership.directory(),
                    source,
                    &signed,
                );
                if is_accepted {
                    self.handle_signal(SignalSource::Relayed(source), |key| Signal::open_wire(signed, key));
                }
            }
            Frame::SeedersRequest(offer) => {
                self.transfers.downloads.handle_search(source, offer);
                let is_seeding =
                    self.with_transfers(|transfers, ctx| transfers.seeding.answers_search(ctx, source, offer));
                if is_seeding {
                    self.connections.topology.record_file_request(self.now.time, source);
                    self.with_connections(|it, ctx| it.send_routed(ctx, source, Frame::SeederHere(offer)));
                }
            }
            Frame::SeederHere(offer) => {
                self.with_transfers(|transfers, ctx| transfers.downloads.handle_search_reply(ctx, source, offer));
            }
            Frame::Receipts(list) => self.with_delivery(|delivery, ctx| delivery.handle_receipts(ctx, source, list)),
            Frame::Typing(active) => self.typing.handle_indicator(self.now.time, source, active),
            // Ignore all other frames in routed packets, since they are valid only on a direct link.
            _ => {}
        }
    }
}
