//! [`DownloadManager`], which routes each input to the download or manifest fetch that it concerns.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Bound;
use std::sync::Arc;

use super::disk::{DiskAction, Outcome, Token};
use super::download::{Download, Task};
use super::manifest_fetches::ManifestFetches;
use super::outbox::{ManagerOutput, Outbox};
use super::record::{DownloadRecord, RecordState};
use super::request::{Answer, Listing, Offer, Request, RequestError, RequestId};
use crate::{DownloadFailure, DownloadId, FileCommand, Input, Manifest, Now, Root, StoreFailure, Ticket};

/// The most downloads in one page of the list, chosen to fit one API line with the longest names and paths.
pub const LIST_PAGE_MAX: usize = 16;

/// The downloads of one pool on one device. `E` is the driver's error type, which is passed on to callers.
///
/// The manager has no timers. After each input, the driver drains [`DownloadManager::poll_output`].
#[derive(Debug)]
pub struct DownloadManager<E> {
    downloads: BTreeMap<Root, Download<E>>,
    /// The download that each of the peer's transfers belongs to.
    transfers: BTreeMap<DownloadId, Root>,
    fetches: ManifestFetches,
    out: Outbox<E>,
}

/// An input to the download manager.
#[derive(Debug)]
pub enum ManagerInput<E> {
    Request(RequestId, Request),
    /// A request's caller has gone. Its download goes on, but a manifest fetch without callers ends.
    Abandoned(RequestId),
    /// Resume an [interrupted](DownloadManager::interrupted) download from this offer.
    Resume(Offer),
    /// The roots of all open offers, at start and after each withdrawal. Partial files of other content are removed,
    /// unless a transfer still has seeders for them.
    OpenOffers(BTreeSet<Root>),
    /// A file command from the peer. Read commands serve other devices, and the driver handles them itself.
    Files(FileCommand),
    /// The peer's [`DownloadProgress`](crate::Event::DownloadProgress) event.
    Progress {
        transfer: DownloadId,
        done_bytes: u64,
    },
    /// The peer's [`DownloadFailed`](crate::Event::DownloadFailed) event.
    Failed(DownloadId, DownloadFailure),
    /// The result of a [`DiskAction::Write`].
    Written(Root, Ticket, Result<(), StoreFailure>),
    /// The result of a command that has a token, or of a disk action other than a write.
    Done(Token, Result<Outcome, E>),
}

/// The requests that follow the progress of one transfer.
#[derive(Clone, Copy, Debug)]
pub struct Watchers<'a> {
    pub root: Root,
    pub requests: &'a [RequestId],
    /// The record of the download; `None` if only a manifest is being fetched.
    pub record: Option<&'a DownloadRecord>,
}

impl<E: Clone + Display> DownloadManager<E> {
    /// Creates a manager from the stored records. Nothing runs until it is requested or resumed.
    pub fn new(records: impl IntoIterator<Item = (Root, DownloadRecord)>) -> DownloadManager<E> {
        let downloads = records.into_iter().map(|(root, record)| (root, Download::new(root, record))).collect();
        DownloadManager { downloads, transfers: BTreeMap::new(), fetches: Default::default(), out: Outbox::new() }
    }

    pub fn handle_input(&mut self, now: Now, input: ManagerInput<E>) {
        match input {
            ManagerInput::Request(id, request) => self.handle_request(now, id, request),
            ManagerInput::Abandoned(request) => {
                self.fetches.abandon(request, &mut self.out);
                for root in self.transfers.values() {
                    let download = self.downloads.get_mut(root).expect("transfers belong to known downloads");
                    download.abandon(request, &mut self.out);
                }
            }
            ManagerInput::Resume(offer) => {
                let Some(record) = self.record(offer.root).filter(|_| !offer.is_own) else { return };
                let destination = record.destination.clone();
                self.submit(now, offer.root, Task::Get { request: None, offer, destination, options: None });
            }
            ManagerInput::OpenOffers(offered) => {
                let orphans = self.downloads.iter().filter(|(root, it)| it.is_dormant() && !offered.contains(root));
                for root in orphans.map(|(root, _)| *root).collect::<Vec<_>>() {
                    self.submit(now, root, Task::RemoveOrphan);
                }
            }
            ManagerInput::Files(command) => self.handle_file_command(now, command),
            ManagerInput::Progress { transfer, done_bytes } => {
                if let Some(download) = self.transfers.get(&transfer).and_then(|root| self.downloads.get_mut(root)) {
                    download.handle_progress(done_bytes);
                }
            }
            ManagerInput::Failed(transfer, reason) => match self.transfers.get(&transfer) {
                Some(root) => self.submit(now, *root, Task::Failed(transfer, reason)),
                None => self.fetches.finish(transfer, Err(reason), &mut self.out),
            },
            ManagerInput::Written(root, ticket, result) => {
                self.out.push(ManagerOutput::Peer(Input::RangeStored(ticket, result)));
                self.update(now, root, |download, _| download.handle_written());
            }
            ManagerInput::Done(token, result) if self.fetches.awaits(token) => {
                self.fetches.handle_started(token.root, result, &mut self.out)
            }
            ManagerInput::Done(token, result) => {
                self.update(now, token.root, |download, out| download.handle_done(now, token, result, out))
            }
        }
    }

