//! An open pool with its offers, downloads and files. `event_loop` drives it, or a simulation through `stepped`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use rockpool_device::home::followed::Following;
use rockpool_device::pool::{Caller, CloseReason, Downloads, LinkPath, OpenPool, Work, transfers};
use rockpool_peer_core::downloads::ManagerInput;
use rockpool_peer_core::{
    ChannelId, CommandId, ConnectionId, EntryId, FileCommand, Input, LinkCommand, ReadRange, Record,
    Reply as CoreReply, Root, Ticket,
};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1 as meta;
use tokio::sync::mpsc;

use super::LoopEvent;
use super::storage::{OwnOffer, Storage, store_error};
use crate::api::{ApiError, ErrorCode, Reply};
use crate::home::{Ending, HomeFolder};
use crate::link::Path;
use crate::store::WriteOutcome;

/// How often this device's offers are checked for changed files.
pub(super) const TICK_INTERVAL: Duration = Duration::from_secs(10);
/// A sweep of the spools looks at every offer, so more offers make it rarer.
const SWEPT_OFFERS_PER_TICK: usize = 500;

/// The part of the pool's [`Work`] that is left to the daemon's driver.
pub(super) enum Output {
    Link(LinkCommand),
    Send(ConnectionId, ChannelId, Vec<Bytes>),
    IceServers(Vec<meta::IceServer>),
    Persist(u64, Vec<Record>),
}

/// An open pool together with its storage.
pub(super) struct PoolDaemon {
    pub(super) home: HomeFolder,
    pub(super) pool: PoolId,
    pub(super) pool_name: String,
    pub(super) open: OpenPool,
    pub(super) storage: Storage,
    pub(super) downloads: Downloads,
    /// The offers that the mirror has moved to the trash, with the folders that they had.
    pub(super) trashed_offers: BTreeMap<EntryId, PathBuf>,
    /// The mirror's copies that have a manifest file.
    pub(super) saved_manifests: BTreeSet<Root>,
    pub(super) pending_offers: BTreeMap<CommandId, PendingOffer>,
    /// The downloads whose files are being made durable, each with the reads that wait until those can be served.
    pub(super) deferred_reads: BTreeMap<Root, Vec<(Ticket, ReadRange)>>,
    /// Whether offers have ended since the last clean-up, which looks at all offers. Thousands may expire at once.
    pub(super) have_offers_ended: bool,
    /// The channel on which I/O tasks and worker jobs send events to the loop.
    pub(super) loop_events: mpsc::Sender<LoopEvent>,
}

/// An offer that awaits the state machine's reply.
pub(super) struct PendingOffer {
    pub(super) caller: Caller,
    pub(super) own: OwnOffer,
    /// The offers of which this is a new version.
    pub(super) replaces: Vec<EntryId>,
    pub(super) following: Option<Following>,
}

impl PoolDaemon {
    pub(super) fn on_tick(&mut self) {
        self.storage.follow_replaced_offers(self.open.peer());
        self.open.end_retracted_followings();
        if self.open.only_delivers() {
            return;
        }
        self.take_main_settings();
        self.schedule_checks();
        self.serve_returned_copies();
        self.sweep_sources();
        if self.open.is_mirror_due() {
            self.update_mirror();
        }
        self.downloads.start_automatic(&mut self.open, std::path::Path::is_dir);
        self.check_mirrored_files();
        self.check_mirrored_content();
        self.erase_trashed_offers();
        self.erase_piped_copies();
        if self.storage.ticks.is_multiple_of(1 + self.storage.own_offers.len() / SWEPT_OFFERS_PER_TICK) {
            self.storage.remove_unused_spools();
        }
        self.downloads.drop_gone_callers(&self.open);
    }

    pub(super) fn take_main_settings(&mut self) {
        if let Some(Err(error)) = self.home.main_home().map(|main| self.open.take_settings_of(&main)) {
            tracing::debug!(%error, "cannot read the main home's settings");
        }
    }

