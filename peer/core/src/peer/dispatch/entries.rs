//! Routes log entries as they arrive, become durable and become readable.

use std::sync::Arc;

use rockpool_proto::DeviceId;
use rockpool_proto::peer::v1 as wire;

use crate::api::event::Event;
use crate::api::output::Reply;
use crate::entry::{Body, EntryId, Kind, StoredEntry};
use crate::peer::Peer;
use crate::peer::conversation::Conversation;
use crate::peer::write_queue::AppendedEntry;

impl Peer {
    pub(super) fn handle_entries(&mut self, from: DeviceId, answers: Option<DeviceId>, entries: Vec<wire::Entry>) {
        let accepted =
            self.with_replication(|replication, ctx| replication.accept_entries(ctx, from, answers, entries));
        self.release_vouched(&accepted.entries);
        accepted.entries.iter().for_each(|entry| self.handle_readable_entry(entry));
        self.mailbox.poll_soon(self.now.time);
        self.with_replication(|replication, ctx| replication.finish_entries(ctx, &accepted));
        self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &accepted.entries));
    }

    /// Applies the vouches that waited for these entries, before the user sees them.
    pub(super) fn release_vouched(&mut self, entries: &[Arc<StoredEntry>]) {
        let is_named = entries.iter().any(|entry| self.log.is_due_for_release(entry.id));
        if is_named || self.log.has_confirmed_entries() || self.log.has_presumed_entries() {
            self.apply_removals();
        }
        if entries.iter().any(|entry| entry.kind == Kind::Vouch || self.log.is_late(entry.id)) {
            self.replication.warn_of_disputes(&self.log, &mut self.outbox);
        }
    }

    /// Handles our entries that have become durable: shows them, answers their commands, and pushes them to linked
    /// devices.
    pub(in crate::peer) fn handle_persisted(&mut self, sequence: u64) {
        self.replication.handle_persisted(self.now.time, &mut self.log, sequence);
        let mut durable = Vec::new();
        while let Some(batch) = self.write_queue.pop_durable(&mut self.log, sequence) {
            for AppendedEntry { entry, command } in batch {
                self.handle_readable_entry(&entry);
                self.outbox.reply(command, Ok(Reply::Appended(entry.id)));
                durable.push(entry);
            }
        }
        self.with_replication(|replication, ctx| replication.push_own(ctx, &durable));
    }

    /// Passes an entry that has just arrived, become durable or been decrypted to the user and to the parts of the peer
    /// that need it.
    pub(super) fn handle_readable_entry(&mut self, entry: &Arc<StoredEntry>) {
        let (id, directory) = (entry.id, self.membership.directory());
        let conversation = Conversation { membership: &self.membership, log: &self.log };
        self.stored_messages.handle_readable_entry(conversation, entry);
        self.delivery.handle_readable_entry(&self.log, entry);
        self.parcels.handle_entry(self.now.time, &self.membership, entry);
        if directory.invalid_since_ms(id.device).is_some() {
            self.witness.invalidate();
        }
        match &entry.body {
            _ if entry.kind.is_control_entry() && self.log.is_late(id) => {}
            Body::Retract(_) if let Some(target) = self.log.retracted_by(directory, entry) => {
                self.handle_retraction(target)
            }
            _ if matches!(entry.kind, Kind::Moderation(_)) => self.apply_moderation(),
            Body::FileWithdraw { counter } => {
                self.outbox.event(Event::OfferWithdrawn(EntryId { counter: *counter, ..id }))
            }
            Body::Envelope(_) | Body::Edit(_) | Body::Reaction(_) => {
                let opened = self.log.index_conversation(directory, entry);
                if let Some(event) = opened.and_then(|body| self.conversation().event_for(entry, body)) {
                    self.outbox.event(event);
                }
            }
            Body::Later if entry.handover.is_some() => {
                for opened in self.log.index_handover(directory, entry) {
                    self.log.entry(opened).into_iter().for_each(|whisper| self.handle_readable_entry(&whisper));
                }
            }
            Body::Vouch(_) => self.apply_removals(),
            Body::RemoveMember(_) => self.membership.handle_removal_entry(),
            Body::Unfit(reason) => {
                self.with_replication(|replication, ctx| replication.warn_over_limit(ctx, id.device, reason));
            }
            // Board changes are reported together, by `Whiteboard::report_changes`.
            Body::Stroke(_) | Body::Erasure(_) | Body::Snapshot(_) => {}
            Body::Retract(_) | Body::Later | Body::Dropped | Body::Sealed => {}
            // An entry that was retracted before it arrived is never shown.
            _ if conversation.is_retracted(id) => {}
            _ => self.outbox.event(Event::Entry(entry.clone())),
        }
    }

    fn handle_retraction(&mut self, target: EntryId) {
        // Retract this device's edits of the message too, since the device of our account that retracted the message
        // may not have known them all.
        let edits = self.conversation().own_edits(target).into_iter();
        self.write_queue.retract_edits(edits.filter(|edit| edit.device == self.local.id));
        let Some(event) = self.conversation().event_for_retracted(target) else { return };
        if matches!(event, Event::OfferWithdrawn(_)) {
            self.end_offer(target);
        }
        self.outbox.event(event);
    }

    /// Applies the moderators' retractions that arrived before the switch or the role that permits them.
    pub(super) fn apply_moderation(&mut self) {
        for target in self.log.moderated_with_bodies(self.membership.directory()) {
            self.log.delete_body_and_edits(target);
            self.handle_retraction(target);
        }
    }

    pub(super) fn end_offer(&mut self, offer: EntryId) {
        self.with_transfers(|transfers, ctx| transfers.end_offer(ctx, offer));
    }
}
