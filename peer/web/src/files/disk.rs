//! Executes reads and the download manager's disk actions on the tab's database and on pack files, each of which holds
//! a whole download.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use rockpool_device::api::{ApiError, ErrorCode};
use rockpool_device::pool::{Caller, OpenPool};
use rockpool_peer_core::downloads::{DiskAction, DownloadRecord, FileJob, ManagerInput, Outcome, Token};
use rockpool_peer_core::{Command, Input, Manifest, ReadFailure, ReadRange, Root, Ticket, TransferCommand};
use tokio::sync::oneshot;
use wasm_bindgen::JsValue;

use super::audit::{StoredDownload, audit};
use super::contents::PackContents;
use super::pack::{Pack, PackLayout, pack_name};
use super::source::Source;
use super::{Files, JobResult};
use crate::browser::storage_error;

impl Files {
    pub(crate) fn read_range(&mut self, ticket: Ticket, range: ReadRange) {
        let (browser, source) = (self.browser.clone(), self.find_source(range.manifest_root));
        let root = range.manifest_root;
        let read =
            async move { source.ok_or(ReadFailure::SourceChanged)?.read_range_as_frames(&browser, &range).await };
        self.jobs.push(Box::pin(async move { JobResult::Read(root, ticket, read.await) }));
    }

    /// A failed read pauses an own offer. It does not end it, since other devices may have the files.
    pub(super) fn on_range_read(
        &self,
        open: &mut OpenPool,
        root: Root,
        ticket: Ticket,
        mut result: Result<Vec<Bytes>, ReadFailure>,
    ) {
        if result.is_err() && self.offers.source_of(root).is_some() {
            let why = "its files changed or are gone";
            open.set_offer_paused(root, Some(why.into()));
            open.submit(Command::Transfer(TransferCommand::MarkIncomplete(root)), Caller::nobody());
            result = Err(ReadFailure::Failed(why.into()));
        }
        open.input(Input::RangeRead(ticket, result));
    }

    pub(crate) async fn disk_action(&mut self, open: &mut OpenPool, action: DiskAction) {
        match action {
            DiskAction::Write { root, ticket, range } => {
                let stored =
                    self.packs.get(&root).expect("the manager allocates before it writes").verify_and_store(&range);
                self.downloads.input(open, ManagerInput::Written(root, ticket, stored));
            }
            // Finishing files needs no work: a download's single pack file needs no renames, and no journal lists these
            // files before the next sync.
            DiskAction::Finish { download, items, .. } => {
                open.input(Input::FilesFinished { download, items, result: Ok(()) })
            }
            DiskAction::Save { token, record, sync_files } => {
                let pack = self.packs.get(&token.root).filter(|_| sync_files);
                match pack.map_or(Ok(()), Pack::sync) {
                    Ok(()) => self.store_record(token, Some(&record)),
                    Err(thrown) => self.downloads.input(open, ManagerInput::Done(token, Err(storage_error(thrown)))),
                }
            }
            // Remove the pack file along with the download's record, since only the record leads to it. A pack may
            // remain from an earlier download to another folder.
            DiskAction::Forget(token) => match self.remove_pack(token.root).await {
                Ok(_) => self.store_record(token, None),
                Err(thrown) => self.downloads.input(open, ManagerInput::Done(token, Err(storage_error(thrown)))),
            },
            DiskAction::Files { token, job, manifest, record } => {
                if let Some(outcome) = self.run_job(open, token, job, manifest, *record).await.transpose() {
                    self.downloads.input(open, ManagerInput::Done(token, outcome.map_err(storage_error)));
                }
            }
            DiskAction::Close(root) => drop(self.packs.remove(&root)),
        }
    }

    /// Queues a download's record for the database. The event loop does not wait for the commit.
    fn store_record(&mut self, token: Token, record: Option<&DownloadRecord>) {
        let (done, stored) = oneshot::channel();
        self.records.put(self.record_rows.rows(token.root, record), |result| drop(done.send(result)));
        self.jobs.push(Box::pin(async move {
            let lost = || Err(ApiError::new(ErrorCode::Internal, "the database writer has stopped"));
            JobResult::Stored(token, stored.await.unwrap_or_else(|_| lost()))
        }));
    }

