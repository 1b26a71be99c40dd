//! [`Downloads`], which connects the core's download manager to API callers and to an open pool.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use n0_future::time::Instant;
use rockpool_peer_core::downloads::{
    Answer, Destination, DiskAction, DownloadManager, DownloadRecord, ManagerInput, ManagerOutput, Offer, Outcome,
    Request, RequestId, Token, Watchers,
};
use rockpool_peer_core::{CommandId, DownloadId, EntryId, Manifest, Now, Reply as CoreReply, Root, Time};

use super::caller::Caller;
use super::open::OpenPool;
use super::transfers::{self, DownloadUpdate, ProgressTracker};
use super::{download_views, view};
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
}

impl Downloads {
    /// Restores the downloads from their stored records.
    pub fn new(records: impl IntoIterator<Item = (Root, DownloadRecord)>) -> Downloads {
        let (callers, commands, attempts, last_updates) = Default::default();
        let manager = DownloadManager::new(records);
        Downloads { manager, started: Instant::now(), callers, last_request: 0, commands, attempts, last_updates }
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
        for root in self.manager.interrupted().collect::<Vec<_>>() {
            if let Ok((id, offer)) = view::find_offer_to_get(open.peer(), &root.to_string()) {
                self.input(open, ManagerInput::Resume(Offer::new(open.peer(), id, offer)));
            }
        }
        self.offers_changed(open);
    }

    /// Reports the open offers to the download manager. Call it whenever an offer is withdrawn.
    pub fn offers_changed(&mut self, open: &OpenPool) {
        let offered = open.peer().offers().into_iter().map(|(_, offer)| offer.manifest_root).collect();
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
        let peer = open.peer();
        let request = view::find_offer(peer, offer).map(|(id, offer)| {
            let local = Some(id).filter(|id| id.device == peer.device_id()).and_then(own_manifest);
            Request::Manifest { offer: Offer::new(peer, id, offer), local }
        });
        self.request(open, request, caller);
    }

    /// Handles a `get` request.
    pub fn get(&mut self, open: &OpenPool, offer: &str, to: PathBuf, allow: Allowed, caller: Caller) {
        // Use `has_root`, because on WebAssembly `is_absolute` is false for every path.
        if !to.has_root() {
            return caller.answer(Err(ApiError::new(ErrorCode::Invalid, format!("{} is not absolute", to.display()))));
        }
        let destination = Destination { folder: to, hidden: allow.hidden, executable: allow.executable };
        let request = view::find_offer_to_get(open.peer(), offer)
            .map(|(id, offer)| Request::Get { offer: Offer::new(open.peer(), id, offer), destination });
        self.request(open, request, caller);
    }

    /// Handles a `cancel` request.
    pub fn cancel(&mut self, open: &OpenPool, prefix: String, discard: bool, caller: Caller) {
        self.request(open, Ok(Request::Cancel { prefix, discard }), caller);
    }

    /// Handles a `delete_download` request.
    pub fn delete(&mut self, open: &OpenPool, offer: &str, caller: Caller) {
        self.request(open, transfers::parse_root(offer).map(Request::Delete), caller);
    }

    /// Answers a `downloads` request.
    pub fn list(&self, open: &OpenPool, after: Option<&str>) -> Result<Reply, ApiError> {
        let after = after.map(transfers::parse_root).transpose()?;
        let page = self.manager.list(after, |root| open.peer().seeders_in_reach(root));
        let progress = |root| self.attempts.get(&root)?.progress.shown();
        Ok(Reply::Downloads(page.into_iter().map(|row| download_views::listed(row, progress(row.root))).collect()))
    }

    fn request(&mut self, open: &OpenPool, request: Result<Request, ApiError>, caller: Caller) {
        self.drop_gone_callers(open);
        match request {
            Ok(request) => {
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
                self.attempts.entry(root).or_default().progress.progressed(root, total_files, counts)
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

    /// Passes the state machine's outputs to the pool and to callers, up to the next one that needs the disk.
    pub fn poll_disk(&mut self, open: &mut OpenPool) -> Option<DiskAction> {
        while let Some(output) = self.manager.poll_output() {
            match output {
                ManagerOutput::Disk(action) => return Some(action),
                ManagerOutput::Command(Some(token), command) => _ = self.commands.insert(open.ask(command), token),
                ManagerOutput::Command(None, command) => open.submit(command, Caller::nobody()),
                ManagerOutput::Peer(input) => open.input(input),
                ManagerOutput::Answer(request, answer) => {
                    if let Some(caller) = self.callers.remove(&request) {
                        caller.answer(answer.map_err(download_views::error).and_then(|it| self.reply(open, it)));
                    }
                }
                ManagerOutput::Ended(root) => drop(self.attempts.remove(&root)),
            }
        }
        self.update_new_callers();
        None
    }

    fn reply(&self, open: &OpenPool, answer: Answer) -> Result<Reply, ApiError> {
        Ok(match answer {
            Answer::Done => Reply::Done,
            Answer::Downloaded { manifest, received_bytes, elapsed } => {
                let attempt = self.attempts.get(&manifest.root());
                Reply::Downloaded(DownloadView {
                    offer: manifest.root().to_string(),
                    paths: attempt.map(|attempt| attempt.paths.clone()).unwrap_or_default(),
                    renamed: attempt.map(|attempt| attempt.renamed.clone()).unwrap_or_default(),
                    files: manifest.file_count().into(),
                    bytes: manifest.size_bytes(),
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
        self.callers.values().for_each(|caller| caller.answer(Err(why.clone())));
    }
}