    /// The mirror goes first, so that it has a copy of its own of what is accepted.
    fn start_automatic_downloads(&mut self) {
        self.update_mirror();
        self.downloads.start_automatic(&mut self.open, std::path::Path::is_dir);
    }

    pub(super) fn record_ending(&self, ending: &CloseReason) {
        let (now_ms, is_read) = (self.open.now_ms(), self.open.has_subscribers());
        let failure = ending.failure().map(|error| Ending::new(&self.pool_name, now_ms, Some(&error.message), is_read));
        self.home.set_ending(failure.as_ref());
    }

    /// Answers all callers and leaves the pool. Returns the storage, which is still open.
    pub(super) async fn close(mut self, ending: CloseReason) -> (Result<(), ApiError>, Storage) {
        self.storage.last_check.take_if(|_| ending.failure().is_some());
        let gone = ending.refusal();
        self.pending_offers.into_values().for_each(|offer| offer.caller.answer(Err(gone.clone())));
        self.downloads.close(&gone);
        (self.open.close(ending).await, self.storage)
    }

    /// Records that a pool is open. The reason why the last one ended becomes a warning, if nobody has read it.
    pub(super) fn record_opening(&self) {
        if let Some(Ending { pool, at_ms, reason: Some(reason), read: false, .. }) = self.home.ending() {
            self.store_warning(at_ms, &pool, format!("the pool was closed: {reason}"));
        }
        self.home.set_ending(Some(&Ending::new(&self.pool_name, self.open.now_ms(), None, false)));
    }

    pub(super) fn store_warning(&self, at_ms: u64, pool: &str, text: String) {
        if let Err(error) = self.home.store_warning(at_ms, pool, text.clone().into()) {
            tracing::warn!(%error, "{text}");
        }
    }

    /// Dispatches the outputs of the download manager and the pool, up to the next one for the driver.
    pub(super) fn poll_output(&mut self) -> Option<Output> {
        loop {
            while let Some(action) = self.downloads.poll_disk(&mut self.open) {
                self.disk_action(action);
            }
            while let Some(job) = self.open.poll_range_job() {
                self.run_range_job(job);
            }
            let Some(work) = self.open.poll_work() else {
                if std::mem::take(&mut self.have_offers_ended) {
                    self.storage.remove_unused_spools();
                    self.downloads.offers_changed(&self.open);
                    continue;
                }
                if !self.open.take_has_new_offers() || self.open.only_delivers() {
                    return None;
                }
                self.start_automatic_downloads();
                continue;
            };
            match work {
                Work::Link(command) => return Some(Output::Link(command)),
                Work::Send(connection, channel, frames) => return Some(Output::Send(connection, channel, frames)),
                Work::IceServers(servers) => return Some(Output::IceServers(servers)),
                Work::Persist(sequence, records) => return Some(Output::Persist(sequence, records)),
                Work::Members(members) => self.storage.store_members(&members),
                Work::Files(FileCommand::Read(ticket, range)) => self.read_range(ticket, range),
                Work::Files(command) => self.downloads.input(&self.open, ManagerInput::Files(command)),
                Work::Reply(id, reply) => self.on_reply(id, reply),
                Work::Download(id, update) => self.downloads.handle_update(&mut self.open, id, update),
                Work::Withdrawn(id) => {
                    if !self.have_offers_ended {
                        self.storage.follow_replaced_offers(self.open.peer());
                    }
                    if id.device == self.open.peer().device_id() {
                        if let Some(own) = self.storage.own_offers.get(&id) {
                            self.open.set_offer_paused(own.root, None);
                        }
                        self.storage.on_offer_withdrawn(self.open.peer(), id);
                        self.open.on_own_offer_ended(id);
                    }
                    self.have_offers_ended = true;
                }
            }
        }
    }