    pub fn poll_output(&mut self) -> Option<ManagerOutput<E>> {
        self.out.pop()
    }

    pub fn record(&self, root: Root) -> Option<&DownloadRecord> {
        self.downloads.get(&root).map(Download::record)
    }

    /// Returns all records, ordered by root.
    pub fn records(&self) -> impl Iterator<Item = (Root, &DownloadRecord)> {
        self.downloads.iter().map(|(root, download)| (*root, download.record()))
    }

    /// Returns whether a download has no attempt, operation or write in progress, so that its files do not change.
    pub fn is_idle(&self, root: Root) -> bool {
        self.downloads.get(&root).is_none_or(Download::is_idle)
    }

    /// Returns the number and the total size of the files that a download leaves out. Its transfer counts them as done.
    pub fn skipped(&self, root: Root) -> (u32, u64) {
        self.downloads.get(&root).map_or((0, 0), |download| download.skipped)
    }

    /// Returns the downloads that are in progress and not paused.
    pub fn running(&self) -> impl Iterator<Item = Root> {
        self.downloads.iter().filter(|(_, download)| download.is_running()).map(|(root, _)| *root)
    }

    /// Returns the downloads that are wanted but not in progress, as after a restart.
    pub fn interrupted(&self) -> impl Iterator<Item = Root> {
        let is_interrupted = |it: &Download<E>| it.is_dormant() && it.record().state == RecordState::Open;
        self.downloads.iter().filter(move |(_, download)| is_interrupted(download)).map(|(root, _)| *root)
    }

