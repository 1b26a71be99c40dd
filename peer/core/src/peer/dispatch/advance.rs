//! The work that follows each input: due timers, then each part in a fixed order.

use crate::common::time::Time;
use crate::ledger::LedgerState;
use crate::network::frame::Frame;
use crate::peer::broadcasting::Broadcasting;
use crate::peer::connections::{ConnectionChange, ConnectionContext, Connections};
use crate::peer::conversation::Conversation;
use crate::peer::delivery::DeliveryMarks;
use crate::peer::mailbox::{Mailbox, Parcels};
use crate::peer::misbehaviour::ReportContext;
use crate::peer::replication::Replication;
use crate::peer::sender::sender;
use crate::peer::stored_messages::StoredMessages;
use crate::peer::timer::Timer;
use crate::peer::transfers::{SearchContext, Transfers};
use crate::peer::whiteboard::{Whiteboard, is_stale_snapshot};
use crate::peer::write_queue::{AppendedEntry, Draft, WriteQueue};
use crate::peer::{Peer, retention};

impl Peer {
    /// Handles the timers whose expiry is an event in itself, such as a request that has timed out. The other timers
    /// only wake the peer, and `advance` then finds the work that is due.
    pub(in crate::peer) fn handle_timeouts(&mut self) {
        let now = self.now;
        if self.is_due(Timer::Negotiation) {
            self.connections.negotiation.handle_timeout(now);
        }
        self.links.timed_out(now.time).for_each(|late| self.connections.negotiation.handle_closed(now, late));
        self.with_whiteboard(Whiteboard::compact);
        if self.is_due(Timer::Sync) {
            self.replication.handle_timeout(now.time, &self.log);
        }
        if self.is_due(Timer::Downloads) {
            self.transfers.downloads.handle_timeout(now.time);
        }
        if self.connections.topology.unfreeze_if_due(now.time) {
            self.handle_roster_change();
        }
        self.with_connections(Connections::close_expired_spare_links);
        self.replication.missed.report(now.time, &mut self.outbox);
    }

    /// Turns the pending work of all parts of the peer into outputs. The comments in the body explain the order of the
    /// steps.
    pub(in crate::peer) fn advance(&mut self) {
        let (now, online) = (self.now, self.membership.is_online());
        self.check_clock();
        // A removal takes effect first, so that nothing more is sent to the removed member.
        if self.membership.take_new_removal() {
            self.handle_member_change();
        }
        self.update_lan();
        self.person.advance(&mut sender!(self), &mut self.log);
        // These steps give each other work: a download wants a link, a link starts a sync, an appended offer is seeded.
        loop {
            // Routing and topology decide which connections the negotiation wants, so they run before its actions.
            self.with_connections(Connections::update_routing);
            self.update_wanted_links();
            let mut has_progressed = self.execute_negotiation();
            self.update_detours();
            self.update_extra_connections();
            has_progressed |= self.append_queued_entries();
            // Commits and keys go out before the entries that depend on them.
            self.send_ledger_updates();
            has_progressed |= self.with_replication(Replication::flush);
            has_progressed |= self.with_transfers(Transfers::flush);
            has_progressed |= self.serve_from_parcels();
            has_progressed |= self.update_tunnels();
            if !has_progressed {
                break;
            }
        }
        // The links do not change after the loop. The remaining steps use them and call the cluster, but create no work
        // that would need another iteration.
        self.with_broadcasting(Broadcasting::advance);
        sender!(self).send_due_probes();
        let (local, log, outbox) = (&self.local, &self.log, &mut self.outbox);
        self.reports.send_due_report(ReportContext { now, local, log, online, outbox });
        let has_presence_changed = self.presence.is_stale();
        self.with_replication(|replication, ctx| replication.update_missed_flags(ctx, has_presence_changed));
        self.replication.unknown_authors.send_due_request(now.time, online, &mut self.outbox);
        self.membership.submit_due_removal(now.time, &mut self.outbox);
        self.with_stored_messages(StoredMessages::advance);
        self.stored_messages.take_records().for_each(|record| self.log.put_record(record));
        // The ledger makes its call to the cluster last, since a member removal or a wait for a new key may just have
        // made a call due.
        self.with_ledger(LedgerState::send_due_call);
        // Deleting expired messages can end file offers and erase strokes, so it comes before those changes are
        // reported.
        let unsent = self.log.is_expiry_due(now.wall_ms).then(|| self.undelivered());
        let expire_at = retention::delete_expired(now, &mut self.log);
        self.expired_unsent += unsent.iter().flatten().filter(|id| self.log.message_written_by(**id).is_none()).count();
        self.set_timer(Timer::Retention, expire_at);
        self.log.sweep_recent(self.membership.directory(), now.wall_ms);
        self.with_transfers(Transfers::end_expired_offers);
        self.with_whiteboard(Whiteboard::report_changes);
        // Receipts describe the log as this input leaves it.
        self.with_delivery(DeliveryMarks::advance).into_iter().for_each(|record| self.log.put_record(record));
        self.typing.report(now.time, &mut self.outbox);
        // The records of all steps go into one atomic write, so that "may have missed" flags and pending cluster
        // requests are stored with their entries.
        self.write_queue.persist(&mut self.log, &mut self.outbox);
        // The mailbox reports our chain heads only while no write is pending, so it comes after the write. It may ask
        // the ledger for a new key.
        self.with_mailbox(Mailbox::advance);
        self.with_parcels(Parcels::advance);
        self.with_ledger(LedgerState::send_due_call);
        self.with_connections(|connections, ctx| connections.notes.flush(ctx));
        // Report presence last, because reporting resets the presence-changed flag, which the update of the "may have
        // missed" flags reads above.
        self.presence.report_devices(&self.membership, &self.links, &mut self.outbox);
        self.update_timers();
    }

