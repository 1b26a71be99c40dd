//! Executes reads and the download manager's disk actions on worker threads, whose results return as loop events.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_peer_core::downloads::{DiskAction, FileJob, FileState, ManagerInput, Outcome, Token};
use rockpool_peer_core::{Input, RangeJob, ReadRange, Root, Ticket};

use super::LoopEvent;
use super::file_jobs::{self, AtHand, JobOutput, disk_error};
use super::pool_daemon::PoolDaemon;
use super::reuse::HeldCopy;
use super::storage::store_error;
use crate::api::ApiError;
use crate::files::Download;
use crate::store::Leftovers;

impl PoolDaemon {
    pub(super) fn run_range_job(&self, job: RangeJob) {
        let files = job.download().and_then(|root| self.storage.downloads.get(&root).cloned());
        let loop_events = self.loop_events.clone();
        self.storage.workers.quick(move || {
            let input = job.run(|file, offset, buffer| match &files {
                Some(files) => files.read_stored(file, offset, buffer).map_err(|error| error.to_string()),
                None => Err("the download has ended".into()),
            });
            let _ = loop_events.blocking_send(LoopEvent::Input(input));
        });
    }

    pub(super) fn read_range(&mut self, ticket: Ticket, range: ReadRange) {
        // The peer seeds a download from its last byte on, but the files become a source only when they are durable.
        if let Some(deferred) = self.deferred_reads.get_mut(&range.manifest_root) {
            return deferred.push((ticket, range));
        }
        let (sources, loop_events) = (self.storage.sources.clone(), self.loop_events.clone());
        self.storage.workers.quick(move || {
            let source = sources.get(range.manifest_root);
            let _ = loop_events.blocking_send(match sources.read(&range) {
                Ok(frames) => LoopEvent::Input(Input::RangeRead(ticket, Ok(frames))),
                Err(failure) => LoopEvent::ReadFailed(range, source, ticket, failure),
            });
        });
    }

    fn save_displaced_downloads(&mut self) {
        while let Some((key, record)) = self.downloads.poll_displaced() {
            let (store, pool) = (self.storage.store.clone(), self.pool);
            self.storage.workers.in_order(move || {
                if let Err(error) = store.put_displaced_download(pool, key, record) {
                    tracing::warn!(%error, "cannot store where an earlier download is");
                }
            });
        }
    }