    /// Returns one page of the downloads in order of their roots. `seeders` counts the reachable seeders of a root.
    pub fn list(&self, after: Option<Root>, seeders: impl Fn(Root) -> usize) -> Vec<Listing<'_>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let listed = self.downloads.range((from, Bound::Unbounded)).filter(|(_, download)| download.is_listed());
        listed.take(LIST_PAGE_MAX).map(|(root, download)| download.listing(seeders(*root))).collect()
    }

    /// Returns the requests that wait for one of the peer's transfers, or `None` if it has been given up.
    pub fn watchers(&self, transfer: DownloadId) -> Option<Watchers<'_>> {
        let Some(root) = self.transfers.get(&transfer) else {
            let (root, requests) = self.fetches.waiters(transfer)?;
            return Some(Watchers { root, requests, record: None });
        };
        let download = self.downloads.get(root)?;
        Some(Watchers { root: *root, requests: download.waiters(), record: Some(download.record()) })
    }

    fn handle_request(&mut self, now: Now, id: RequestId, request: Request) {
        match request {
            Request::Get { offer, .. } | Request::GetWith { offer, .. } if offer.is_own => {
                self.out.answer([id], Err(RequestError::OwnOffer))
            }
            Request::Get { offer, destination } => {
                self.submit(now, offer.root, Task::Get { request: Some(id), offer, destination, options: None })
            }
            Request::GetWith { offer, destination, options } => self.submit(
                now,
                offer.root,
                Task::Get { request: Some(id), offer, destination, options: Some(options) },
            ),
            Request::Retire(root) => self.submit(now, root, Task::Retire(id)),
            Request::Manifest { offer, local } => self.request_manifest(id, &offer, local),
            Request::Cancel { prefix, discard } => match self.find_to_cancel(&prefix, discard) {
                Ok(root) => self.submit(now, root, if discard { Task::Discard(id) } else { Task::Stop(id) }),
                Err(error) => self.out.answer([id], Err(error)),
            },
            Request::Delete(root) => self.submit(now, root, Task::Delete(id)),
        }
    }

    fn request_manifest(&mut self, id: RequestId, offer: &Offer, local: Option<Arc<Manifest>>) {
        let stored = self.record(offer.root).and_then(|record| {
            Some((record.manifest.clone()?, record.is_unfinished().then(|| record.destination.clone())))
        });
        match stored.or(local.map(|manifest| (manifest, None))) {
            Some((manifest, unfinished)) => {
                self.out.answer([id], Ok(Answer::Manifest { offer: offer.id, manifest, unfinished }))
            }
            None => self.fetches.request(id, offer, &mut self.out),
        }
    }

    /// Finds the download whose root starts with `prefix` among those in progress. For a discard, falls back to all
    /// unfinished downloads.
    #[doc(hidden)]
    pub fn find_to_cancel(&self, prefix: &str, discard: bool) -> Result<Root, RequestError<E>> {
        let prefix = prefix.to_ascii_lowercase();
        let matching = |counts: fn(&Download<E>) -> bool| -> Vec<Root> {
            let roots = self.downloads.iter().filter(|(_, download)| counts(download)).map(|(root, _)| *root);
            roots.filter(|root| root.to_string().starts_with(&prefix)).collect()
        };
        let mut roots = matching(Download::is_active);
        if roots.is_empty() && discard {
            roots = matching(|download| download.record().is_unfinished());
        }
        match roots[..] {
            [root] => Ok(root),
            [] if discard => Err(RequestError::NotBegun),
            [] => Err(RequestError::NotRunning),
            _ => Err(RequestError::Ambiguous),
        }
    }

    /// Routes a file command of the peer. Those of transfers that were given up are dropped.
    fn handle_file_command(&mut self, now: Now, command: FileCommand) {
        match command {
            FileCommand::Store(ticket, range) => {
                let Some(root) = self.transfers.get(&range.download).copied() else { return };
                self.downloads.get_mut(&root).expect("transfers belong to known downloads").count_write(&range);
                self.out.disk(DiskAction::Write { root, ticket, range });
            }
            FileCommand::Finish { download, items } => {
                if let Some(root) = self.transfers.get(&download).copied() {
                    self.out.disk(DiskAction::Finish { root, download, items });
                }
            }
            FileCommand::Prepare { download, manifest } => match self.transfers.get(&download) {
                Some(root) => self.submit(now, *root, Task::Prepare(download, manifest)),
                None => self.fetches.finish(download, Ok(manifest), &mut self.out),
            },
            FileCommand::Checkpoint(transfer, journal) => {
                if let Some(root) = self.transfers.get(&transfer) {
                    self.update(now, *root, |download, out| _ = download.save_with_journal(journal, out));
                }
            }
            FileCommand::Complete(transfer) => {
                if let Some(root) = self.transfers.get(&transfer) {
                    self.submit(now, *root, Task::Complete(transfer));
                }
            }
            // `Discard` is ignored, because the transfer failure that follows it decides what happens to the files.
            FileCommand::Discard(_) | FileCommand::Read(..) => {}
        }
    }

    /// Queues a task for a download. Only a `Get` task can create a new download.
    fn submit(&mut self, now: Now, root: Root, task: Task) {
        if let Entry::Vacant(entry) = self.downloads.entry(root) {
            match task {
                Task::Get { .. } => _ = entry.insert(Download::unsaved(root)),
                Task::Stop(id) => return self.out.answer([id], Err(RequestError::NotRunning)),
                Task::Discard(id) | Task::Delete(id) | Task::Retire(id) => {
                    return self.out.answer([id], Err(RequestError::NotBegun));
                }
                _ => return,
            }
        }
        self.update(now, root, |download, _| download.enqueue(task));
    }

    /// Applies a change to a download, runs the tasks that have become possible, and updates the index of transfers.
    fn update(&mut self, now: Now, root: Root, change: impl FnOnce(&mut Download<E>, &mut Outbox<E>)) {
        let Some(download) = self.downloads.get_mut(&root) else { return };
        let before = download.transfer();
        change(download, &mut self.out);
        download.advance(now, &mut self.out);
        if download.transfer() != before {
            self.transfers.retain(|transfer, _| Some(*transfer) != before);
            self.transfers.extend(download.transfer().map(|transfer| (transfer, root)));
        }
        if let Some(queued) = download.take_tasks_if_forgotten() {
            self.downloads.remove(&root);
            queued.into_iter().for_each(|task| self.submit(now, root, task));
        }
    }
}
