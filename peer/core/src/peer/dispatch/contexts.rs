//! Lends each part the context that it works in.

use crate::api::outbox::Outbox;
use crate::ledger::{LedgerContext, LedgerState};
use crate::peer::Peer;
use crate::peer::broadcasting::{BroadcastContext, Broadcasting};
use crate::peer::connections::{ConnectionContext, Connections};
use crate::peer::conversation::Conversation;
use crate::peer::delivery::{DeliveryContext, DeliveryMarks};
use crate::peer::mailbox::{Mailbox, MailboxContext, ParcelContext, Parcels};
use crate::peer::replication::{Replication, ReplicationContext};
use crate::peer::sender::sender;
use crate::peer::stored_messages::{StoredMessageContext, StoredMessages};
use crate::peer::transfers::{TransferContext, Transfers};
use crate::peer::whiteboard::{BoardContext, Whiteboard};
use crate::peer::write_queue::{WriteContext, WriteQueue};

impl Peer {
    pub(in crate::peer) fn conversation(&self) -> Conversation<'_> {
        Conversation { membership: &self.membership, log: &self.log }
    }

    pub(in crate::peer) fn with_ledger<T: Default>(
        &mut self,
        step: impl FnOnce(&mut LedgerState, LedgerContext<'_>, &mut Outbox) -> T,
    ) -> T {
        let (authority, ctx) = self.membership.authority_in_context(self.now.time, &self.local, &self.log);
        authority.update(|ledger| step(ledger, ctx, &mut self.outbox))
    }

    pub(in crate::peer) fn with_connections<T>(
        &mut self,
        step: impl FnOnce(&mut Connections, &mut ConnectionContext<'_>) -> T,
    ) -> T {
        step(&mut self.connections, &mut ConnectionContext { local: &self.local, sender: sender!(self) })
    }

    pub(super) fn with_replication<T>(
        &mut self,
        step: impl FnOnce(&mut Replication, &mut ReplicationContext<'_>) -> T,
    ) -> T {
        let mut ctx = ReplicationContext {
            now: self.now.time,
            directory: self.membership.directory(),
            log: &mut self.log,
            overlay: self.connections.topology.overlay(),
            detours: &self.connections.detours,
            floods: self.connections.lan.has_neighbours(),
            sender: sender!(self),
        };
        step(&mut self.replication, &mut ctx)
    }

    pub(super) fn with_delivery<T>(
        &mut self,
        step: impl FnOnce(&mut DeliveryMarks, &mut DeliveryContext<'_>) -> T,
    ) -> T {
        let connection = ConnectionContext { local: &self.local, sender: sender!(self) };
        let ctx = &mut DeliveryContext { log: &self.log, connections: &mut self.connections, connection };
        step(&mut self.delivery, ctx)
    }

    pub(super) fn with_write_queue<T>(&mut self, step: impl FnOnce(&mut WriteQueue, &mut WriteContext<'_>) -> T) -> T {
        let mut ctx = WriteContext {
            now: self.now,
            local: &self.local,
            membership: &mut self.membership,
            log: &mut self.log,
            overlay: self.connections.topology.overlay(),
            sync: self.replication.sync(),
            mailbox: &self.mailbox,
            outbox: &mut self.outbox,
        };
        step(&mut self.write_queue, &mut ctx)
    }

    pub(in crate::peer) fn with_transfers<T>(
        &mut self,
        step: impl FnOnce(&mut Transfers, &mut TransferContext<'_>) -> T,
    ) -> T {
        let mut ctx = TransferContext {
            now: self.now.time,
            directory: self.membership.directory(),
            log: &self.log,
            write_queue: &mut self.write_queue,
            sender: sender!(self),
        };
        step(&mut self.transfers, &mut ctx)
    }

    pub(in crate::peer) fn with_broadcasting<T>(
        &mut self,
        step: impl FnOnce(&mut Broadcasting, &mut BroadcastContext<'_>) -> T,
    ) -> T {
        let mut ctx = BroadcastContext {
            now: self.now.time,
            local: &self.local,
            membership: &mut self.membership,
            log: &self.log,
            overlay: self.connections.topology.overlay(),
            links: &mut self.links,
            outbox: &mut self.outbox,
        };
        step(&mut self.broadcasting, &mut ctx)
    }

    pub(super) fn with_whiteboard<T>(&mut self, step: impl FnOnce(&mut Whiteboard, &mut BoardContext<'_>) -> T) -> T {
        let Peer { now, membership, log, write_queue, outbox, whiteboard, .. } = self;
        step(whiteboard, &mut BoardContext { now: now.time, membership, log, write_queue, outbox })
    }

    pub(super) fn with_mailbox<T>(&mut self, step: impl FnOnce(&mut Mailbox, &mut MailboxContext<'_>) -> T) -> T {
        let Peer { now, local, membership, log, replication, write_queue, outbox, mailbox, .. } = self;
        let is_durable = write_queue.is_durable();
        step(mailbox, &mut MailboxContext { now: *now, local, membership, log, replication, is_durable, outbox })
    }

    pub(super) fn with_parcels<T>(&mut self, step: impl FnOnce(&mut Parcels, &mut ParcelContext<'_>) -> T) -> T {
        let Peer { now, local, membership, log, replication, outbox, mailbox, links, transfers, .. } = self;
        let is_durable = self.write_queue.is_durable();
        let base = MailboxContext { now: *now, local, membership, log, replication, is_durable, outbox };
        step(&mut self.parcels, &mut ParcelContext { base, mailbox, links, transfers })
    }

    pub(super) fn with_stored_messages<T>(
        &mut self,
        step: impl FnOnce(&mut StoredMessages, &mut StoredMessageContext<'_>) -> T,
    ) -> T {
        let mut ctx = StoredMessageContext {
            now: self.now,
            local: &self.local,
            conversation: Conversation { membership: &self.membership, log: &self.log },
            presence: &self.presence,
            links: &self.links,
            write_queue: &mut self.write_queue,
            outbox: &mut self.outbox,
        };
        step(&mut self.stored_messages, &mut ctx)
    }
}
