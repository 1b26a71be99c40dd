//! [`OpenPool`], which connects the core state machine to API callers, the cluster and a driver.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use n0_future::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};
use rockpool_peer_core::{
    ChannelId, Command, CommandId, Config, ConnectionId, DeviceKeys, DownloadId, EntryId, FileCommand, Input,
    LinkCommand, OfferPreview, Output, Peer, RangeJob, Record, Refusal, Reply as CoreReply, RestoredState, Root,
    Secrets, Seed,
};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::RuleViolation;

use super::api_clients::ApiClients;
use super::caller::{Caller, RequestHandle, Subscriber};
use super::environment::Environment;
use super::followed::Followed;
use super::machine::{Machine, Pending};
use super::mirror::Mirror;
use super::parcels::ParcelDriver;
use super::paths::Paths;
use super::pipes::PipeDriver;
use super::port::{ClusterConnection, Uplink};
use super::reachability::Reachability;
use super::recovery_watch::RecoveryWatch;
use super::refusal::refusal_to_error;
use super::relay_policy::RelayPolicy;
use super::transfers::DownloadUpdate;
use super::upgrade::UpgradeWatch;
use super::{view, votes};
use crate::api::{ApiError, BoardView, ErrorCode, Event, Remedy, Reply};
use crate::home::Home;
use crate::home::transfers::TransferSettings;

/// How often slow subscribers are told how many events they missed.
const SKIPPED_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a requested close waits for the mailbox to take the last entries.
const MAILBOX_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The parameters for opening a pool.
pub struct OpenOptions {
    pub home: Home,
    pub pool: PoolId,
    /// The pool's display name.
    pub pool_name: String,
    /// The state persisted by an earlier run.
    pub restored: RestoredState,
    /// The process id, or 0 in a tab.
    pub pid: u32,
}

/// An I/O action for the driver to perform.
#[derive(Debug)]
pub enum Work {
    /// Executes a WebRTC link command ([`Output::Link`]).
    Link(LinkCommand),
    /// Sends frames on a data channel ([`Output::Send`]).
    Send(ConnectionId, ChannelId, Vec<Bytes>),
    /// Use these STUN and TURN servers from now on.
    IceServers(Vec<meta::IceServer>),
    /// Persists a batch of records with its sequence number ([`Output::Persist`]).
    Persist(u64, Vec<Record>),
    /// Stores the pool's members for the next time it is opened.
    Members(Vec<meta::Member>),
    /// Executes a file command ([`Output::Files`]).
    Files(FileCommand),
    /// The reply to a command submitted with [`OpenPool::ask`].
    Reply(CommandId, Result<CoreReply, ApiError>),
    /// Notifies the callers that wait for a download.
    Download(DownloadId, DownloadUpdate),
    /// An offer by this or another device was withdrawn.
    Withdrawn(EntryId),
}

/// The reason why a pool is closing.
pub struct CloseReason {
    reason: &'static str,
    text: String,
    outcome: Result<(), ApiError>,
}

impl CloseReason {
    /// Returns the failure that closes the pool; `None` if closing was requested.
    pub fn failure(&self) -> Option<&ApiError> {
        self.outcome.as_ref().err()
    }

    /// Returns the error for requests that are still pending: the failure that closed the pool, if any.
    pub fn refusal(&self) -> ApiError {
        let prefix = if self.text.starts_with("the pool was closed") { "" } else { "the pool was closed: " };
        let closed = || ApiError::new(ErrorCode::Unavailable, format!("{prefix}{}", self.text));
        self.outcome.clone().err().unwrap_or_else(closed)
    }
}

