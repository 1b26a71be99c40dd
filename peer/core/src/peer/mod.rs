//! The top-level peer state machine. [`Peer`] routes each input to the parts that it concerns; the parts decide.
//!
//! | part | decides |
//! |---|---|
//! | `membership` | who belongs to the pool, by the ledger and by removal entries |
//! | `connections` | which devices to connect to, how signals reach them, and the ways around missing links |
//! | `links` | the handshake and the backpressure of each data channel |
//! | `replication` | which entries to accept, request and pass on |
//! | `write_queue` | when this device's entries are appended, and when they are durable |
//! | `delivery` | which receipts to send, and how far each own message has come |
//! | `person` | what to hand over to a person's other and later devices |
//! | `typing` | who is shown as typing |
//! | `transfers` | what to seed to whom, and where to download from |
//! | `broadcasting` | who may broadcast, and the lease |
//! | `whiteboard` | drawing, erasing and compaction |
//! | `stored_messages` | mentions, announcements and saved messages |
//! | `mailbox` | which entries, keys and files to leave in the cluster for absent devices, and when to fetch ours |
//! | `misbehaviour` | when to report a device to the cluster |
//! | `presence` | which joins, leaves and new members the user is notified of |
//!
//! A part borrows what it needs of the others through its own context, and writes its outputs to the shared outbox. It
//! never calls back into the peer: an effect on other parts is a return value, which `dispatch` passes on.
//!
//! Each input is followed by `handle_timeouts` and `advance`, which let the parts do the work that has become due. The
//! cluster may be unreachable: only links that are not yet established wait for it.

mod broadcasting;
mod clock_check;
mod config;
mod connections;
mod conversation;
mod delivery;
mod dispatch;
mod extra_connections;
mod lan_discovery;
mod links;
mod mailbox;
mod membership;
mod misbehaviour;
mod person;
pub mod pipes;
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

use rockpool_base::TimerTable;
use rockpool_proto::{AccountId, DeviceId, PresenceEpoch};