    /// Runs a job. Returns no outcome if it goes on in the background.
    async fn run_job(
        &mut self,
        open: &OpenPool,
        token: Token,
        job: FileJob,
        manifest: Arc<Manifest>,
        record: DownloadRecord,
    ) -> Result<Option<Outcome>, JsValue> {
        let root = manifest.root();
        let name = pack_name(self.pool, root);
        Ok(Some(match job {
            FileJob::Place => Outcome::Placed(None),
            FileJob::Audit { .. } => {
                self.start_audit(open, token, manifest, record);
                return Ok(None);
            }
            FileJob::Allocate => {
                // Opening a download's pack file for writing invalidates the blobs that read it.
                self.finished.remove(&root);
                self.packs.insert(root, Pack::open(&self.browser, &name, self.layout(manifest)).await?);
                Outcome::Allocated(Vec::new())
            }
            FileJob::Complete => {
                self.packs.remove(&root).expect("the manager allocates before it completes").sync()?;
                // A tab has no trash, so a finished download stays until the user deletes it.
                for old in self.downloads.earlier_downloads(open, &manifest, &record) {
                    if old.is_replaced && old.record.is_unfinished() {
                        self.downloads.retire(open, old.root);
                    }
                }
                self.finished.insert(root, Rc::new(Source::from_pack(self.layout(manifest), name)));
                Outcome::Completed(Default::default())
            }
            // Remove the download's whole pack file: files can be saved only from a finished pack, so all of an
            // unfinished one is partial data.
            FileJob::RemovePartial => self.remove_pack(root).await.map(|_| Outcome::Done)?,
            FileJob::Delete => Outcome::Deleted { removed: self.remove_pack(root).await?, spared: 0 },
        }))
    }

    /// Starts an audit as a job, since it may copy large files.
    fn start_audit(&mut self, open: &OpenPool, token: Token, manifest: Arc<Manifest>, record: DownloadRecord) {
        let stored = |manifest: Arc<Manifest>, record| StoredDownload {
            contents: self.record_rows.contents(manifest.root()),
            manifest,
            record,
        };
        let earlier = self.downloads.earlier_downloads(open, &manifest, &record).into_iter();
        let earlier = earlier.filter_map(|old| Some(stored(old.record.manifest.clone()?, old.record))).collect();
        let copies = record.offer.into_iter().flat_map(|id| open.peer().local_copies(id, &manifest));
        // A pack cannot be read while it is written.
        let copies = copies.filter(|it| it.holder != token.root);
        let held = Vec::from_iter(copies.filter_map(|it| Some((it, self.find_source(it.holder)?))));
        let (download, browser, pool) = (stored(manifest, record), self.browser.clone(), self.pool);
        self.jobs.push(Box::pin(async move {
            let mut copies = Vec::new();
            for (copy, source) in held {
                copies.extend(source.file(&browser, copy.held_item).await.map(|file| (copy.item, file)));
            }
            JobResult::Audited(token, audit(&browser, pool, download, earlier, copies).await.map_err(storage_error))
        }));
    }

    pub(super) fn on_audited(
        &mut self,
        open: &OpenPool,
        token: Token,
        result: Result<(Outcome, PackContents), ApiError>,
    ) {
        let outcome = result.map(|(outcome, contents)| {
            self.record_rows.set_contents(token.root, contents);
            outcome
        });
        self.downloads.input(open, ManagerInput::Done(token, outcome));
    }

    fn layout(&self, manifest: Arc<Manifest>) -> PackLayout {
        let contents = self.record_rows.contents(manifest.root());
        PackLayout::new(manifest, &contents)
    }

    /// Removes the pack file that holds a download, and returns the number of files that the user could have saved from
    /// it.
    async fn remove_pack(&mut self, root: Root) -> Result<usize, JsValue> {
        self.packs.remove(&root);
        let files = self.finished.remove(&root).map_or(0, |source| self.layout(source.manifest.clone()).file_count());
        self.browser.remove(&pack_name(self.pool, root)).await.map(|()| files)
    }
}
