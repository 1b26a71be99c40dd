//! The top-level peer state machine. [`Peer`] routes each input to the parts that it concerns; the parts decide.
//!
//! | part | decides |
//! |---|---|
//! | `membership` | who belongs to the pool, by the ledger and by removal entries |
//! | `connections` | which devices to connect to, and how signals reach them |
//! | `links` | the handshake and the backpressure of each data channel |
//! | `replication` | which entries to accept, request and pass on |
//! | `write_queue` | when this device's entries are appended, and when they are durable |
//! | `delivery` | which receipts to send, and how far each own message has come |
//! | `typing` | who is shown as typing |
//! | `transfers` | what to seed to whom, and where to download from |
//! | `broadcasting` | who may broadcast, and the lease |
//! | `whiteboard` | drawing, erasing and compaction |
//! | `stored_messages` | mentions, announcements and saved messages |
//! | `mailbox` | which entries and keys to leave in the cluster for absent devices, and when to fetch ours |
//! | `misbehaviour` | when to report a device to the cluster |
//! | `presence` | which joins, leaves and new members the user is notified of |
//!
//! A part borrows what it needs of the others through its own context, and writes its outputs to the shared outbox. It
//! never calls back into the peer: an effect on other parts is a return value, which this file passes on.
//!
//! Each input is followed by `handle_timeouts` and `advance`, which let the parts do the work that has become due. The
//! cluster may be unreachable: only links that are not yet established wait for it.

mod broadcasting;
mod config;
mod connections;
mod conversation;
mod delivery;
mod extra_connections;
mod lan_discovery;
mod links;
mod mailbox;
mod membership;
mod misbehaviour;
mod presence;
mod queries;
mod recovery;
mod replication;
mod retention;
mod sender;
mod stored_messages;
#[cfg(test)]
mod test_fixture;
#[cfg(test)]
mod tests;
mod timer;
mod transfers;
mod typing;
mod whiteboard;
mod witness;
mod write_queue;

use std::sync::Arc;

use bytes::Bytes;
use rockpool_base::TimerTable;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, PresenceEpoch};
use rockpool_trust::{Commit, DevicePublicKey, LedgerChange};

use self::broadcasting::{BroadcastContext, Broadcasting};
pub use self::config::{Config, RestoredState};
use self::connections::{ConnectionChange, ConnectionContext, Connections, SignalSource};
use self::conversation::Conversation;
use self::delivery::{DeliveryContext, DeliveryMarks};
use self::links::{Incoming, Links, ReceiveContext};
use self::mailbox::{Mailbox, MailboxContext};
use self::membership::Membership;
use self::misbehaviour::{MisbehaviourReports, ReportContext};
use self::presence::Presence;
use self::replication::{Replication, ReplicationContext};
use self::sender::Sender;
use self::stored_messages::{StoredMessageContext, StoredMessages};
use self::timer::Timer;
use self::transfers::{SearchContext, TransferContext, Transfers};
pub use self::transfers::{Upload, UploadState};
use self::typing::Typing;
use self::whiteboard::{BoardContext, Whiteboard, is_stale_snapshot};
use self::witness::Witness;
use self::write_queue::{AppendedEntry, Draft, WriteContext, WriteQueue};
use crate::api::call::{CallError, CallId, CallReply};
use crate::api::event::{Event, Warning};
use crate::api::input::{Command, CommandId, Input, WhisperContent};
use crate::api::outbox::Outbox;
use crate::api::output::{Output, Refusal, Reply};
use crate::api::range_job::RangeJob;
use crate::common::local_device::LocalDevice;
use crate::common::time::{Now, Time};
use crate::entry::{Body, EntryId, Kind, StoredEntry};
use crate::ledger::{CommitEffects, LedgerContext, LedgerState, Secrets};
use crate::live::EndReason;
use crate::log::MessageLog;
use crate::log::absence::Absence;
use crate::network::capabilities::Capabilities;
use crate::network::frame::Frame;
use crate::network::negotiation::{ChannelId, ConnectionId};
use crate::network::packet::RoutedPacket;
use crate::network::signal::{Purpose, Signal, SignalError};
use crate::roster::{Member, Roster};

/// The state machine for one device's presence in one pool.
#[derive(Debug)]
pub struct Peer {
    /// The time of the current input.
    now: Now,
    local: LocalDevice,
    log: MessageLog,
    timers: TimerTable<Timer>,
    outbox: Outbox,