    pub(super) fn disk_action(&mut self, action: DiskAction) {
        // This must precede the write that replaces their records.
        self.save_displaced_downloads();
        let (loop_events, pool) = (self.loop_events.clone(), self.pool);
        match action {
            DiskAction::Write { root, ticket, range } => {
                let files = self.open_files(root);
                self.storage.workers.quick(move || {
                    let stored = files.store(&range);
                    // Free the written range's frames before reporting the write, which lets the state machine admit
                    // more data.
                    drop(range);
                    let _ = loop_events.blocking_send(LoopEvent::Written(root, ticket, stored));
                });
            }
            DiskAction::Finish { root, download, items } => {
                let files = self.open_files(root);
                files.expect_finish(&items);
                let known = self.open.peer().file_times(root);
                let times: Vec<i64> =
                    items.iter().map(|item| known.get(*item as usize).copied().unwrap_or(0)).collect();
                self.storage.workers.in_order(move || {
                    let failed =
                        files.finish_with_times(&items, &times).into_iter().find_map(|(_, finished)| finished.err());
                    let result = failed.map_or(Ok(()), |error| Err(error.to_string()));
                    let input = Input::FilesFinished { download, items, result };
                    let _ = loop_events.blocking_send(LoopEvent::Input(input));
                });
            }
            DiskAction::Save { token, record, sync_files } => {
                let (store, files) = (self.storage.store.clone(), sync_files.then(|| self.open_files(token.root)));
                self.run_job(token, move || {
                    files.map_or(Ok(()), |files| files.sync()).map_err(disk_error)?;
                    store.put_managed_download(pool, token.root, *record).map_err(store_error)?;
                    Ok(JobOutput::Plain(Outcome::Done))
                });
            }
            DiskAction::Forget(token) => {
                // Discarding a second download leaves the first one served.
                if !self.open.peer().serves(token.root)
                    || self.storage.own_offers.values().any(|it| it.root == token.root)
                {
                    self.storage.forget_source(token.root);
                    self.serve_spare_copy(token.root);
                }
                let store = self.storage.store.clone();
                self.run_job(token, move || {
                    store.put_download(pool, token.root, None).map_err(store_error)?;
                    Ok(JobOutput::Plain(Outcome::Done))
                });
            }
            DiskAction::Files { token, job, manifest, mut record } => {
                if job == FileJob::Complete {
                    self.deferred_reads.entry(token.root).or_default();
                }
                if job == FileJob::Allocate || matches!(job, FileJob::Audit { .. }) {
                    self.recall_file_times(token.root);
                }
                if job == FileJob::Delete {
                    self.storage.forget_source(token.root);
                    // The files that the mirror found in its folder are its own too.
                    if self.open.is_mirrored(&record) {
                        record.placement.preexisting = Some(Vec::new());
                    }
                }
                let files = self.storage.downloads.get(&token.root).cloned();
                let earlier = self.downloads.earlier_downloads(&self.open, &manifest, &record);
                if matches!(job, FileJob::Audit { .. } | FileJob::Complete) {
                    match self.begin_receiving(record.whispered, || {
                        file_jobs::written_paths(&manifest, &record, &earlier).into_iter()
                    }) {
                        Ok(warnings) => warnings.into_iter().for_each(|text| self.downloads.add_note(token.root, text)),
                        Err(error) => return self.run_job(token, move || Err(error)),
                    }
                }
                let (mut trash, is_early) = (self.home.trash().batch(), matches!(job, FileJob::Audit { .. }));
                let mirror = self.open.is_mirrored(&record).then(|| self.home.mirror_path(&pool.to_string()));
                let offer = record.offer.filter(|_| is_early || (job == FileJob::Complete && mirror.is_some()));
                let copies = offer.map(|id| self.open.peer().local_copies(id, &manifest)).unwrap_or_default();
                for holder in BTreeSet::from_iter(copies.iter().map(|it| it.holder)) {
                    self.prefer_intact_copy(holder);
                }
                let copies = Vec::from_iter(copies.into_iter().filter_map(|positions| {
                    Some(HeldCopy { source: self.storage.sources.get(positions.holder)?, positions })
                }));
                let leftovers =
                    record.offer.map(|id| Leftovers { store: self.storage.store.clone(), pool, sender: id.device });
                self.run_job(token, move || {
                    let output = file_jobs::run(
                        job,
                        manifest,
                        &record,
                        files,
                        &AtHand { earlier, copies, leftovers, mirror },
                        &mut trash,
                    );
                    if let Some(text) = trash.finish() {
                        let _ = loop_events.blocking_send(LoopEvent::Trashed { root: token.root, text, is_early });
                    }
                    output.map_err(disk_error)
                });
            }
            DiskAction::Close(root) => drop(self.storage.downloads.remove(&root)),
        }
    }

    pub(super) fn on_job_done(&mut self, token: Token, result: Result<JobOutput, ApiError>) {
        let root = token.root;
        let may_end_completion = matches!(result, Ok(JobOutput::Completed { .. }) | Err(_));
        let result = result.inspect_err(|error| tracing::warn!(%error, "a download's disk operation failed"));
        let outcome = result.map(|output| match output {
            JobOutput::Plain(outcome) => outcome,
            JobOutput::Audited(files, states, reused) => {
                if (0..).zip(&states).any(|(at, state)| {
                    *state == FileState::Missing && !files.is_skipped(at) && files.manifest().file(at).is_some()
                }) {
                    self.doubt_mirrored_copy(root);
                }
                if states.contains(&FileState::Complete) {
                    self.serve_mirrored_part(&files);
                }
                self.storage.downloads.insert(root, files);
                Outcome::AuditedWithReuse(states, reused)
            }
            JobOutput::Completed { source, locations, paths, renamed, replaced } => {
                self.repair_doubted_copy(root, source.as_ref());
                source.iter().for_each(|source| self.remove_piped_copy(root, source));
                let is_paused = self.open.paused_roots().any(|paused| paused == root);
                source.into_iter().for_each(|source| self.storage.serve_download(root, source, is_paused));
                for old in replaced {
                    if self.downloads.retire_replaced(&self.open, old, root) {
                        self.storage.forget_source(old);
                    }
                }
                self.downloads.set_paths(root, paths, renamed);
                Outcome::Completed(locations)
            }
        });
        if may_end_completion {
            let deferred = self.deferred_reads.remove(&root).unwrap_or_default();
            deferred.into_iter().for_each(|(ticket, range)| self.read_range(ticket, range));
        }
        self.downloads.input(&self.open, ManagerInput::Done(token, outcome));
    }

    fn open_files(&self, root: Root) -> Arc<Download> {
        self.storage.downloads.get(&root).expect("the manager audits files before it uses them").clone()
    }

    fn run_job(&self, token: Token, job: impl FnOnce() -> Result<JobOutput, ApiError> + Send + 'static) {
        let loop_events = self.loop_events.clone();
        self.storage.workers.in_order(move || drop(loop_events.blocking_send(LoopEvent::JobDone(token, job()))));
    }
}