    fn update_wanted_links(&mut self) {
        let connection = ConnectionContext { local: &self.local, sender: sender!(self) };
        let ctx = &mut SearchContext { log: &self.log, connections: &mut self.connections, connection };
        if let Some(seeders) = self.transfers.search_seeders(ctx) {
            self.with_connections(|connections, ctx| connections.set_download_targets(ctx, seeders));
        }
        let forked = self.replication.forked_authors().filter(|it| self.membership.is_in_roster(*it)).collect();
        self.with_connections(|connections, ctx| connections.set_forked_authors(ctx, forked));
        self.with_connections(Connections::trim_spare_links);
    }

    fn update_detours(&mut self) {
        let carries_tunnels = self.transfers.relays_for_others();
        if self.with_connections(|connections, ctx| connections.update_detours(ctx, carries_tunnels)) {
            self.delivery.handle_route_change();
        }
        let now = self.now.time;
        if self.connections.detours.take_ledger_poll(now, self.membership.is_online()) {
            self.membership.authority_mut().update(|ledger| ledger.fetch_commits(now));
        }
    }

    /// Executes the negotiation's actions, and sends the Hellos that are due. Returns whether there was any action.
    fn execute_negotiation(&mut self) -> bool {
        let mut has_acted = false;
        while let Some(action) = self.connections.negotiation.poll_action() {
            has_acted = true;
            match self.with_connections(|connections, ctx| connections.execute(ctx, action)) {
                Some(ConnectionChange::Up(connection)) => self.handle_connection_up(connection),
                Some(ConnectionChange::Down(connection)) => self.handle_connection_down(connection),
                None => {}
            }
        }
        self.links.send_due_hellos(self.now, &self.local, &mut self.outbox);
        self.links.prune();
        self.membership.authority_mut().retain_early_updates(|device| self.links.contains(device));
        has_acted
    }

    /// Appends the queued entries that may be written now. Returns whether there were any.
    fn append_queued_entries(&mut self) -> bool {
        self.adopt_own_branch();
        if self.with_write_queue(WriteQueue::check_own_chain) {
            self.replace_displaced_entries();
            self.with_transfers(Transfers::resume_recovered_offers);
            let is_alone = self.membership.roster().nodes().all(|node| node.device == self.local.id);
            if (self.replication.sync.has_caught_up() || (is_alone && self.mailbox.reported_heads().is_some()))
                && let Some(vouch) = self.witness.poll_vouch(self.now.time, &self.membership, &self.log)
            {
                // If the queue is full, the entry is queued again after the next start.
                let _ = self.write_queue.push(None, vouch);
            }
            if !self.replication.sync.is_fetching() && self.with_write_queue(WriteQueue::has_room_for_handover) {
                let conversation = Conversation { membership: &self.membership, log: &self.log };
                let due = self.person.due_handovers(&self.local, conversation);
                self.with_write_queue(|queue, ctx| queue.append_handovers(ctx, due));
            }
        }
        let drafts = self.with_write_queue(WriteQueue::take_ready);
        let has_drafts = !drafts.is_empty();
        for Draft { command, body, manifest, cause } in drafts {
            if !is_stale_snapshot(&self.membership, &self.log, &body)
                && let Some(entry) = self.with_write_queue(|queue, ctx| queue.append(ctx, command, body, cause))
            {
                if let Some(manifest) = manifest {
                    self.with_transfers(|transfers, ctx| transfers.seeding.seed_offer(ctx, entry.id, manifest));
                }
                self.delivery.handle_own_entry(Conversation { membership: &self.membership, log: &self.log }, &entry);
                let command = self.with_stored_messages(|stored, ctx| stored.handle_own_entry(ctx, command, &entry));
                self.write_queue.hold_until_durable(AppendedEntry { entry, command });
            }
        }
        has_drafts
    }

