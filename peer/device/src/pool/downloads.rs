//! [`Downloads`], which connects the core's download manager to API callers and to an open pool.

mod automatic;
mod copies;
mod mirrored;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use n0_future::time::Instant;
use rockpool_peer_core::downloads::{
    Answer, Destination, DiskAction, DownloadManager, DownloadRecord, FileJob, ManagerInput, ManagerOutput, Offer,
    Options, Outcome, RecordState, Request, RequestError, RequestId, Status, Token, Watchers,
};

use rockpool_peer_core::{
    Command, CommandId, DownloadFailure, DownloadId, EntryId, FileOffer, Manifest, Now, Reply as CoreReply, Root, Time,
    TransferCommand,
};

use super::caller::{Caller, SendStatus};
use super::displaced::{self, Displaced};
use super::offer_versions::{self, EarlierDownload};
use super::open::OpenPool;
use super::transfers::{self, DownloadUpdate, ProgressTracker};
use super::{download_views, file_lists, shared_files, view};
use crate::api::{
    Allowed, ApiError, DeletionSummary, DownloadView, ErrorCode, Event, ProgressView, RenamedView, Reply,
};

/// The downloads of an open pool.
///
/// A driver passes in the requests and the pool's work that concern downloads. After each of them it executes every
/// action that [`Downloads::poll_disk`] returns, and reports the results with [`Downloads::input`].
pub struct Downloads {
    manager: DownloadManager<ApiError>,
    /// The origin of the manager's monotonic time.
    started: Instant,
    callers: BTreeMap<RequestId, Caller>,
    last_request: u64,
    /// The manager's commands that await the peer's reply.
    commands: BTreeMap<CommandId, Token>,
    attempts: BTreeMap<Root, AttemptView>,
    last_updates: BTreeMap<DownloadId, LastUpdate>,
    /// What to do with the manifests that requests wait for, other than to summarize them.
    manifest_uses: BTreeMap<RequestId, ManifestUse>,
    /// The manifest that was listed last, so that its further pages need no transfer.
    listed_manifest: Option<Arc<Manifest>>,
    follows_versions: bool,
    /// The callers of superseded downloads, which continue with the new version once the old one is idle.
    following: BTreeMap<Root, Vec<Caller>>,
    displaced: Displaced,
    /// The accepted offers that were requested and have not arrived, and when those that have failed are next tried.
    requested: BTreeSet<(EntryId, Root)>,
    retry_at: Time,
    /// The downloads that the user has just cancelled or deleted, which settles their accepted offers.
    dismissed: BTreeSet<Root>,
    is_accepting_stuck: bool,
}

enum ManifestUse {
    List {
        only: Vec<String>,
        from: u32,
    },
    /// Check the patterns, then start the download.
    Get {
        offer: Offer,
        destination: Destination,
        options: Options,
    },
}

/// A transfer's latest progress. A stalled transfer reports only once, so callers that join it later get this.
struct LastUpdate {
    progress: ProgressView,
    shown_to: Vec<RequestId>,
}

/// The information that callers are shown about a download in progress.
#[derive(Default)]
struct AttemptView {
    progress: ProgressTracker,
    paths: Vec<PathBuf>,
    renamed: Vec<RenamedView>,
    /// What the user has yet to be told.
    notes: Vec<String>,
}

impl Downloads {
    /// Restores the downloads from their stored records.
    pub fn new(records: impl IntoIterator<Item = (Root, DownloadRecord)>) -> Downloads {
        let (callers, commands, attempts, last_updates) = Default::default();
        let manager = DownloadManager::new(records);
        let (manifest_uses, listed_manifest, following) = Default::default();
        Downloads {
            manager,
            started: Instant::now(),
            callers,
            last_request: 0,
            commands,
            attempts,
            last_updates,
            manifest_uses,
            listed_manifest,
            follows_versions: false,
            following,
            displaced: Displaced::default(),
            requested: BTreeSet::new(),
            retry_at: Time::default(),
            dismissed: BTreeSet::new(),
            is_accepting_stuck: false,
        }
    }