pub struct OpenPool {
    pub(super) home: Home,
    pub(super) pool: PoolId,
    pub(super) pool_name: String,
    pub(super) pid: u32,
    pub(super) machine: Machine,
    pub(super) uplink: Uplink,
    pub(super) clients: ApiClients,
    pub(super) parcels: ParcelDriver,
    pub(super) paths: Paths,
    pub(super) pipes: PipeDriver,
    pub(super) reachability: Reachability,
    pub(super) relay_policy: RelayPolicy,
    pub(super) work: VecDeque<Work>,
    pub(super) upgrade: UpgradeWatch,
    pub(super) recovery: RecoveryWatch,
    pub(super) transfer_settings: TransferSettings,
    /// `None` if the driver cannot run a mirror.
    pub(super) mirror: Option<Mirror>,
    /// The reason for each of this device's offers that it cannot serve at present.
    pub(super) paused_offers: BTreeMap<Root, String>,
    /// The previews of the offers whose files are being hashed.
    pub(super) held_previews: Vec<(RequestHandle, OfferPreview)>,
    pub(super) has_new_offers: bool,
    only_delivers: bool,
    /// The roots of the open offers, since the log drops a retracted offer before its event is reported.
    pub(super) offer_roots: BTreeMap<EntryId, Root>,
    pub(super) followed: Followed,
    late_revision: u64,
    pub(super) unstored_settings: Option<super::shared_settings::UnstoredSettings>,
    catch_up: Interval,
    ending: Option<CloseReason>,
    /// Until when a requested close waits for the mailbox.
    flush_until: Option<Instant>,
}

impl OpenPool {
    /// Restores the state machine from the log, then calls `connect`, which may fail.
    pub fn new(
        opening: OpenOptions,
        connect: impl FnOnce(DeviceId) -> Result<ClusterConnection, ApiError>,
    ) -> Result<OpenPool, ApiError> {
        OpenPool::in_environment(opening, Environment::of_system()?, connect)
    }

    /// Prepares a visit before the device departs: nothing is downloaded, and no offer gets a version.
    #[doc(hidden)]
    pub fn only_deliver(&mut self) {
        self.only_delivers = true;
    }

    #[doc(hidden)]
    pub fn only_delivers(&self) -> bool {
        self.only_delivers
    }

    #[doc(hidden)]
    pub fn lower_thresholds(&mut self) {
        self.machine.peer.lower_thresholds();
    }

    #[doc(hidden)]
    pub fn in_environment(
        opening: OpenOptions,
        Environment { wall_clock, seed }: Environment,
        connect: impl FnOnce(DeviceId) -> Result<ClusterConnection, ApiError>,
    ) -> Result<OpenPool, ApiError> {
        let OpenOptions { home, pool, pool_name, restored, pid } = opening;
        let (keep, commits, secret) = (home.retention(pool)?, home.commits(pool)?, home.device_secret()?);
        let (keys, secrets) = (DeviceKeys::from_secret(&secret.signing), load_ledger_secrets(&home, pool)?);
        let mut machine = Machine::new(Config { pool, keys, seed: Seed::new(seed), secrets }, restored, wall_clock);
        machine.peer.enable_parcels();
        let recovery = RecoveryWatch::open(&home, pool, &mut machine.peer, &commits);
        let transfer_settings = home.transfer_settings()?;
        let followed = Followed::load(&home, pool)?;
        let ignored = home.ignored_people()?.by_account();
        let uplink = Uplink::new(connect(machine.peer.device_id())?);
        let mut catch_up = interval(SKIPPED_REPORT_INTERVAL);
        catch_up.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (clients, paths, work, upgrade) = Default::default();
        let mut open = OpenPool {
            home,
            pool,
            pool_name,
            pid,
            machine,
            uplink,
            clients,
            paths,
            parcels: ParcelDriver::default(),
            pipes: PipeDriver::new(&Seed::new(seed)),
            reachability: Reachability::default(),
            relay_policy: RelayPolicy::default(),
            work,
            upgrade,
            recovery,
            transfer_settings,
            mirror: None,
            paused_offers: BTreeMap::new(),
            held_previews: Vec::new(),
            has_new_offers: false,
            only_delivers: false,
            offer_roots: BTreeMap::new(),
            followed,
            late_revision: 0,
            unstored_settings: None,
            catch_up,
            ending: None,
            flush_until: None,
        };
        open.input(Input::Commits(commits));
        open.submit(Command::Keep(keep), Caller::nobody());
        open.submit(Command::Ignore(ignored), Caller::nobody());
        open.share_settings();
        open.apply_rate_limits();
        open.remember_offer_roots();
        open.copy_late_marks();
        Ok(open)
    }