    membership: Membership,
    connections: Connections,
    links: Links,
    replication: Replication,
    write_queue: WriteQueue,
    delivery: DeliveryMarks,
    typing: Typing,
    witness: Witness,
    transfers: Transfers,
    broadcasting: Broadcasting,
    whiteboard: Whiteboard,
    stored_messages: StoredMessages,
    mailbox: Mailbox,
    reports: MisbehaviourReports,
    presence: Presence,
}

/// Borrows a peer's [`Sender`]. Unlike a method, a macro leaves the peer's other fields free to be borrowed too.
macro_rules! sender {
    ($peer:ident) => {
        Sender {
            now: $peer.now,
            membership: &$peer.membership,
            links: &mut $peer.links,
            reports: &mut $peer.reports,
            outbox: &mut $peer.outbox,
        }
    };
}

impl Peer {
    /// Creates a peer from its configuration and stored state.
    pub fn new(now: Now, config: Config, restored: RestoredState) -> Peer {
        Peer::reading_as(config.keys.device_id(), now, config, restored)
    }

    /// Like [`Peer::new`], but for reading the history of a device that has erased its signing key. If `config` has
    /// another device's keys, nothing that the peer outputs may be stored or sent.
    pub fn reading_as(id: DeviceId, now: Now, config: Config, restored: RestoredState) -> Peer {
        let RestoredState { view, members, offers, seeds } = restored;
        let local = LocalDevice { id, ..LocalDevice::new(config.pool, config.keys, config.seed) };
        let outbox = Outbox::default();
        let mut membership = Membership::open(&local, config.secrets, view.clone(), members);
        let mut log = MessageLog::open(local.pool, local.id, view.clone(), membership.directory(), now.wall_ms);
        let write_queue = WriteQueue::new(now.time, &log);
        log.restore_conversation(membership.directory(), membership.authority().exchange_secret());
        membership.apply_removals(&mut log);
        let mut peer = Peer {
            now,
            connections: Connections::new(&local),
            links: Links::new(local.id),
            replication: Replication::open(now.time, &local, &*view),
            write_queue,
            delivery: DeliveryMarks::open(&local, &log),
            typing: Typing::new(),
            witness: Witness::default(),
            transfers: Transfers::default(),
            broadcasting: Broadcasting::new(&local),
            whiteboard: Whiteboard::default(),
            stored_messages: StoredMessages::open(&local, &*view),
            mailbox: Mailbox::new(&local, &membership),
            reports: MisbehaviourReports::new(local.seed.derive_rng("reports")),
            presence: Presence::new(membership.directory()),
            membership,
            local,
            log,
            timers: TimerTable::default(),
            outbox,
        };
        peer.membership.apply_stored_ledger(&mut peer.log);
        peer.apply_commit_effects();
        peer.with_transfers(|transfers, ctx| transfers.restore(ctx, offers, seeds));
        peer.advance();
        peer
    }

    /// Switches an open pool without a ledger to the ledger that its owner has created. The next input must be
    /// [`Input::Commits`]. Does nothing if the pool has a ledger.
    pub fn start_ledger(&mut self, secrets: Secrets) {
        self.membership.upgrade(self.now.time, &self.local, secrets, &mut self.log, self.links.linked());
        self.update_timers();
    }