    pub(super) fn on_event(&mut self, event: LoopEvent) {
        match event {
            LoopEvent::Input(input) => self.open.input(input),
            LoopEvent::ReadFailed(range, source, ticket, failure) => {
                let root = range.manifest_root;
                let has_switched = source
                    .zip(self.storage.sources.get(root))
                    .is_some_and(|(old, new)| !std::sync::Arc::ptr_eq(&old, &new));
                match has_switched || self.serve_spare_copy(root) {
                    true => self.read_range(ticket, range),
                    false => self.on_read_failed(root, ticket, failure),
                }
            }
            LoopEvent::WriteOutcome(WriteOutcome::UpTo(sequence)) => self.open.input(Input::Persisted(sequence)),
            LoopEvent::WriteOutcome(WriteOutcome::Failed(error)) => self.open.store_failed(error),
            LoopEvent::Path(id, Path { way, carrier, remote, .. }) => {
                let (over, address) = (carrier.name().to_owned(), remote.to_string());
                self.open.path_found(id, LinkPath { way: way.name().to_owned(), over, address, why: way.why() });
            }
            LoopEvent::Hashed(prepared) => self.on_offer_hashed(*prepared),
            LoopEvent::SourcesSwept(found) => self.on_sources_swept(found),
            LoopEvent::CopyChanged(root, source) => self.on_copy_changed(root, &source),
            LoopEvent::SourcesChecked(results) => self.on_sources_checked(results),
            LoopEvent::Written(root, ticket, result) => {
                let result = result.inspect_err(|error| tracing::warn!(%error, "cannot write downloaded data"));
                self.downloads.input(&self.open, ManagerInput::Written(root, ticket, result));
            }
            LoopEvent::Trashed { root, text, is_early } => {
                // A note comes with the download's end, which may be far off.
                if is_early {
                    self.open.warn(text.clone());
                }
                self.downloads.add_note(root, text);
            }
            LoopEvent::JobDone(token, result) => self.on_job_done(token, result),
            LoopEvent::Query(query, answer) => drop(answer.send(self.open.query(&query))),
            LoopEvent::StoreRequest(request, caller) => self.on_store_request(request, caller),
            LoopEvent::NetworkChanged => {
                tracing::info!("the addresses of this device changed");
                self.open.network_changed();
            }
        }
    }

    fn on_reply(&mut self, id: CommandId, reply: Result<CoreReply, ApiError>) {
        let Some(offer) = self.pending_offers.remove(&id) else {
            return self.downloads.handle_reply(&self.open, id, reply);
        };
        let error = match reply {
            Ok(CoreReply::Appended(id)) => return self.on_offered(id, offer),
            Ok(other) => ApiError::new(ErrorCode::Internal, format!("unexpected reply: {other:?}")),
            Err(error) => error,
        };
        self.storage.forget_source(offer.own.root);
        if !offer.replaces.is_empty() {
            self.open.warn(format!("the new version of an offer could not be made: {error}. Send its files again"));
        }
        offer.caller.answer(Err(error));
    }

    fn on_offered(&mut self, id: EntryId, PendingOffer { caller, own, following, .. }: PendingOffer) {
        if let Some(Err(error)) = following.map(|it| self.open.follow(id, it)) {
            self.open.warn(format!("an offer is not followed: {error}"));
        }
        self.storage.follow_replaced_offers(self.open.peer());
        let (manifest, source) = (own.manifest.clone(), own.source.clone());
        self.share_file_times(own.root, &source);
        self.storage.own_offers.insert(id, own);
        let (store, pool) = (self.storage.store.clone(), self.pool);
        let view = transfers::offer_at(self.open.peer(), id, self.open.now_ms()).map(Reply::Offered);
        self.storage.workers.in_order(move || {
            let sources = source.files.iter().map(super::offers::source_record);
            let kept = store.put_open_offer(pool, id.counter, &manifest, sources);
            caller.answer(match kept {
                Ok(()) => view,
                Err(error) => Err(store_error(error)),
            });
        });
    }
}