    /// Reloads the state that CLI commands changed in the home, including a pool upgrade. Returns this device's
    /// retention period.
    pub(super) fn reload_from_home(&mut self) -> Result<Option<Duration>, ApiError> {
        let (keep, commits) = (self.home.retention(self.pool)?, self.home.commits(self.pool)?);
        if self.close_if_branch_changed() {
            return Ok(keep);
        }
        self.recheck_wait();
        self.share_settings();
        if self.machine.peer.ledger().is_none()
            && !commits.is_empty()
            && let Some(secrets) = load_ledger_secrets(&self.home, self.pool)?
        {
            self.machine.peer.start_ledger(secrets);
        }
        self.input(Input::Commits(commits));
        Ok(keep)
    }

    /// Returns the core state machine, for reading.
    pub fn peer(&self) -> &Peer {
        &self.machine.peer
    }

    /// Returns this device's wall-clock time, in milliseconds since 1970 UTC.
    pub fn now_ms(&self) -> u64 {
        self.machine.now_ms()
    }

    /// Waits for one cluster event or timer, and handles it. Cancel-safe.
    pub async fn wait(&mut self) {
        let timeout = self.machine.poll_timeout().into_iter().chain(self.flush_until).min();
        let timeout =
            timeout.into_iter().chain(self.pipes.machine.poll_timeout().map(|at| self.machine.to_instant(at))).min();
        let timer = async {
            match timeout {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // A fixed order lets a simulation repeat.
            biased;
            event = self.uplink.events.recv() => match event {
                Some(event) => self.handle_cluster_event(event),
                None => self.begin_close("asked", "the connection to the cluster was closed", Ok(())),
            },
            Some((id, answer)) = self.uplink.answers.recv() => self.handle_cluster_reply(id, answer),
            Some(call) = self.parcels.answers.recv() => self.handle_parcel_reply(call),
            Some(is_stored) = self.upgrade.results.recv() => self.handle_upgrade_check(is_stored),
            Some(result) = self.recovery.results.recv() => self.handle_recovery_check(result),
            _ = self.catch_up.tick() => {
                self.handle_recovery_tick();
                self.clients.subscribers.retain_mut(Subscriber::report_dropped_events);
                // Check again whether the pool was given a ledger, since the cluster may have been down last time.
                self.upgrade.start_check(&*self.uplink.port);
            }
            () = timer => self.input(Input::Timeout),
            Some((pipe, event)) = self.pipes.events.recv() => self.handle_pipe_event(pipe, event),
        }
    }

    /// Feeds an input to the state machine and handles its outputs.
    pub fn input(&mut self, input: Input) {
        if let Some(input) = self.pipes.machine.filter_input(self.machine.time(), input)
            && let Some(input) = self.relay_policy.hold(input, |id| self.paths.selected().any(|(it, _)| it == id))
        {
            self.feed_peer(input);
        }
        self.handle_outputs();
    }

    pub(super) fn feed_peer(&mut self, input: Input) {
        self.paths.count_traffic(&input);
        self.relay_policy.track_input(&input);
        self.machine.handle_input(input);
    }

    pub(super) fn handle_outputs(&mut self) {
        self.copy_commits_of_short_ledger();
        self.follow_relay_setting();
        loop {
            while let Some(output) = self.machine.peer.poll_output() {
                self.handle_output(output);
            }
            if !self.handle_pipe_outputs() {
                break;
            }
        }
        self.handle_parcel_outputs();
        self.take_shared_settings();
        self.warn_of_deleted_messages();
        self.report_unreachable();
        // Marks and edits of messages have changed, so front ends read the history again.
        if std::mem::replace(&mut self.late_revision, self.machine.peer.log().late_revision()) != self.late_revision {
            self.has_new_offers = true;
            self.publish(Event::Skipped { count: 0 });
            self.copy_late_marks();
        }
    }

    fn copy_late_marks(&self) {
        if let Err(error) = self.home.save_late_marks(self.pool, self.peer()) {
            tracing::warn!(%error, "saved messages may lack marks until the pool is opened again");
        }
    }

    /// Returns the next action for the driver.
    pub fn poll_work(&mut self) -> Option<Work> {
        if self.work.is_empty() {
            self.end_unheard_versions();
        }
        self.work.pop_front()
    }

    /// Lets the pool serve unfinished downloads and relay files, because the driver runs the jobs of
    /// [`OpenPool::poll_range_job`]. Call it before any download starts.
    pub fn enable_range_jobs(&mut self) {
        self.machine.peer.enable_range_jobs();
    }

    /// Returns the next job for one of the driver's worker threads.
    pub fn poll_range_job(&mut self) -> Option<RangeJob> {
        self.machine.peer.poll_range_job()
    }

    /// Submits a command whose success is reported to `caller` as [`Reply::Done`].
    pub fn submit(&mut self, command: Command, caller: Caller) {
        self.submit_command(command, Pending::Plain(caller));
    }

    /// Submits a command whose reply goes to the driver as [`Work::Reply`].
    pub fn ask(&mut self, command: Command) -> CommandId {
        let id = self.machine.register_command(Pending::Driver);
        self.input(Input::Command(id, command));
        id
    }

    /// Sends an event to all subscribers.
    pub fn publish(&mut self, event: Event) {
        self.clients.publish(event);
    }

    /// Shows a warning to the subscribers, or stores it for the next one.
    pub fn warn(&mut self, text: String) {
        self.clients.warn_or_buffer(text.into());
    }

    /// Returns whether an automatic download may have become due since the last call, as by a new offer.
    pub fn take_has_new_offers(&mut self) -> bool {
        std::mem::take(&mut self.has_new_offers)
    }

    /// Closes the pool because of a storage error.
    pub fn store_failed(&mut self, error: impl std::fmt::Display) {
        let text = format!("nothing can be kept any more: {error}");
        self.begin_close("disk", &text, Err(ApiError::new(ErrorCode::Disk, text.clone())));
    }

    /// If the pool must close, queues a goodbye on all links and returns the reason. The driver sends the goodbyes,
    /// then calls [`OpenPool::close`].
    pub fn poll_ending(&mut self) -> Option<CloseReason> {
        self.store_unread_warnings();
        if self.ending.as_ref()?.outcome.is_ok() && self.machine.peer.is_mailbox_busy() {
            let until = *self.flush_until.get_or_insert_with(|| Instant::now() + MAILBOX_FLUSH_TIMEOUT);
            if Instant::now() < until && !self.uplink.events.is_closed() {
                return None;
            }
        }
        let ending = self.ending.take()?;
        self.submit(Command::Leave, Caller::nobody());
        Some(ending)
    }

    /// Notifies all callers and ends the device's presence in the pool. Returns the cause as an error, unless closing
    /// was requested.
    pub async fn close(mut self, mut ending: CloseReason) -> Result<(), ApiError> {
        self.copy_commits();
        if ending.reason == "revoked" {
            ending.outcome = self.uplink.port.erase_keys_if_revoked().await.and(ending.outcome);
        }
        self.clients.close_all(ending.reason, &ending.text);
        self.machine.fail_pending_commands(&ending.refusal());
        self.uplink.close().await;
        ending.outcome
    }

    pub(super) fn begin_close(&mut self, reason: &'static str, text: &str, outcome: Result<(), ApiError>) {
        if self.ending.is_none() {
            self.ending = Some(CloseReason { reason, text: text.to_owned(), outcome });
        }
    }

    pub(super) fn submit_command(&mut self, command: Command, pending: Pending) {
        let id = self.machine.register_command(pending);
        self.input(Input::Command(id, command));
    }

    fn handle_output(&mut self, output: Output) {
        match output {
            Output::SendSignal { to, payload } => {
                if !self.uplink.port.signal(to, payload) {
                    tracing::debug!(%to, "dropped a signal because the queue is full");
                }
            }
            Output::Call(id, call) => {
                let hashes = self.machine.peer.hashes_for(&call);
                self.uplink.spawn_call(id, call, hashes);
            }
            Output::Link(mut command) => {
                if !self.relay_policy.screen(&mut command) {
                    // The candidate may come after the path to it was chosen.
                    return self.close_forbidden_connections();
                }
                self.reachability.track_link_command(&command);
                self.paths.track_link_command(&command);
                self.pipes.machine.handle_command(self.machine.time(), command);
            }
            Output::Send(connection, channel, frames) => self.pipes.machine.send(connection, channel, frames),
            Output::Persist { sequence, records } => self.work.push_back(Work::Persist(sequence, records)),
            Output::Files(command) => self.work.push_back(Work::Files(command)),
            Output::Reply(id, reply) => self.handle_reply(id, reply),
            Output::Event(event) => self.dispatch_event(event),
        }
    }

    fn handle_reply(&mut self, id: CommandId, reply: Result<CoreReply, Refusal>) {
        let Some(pending) = self.machine.take_pending(id) else { return };
        let wrote_text = matches!(pending, Pending::Say(_));
        match (pending, reply) {
            (Pending::Say(caller) | Pending::React(caller), Ok(CoreReply::Appended(id))) => {
                let peer = &self.machine.peer;
                let shown = peer.log().amends(peer.directory(), id).unwrap_or(id);
                let message = view::message_or_offer(peer, shown, self.machine.now_ms());
                let message = message.map(|it| if wrote_text { view::note_unmatched(peer, shown, it) } else { it });
                let missing = || ApiError::new(ErrorCode::NotFound, "the message has just expired or been deleted");
                caller.answer(message.map(Reply::Message).ok_or_else(missing));
            }
            (Pending::Proposal(caller, number), Ok(CoreReply::Committed(epoch))) => {
                let proposal = votes::proposal_view(&self.machine.peer, number.unwrap_or(epoch), self.machine.now_ms());
                caller.answer(Ok(proposal.map_or(Reply::Done, Reply::Proposal)));
            }
            (Pending::Proposal(caller, _), Err(Refusal::Breach(RuleViolation::NothingToDo))) => {
                let text = "you have proposed that already, or it would change nothing";
                let error = ApiError::new(ErrorCode::Invalid, text);
                caller.answer(Err(error.with_remedy(Remedy::CheckProposals, " (see: rockpool proposals)")));
            }
            (Pending::Speaker(caller), Ok(_)) => self.clients.broadcast.speaker = Some(caller),
            (Pending::Draw(caller), Ok(CoreReply::Appended(id))) => {
                caller.answer(Ok(Reply::Board(BoardView::Drawn { stroke: view::message_id(id) })));
            }
            (Pending::Plain(caller), Ok(_)) => caller.answer(Ok(Reply::Done)),
            (Pending::Moderation(caller), Ok(_)) => caller.answer(self.moderation_reply()),
            (Pending::Kept(caller), Ok(reply)) => self.handle_stored_reply(&caller, reply),
            (Pending::Driver, reply) => self.work.push_back(Work::Reply(id, reply.map_err(|it| refusal_to_error(&it)))),
            (pending, Err(refusal)) => pending.reply_with_error(&refusal_to_error(&refusal)),
            (pending, Ok(other)) => {
                let text = format!("unexpected reply to a command: {other:?}");
                pending.reply_with_error(&ApiError::new(ErrorCode::Internal, text));
            }
        }
    }
}

/// Returns the secrets needed for the pool's ledger, or `None` if it has no ledger.
fn load_ledger_secrets(home: &Home, pool: PoolId) -> Result<Option<Secrets>, ApiError> {
    if !home.has_ledger(pool)? {
        return Ok(None);
    }
    let exchange = ExchangeSecret::new(home.device_secret()?.exchange);
    Ok(Some(Secrets { account: home.commit_signing_keys(pool)?, exchange }))
}