    /// Makes a download whose offer is replaced keep its partial files and continue with the new version. The driver
    /// must then apply [`Downloads::earlier_downloads`].
    #[must_use]
    pub fn following_versions(self) -> Downloads {
        Downloads { follows_versions: true, ..self }
    }

    /// Restores what [`Downloads::poll_displaced`] has returned.
    #[doc(hidden)]
    #[must_use]
    pub fn with_displaced(self, records: BTreeMap<displaced::Key, DownloadRecord>) -> Downloads {
        Downloads { displaced: Displaced::new(records), ..self }
    }

    /// Returns the next displaced record to store or delete.
    #[doc(hidden)]
    pub fn poll_displaced(&mut self) -> Option<(displaced::Key, Option<DownloadRecord>)> {
        self.displaced.poll_change()
    }

    /// Drops the downloads of `old` in the folder of `new`. Returns whether the listed one was among them.
    #[doc(hidden)]
    pub fn retire_replaced(&mut self, open: &OpenPool, old: Root, new: Root) -> bool {
        let Some(folder) = self.manager.record(new).map(|it| &it.destination.folder) else { return false };
        self.displaced.remove(old, folder);
        let is_listed =
            self.manager.is_idle(old) && self.manager.record(old).is_some_and(|it| it.destination.folder == *folder);
        if is_listed {
            self.retire(open, old);
        }
        is_listed
    }

    /// Returns the downloads whose files the download of `manifest` may reuse or replace.
    pub fn earlier_downloads(
        &self,
        open: &OpenPool,
        manifest: &Manifest,
        record: &DownloadRecord,
    ) -> Vec<EarlierDownload> {
        offer_versions::earlier_downloads(open.peer(), &self.manager, &self.displaced, manifest, record)
    }

    /// Drops a download that another has replaced.
    pub fn retire(&mut self, open: &OpenPool, root: Root) {
        self.request(open, Ok(Request::Retire(root)), Caller::nobody());
    }

    /// Finds an open offer by id prefix. The id of a superseded, unfinished download stands for its new version, which
    /// is returned with that download's options.
    fn resolve(
        &self,
        open: &OpenPool,
        prefix: &str,
        found: Result<(EntryId, &FileOffer), ApiError>,
    ) -> Result<(Offer, Option<Options>), ApiError> {
        let error = match found {
            Ok((id, offer)) => return Ok((Offer::new(open.peer(), id, offer), None)),
            Err(error) if error.code == ErrorCode::NotFound && !prefix.is_empty() => error,
            Err(error) => return Err(error),
        };
        let mut matching =
            self.manager.records().filter(|(root, _)| root.to_string().starts_with(&prefix.to_ascii_lowercase()));
        let only_match = matching.next().filter(|_| matching.next().is_none());
        let new = only_match
            .and_then(|(root, record)| Some((self.current_version(open, root, record)?, record.options.clone())));
        let copy_of = |root| open.mirror.as_ref()?.folder_of_whole_copy(root);
        let ((id, offer), options) =
            new.ok_or_else(|| offer_versions::explain_replacement(open.peer(), prefix, error, copy_of))?;
        Ok((Offer::new(open.peer(), id, offer), Some(options)))
    }

    /// Returns the state machine, for reading.
    pub fn manager(&self) -> &DownloadManager<ApiError> {
        &self.manager
    }