    /// Adopts another branch of our chain if a neighbour or the mailbox has one. The parts then let go of the ids that we
    /// abandoned.
    fn adopt_own_branch(&mut self) {
        let adopted = match self.stored_messages.is_about_to_pin() {
            true => None,
            false => self
                .with_replication(Replication::adopt_own_branch)
                .or_else(|| self.with_mailbox(Mailbox::adopt_own_branch)),
        };
        if let Some(first) = self.log.take_rewind() {
            self.replication.handle_rewind(self.now.time, &self.log, first);
            self.write_queue.handle_rewind(first);
            self.delivery.handle_rewind(first);
            self.stored_messages.handle_rewind(first);
            self.mailbox.handle_rewind(first);
            self.parcels.handle_rewind(&mut self.log, first);
            self.with_transfers(|transfers, ctx| transfers.handle_rewind(ctx, first));
        }
        if let Some(entry) = adopted {
            self.handle_readable_entry(&entry);
            self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &[entry]));
        }
    }

    fn replace_displaced_entries(&mut self) {
        for entry in self.with_write_queue(WriteQueue::replace_displaced) {
            self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, std::slice::from_ref(&entry)));
            self.with_stored_messages(|stored, ctx| stored.handle_own_entry(ctx, None, &entry));
            self.delivery.handle_own_entry(Conversation { membership: &self.membership, log: &self.log }, &entry);
            self.write_queue.hold_until_durable(AppendedEntry { entry, command: None });
        }
    }

    /// Sends neighbours the commits and keys that they lack.
    fn send_ledger_updates(&mut self) {
        let (now, wanted) = (self.now.time, self.connections.needed());
        self.membership.authority_mut().update(|ledger| ledger.release_startup_hold(now, wanted));
        for device in Vec::from_iter(self.links.linked()) {
            while self.links.has_capacity(device)
                && let Some(news) = self.with_ledger(|ledger, ctx, _| ledger.poll_update(device, ctx.pool_keys))
            {
                sender!(self).send(device, Frame::Ledger(news));
            }
        }
    }

    /// Returns a timer's deadline according to the part that owns it.
    fn deadline(&self, timer: Timer) -> Option<Time> {
        let online = self.membership.is_online();
        match timer {
            Timer::Negotiation => self.connections.negotiation.poll_timeout(),
            Timer::Channels => self.links.poll_timeout(),
            Timer::Topology => self.connections.topology.poll_timeout(),
            Timer::Lan => self.connections.lan.poll_timeout(),
            Timer::Routing => self.connections.routing_timeout(),
            Timer::Detours => self.connections.detours.poll_timeout(),
            Timer::Notes => self.connections.notes.poll_timeout(),
            Timer::Tunnels => self.links.tunnels.poll_timeout(),
            Timer::Receipts => self.delivery.poll_timeout(),
            Timer::Typing => self.typing.poll_timeout(),
            Timer::Sync => self.replication.sync().poll_timeout(),
            Timer::MissedMessages => self.replication.missed.poll_timeout(),
            Timer::UnknownAuthors => self.replication.unknown_authors.poll_timeout(online),
            Timer::OwnChain => self.write_queue.poll_timeout(),
            Timer::Ledger => self.membership.authority().poll_timeout(self.now.time, online),
            Timer::Removal => self.membership.removal_timeout(),
            Timer::Downloads => self.transfers.downloads.poll_timeout(),
            Timer::Uploads => self.transfers.upload_timeout(),
            Timer::SeederSearch => self.transfers.search_timeout(),
            Timer::Relays => self.transfers.relay_timeout(),
            Timer::Broadcast => self.broadcasting.poll_timeout(),
            Timer::BoardCompaction => self.whiteboard.poll_timeout(),
            Timer::StoredMessages => self.stored_messages.poll_timeout(),
            Timer::Mailbox => self.mailbox.poll_timeout(),
            Timer::Parcels => self.parcels.poll_timeout(),
            Timer::Reports => self.reports.poll_timeout(online),
            // Retention has no state besides its timer, which `advance` sets.
            Timer::Retention => self.timers.get(timer),
        }
    }

    fn is_due(&self, timer: Timer) -> bool {
        self.deadline(timer).is_some_and(|at| at <= self.now.time)
    }

    pub(in crate::peer) fn update_timers(&mut self) {
        for timer in Timer::ALL {
            self.set_timer(timer, self.deadline(timer));
        }
    }

    fn set_timer(&mut self, timer: Timer, deadline: Option<Time>) {
        match deadline {
            _ if deadline == self.timers.get(timer) => {}
            Some(at) => self.timers.set(timer, at),
            None => self.timers.stop(timer),
        }
    }
}