    /// Processes one input.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.now = now;
        self.log.set_time(now.wall_ms);
        let (negotiation, downloads) = (&mut self.connections.negotiation, &mut self.transfers.downloads);
        match input {
            Input::Command(id, command) => self.handle_command(id, command),

            Input::Attached { presence_epoch, roster, members, absence } => {
                self.handle_attached(PresenceEpoch(presence_epoch), roster, members, absence);
            }
            Input::Detached => {
                if self.membership.detach() {
                    self.outbox.event(Event::ClusterReachable(false));
                }
                negotiation.set_cluster(now, false);
            }
            Input::RosterChanged(change) => {
                if self.membership.apply_roster_change(change) {
                    self.handle_roster_change();
                }
            }
            Input::MemberChanged(member) => self.handle_members(vec![member]),
            Input::Commits(commits) => self.handle_stored_commits(&commits),
            Input::Signal { from, payload } => self.handle_cluster_signal(from, payload),
            Input::Called(id, result) => self.handle_call_reply(id, &result),

            input if self.links.extra.owns(&input) => self.links.extra.handle_input(now.time, &mut self.outbox, input),
            Input::LocalDescription { connection, sdp } => negotiation.handle_local_description(connection, sdp),
            Input::LocalCandidate { connection, candidate } => {
                negotiation.handle_local_candidate(connection, candidate)
            }
            Input::Connected { connection, remote } => negotiation.handle_connected(now, connection, remote),
            Input::Disconnected(connection) => negotiation.handle_disconnected(now, connection),
            Input::Closed(connection) | Input::ConnectionError { connection, .. } => {
                negotiation.handle_closed(now, connection);
            }
            Input::NetworkChanged => negotiation.handle_network_changed(now),
            Input::ChannelOpen(connection, ChannelId::Reliable) if negotiation.is_current(connection) => {
                self.links.handle_channel_open(now.time, connection);
            }
            Input::ChannelOpen(..) => {}
            Input::Frame(connection, ChannelId::Reliable, message) => self.handle_message(connection, message),
            Input::Sent(connection, ChannelId::Reliable, bytes) => self.handle_sent(connection, bytes),
            // Media arrives hundreds of times a second and gives the other parts no work, so they are not advanced.
            Input::Frame(connection, ChannelId::Unreliable, message) => {
                self.with_broadcasting(|broadcasting, ctx| broadcasting.handle_media(ctx, connection, message));
                return self.update_timers();
            }
            Input::Sent(connection, ChannelId::Unreliable, bytes) => {
                self.links.handle_media_sent(connection, bytes);
                return self.update_timers();
            }

            Input::Persisted(sequence) => self.handle_persisted(sequence),
            Input::RangeRead(ticket, result) => {
                self.with_transfers(|transfers, ctx| transfers.handle_range_read(ctx, ticket, result));
            }
            Input::RangeStored(ticket, result) => self.transfers.handle_stored(now.time, ticket, result),
            Input::DownloadPrepared(download, result) => downloads.handle_prepared(now.time, download, result),
            Input::FilesFinished { download, items, result } => {
                downloads.handle_finished(now.time, download, &items, result);
            }
            Input::Timeout => {}
        }
        self.handle_timeouts();
        self.advance();
    }

    /// Returns the next action for the driver. Drain to `None` before the next input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    /// Lets the peer serve its unfinished downloads and relay files, because the driver runs the jobs of
    /// [`Peer::poll_range_job`]. Call it before the first input.
    pub fn enable_range_jobs(&mut self) {
        self.transfers.enable_sharing();
    }

    /// Returns the next job for a worker thread. Drain to `None` along with [`Peer::poll_output`].
    pub fn poll_range_job(&mut self) -> Option<RangeJob> {
        self.transfers.jobs.pop_front()
    }

    /// Returns the latest time at which to pass [`Input::Timeout`].
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    // ---- After each input --------------------------------------------------------------------------------------------

    /// Handles the timers whose expiry is an event in itself, such as a request that has timed out. The other timers
    /// only wake the peer, and `advance` then finds the work that is due.
    fn handle_timeouts(&mut self) {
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
    fn advance(&mut self) {
        let (now, online) = (self.now, self.membership.is_online());
        // A removal takes effect first, so that nothing more is sent to the removed member.
        if self.membership.take_new_removal() {
            self.handle_member_change();
        }
        self.update_lan();
        // These steps give each other work: a download wants a link, a link starts a sync, an appended offer is seeded.
        loop {
            // Routing and topology decide which connections the negotiation wants, so they run before its actions.
            self.with_connections(Connections::update_routing);
            self.update_wanted_links();
            let mut has_progressed = self.execute_negotiation();
            self.update_extra_connections();
            has_progressed |= self.append_queued_entries();
            // Commits and keys go out before the entries that depend on them.
            self.send_ledger_updates();
            has_progressed |= self.with_replication(Replication::flush);
            has_progressed |= self.with_transfers(Transfers::flush);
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
        let expire_at = retention::delete_expired(now, &mut self.log);
        self.set_timer(Timer::Retention, expire_at);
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
        self.with_ledger(LedgerState::send_due_call);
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
        self.with_connections(Connections::trim_spare_links);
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
            if self.replication.missed.has_all_recent_heads() {
                self.with_write_queue(|queue, ctx| queue.vouch_for_revoked_devices(ctx));
            }
            if let Some(vouch) = self.witness.poll_vouch(&self.membership, &self.log, &self.replication) {
                // If the queue is full, the entry is queued again after the next change of members.
                let _ = self.write_queue.push(None, vouch);
            }
        }
        let drafts = self.with_write_queue(WriteQueue::take_ready);
        let has_drafts = !drafts.is_empty();
        for Draft { command, body, manifest } in drafts {
            if !is_stale_snapshot(&self.membership, &self.log, &body)
                && let Some(entry) = self.with_write_queue(|queue, ctx| queue.append(ctx, command, body))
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

    /// Adopts another branch of our chain if a neighbour has one. The parts then let go of the ids that we abandoned.
    fn adopt_own_branch(&mut self) {
        let may_adopt = !self.stored_messages.is_about_to_pin();
        let adopted = if may_adopt { self.with_replication(Replication::adopt_own_branch) } else { None };
        if let Some(first) = self.log.take_rewind() {
            self.replication.handle_rewind(self.now.time, &self.log, first);
            self.write_queue.handle_rewind(first);
            self.delivery.handle_rewind(first);
            self.stored_messages.handle_rewind(first);
            self.mailbox.handle_rewind(first);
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
        let (now, wanted) = (self.now.time, self.connections.negotiation.wanted());
        self.membership.authority_mut().update(|ledger| ledger.release_startup_hold(now, wanted));
        for device in Vec::from_iter(self.links.linked()) {
            while self.links.has_capacity(device)
                && let Some(news) = self.with_ledger(|ledger, ctx, _| ledger.poll_update(device, ctx.pool_keys))
            {
                sender!(self).send(device, Frame::Ledger(news));
            }
        }
    }

    // ---- Timers ------------------------------------------------------------------------------------------------------

    /// Returns a timer's deadline according to the part that owns it.
    fn deadline(&self, timer: Timer) -> Option<Time> {
        let online = self.membership.is_online();
        match timer {
            Timer::Negotiation => self.connections.negotiation.poll_timeout(),
            Timer::Channels => self.links.poll_timeout(),
            Timer::Topology => self.connections.topology.poll_timeout(),
            Timer::Lan => self.connections.lan.poll_timeout(),
            Timer::Routing => self.connections.routing_timeout(),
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
            Timer::Reports => self.reports.poll_timeout(online),
            // Retention has no state besides its timer, which `advance` sets.
            Timer::Retention => self.timers.get(timer),
        }
    }

    fn is_due(&self, timer: Timer) -> bool {
        self.deadline(timer).is_some_and(|at| at <= self.now.time)
    }

    fn update_timers(&mut self) {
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

    // ---- Commands ----------------------------------------------------------------------------------------------------

    fn handle_command(&mut self, id: CommandId, command: Command) {
        if let Some(result) = self.execute_command(id, command).transpose() {
            self.outbox.reply(id, result);
        }
    }

    /// Passes a command to the part of the peer that handles it. `None` means that the reply comes later, for example
    /// once the entry is durable.
    fn execute_command(&mut self, id: CommandId, command: Command) -> Result<Option<Reply>, Refusal> {
        let (later, done) = (|()| None, |()| Some(Reply::Done));
        let (now, queue, downloads) = (self.now.time, &mut self.write_queue, &mut self.transfers.downloads);
        let conversation = Conversation { membership: &self.membership, log: &self.log };
        match command {
            _ if self.membership.has_left() => Err(Refusal::Left),
            Command::Say(text) => queue.push(Some(id), conversation.text_body(text, None)?).map(later),
            Command::Whisper { to, what: WhisperContent::Text(text) } => {
                queue.push(Some(id), conversation.text_body(text, Some(to))?).map(later)
            }
            Command::Edit(edit) => queue.push(Some(id), conversation.edit_body(edit)?).map(later),
            Command::React(reaction) => queue.push(Some(id), conversation.reaction_body(reaction)?).map(later),
            Command::MarkRead(message) => self.delivery.mark_read(conversation, message, None).map(done),
            Command::MarkWhispersRead { with, last } => {
                self.delivery.mark_read(conversation, last, Some(with)).map(done)
            }
            Command::Typing(active) => {
                let ctx = &mut ConnectionContext { local: &self.local, sender: sender!(self) };
                self.typing.announce(&mut self.connections, ctx, active);
                Ok(Some(Reply::Done))
            }
            Command::Retract(target) => {
                queue.push(Some(id), conversation.retraction_body(target)?)?;
                queue.retract_edits(conversation.own_edits(target));
                self.end_offer(target);
                Ok(None)
            }
            Command::SetModeration(on) => queue.push(Some(id), conversation.moderation_body(on)?).map(later),
            Command::Ignore(people) => {
                self.log.set_ignored(people);
                Ok(Some(Reply::Done))
            }
            Command::Keep(age) => {
                retention::set_device_rule(&mut self.log, age);
                Ok(Some(Reply::Done))
            }
            Command::Board(command) => self.with_whiteboard(|board, ctx| board.handle_command(ctx, id, command)),
            Command::Kept(command) => self.with_stored_messages(|stored, ctx| stored.handle_command(ctx, id, command)),
            Command::Live(command) => self.with_broadcasting(|live, ctx| live.handle_command(ctx, id, command)),

            Command::Remove(account) => queue.push(Some(id), self.membership.removal_body(account)?).map(later),
            Command::Act(action) => {
                self.membership.authority_mut().require_mut()?.submit(now, Some(id), action).map(later)
            }

            Command::Offer { manifest, name } => {
                self.with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, None, None)).map(later)
            }
            Command::Whisper { to, what: WhisperContent::Files { manifest, name } } => self
                .with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, Some(to), None))
                .map(later),
            Command::OfferWithPreview { manifest, name, to, preview } => self
                .with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, to, Some(preview)))
                .map(later),
            Command::Withdraw(offer) => {
                self.with_transfers(|transfers, ctx| transfers.withdraw(ctx, id, offer)).map(later)
            }
            Command::Unseed(root) => {
                self.with_transfers(|transfers, ctx| transfers.seeding.stop_download(ctx, root));
                Ok(Some(Reply::Done))
            }
            Command::Transfer(command) => {
                self.with_transfers(|transfers, ctx| transfers.handle_command(ctx, command));
                Ok(Some(Reply::Done))
            }
            Command::Get { offer, journal } => {
                let download = self.with_transfers(|transfers, ctx| transfers.start_download(ctx, offer, journal))?;
                Ok(Some(Reply::Download(download)))
            }
            Command::Pause(download) => downloads.set_paused(now, download, true).map(done),
            Command::Resume(download) => downloads.set_paused(now, download, false).map(done),
            Command::Cancel(download) => downloads.cancel(download).map(done),
            Command::Prefer { root, first } => {
                downloads.set_preferred(root, first);
                Ok(Some(Reply::Done))
            }

            Command::Leave => {
                self.with_broadcasting(|broadcasting, ctx| broadcasting.end(ctx, EndReason::Stopped));
                self.membership.leave();
                self.with_connections(Connections::leave);
                Ok(Some(Reply::Done))
            }
        }
    }

    // ---- The cluster, the roster and the members ---------------------------------------------------------------------

    fn handle_attached(
        &mut self,
        epoch: PresenceEpoch,
        roster: Roster,
        members: Vec<Member>,
        absence: Option<Absence>,
    ) {
        let now = self.now.time;
        self.connections.signalling.handle_attached(epoch);
        self.stored_messages.handle_cluster_connected();
        self.mailbox.poll_now(now);
        if self.membership.attach(now) {
            self.outbox.event(Event::ClusterReachable(true));
        }
        self.membership.put_members(now, members, &self.log);
        self.replication.handle_absence(now, self.local.id, absence);
        self.connections.topology.handle_coordinator_change(now, self.membership.roster(), &roster);
        self.membership.set_roster(roster);
        self.handle_roster_change();
        self.handle_member_change();
        self.with_replication(Replication::clear_flags_via_neighbours);
        self.connections.negotiation.set_cluster(self.now, self.membership.is_online());
    }

    fn handle_roster_change(&mut self) {
        self.delivery.handle_route_change();
        self.mailbox.poll_soon(self.now.time);
        self.presence.invalidate();
        self.membership.check_for_unadmitted(self.now.time);
        self.with_connections(Connections::handle_roster_change);
        self.with_transfers(|transfers, ctx| transfers.downloads.forget_absent_seeders(ctx));
    }

    fn handle_members(&mut self, members: Vec<Member>) {
        self.membership.put_members(self.now.time, members, &self.log);
        self.handle_member_change();
    }

    /// Lets every part that depends on the member directory catch up with it.
    fn handle_member_change(&mut self) {
        self.apply_removals();
        self.connections.drop_excluded(&self.membership, &self.links);
        self.apply_moderation();
        retention::apply_pool_rules(&self.membership, &mut self.log, &mut self.outbox);
        self.write_queue.handle_member_change();
        self.witness.handle_member_change();
        self.with_whiteboard(Whiteboard::handle_member_change);
        self.with_replication(Replication::handle_member_change);
        self.presence.report_members(self.membership.directory(), &mut self.outbox);
        // The wanted links depend on the members as well as on the roster.
        self.handle_roster_change();
    }

    /// Retracts the entries that turn out to have been written after their author's removal.
    fn apply_removals(&mut self) {
        for late in self.membership.apply_removals(&mut self.log) {
            self.outbox.event(Event::Retracted(late));
        }
    }

    /// Offers a call's result to each part that makes calls. Call ids are unique, so at most one takes it.
    fn handle_call_reply(&mut self, id: CallId, result: &Result<CallReply, CallError>) {
        let now = self.now.time;
        if let Some((call, reply)) = self.with_ledger(|ledger, _, outbox| ledger.accept_reply(outbox, id, result)) {
            let reply = reply.filter(|reply| self.apply_commits(&reply.commits));
            self.with_ledger(|ledger, ctx, outbox| ledger.finish_call(ctx, outbox, call, reply));
        }
        if let Some((command, announcement)) = self.stored_messages.handle_reply(now, &mut self.outbox, id, result) {
            self.handle_command(command, Command::Act(announcement));
        }
        if let Some(reply) = self.with_mailbox(|mailbox, ctx| mailbox.accept_reply(ctx, id, result)) {
            self.apply_commit_effects();
            let entries = self.with_mailbox(|mailbox, ctx| mailbox.finish_call(ctx, reply));
            if let Some(progress) = self.mailbox.take_progress() {
                self.delivery.handle_mailbox(progress);
            }
            entries.iter().for_each(|entry| self.handle_readable_entry(entry));
            self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &entries));
        }
        self.with_broadcasting(|broadcasting, ctx| broadcasting.handle_reply(ctx, id, result));
        self.membership.authority_mut().handle_removal_reply(now, id, result);
        self.reports.handle_reply(now, &mut self.outbox, id, result);
        if self.replication.unknown_authors.is_waiting_for(id) {
            if let Ok(CallReply::Members(members)) = result {
                self.handle_members(members.clone());
            }
            self.replication.unknown_authors.finish_request(now, result);
        }
    }

    // ---- Commits -----------------------------------------------------------------------------------------------------

    /// Applies commits from this device's local storage. Only these can start a ledger by upgrading a pool that had
    /// none, because the device has already checked the upgrade's signer.
    fn handle_stored_commits(&mut self, commits: &[Commit]) {
        let Some(first) = commits.first() else { return };
        self.with_ledger(|ledger, _, _| ledger.expect_upgrade(first));
        self.apply_commits(commits);
        for (device, news) in self.membership.authority_mut().take_early_updates() {
            if let Err(reason) = self.handle_ledger_update(device, news) {
                self.outbox.warn_refused(self.now.time, device, reason);
            }
        }
    }

    /// Applies commits from the cluster or from this device's local storage. Returns whether all were accepted.
    fn apply_commits(&mut self, commits: &[Commit]) -> bool {
        let violation = self.with_ledger(|ledger, _, _| ledger.apply_commits(commits));
        self.apply_commit_effects();
        let Some(violation) = violation else { return true };
        self.with_ledger(|ledger, _, outbox| ledger.warn_of_invalid_commit(outbox, violation));
        false
    }

    fn handle_ledger_update(&mut self, from: DeviceId, news: wire::LedgerNews) -> Result<(), String> {
        let result = self.membership.authority_mut().handle_update(&mut self.outbox, from, news, self.log.epoch_keys());
        self.apply_commit_effects();
        result.map_err(|violation| format!("a change of the ledger: {violation}"))
    }

    /// Passes the effects of new commits to the parts of the peer. Member changes come before new keys, since the
    /// entries that a key makes readable are checked against the member directory.
    fn apply_commit_effects(&mut self) {
        let CommitEffects { records, keys, changes, own, forked } =
            self.with_ledger(|ledger, _, _| ledger.take_effects());
        if !records.is_empty() || !keys.is_empty() {
            self.stored_messages.handle_ledger_change();
            self.mailbox.poll_now(self.now.time);
        }
        if !records.is_empty() {
            records.into_iter().for_each(|record| self.log.put_record(record));
            if self.membership.update_directory(&self.log) {
                self.handle_member_change();
                for (from, payload) in self.with_ledger(|ledger, _, _| ledger.take_held_signals()) {
                    self.handle_cluster_signal(from, payload);
                }
            }
            self.membership.check_for_unadmitted(self.now.time);
        }
        if !keys.is_empty() {
            for id in self.log.add_keys(keys) {
                if let Some(entry) = self.log.entry(id) {
                    self.handle_readable_entry(&entry);
                }
            }
            self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
        }
        for (change, is_news) in changes {
            if let LedgerChange::Retracted(pin) = change {
                self.log.retract_by_vote(pin.into());
                self.end_offer(pin.into());
                self.outbox.event(Event::Retracted(pin.into()));
            }
            if let LedgerChange::Announced(pin) = change
                && is_news
                && pin.device == self.local.id
            {
                self.outbox.event(Event::Delivery(vec![pin.into()]));
            }
            if is_news {
                self.outbox.event(Event::Ledger(change));
            }
        }
        for commit in &own {
            self.with_ledger(|ledger, ctx, outbox| ledger.handle_own_commit(ctx.now, outbox, commit));
        }
        if let Some(epoch) = forked {
            self.outbox.warn(Warning::LedgerForked(epoch));
        }
    }

    // ---- Signals and links -------------------------------------------------------------------------------------------

    fn handle_cluster_signal(&mut self, from: DeviceId, payload: Bytes) {
        self.connections.signalling.mark_attached(from);
        if self.membership.directory().device(from).is_some() {
            self.handle_signal(SignalSource::Relayed(from), |key| Signal::open(payload, key));
        } else {
            self.membership.authority_mut().handle_unknown_signal(self.now.time, &mut self.outbox, from, payload);
        }
    }

    fn handle_signal(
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

    fn handle_connection_up(&mut self, connection: ConnectionId) {
        self.links.connection_up(self.now.time, connection);
        if connection.purpose == Purpose::Control {
            self.transfers.downloads.expect_announcement(connection.device);
        }
    }

    fn handle_channel_ready(&mut self, connection: ConnectionId, agreed: Capabilities) {
        let device = connection.device;
        if connection.purpose == Purpose::Control {
            self.presence.invalidate();
            self.outbox.event(Event::LinkUp(device));
            self.reports.link_up(device);
            self.connections.negotiation.set_ready(self.now, device);
            self.with_ledger(|ledger, ctx, _| ledger.link_up(ctx.now, device));
            self.with_replication(|replication, ctx| replication.link_up(ctx, device, agreed));
            self.with_delivery(|delivery, ctx| delivery.link_up(ctx, device));
            self.with_transfers(|transfers, ctx| transfers.seeding.announce_to(ctx, device));
        }
        self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
    }

    fn handle_connection_down(&mut self, connection: ConnectionId) {
        let (device, was_linked) = (connection.device, self.links.is_linked(connection.device));
        if !self.links.connection_down(connection) {
            return;
        }
        self.presence.invalidate();
        match connection.purpose {
            Purpose::Bulk => self.transfers.seeding.drop_requests_of(device),
            Purpose::Control => {
                self.with_ledger(|ledger, _, _| ledger.link_down(device));
                if was_linked {
                    self.replication.link_down(self.now.time, &self.log, device);
                    self.delivery.handle_route_change();
                    self.outbox.event(Event::LinkDown(device));
                }
            }
        }
        self.with_transfers(|transfers, ctx| transfers.downloads.forget_absent_seeders(ctx));
    }

    fn handle_sent(&mut self, connection: ConnectionId, bytes: u64) {
        if self.links.handle_sent(connection, bytes) {
            self.replication.handle_link_drained(&self.log, connection.device);
        }
        if connection.purpose == Purpose::Bulk && self.links.has_channel(connection) {
            self.transfers.seeding.handle_sent(connection.device, bytes);
        }
    }

    // ---- Frames ------------------------------------------------------------------------------------------------------

    /// Handles a message from a reliable channel, and closes the connection if the message violates the protocol.
    fn handle_message(&mut self, connection: ConnectionId, message: Bytes) {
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
            }
            Ok(())
        });
        if let Err(reason) = result {
            self.outbox.warn_refused(now.time, from, reason);
            self.connections.negotiation.handle_closed(now, connection);
        }
    }

    fn handle_frame(&mut self, from: DeviceId, frame: Frame) -> Result<(), String> {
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
            // Seeder searches and their replies come only in routed packets. Over a direct link, the `Seeding` frame
            // serves their purpose.
            Frame::SeedersRequest(_) | Frame::SeederHere(_) => {}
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

    // ---- Entries -----------------------------------------------------------------------------------------------------

    fn handle_entries(&mut self, from: DeviceId, answers: Option<DeviceId>, entries: Vec<wire::Entry>) {
        let accepted =
            self.with_replication(|replication, ctx| replication.accept_entries(ctx, from, answers, entries));
        accepted.entries.iter().for_each(|entry| self.handle_readable_entry(entry));
        self.mailbox.poll_soon(self.now.time);
        self.with_replication(|replication, ctx| replication.finish_entries(ctx, &accepted));
        self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &accepted.entries));
    }

    /// Handles our entries that have become durable: shows them, answers their commands, and pushes them to linked
    /// devices.
    fn handle_persisted(&mut self, sequence: u64) {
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
    fn handle_readable_entry(&mut self, entry: &Arc<StoredEntry>) {
        let (id, directory) = (entry.id, self.membership.directory());
        let conversation = Conversation { membership: &self.membership, log: &self.log };
        self.stored_messages.handle_readable_entry(conversation, entry);
        self.delivery.handle_readable_entry(&self.log, entry);
        match &entry.body {
            Body::Retract(target) if self.log.may_retract(directory, id.device, *target) => {
                self.handle_retraction(*target)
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
    fn apply_moderation(&mut self) {
        for target in self.log.moderated_with_bodies(self.membership.directory()) {
            self.log.delete_body_and_edits(target);
            self.handle_retraction(target);
        }
    }

    fn end_offer(&mut self, offer: EntryId) {
        self.with_transfers(|transfers, ctx| transfers.end_offer(ctx, offer));
    }

    // ---- Each part with its context ----------------------------------------------------------------------------------

    fn conversation(&self) -> Conversation<'_> {
        Conversation { membership: &self.membership, log: &self.log }
    }

    fn with_ledger<T: Default>(
        &mut self,
        step: impl FnOnce(&mut LedgerState, LedgerContext<'_>, &mut Outbox) -> T,
    ) -> T {
        let (authority, ctx) = self.membership.authority_in_context(self.now.time, &self.local, &self.log);
        authority.update(|ledger| step(ledger, ctx, &mut self.outbox))
    }

    fn with_connections<T>(&mut self, step: impl FnOnce(&mut Connections, &mut ConnectionContext<'_>) -> T) -> T {
        step(&mut self.connections, &mut ConnectionContext { local: &self.local, sender: sender!(self) })
    }

    fn with_replication<T>(&mut self, step: impl FnOnce(&mut Replication, &mut ReplicationContext<'_>) -> T) -> T {
        let mut ctx = ReplicationContext {
            now: self.now.time,
            directory: self.membership.directory(),
            log: &mut self.log,
            overlay: self.connections.topology.overlay(),
            floods: self.connections.lan.has_neighbours(),
            sender: sender!(self),
        };
        step(&mut self.replication, &mut ctx)
    }

    fn with_delivery<T>(&mut self, step: impl FnOnce(&mut DeliveryMarks, &mut DeliveryContext<'_>) -> T) -> T {
        let connection = ConnectionContext { local: &self.local, sender: sender!(self) };
        let ctx = &mut DeliveryContext { log: &self.log, connections: &mut self.connections, connection };
        step(&mut self.delivery, ctx)
    }

    fn with_write_queue<T>(&mut self, step: impl FnOnce(&mut WriteQueue, &mut WriteContext<'_>) -> T) -> T {
        let mut ctx = WriteContext {
            now: self.now,
            local: &self.local,
            membership: &mut self.membership,
            log: &mut self.log,
            overlay: self.connections.topology.overlay(),
            sync: self.replication.sync(),
            outbox: &mut self.outbox,
        };
        step(&mut self.write_queue, &mut ctx)
    }

    fn with_transfers<T>(&mut self, step: impl FnOnce(&mut Transfers, &mut TransferContext<'_>) -> T) -> T {
        let mut ctx = TransferContext {
            now: self.now.time,
            directory: self.membership.directory(),
            log: &self.log,
            write_queue: &mut self.write_queue,
            sender: sender!(self),
        };
        step(&mut self.transfers, &mut ctx)
    }

    fn with_broadcasting<T>(&mut self, step: impl FnOnce(&mut Broadcasting, &mut BroadcastContext<'_>) -> T) -> T {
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

    fn with_whiteboard<T>(&mut self, step: impl FnOnce(&mut Whiteboard, &mut BoardContext<'_>) -> T) -> T {
        let Peer { now, membership, log, write_queue, outbox, whiteboard, .. } = self;
        step(whiteboard, &mut BoardContext { now: now.time, membership, log, write_queue, outbox })
    }

    fn with_mailbox<T>(&mut self, step: impl FnOnce(&mut Mailbox, &mut MailboxContext<'_>) -> T) -> T {
        let Peer { now, local, membership, log, replication, write_queue, outbox, mailbox, .. } = self;
        let is_durable = write_queue.is_durable();
        step(mailbox, &mut MailboxContext { now: *now, local, membership, log, replication, is_durable, outbox })
    }

    fn with_stored_messages<T>(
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