    /// Feeds an input to the state machine.
    pub fn input(&mut self, open: &OpenPool, input: ManagerInput<ApiError>) {
        let time = Time(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX));
        self.manager.handle_input(Now { time, wall_ms: open.now_ms() }, input);
    }

    /// Resumes the downloads that the last shutdown interrupted, and cleans up those whose offers are gone.
    pub fn resume(&mut self, open: &OpenPool) {
        if open.only_delivers() {
            return;
        }
        for root in self.manager.interrupted().collect::<Vec<_>>() {
            // The same content may also be whispered or offered by others, with other readers and versions.
            let begun = self.manager.record(root).and_then(|record| record.offer);
            let same = open.peer().open_offers_of(root).find(|id| Some(*id) == begun);
            let same = same.and_then(|id| Some((id, open.peer().log().offer(id)?)));
            if let Ok(any) = view::find_offer_to_get(open.peer(), &root.to_string()) {
                let (id, offer) = same.unwrap_or(any);
                self.input(open, ManagerInput::Resume(Offer::new(open.peer(), id, offer)));
            }
        }
        self.offers_changed(open);
    }

    /// Serves the finished downloads of whispers whose files the driver can read. Call it when the pool is opened.
    #[doc(hidden)]
    pub fn serve_whispered(&self, open: &mut OpenPool, has_files: impl Fn(Root) -> bool) {
        let records = self.whole_copies().filter(|(root, record)| record.whispered && has_files(*root));
        for (offer, manifest) in records.filter_map(|(_, record)| record.offer.zip(record.whole_copy())) {
            open.submit(Command::Transfer(TransferCommand::ServeWhispered(offer, manifest.clone())), Caller::nobody());
        }
    }

    /// Reports the open offers to the download manager. Call it whenever an offer is withdrawn.
    pub fn offers_changed(&mut self, open: &OpenPool) {
        let superseded =
            self.manager.records().filter(|(root, record)| self.current_version(open, *root, record).is_some());
        let offered = open.peer().offers().into_iter().map(|(_, offer)| offer.manifest_root);
        let offered = offered.chain(superseded.map(|(root, _)| root)).collect();
        self.input(open, ManagerInput::OpenOffers(offered));
    }

    /// Handles a `contents` request. `own_manifest` looks up the manifest of one of this device's offers.
    pub fn contents(
        &mut self,
        open: &OpenPool,
        offer: &str,
        caller: Caller,
        own_manifest: impl FnOnce(EntryId) -> Option<Arc<Manifest>>,
    ) {
        let request = self.resolve(open, offer, view::find_offer(open.peer(), offer)).map(|(offer, _)| {
            let local = Some(offer.id).filter(|id| id.device == open.peer().device_id()).and_then(own_manifest);
            Request::Manifest { offer, local }
        });
        self.request(open, request, caller);
    }

    /// Handles a `list_files` request. `own_manifest` is as for [`Downloads::contents`].
    pub fn list_files(
        &mut self,
        open: &OpenPool,
        offer: &str,
        only: Vec<String>,
        from: u32,
        caller: Caller,
        own_manifest: impl FnOnce(EntryId) -> Option<Arc<Manifest>>,
    ) {
        match file_lists::parse_patterns(&only)
            .and_then(|_| self.resolve(open, offer, view::find_offer(open.peer(), offer)))
        {
            Ok((offer, _)) => {
                let own = Some(offer.id).filter(|id| id.device == open.peer().device_id()).and_then(own_manifest);
                self.request_manifest(open, offer, own, ManifestUse::List { only, from }, caller);
            }
            Err(error) => caller.answer(Err(error)),
        }
    }

    fn request_manifest(
        &mut self,
        open: &OpenPool,
        offer: Offer,
        own: Option<Arc<Manifest>>,
        then: ManifestUse,
        caller: Caller,
    ) {
        let local = own.or_else(|| self.listed_manifest.clone().filter(|manifest| manifest.root() == offer.root));
        self.request(open, Ok(Request::Manifest { offer, local }), caller);
        self.manifest_uses.insert(RequestId(self.last_request), then);
    }

    /// Handles a `get` request.
    pub fn get(&mut self, open: &OpenPool, offer: &str, to: PathBuf, allow: Allowed, caller: Caller) {
        let request =
            self.resolve_download(open, offer, to, allow).map(|(offer, destination, options)| match options {
                Some(options) => Request::GetWith { offer, destination, options },
                None => Request::Get { offer, destination },
            });
        self.request(open, request, caller);
    }

    /// Handles a `get_selected` request.
    pub fn get_selected(
        &mut self,
        open: &OpenPool,
        offer: &str,
        to: PathBuf,
        allow: Allowed,
        options: Options,
        caller: Caller,
    ) {
        match file_lists::parse_patterns(&options.only).and_then(|_| self.resolve_download(open, offer, to, allow)) {
            Ok((offer, destination, _)) if options.only.is_empty() || offer.is_own => {
                self.request(open, Ok(Request::GetWith { offer, destination, options }), caller)
            }

            Ok((offer, destination, _)) => self.request_manifest(
                open,
                offer.clone(),
                None,
                ManifestUse::Get { offer, destination, options },
                caller,
            ),
            Err(error) => caller.answer(Err(error)),
        }
    }

    fn resolve_download(
        &self,
        open: &OpenPool,
        offer: &str,
        to: PathBuf,
        allow: Allowed,
    ) -> Result<(Offer, Destination, Option<Options>), ApiError> {
        // Use `has_root`, because on WebAssembly `is_absolute` is false for every path.
        if !to.has_root() {
            return Err(ApiError::new(ErrorCode::Invalid, format!("{} is not absolute", to.display())));
        }
        let (mut offer, options) = self.resolve(open, offer, view::find_offer_to_get(open.peer(), offer))?;
        // The sender of a paused offer lacks some of its content, which others may have.
        offer.is_own &= !open.paused_offers.contains_key(&offer.root);

        Ok((offer, Destination { folder: to, hidden: allow.hidden, executable: allow.executable }, options))
    }

    /// Handles a `cancel` request.
    pub fn cancel(&mut self, open: &OpenPool, prefix: String, discard: bool, caller: Caller) {
        self.dismiss(open, self.manager.find_to_cancel(&prefix, discard).ok());
        self.request(open, Ok(Request::Cancel { prefix, discard }), caller);
    }

    /// Handles a `delete_download` request.
    pub fn delete(&mut self, open: &OpenPool, offer: &str, caller: Caller) {
        self.dismiss(open, transfers::parse_root(offer).ok());
        self.request(open, transfers::parse_root(offer).map(Request::Delete), caller);
    }

    fn dismiss(&mut self, open: &OpenPool, root: Option<Root>) {
        self.dismissed.extend(root.filter(|root| self.manager.record(*root).is_some_and(|it| !open.is_mirrored(it))));
    }

    /// Answers a `downloads` request.
    pub fn list(&self, open: &OpenPool, after: Option<&str>) -> Result<Reply, ApiError> {
        let after = after.map(transfers::parse_root).transpose()?;
        let mut page = self.manager.list(after, |root| open.peer().seeders_in_reach(root));
        for row in &mut page {
            if row.status == Status::Running && open.peer().is_download_waiting(row.root) {
                row.status = Status::Waiting;
            }
        }
        let progress = |root| self.attempts.get(&root)?.progress.shown();
        let rows = page.into_iter().map(|row| {
            let mut listed = download_views::listed(row, progress(row.root), self.manager.skipped(row.root).1);
            listed.name.extend(row.record.offer.map(|id| open.peer().log().author_mark(open.peer().directory(), id)));
            listed
        });
        Ok(Reply::Downloads(rows.collect()))
    }

    /// Keeps what is still needed of the record that a download into `folder` takes over.
    fn before_get(&mut self, open: &OpenPool, root: Root, folder: &Path, picks_files: bool) {
        let Some(record) = self.manager.record(root).filter(|it| it.state == RecordState::Finished) else { return };
        if record.destination.folder == folder {
            // The mirror's row may stand for an accepted download that has failed, so a retry applies to that too.
            self.requested.retain(|(_, it)| *it != root || !open.is_mirrored(record));
            if (!picks_files && open.peer().serves(root)) || record.whole_copy().is_none() {
                return;
            }
        }
        if self.follows_versions && !open.is_mirrored(record) {
            self.displaced.add(root, record);
        }
    }

    /// A download may complete from the files of another whisper, which its author knows only by their hashes. It then
    /// picks all files by a pattern, since picked files are never served.
    fn guard_whispered(&self, open: &OpenPool, request: Request) -> Request {
        let (peer, everything) = (open.peer(), vec!["**".to_owned()]);
        let is_exposed = |offer: &Offer| {
            let is_foreign = |id| id != offer.id && !peer.log().is_whispered_to(peer.directory(), id, offer.id.device);
            let record = self.manager.record(offer.root).filter(|it| it.whispered && offer.whispered);
            record.is_some_and(|it| it.options.only == everything || it.offer.is_none_or(is_foreign))
        };
        match request {
            Request::Get { offer, destination } if is_exposed(&offer) => {
                Request::GetWith { offer, destination, options: Options::new(everything, Default::default()) }
            }
            Request::GetWith { offer, destination, options } if options.only.is_empty() && is_exposed(&offer) => {
                Request::GetWith { offer, destination, options: Options::new(everything, options.replace) }
            }
            other => other,
        }
    }

    fn request(&mut self, open: &OpenPool, request: Result<Request, ApiError>, caller: Caller) {
        self.drop_gone_callers(open);
        match request.map(|it| self.guard_whispered(open, it)) {
            Ok(request) => {
                if let Request::Get { offer, destination } | Request::GetWith { offer, destination, .. } = &request {
                    let picks_files = matches!(&request, Request::GetWith { options, .. } if !options.only.is_empty());
                    self.before_get(open, offer.root, &destination.folder, picks_files);
                }
                self.last_request += 1;
                let id = RequestId(self.last_request);
                self.callers.insert(id, caller);
                self.input(open, ManagerInput::Request(id, request));
            }
            Err(error) => caller.answer(Err(error)),
        }
    }

    /// Abandons the requests of callers that have disconnected.
    pub fn drop_gone_callers(&mut self, open: &OpenPool) {
        for (request, _) in self.callers.extract_if(.., |_, caller| caller.is_gone()).collect::<Vec<_>>() {
            self.input(open, ManagerInput::Abandoned(request));
        }
    }

    /// Handles the peer's reply to one of the state machine's commands.
    pub fn handle_reply(&mut self, open: &OpenPool, command: CommandId, reply: Result<CoreReply, ApiError>) {
        let Some(token) = self.commands.remove(&command) else { return };
        self.input(open, ManagerInput::Done(token, reply.map(Outcome::from)));
    }

    /// Handles an update of a transfer, and shows it to the waiting callers and the subscribers.
    pub fn handle_update(&mut self, open: &mut OpenPool, transfer: DownloadId, update: DownloadUpdate) {
        match &update {
            DownloadUpdate::Failed(DownloadFailure::Withdrawn) => {
                let watchers = self.manager.watchers(transfer);
                let superseded = watchers
                    .filter(|it| it.record.is_some_and(|record| self.current_version(open, it.root, record).is_some()));
                let root = superseded.map(|it| it.root);
                if let Some(it) = superseded.filter(|it| self.manager.running().any(|root| root == it.root)) {
                    let callers = it.requests.iter().filter_map(|request| self.callers.remove(request));
                    self.following.entry(it.root).or_default().extend(callers);
                }
                let reason = if root.is_some() { DownloadFailure::Superseded } else { DownloadFailure::Withdrawn };
                self.input(open, ManagerInput::Failed(transfer, reason));
            }
            DownloadUpdate::Failed(reason) => self.input(open, ManagerInput::Failed(transfer, reason.clone())),
            DownloadUpdate::Progress(counts) => {
                self.input(open, ManagerInput::Progress { transfer, done_bytes: counts.done_bytes })
            }
            DownloadUpdate::Waiting(_) => {}
        }
        let Some(Watchers { root, requests, record }) = self.manager.watchers(transfer) else { return };
        let progress = match (update, record) {
            (DownloadUpdate::Waiting(why), None) => ProgressView::waiting(root.to_string(), &why),
            (DownloadUpdate::Waiting(why), Some(_)) => {
                self.attempts.entry(root).or_default().progress.waits(root, &why)
            }
            (DownloadUpdate::Progress(counts), Some(record)) => {
                let total_files = record.manifest.as_ref().map_or(0, |manifest| manifest.file_count());
                let (files, bytes) = self.manager.skipped(root);
                let progress = &mut self.attempts.entry(root).or_default().progress;
                progress.progressed(root, total_files.saturating_sub(files), counts.without(files, bytes))
            }
            (DownloadUpdate::Progress(_) | DownloadUpdate::Failed(_), _) => return,
        };
        for caller in requests.iter().filter_map(|request| self.callers.get(request)) {
            caller.event(Event::Progress(progress.clone()));
        }
        if record.is_some() {
            open.publish(Event::Progress(progress.clone()));
        }
        self.last_updates.insert(transfer, LastUpdate { progress, shown_to: requests.to_vec() });
    }

    /// Shows each transfer's latest progress to the callers that have joined it since.
    fn update_new_callers(&mut self) {
        self.last_updates.retain(|transfer, last| {
            let Some(Watchers { requests, .. }) = self.manager.watchers(*transfer) else { return false };
            let joined = requests.iter().filter(|request| !last.shown_to.contains(request));
            for caller in joined.filter_map(|request| self.callers.get(request)) {
                caller.event(Event::Progress(last.progress.clone()));
            }
            requests.clone_into(&mut last.shown_to);
            true
        });
    }

    /// Sets the paths that the reply to `get` shows. Call it before reporting that the download is complete.
    pub fn set_paths(&mut self, root: Root, paths: Vec<PathBuf>, renamed: Vec<RenamedView>) {
        let attempt = self.attempts.entry(root).or_default();
        (attempt.paths, attempt.renamed) = (paths, renamed);
    }

    /// Adds a warning for the caller of a running download or, if it has none or fails, for the subscribers.
    #[doc(hidden)]
    pub fn add_note(&mut self, root: Root, text: String) {
        self.attempts.entry(root).or_default().notes.push(text);
    }

    /// Passes the state machine's outputs to the pool and to callers, up to the next one that needs the disk.
    pub fn poll_disk(&mut self, open: &mut OpenPool) -> Option<DiskAction> {
        while let Some(output) = self.next_output(open) {
            // A download that has ended or was deleted settles an accepted offer, and makes room for the next.
            let has_room = matches!(
                output,
                ManagerOutput::Ended(_) | ManagerOutput::Answer(_, Ok(Answer::Deleted { .. } | Answer::Done))
            );
            open.has_new_offers |= has_room
                && (!open.transfer_settings.accept.is_empty()
                    || open.mirror.as_ref().is_some_and(|mirror| mirror.limit.is_some()));
            match output {
                ManagerOutput::Disk(mut action) => {
                    if let DiskAction::Files { token, job: FileJob::Delete, record, .. } = &mut action {
                        shared_files::spare_shared_files(&self.manager, token.root, record);
                    }
                    return Some(action);
                }
                ManagerOutput::Command(Some(token), mut command) => {
                    if let Command::Get { offer, .. } = &mut command {
                        // Counter 0 names nothing, so that no other content is fetched in its place.
                        *offer = open
                            .peer()
                            .log()
                            .current_offer_id(*offer, token.root)
                            .unwrap_or(EntryId { counter: 0, ..*offer });
                        self.recall_manifest(open, *offer, token.root);
                    }
                    self.commands.insert(open.ask(command), token);
                }
                ManagerOutput::Command(None, command) => open.submit(command, Caller::nobody()),
                ManagerOutput::Peer(input) => open.input(input),
                ManagerOutput::Answer(request, answer) => {
                    let is_local = matches!(&answer, Err(RequestError::Driver(it)) if it.code == ErrorCode::Invalid);
                    let answer = answer.map_err(|error| match error {
                        RequestError::OtherFolder(to)
                            if open.mirror.as_ref().is_some_and(|it| it.has_subfolder(&to)) =>
                        {
                            download_views::mirror_busy_error(&to)
                        }
                        other => download_views::error(other),
                    });
                    if let Err(error) = &answer
                        && (is_local || error.code == ErrorCode::Disk)
                        && self.callers.get(&request).is_some_and(Caller::is_nobody)
                    {
                        open.warn(format!("an automatic download has failed: {}", error.message));
                    }
                    self.answer(open, request, answer)
                }
                ManagerOutput::Ended(root) => {
                    self.attempts.remove(&root).into_iter().flat_map(|it| it.notes).for_each(|text| open.warn(text))
                }
            }
        }
        self.update_new_callers();
        None
    }

    fn next_output(&mut self, open: &OpenPool) -> Option<ManagerOutput<ApiError>> {
        self.manager.poll_output().or_else(|| self.follow_new_versions(open).then(|| self.manager.poll_output())?)
    }

    fn answer(&mut self, open: &mut OpenPool, request: RequestId, answer: Result<Answer, ApiError>) {
        let (then, Some(caller)) = (self.manifest_uses.remove(&request), self.callers.remove(&request)) else { return };
        if let Ok(Answer::Downloaded { manifest, .. }) = &answer
            && let Some(attempt) = self.attempts.get_mut(&manifest.root()).filter(|_| !caller.is_nobody())
        {
            attempt.notes.retain(|text| caller.event(Event::Warning { text: text.clone() }) != SendStatus::Yes);
        }
        if let Ok(Answer::Downloaded { manifest, .. }) = &answer
            && let Some(attempt) = self.attempts.get(&manifest.root()).filter(|_| caller.is_nobody())
            && let Some(file) = attempt.renamed.iter().find(|it| it.why == crate::api::RenameReason::Taken)
        {
            let path = rockpool_peer_core::names::sanitize_path(file.path.as_os_str().as_encoded_bytes());
            open.warn(format!("a download is in {path}, since another file has its name and is not kept current"));
        }
        match (then, answer) {
            (Some(ManifestUse::List { only, from }), Ok(Answer::Manifest { manifest, .. })) => {
                caller.answer(file_lists::page(&manifest, &only, from).map(Reply::Files));
                self.listed_manifest = Some(manifest);
            }
            (Some(ManifestUse::Get { offer, destination, options }), Ok(Answer::Manifest { manifest, .. })) => {
                let checked = file_lists::picked_files(&manifest, &options.only);
                if let Ok(files) = &checked
                    && files.iter().all(|(position, _)| open.peer().download_has_item(offer.root, *position))
                    && open.peer().local_copies(offer.id, &manifest).iter().any(|it| it.holder == offer.root)
                {
                    self.pause_stalled_mirror(open, offer.root);
                }
                self.request(open, checked.map(|_| Request::GetWith { offer, destination, options }), caller);
            }
            (_, answer) => caller.answer(answer.and_then(|it| self.reply(open, it))),
        }
    }

    fn reply(&self, open: &OpenPool, answer: Answer) -> Result<Reply, ApiError> {
        Ok(match answer {
            Answer::Done => Reply::Done,
            Answer::Downloaded { manifest, received_bytes, elapsed } => {
                let attempt = self.attempts.get(&manifest.root());
                let (skipped_files, skipped_bytes) = self.manager.skipped(manifest.root());
                Reply::Downloaded(DownloadView {
                    offer: manifest.root().to_string(),
                    paths: attempt.map(|attempt| attempt.paths.clone()).unwrap_or_default(),
                    renamed: attempt.map(|attempt| attempt.renamed.clone()).unwrap_or_default(),
                    files: manifest.file_count().saturating_sub(skipped_files).into(),
                    bytes: manifest.size_bytes().saturating_sub(skipped_bytes),
                    received_bytes,
                    elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                })
            }
            Answer::Manifest { offer, manifest, unfinished } => {
                let offer = transfers::offer_at(open.peer(), offer, open.now_ms())?;
                transfers::contents(offer, &manifest, unfinished.map(download_views::partial))
            }
            Answer::Deleted { removed, spared } => Reply::Deleted(DeletionSummary { removed, spared }),
        })
    }

    /// Fails all waiting callers with `why`.
    pub fn close(self, why: &ApiError) {
        self.callers
            .values()
            .chain(self.following.values().flatten())
            .for_each(|caller| caller.answer(Err(why.clone())));
    }
}