use self::broadcasting::Broadcasting;
pub use self::config::{Config, RestoredState};
use self::connections::Connections;
pub use self::connections::Detour;
use self::delivery::DeliveryMarks;
use self::links::Links;
use self::mailbox::{Mailbox, Parcels};
use self::membership::Membership;
use self::misbehaviour::MisbehaviourReports;
use self::presence::Presence;
use self::replication::Replication;
use self::stored_messages::StoredMessages;
use self::timer::Timer;
use self::transfers::Transfers;
pub use self::transfers::{Upload, UploadState};
use self::typing::Typing;
use self::whiteboard::Whiteboard;
use self::witness::Witness;
use self::write_queue::WriteQueue;
use crate::api::event::Event;
use crate::api::input::Input;
use crate::api::outbox::Outbox;
use crate::api::output::Output;
use crate::api::range_job::RangeJob;
use crate::common::local_device::LocalDevice;
use crate::common::time::{Now, Time};
use crate::ledger::Secrets;
use crate::log::MessageLog;
use crate::network::negotiation::ChannelId;
use crate::transfer::ReadFailure;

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
    person: person::Person,
    typing: Typing,
    witness: Witness,
    clock_check: clock_check::ClockCheck,
    expired_unsent: usize,
    transfers: Transfers,
    broadcasting: Broadcasting,
    whiteboard: Whiteboard,
    stored_messages: StoredMessages,
    mailbox: Mailbox,
    parcels: Parcels,
    reports: MisbehaviourReports,
    presence: Presence,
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
            links: Links::new(&local),
            replication: Replication::open(now, &local, &*view),
            write_queue,
            delivery: DeliveryMarks::open(&local, &log),
            person: person::Person::open(&*view),
            typing: Typing::new(),
            witness: Witness::default(),
            clock_check: clock_check::ClockCheck::new(now.time),
            expired_unsent: 0,
            transfers: Transfers::default(),
            broadcasting: Broadcasting::new(&local),
            whiteboard: Whiteboard::default(),
            stored_messages: StoredMessages::open(&local, &*view),
            mailbox: Mailbox::new(&local, &membership),
            parcels: Parcels::new(&local, &log),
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

    /// Lets this device's clock alone decide what has expired. For a peer whose outputs are not stored.
    #[doc(hidden)]
    pub fn believe_clock(&mut self) {
        self.clock_check.believe();
    }

    /// Says whether the cluster may have lost changes in a restore. Others' deletions then stay reversible, as in an outage.
    /// Returns whether that is news, in which case an input must follow.
    #[doc(hidden)]
    pub fn set_cluster_may_be_behind(&mut self, may_be: bool) -> bool {
        let has_changed = std::mem::replace(&mut self.membership.cluster_may_be_behind, may_be) != may_be;
        if has_changed {
            self.apply_removals();
        }
        has_changed
    }

    /// Names the cluster's last restore; empty if it had none. Returns whether that is news, in which case an input must follow.
    #[doc(hidden)]
    pub fn set_restore_id(&mut self, id: &[u8]) -> bool {
        self.parcels.handle_restore(&mut self.log, self.now.wall_ms, id)
            | self.stored_messages.handle_restore(&self.log, id)
    }

    /// Says how far the time in the next ledger reply is ahead of the one that its node trusts.
    #[doc(hidden)]
    pub fn set_doubted_lead_ms(&mut self, lead_ms: i64) {
        self.clock_check.next_lead_ms = lead_ms;
    }

    /// Counts our messages that have expired undelivered since the last call.
    #[doc(hidden)]
    pub fn take_expired_unsent(&mut self) -> usize {
        std::mem::take(&mut self.expired_unsent)
    }

    /// Returns the next device whose oldest entries have been deleted here after a checkpoint.
    #[doc(hidden)]
    pub fn poll_shortened_chain(&mut self) -> Option<DeviceId> {
        self.log.shortened_chains.pop_first()
    }

    /// Treats a few dozen entries as a long history, so that a simulation reaches checkpoints and catching up.
    #[doc(hidden)]
    pub fn lower_thresholds(&mut self) {
        self.log.thresholds = crate::log::Thresholds::LOW;
    }

    /// Returns the next device some of whose entries were skipped, because the other devices have deleted them.
    #[doc(hidden)]
    pub fn poll_gapped_chain(&mut self) -> Option<DeviceId> {
        self.log.gapped_chains.pop_first()
    }

    /// Returns how far this device's clock is ahead of the cluster's, once that has told its time.
    #[doc(hidden)]
    pub fn clock_lead_ms(&self) -> Option<i64> {
        self.now.wall_ms.checked_signed_diff(self.log.clock_doubt.cluster_ms?)
    }

    /// Gives the peer the user's settings, to pass on to the user's other devices. An input must follow.
    #[doc(hidden)]
    pub fn share_settings(&mut self, settings: &crate::Settings) {
        self.person.merge_settings(self.now.wall_ms, settings);
    }

    /// Returns all of the user's settings, if another device has changed one since the last call.
    #[doc(hidden)]
    pub fn take_new_settings(&mut self) -> Option<&crate::Settings> {
        self.person.take_new_settings()
    }

    /// Moves the user's read position without telling any author. An input must follow.
    #[doc(hidden)]
    pub fn mark_read_in_secret(&mut self, with: Option<AccountId>, last: crate::EntryId) {
        self.log.place(last).into_iter().for_each(|place| self.person.mark_read(with, place, true));
    }

    /// Returns how far the user has read on any device: the whispers with one person, or the whole conversation.
    #[doc(hidden)]
    pub fn read_position(&self, with: Option<AccountId>) -> Option<crate::OrderKey> {
        self.person.read_position(with)
    }

    fn check_clock(&mut self) {
        let ledger_ms = self.membership.authority().ledger().map(|ledger| ledger.at_ms());
        self.links.stated_time.take().into_iter().for_each(|it| self.clock_check.handle_neighbour_time(it));
        self.log.clock_doubt =
            self.clock_check.doubt(self.now, ledger_ms, self.log.latest_date_ms, self.membership.is_attached());
    }

    fn set_time(&mut self, now: Now) {
        self.now = now;
        self.check_clock();
        self.log.set_time(now.wall_ms);
    }

    /// Processes one input.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.set_time(now);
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
                self.apply_removals();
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
            Input::RangeRead(ticket, result) if let Some(root) = self.parcels.root_of_read(ticket) => {
                if result == Err(ReadFailure::SourceChanged) {
                    self.with_transfers(|transfers, ctx| transfers.handle_changed_source(ctx, root));
                }
                self.parcels.handle_read(result);
            }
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
}
