//! The life cycle of one download: a queue of tasks, and the one operation (its step) whose result the download awaits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;

use super::disk::{DiskAction, FileJob, FileState, Outcome, Reused, Token};
use super::options::Options;
use super::outbox::{ManagerOutput, Outbox};
use super::record::{Destination, DownloadRecord, RecordState};
use super::request::{Answer, Listing, Offer, RequestError, RequestId, Status};
use crate::transfer::{ItemProgress, Outboard};
use crate::{
    Command, DownloadFailure, DownloadId, DownloadJournal, EntryId, Input, Manifest, Now, Root, StoreRange, Time,
    TransferCommand,
};

#[derive(Debug)]
pub(super) struct Download<E> {
    root: Root,
    /// The download's current record. The stored copy lacks the changes whose saves are in flight or have failed.
    record: DownloadRecord,
    attempt: Option<Attempt>,
    step: Option<(Token, Step<E>)>,
    /// Tasks that wait for the operation in progress to end. Their number is bounded by the requests in flight.
    tasks: VecDeque<Task>,
    /// A progress journal whose file data may not be synced yet, with the token of the latest save that syncs the data
    /// and stores the journal.
    checkpoint: Option<(DownloadJournal, Token)>,
    has_open_files: bool,
    writes_in_flight: usize,
    /// Whether the download appears in the download list. False until a new download's first save has ended, so that a
    /// crash cannot lose a listed download.
    is_listed: bool,
    /// Set once the record has been deleted from the store.
    is_forgotten: bool,
    /// The number and the total size of the files that the record's options leave out.
    pub(super) skipped: (u32, u64),
}

/// One try at downloading, from the request until it completes, fails or is given up. A pause does not end it.
#[derive(Debug)]
struct Attempt {
    offer: EntryId,
    transfer: Option<DownloadId>,
    /// The `Get` requests that wait for the result.
    waiters: Vec<RequestId>,
    /// Whether a caller has requested this download attempt. False for a purely automatic resumption, which must not
    /// recreate a missing folder.
    is_requested: bool,
    is_paused: bool,
    /// Whether the attempt wants files that an earlier one left out.
    is_reselected: bool,
    /// See [`Reused::bases`].
    bases: BTreeMap<u32, Outboard>,
    /// When the first transfer started.
    started: Option<Time>,
    received_bytes: u64,
    done_bytes: u64,
}

/// A request or an event that may have to wait until the download's operation in progress has ended.
#[derive(Debug)]
pub(super) enum Task {
    /// Start a download attempt, or join the current one. An automatic resumption has no request.
    Get {
        request: Option<RequestId>,
        offer: Offer,
        destination: Destination,
        options: Option<Options>,
    },
    Stop(RequestId),
    Discard(RequestId),
    Delete(RequestId),
    Retire(RequestId),
    /// Remove the partial files of content that is no longer offered.
    RemoveOrphan,
    /// Remove the partial files after a transfer failed because its offer was withdrawn, then answer the waiting
    /// requests.
    RemoveWithdrawn(Vec<RequestId>),
    Prepare(DownloadId, Arc<Manifest>),
    Complete(DownloadId),
    Failed(DownloadId, DownloadFailure),
}

/// The operation whose result a download awaits.
#[derive(Debug)]
enum Step<E> {
    SavingRequest,
    /// Checking the journal of a resumed download against the disk.
    Auditing,
    Starting,
    Placing(Arc<Manifest>),
    /// Looking for the files of a new download that are already in its folder.
    Scanning,
    SavingJournal,
    Allocating,
    SavingFolders,
    Pausing(RequestId),
    Completing,
    SavingCompletion,
    SavingFailure(Vec<RequestId>, RequestError<E>),
    Discarding(RequestId),
    Deleting(RequestId),
    RemovingWithdrawn(Vec<RequestId>),
    Forgetting(RequestId, Answer),
}

impl<E: Clone + Display> Download<E> {
    pub(super) fn new(root: Root, record: DownloadRecord) -> Download<E> {
        Download {
            root,
            skipped: skipped_files(&record).1,
            record,
            attempt: None,
            step: None,
            tasks: VecDeque::new(),
            checkpoint: None,
            has_open_files: false,
            writes_in_flight: 0,
            is_listed: true,
            is_forgotten: false,
        }
    }

    /// Creates a download that has no record yet. Its first task must be a `Get`.
    pub(super) fn unsaved(root: Root) -> Download<E> {
        Download { is_listed: false, ..Download::new(root, DownloadRecord::default()) }
    }

    pub(super) fn enqueue(&mut self, task: Task) {
        self.tasks.push_back(task);
    }

    /// Runs the queued tasks in order, until one has to wait for the operation in progress.
    pub(super) fn advance(&mut self, now: Now, out: &mut Outbox<E>) {
        while !self.is_forgotten && self.tasks.front().is_some_and(|task| self.can_run(task)) {
            match self.tasks.pop_front().expect("the queue has a first task") {
                Task::Get { request, offer, destination, options } => {
                    self.get(now, request, offer, destination, options, out)
                }
                Task::Retire(request) => self.retire(request, out),
                Task::Stop(request) => self.stop(request, out),
                Task::Discard(request) => self.discard(request, out),
                Task::Delete(request) => self.delete(request, out),
                Task::RemoveOrphan => self.remove_withdrawn(Vec::new(), out),
                Task::RemoveWithdrawn(waiters) => self.remove_withdrawn(waiters, out),
                Task::Prepare(id, manifest) if self.transfer() == Some(id) => self.prepare(manifest, out),
                Task::Complete(id) if self.transfer() == Some(id) => {
                    self.run_job(FileJob::Complete, Step::Completing, out)
                }
                Task::Failed(id, reason) if self.transfer() == Some(id) => self.handle_failure(reason, out),
                Task::Prepare(..) | Task::Complete(_) | Task::Failed(..) => {}
            }
        }
        if self.attempt.is_none() && self.step.is_none() && self.writes_in_flight == 0 {
            self.close_files(out);
        }
    }

    fn can_run(&self, task: &Task) -> bool {
        let step = self.step.as_ref().map(|(_, step)| step);
        // A late write could recreate a removed file, so the writes of an ended attempt drain first.
        let Some(attempt) = &self.attempt else { return step.is_none() && self.writes_in_flight == 0 };
        match (step, task) {
            (None, _) => true,
            (Some(Step::Pausing(_)), _) | (Some(Step::Completing | Step::SavingCompletion), Task::Stop(_)) => false,
            // The files already count as here, so a request for another folder must not be refused.
            (Some(Step::SavingCompletion), Task::Get { destination, .. })
                if destination.folder != self.record.destination.folder =>
            {
                false
            }
            // An audit of the files on disk may hash for minutes, so requests to stop or join the download do not wait
            // for it.
            (Some(_), Task::Stop(_)) => true,
            (Some(_), Task::Get { destination, options, .. }) => {
                !attempt.is_paused
                    || (destination.folder == self.record.destination.folder && !self.reselects(options.as_ref()))
            }
            (Some(_), _) => false,
        }
    }

    /// Continues the download with the result of the operation `token`.
    pub(super) fn handle_done(&mut self, now: Now, token: Token, result: Result<Outcome, E>, out: &mut Outbox<E>) {
        if let Some((journal, _)) = self.checkpoint.take_if(|(_, save)| *save == token) {
            match result {
                Ok(_) => self.record.journal = Some(journal),
                // Save the record again, since the failed save may have carried changes besides the journal, which do
                // not depend on the file sync.
                Err(_) => _ = self.save(out),
            }
        }
        let Some((_, step)) = self.step.take_if(|(awaited, _)| *awaited == token) else { return };
        self.is_listed = true;
        match result {
            Ok(outcome) => self.step_succeeded(now, step, outcome, out),
            Err(error) => self.step_failed(step, error, out),
        }
    }

    fn step_succeeded(&mut self, now: Now, step: Step<E>, outcome: Outcome, out: &mut Outbox<E>) {
        let (outcome, reused) = match outcome {
            Outcome::AuditedWithReuse(files, reused) => (Outcome::Audited(files), reused),
            other => (other, Reused::default()),
        };
        match (step, outcome) {
            (Step::SavingRequest, _) if self.record.manifest.is_some() => self.audit(out),
            (Step::SavingRequest, _) => self.start_unless_stopped(out),
            (Step::Auditing, Outcome::Audited(files)) => {
                self.apply_audit(&files, reused);
                self.start_unless_stopped(out);
            }
            (Step::Auditing, Outcome::FolderMissing) if self.attempt().is_requested => self.audit(out),
            (Step::Auditing, Outcome::FolderMissing) => drop(self.end_attempt(out)),
            (Step::Starting, Outcome::Started(transfer)) => {
                let attempt = self.attempt();
                attempt.transfer = Some(transfer);
                attempt.started.get_or_insert(now.time);
                if attempt.is_paused {
                    out.command(Command::Pause(transfer));
                }
                if !self.record.options.only.is_empty() {
                    out.command(Command::Transfer(TransferCommand::MarkPartial(transfer)));
                }
            }
            (Step::Placing(manifest), Outcome::Placed(subfolder)) => {
                (self.record.manifest, self.record.placement.subfolder) = (Some(manifest), subfolder);
                self.run_job(FileJob::Audit { create_folder: true }, Step::Scanning, out);
            }
            (Step::Scanning, Outcome::Audited(files)) => self.handle_scanned(&files, reused, out),
            (Step::SavingJournal, _) => self.run_job(FileJob::Allocate, Step::Allocating, out),
            (Step::Allocating, Outcome::Allocated(folders)) if folders != self.record.placement.created_folders => {
                self.record.placement.created_folders = folders;
                self.save_then(Step::SavingFolders, out);
            }
            (Step::Allocating | Step::SavingFolders, _) => {
                let transfer = self.transfer().expect("only a transfer has its files prepared");
                let bases = std::mem::take(&mut self.attempt().bases);
                if !bases.is_empty() {
                    out.command(Command::Transfer(TransferCommand::ProvideBases(transfer, bases)));
                }
                out.push(ManagerOutput::Peer(Input::DownloadPrepared(transfer, Ok(()))));
            }
            (Step::Pausing(request), _) => self.mark_stopped(request, out),
            (Step::Completing, Outcome::Completed(locations)) => self.handle_completed(now, locations, out),
            (Step::SavingCompletion, _) => self.answer_downloaded(now, out),
            (Step::SavingFailure(waiters, error), _) => out.answer(waiters, Err(error)),
            (Step::Discarding(request), Outcome::FolderMissing) => {
                out.answer([request], Err(RequestError::FolderMissing(self.record.destination.folder.clone())))
            }
            (Step::Discarding(request), _) => self.forget(request, Answer::Done, out),
            (Step::Deleting(request), Outcome::Deleted { removed, spared }) => {
                self.forget(request, Answer::Deleted { removed, spared }, out)
            }
            (Step::RemovingWithdrawn(waiters), Outcome::FolderMissing) => self.keep_withdrawn(waiters, out),
            (Step::RemovingWithdrawn(waiters), _) => self.mark_gone(waiters, out),
            (Step::Forgetting(request, answer), _) => {
                self.is_forgotten = true;
                out.answer([request], Ok(answer));
            }
            (_, outcome) => unreachable!("the driver answered an operation with the wrong outcome: {outcome:?}"),
        }
    }

    fn step_failed(&mut self, step: Step<E>, error: E, out: &mut Outbox<E>) {
        let (message, error) = (error.to_string(), RequestError::Driver(error));
        match step {
            // The download stays wanted, so the next start tries again.
            Step::SavingRequest | Step::Auditing | Step::Starting | Step::Completing | Step::SavingCompletion => {
                if self.record.state == RecordState::Finished {
                    self.record.reopen();
                }
                self.record.failure = Some(message);
                let waiters = self.end_attempt(out);
                self.save_then(Step::SavingFailure(waiters, error), out);
            }
            Step::Placing(_) | Step::Scanning | Step::SavingJournal | Step::Allocating | Step::SavingFolders => {
                let waiters = self.give_up_attempt(out);
                // Only a scan learns which files were there before, so the next attempt must begin with one.
                if matches!(step, Step::Scanning) {
                    self.record.manifest = None;
                }
                self.record.fail(message);
                self.save_then(Step::SavingFailure(waiters, error), out);
            }
            // The pause failed, so resume the transfer. One that has received everything refuses to pause, and must
            // stay able to request a range again.
            Step::Pausing(request) => {
                self.transfer().into_iter().for_each(|transfer| out.command(Command::Resume(transfer)));
                out.answer([request], Err(error));
            }
            Step::SavingFailure(waiters, failure) => out.answer(waiters, Err(failure)),
            Step::RemovingWithdrawn(waiters) => self.keep_withdrawn(waiters, out),
            Step::Deleting(request) => {
                self.record.mark_files_lost(message);
                self.save_then(Step::SavingFailure(vec![request], error), out);
            }
            Step::Discarding(request) | Step::Forgetting(request, _) => out.answer([request], Err(error)),
        }
    }

    // ---- Starting ----------------------------------------------------------------------------------------------------

    fn get(
        &mut self,
        now: Now,
        request: Option<RequestId>,
        offer: Offer,
        wanted: Destination,
        options: Option<Options>,
        out: &mut Outbox<E>,
    ) {
        let reselects = self.reselects(options.as_ref());
        let current = &self.record.destination;
        let is_same_folder = current.folder == wanted.folder;
        match &self.attempt {
            None => self.begin_attempt(now, request, offer, wanted, options, out),
            // The user chose another folder or other files. Files that are already downloaded stay.
            Some(attempt) if (!is_same_folder || reselects) && attempt.is_paused => {
                self.give_up_attempt(out);
                self.tasks.push_front(Task::Get { request, offer, destination: wanted, options });
            }
            Some(_) if !is_same_folder => out.answer(request, Err(RequestError::OtherFolder(current.folder.clone()))),
            Some(_) if !current.covers(&wanted) => out.answer(request, Err(RequestError::OptionsDiffer(self.root))),
            Some(_) if reselects => out.answer(request, Err(RequestError::SelectionDiffers(self.root))),
            Some(_) => {
                let replace = &mut self.record.options.replace;
                *replace = options.map_or(*replace, |options| options.replace.max(*replace));
                self.join_attempt(request, out)
            }
        }
    }

    fn reselects(&self, options: Option<&Options>) -> bool {
        options.is_some_and(|options| options.only != self.record.options.only)
    }

    fn begin_attempt(
        &mut self,
        now: Now,
        request: Option<RequestId>,
        offer: Offer,
        destination: Destination,
        options: Option<Options>,
        out: &mut Outbox<E>,
    ) {
        self.close_files(out);
        let record = &mut self.record;
        let is_resumed = record.is_unfinished() && record.destination.folder == destination.folder;
        let options = options.unwrap_or_else(|| if is_resumed { record.options.clone() } else { Options::default() });
        if record.manifest.is_none() || record.destination.folder != destination.folder {
            let (name, size_bytes, began_ms) = (offer.name, offer.size_bytes, now.wall_ms);
            *record =
                DownloadRecord { offer: Some(offer.id), name, size_bytes, began_ms, destination, ..Default::default() };
        } else if record.is_unfinished() && !record.destination.covers(&destination) {
            return out.answer(request, Err(RequestError::OptionsDiffer(self.root)));
        } else if record.state == RecordState::Gone || !record.destination.covers(&destination) {
            // Replace the destination options only in these cases. Otherwise, finished hidden files would be downloaded
            // again under escaped names.
            record.destination = destination;
        }
        let is_reselected = !record.options.only.is_empty() && record.options.only != options.only;
        (record.whispered, record.options) = (offer.whispered, options);
        // The search for a new version starts from the entry that is being downloaded.
        record.offer = Some(offer.id);
        self.skipped = skipped_files(record).1;
        record.reopen();
        self.attempt = Some(Attempt {
            offer: offer.id,
            transfer: None,
            waiters: request.into_iter().collect(),
            is_requested: request.is_some(),
            is_paused: false,
            is_reselected,
            bases: BTreeMap::new(),
            started: None,
            received_bytes: 0,
            done_bytes: 0,
        });
        self.save_then(Step::SavingRequest, out);
    }

    fn join_attempt(&mut self, request: Option<RequestId>, out: &mut Outbox<E>) {
        let attempt = self.attempt();
        attempt.waiters.extend(request);
        attempt.is_requested |= request.is_some();
        if std::mem::take(&mut attempt.is_paused) {
            attempt.transfer.into_iter().for_each(|transfer| out.command(Command::Resume(transfer)));
        }
        if self.record.state == RecordState::Stopped {
            self.record.reopen();
            self.save(out);
        }
    }

    fn audit(&mut self, out: &mut Outbox<E>) {
        let create_folder = self.attempt().is_requested;
        self.run_job(FileJob::Audit { create_folder }, Step::Auditing, out);
    }

    /// Reconciles the journal with the disk. Progress in a missing partial file is dropped, and a file that was renamed
    /// just before a crash counts as finished. So does a file that is left out, which the transfer then skips.
    fn apply_audit(&mut self, files: &[FileState], reused: Reused) {
        let mut claimed = self.record.journal.take().map(|journal| journal.items).unwrap_or_default();
        claimed.extend(reused.groups.into_iter().map(|(position, groups)| (position, ItemProgress::Partial(groups))));
        self.attempt().bases = reused.bases;
        let skipped;
        (skipped, self.skipped) = skipped_files(&self.record);
        // A file that is left out is not examined, so it counts as the user's own until it is wanted and found missing.
        let is_reselected = self.attempt().is_reselected;
        let is_new =
            |at: &u32| is_reselected && !skipped.contains(at) && files.get(*at as usize) != Some(&FileState::Complete);
        if let Some(preexisting) = &mut self.record.placement.preexisting {
            preexisting.retain(|at| !is_new(at) && !reused.inherited.contains(at));
            preexisting.extend(reused.users_own);
            preexisting.sort_unstable();
            preexisting.dedup();
        }
        let items = (0..).zip(files).filter_map(|(position, state)| match (state, claimed.remove(&position)) {
            _ if skipped.contains(&position) => Some((position, ItemProgress::Finished)),
            (FileState::Complete, _) => Some((position, ItemProgress::Finished)),
            (FileState::Partial, Some(partial @ ItemProgress::Partial(_))) => Some((position, partial)),
            _ => None,
        });
        self.record.journal = Some(DownloadJournal { manifest_root: self.root, items: items.collect() });
        self.has_open_files = true;
    }

    fn start_unless_stopped(&mut self, out: &mut Outbox<E>) {
        match self.attempt().is_paused {
            true => drop(self.end_attempt(out)),
            false => self.start_transfer(out),
        }
    }

    fn start_transfer(&mut self, out: &mut Outbox<E>) {
        let command = Command::Get { offer: self.attempt().offer, journal: self.record.journal.clone() };
        self.step = Some((out.ask(self.root, command), Step::Starting));
    }

    /// Readies the files for a transfer that has its manifest.
    fn prepare(&mut self, manifest: Arc<Manifest>, out: &mut Outbox<E>) {
        if self.has_open_files {
            return self.save_then(Step::SavingJournal, out);
        }
        let (token, record) = (out.token(self.root), Box::new(self.record.clone()));
        out.disk(DiskAction::Files { token, job: FileJob::Place, manifest: manifest.clone(), record });
        self.step = Some((token, Step::Placing(manifest)));
    }

    fn handle_scanned(&mut self, files: &[FileState], reused: Reused, out: &mut Outbox<E>) {
        let inherited = reused.inherited.clone();
        self.apply_audit(files, reused);
        let found = self.record.journal.iter().flat_map(|journal| &journal.items);
        let is_empty = found.clone().next().is_none();
        let existing = found.filter(|(at, progress)| **progress == ItemProgress::Finished && !inherited.contains(at));
        self.record.placement.preexisting = Some(existing.map(|(at, _)| *at).collect());
        if is_empty {
            return self.save_then(Step::SavingJournal, out);
        }
        // Restart the transfer so that it skips the existing files, since a transfer reads its journal only when it
        // starts.
        self.save(out);
        self.attempt().transfer.take().into_iter().for_each(|transfer| out.command(Command::Cancel(transfer)));
        self.start_transfer(out);
    }

    // ---- Transferring ------------------------------------------------------------------------------------------------

    pub(super) fn count_write(&mut self, range: &StoreRange) {
        let bytes: u64 = range.pieces.iter().flat_map(|piece| &piece.data).map(|data| data.len() as u64).sum();
        self.attempt().received_bytes += bytes;
        self.writes_in_flight += 1;
    }

    pub(super) fn handle_written(&mut self) {
        self.writes_in_flight -= 1;
    }

    pub(super) fn handle_progress(&mut self, done_bytes: u64) {
        self.attempt().done_bytes = done_bytes;
    }

    pub(super) fn abandon(&mut self, request: RequestId, out: &mut Outbox<E>) {
        let abandoned = self.attempt().waiters.extract_if(.., |waiter| *waiter == request);
        out.answer(abandoned, Err(RequestError::Abandoned));
    }

    fn stop(&mut self, request: RequestId, out: &mut Outbox<E>) {
        match (self.attempt.as_ref().map(|attempt| attempt.transfer), &self.step) {
            (None, _) => out.answer([request], Err(RequestError::NotRunning)),
            (Some(Some(transfer)), None) => {
                self.step = Some((out.ask(self.root, Command::Pause(transfer)), Step::Pausing(request)))
            }
            (Some(transfer), _) => {
                transfer.into_iter().for_each(|transfer| out.command(Command::Pause(transfer)));
                self.mark_stopped(request, out);
            }
        }
    }

    fn mark_stopped(&mut self, request: RequestId, out: &mut Outbox<E>) {
        self.record.state = RecordState::Stopped;
        self.save(out);
        let attempt = self.attempt();
        attempt.is_paused = true;
        out.answer(attempt.waiters.drain(..), Err(RequestError::Stopped));
        out.answer([request], Ok(Answer::Done));
    }

    // ---- Ending ------------------------------------------------------------------------------------------------------

    fn handle_completed(&mut self, now: Now, locations: Bytes, out: &mut Outbox<E>) {
        let attempt = self.attempt();
        let elapsed_us = attempt.started.map_or(0, |started| now.time.since_us(started));
        let speed = u128::from(attempt.received_bytes) * 1_000_000 / u128::from(elapsed_us.max(1));
        self.record.bytes_per_second = u64::try_from(speed).unwrap_or(u64::MAX);
        (self.record.state, self.record.journal, self.checkpoint) = (RecordState::Finished, None, None);
        self.record.placement.locations = locations;
        self.save_then(Step::SavingCompletion, out);
    }

    fn answer_downloaded(&mut self, now: Now, out: &mut Outbox<E>) {
        let manifest = self.record.manifest.clone().expect("a finished download has its manifest");
        let attempt = self.attempt();
        let elapsed = now.time.since(attempt.started.unwrap_or(now.time));
        let answer = Answer::Downloaded { manifest, received_bytes: attempt.received_bytes, elapsed };
        out.answer(attempt.waiters.drain(..), Ok(answer));
        self.end_attempt(out);
    }

    fn handle_failure(&mut self, reason: DownloadFailure, out: &mut Outbox<E>) {
        let waiters = self.end_attempt(out);
        self.record.fail(reason.to_string());
        match reason {
            DownloadFailure::Withdrawn => self.tasks.push_front(Task::RemoveWithdrawn(waiters)),
            reason => self.save_then(Step::SavingFailure(waiters, RequestError::Failed(reason)), out),
        }
    }

    /// Ends the attempt, and returns the requests that still wait for it.
    fn end_attempt(&mut self, out: &mut Outbox<E>) -> Vec<RequestId> {
        out.push(ManagerOutput::Ended(self.root));
        self.attempt.take().map(|attempt| attempt.waiters).unwrap_or_default()
    }

    /// Cancels the transfer and ends the attempt. The files stay on disk.
    fn give_up_attempt(&mut self, out: &mut Outbox<E>) -> Vec<RequestId> {
        self.transfer().into_iter().for_each(|transfer| out.command(Command::Cancel(transfer)));
        self.end_attempt(out)
    }

    // ---- Removing ----------------------------------------------------------------------------------------------------

    fn discard(&mut self, request: RequestId, out: &mut Outbox<E>) {
        if self.attempt.is_some() {
            let waiters = self.give_up_attempt(out);
            out.answer(waiters, Err(RequestError::Discarded));
            self.tasks.push_front(Task::Discard(request));
        } else if !self.record.is_unfinished() {
            out.answer([request], Err(RequestError::NotBegun));
        } else if self.record.manifest.is_none() {
            self.forget(request, Answer::Done, out);
        } else {
            self.remove_files(FileJob::RemovePartial, Step::Discarding(request), out);
        }
    }

    fn delete(&mut self, request: RequestId, out: &mut Outbox<E>) {
        if self.attempt.is_some() {
            let waiters = self.give_up_attempt(out);
            out.answer(waiters, Err(RequestError::Deleted));
            return self.tasks.push_front(Task::Delete(request));
        }
        out.command(Command::Unseed(self.root));
        match self.record.manifest {
            None => self.forget(request, Answer::Deleted { removed: 0, spared: 0 }, out),
            Some(_) => self.remove_files(FileJob::Delete, Step::Deleting(request), out),
        }
    }

    fn retire(&mut self, request: RequestId, out: &mut Outbox<E>) {
        if self.attempt.is_some() || self.record.is_unfinished() {
            return self.discard(request, out);
        }
        out.command(Command::Unseed(self.root));
        self.forget(request, Answer::Done, out);
    }

    /// Removes the partial files of withdrawn content, which can never be completed.
    fn remove_withdrawn(&mut self, waiters: Vec<RequestId>, out: &mut Outbox<E>) {
        match self.record.manifest {
            None => self.mark_gone(waiters, out),
            Some(_) => self.remove_files(FileJob::RemovePartial, Step::RemovingWithdrawn(waiters), out),
        }
    }

    fn mark_gone(&mut self, waiters: Vec<RequestId>, out: &mut Outbox<E>) {
        let reason = DownloadFailure::Withdrawn;
        self.record.fail(reason.to_string());
        (self.record.state, self.record.journal) = (RecordState::Gone, None);
        self.save_then(Step::SavingFailure(waiters, RequestError::Failed(reason)), out);
    }

    /// Leaves a withdrawn download unfinished because its files could not be removed, so that a later sweep retries.
    fn keep_withdrawn(&mut self, waiters: Vec<RequestId>, out: &mut Outbox<E>) {
        self.save_then(Step::SavingFailure(waiters, RequestError::Failed(DownloadFailure::Withdrawn)), out);
    }

    fn remove_files(&mut self, job: FileJob, step: Step<E>, out: &mut Outbox<E>) {
        self.checkpoint = None;
        self.run_job(job, step, out);
    }

    /// Deletes the record of a download whose files have been removed.
    fn forget(&mut self, request: RequestId, answer: Answer, out: &mut Outbox<E>) {
        // Mark the download as stopped first, which is what the download list shows if the record cannot be deleted.
        (self.record.state, self.record.journal) = (RecordState::Stopped, None);
        let token = out.token(self.root);
        out.disk(DiskAction::Forget(token));
        self.step = Some((token, Step::Forgetting(request, answer)));
    }

    /// Returns the queued tasks once the record has been deleted, after which the download must be dropped.
    pub(super) fn take_tasks_if_forgotten(&mut self) -> Option<VecDeque<Task>> {
        self.is_forgotten.then(|| std::mem::take(&mut self.tasks))
    }

    // ---- Disk actions ------------------------------------------------------------------------------------------------

    fn run_job(&mut self, job: FileJob, step: Step<E>, out: &mut Outbox<E>) {
        let manifest = self.record.manifest.clone().expect("a download with files has its manifest");
        let token = out.token(self.root);
        out.disk(DiskAction::Files { token, job, manifest, record: Box::new(self.record.clone()) });
        self.step = Some((token, step));
    }

    fn save_then(&mut self, step: Step<E>, out: &mut Outbox<E>) {
        self.step = Some((self.save(out), step));
    }

    /// Stores the download's record. If a journal checkpoint is in flight, its journal is saved again, since this save
    /// would otherwise overwrite it with an older one.
    fn save(&mut self, out: &mut Outbox<E>) -> Token {
        if let Some((journal, _)) = self.checkpoint.take() {
            return self.save_with_journal(journal, out);
        }
        let token = out.token(self.root);
        out.disk(DiskAction::Save { token, record: Box::new(self.record.clone()), sync_files: false });
        token
    }

    /// Stores the record with a new journal, once the data that the journal lists is synced.
    pub(super) fn save_with_journal(&mut self, journal: DownloadJournal, out: &mut Outbox<E>) -> Token {
        let token = out.token(self.root);
        let record = Box::new(DownloadRecord { journal: Some(journal.clone()), ..self.record.clone() });
        out.disk(DiskAction::Save { token, record, sync_files: true });
        self.checkpoint = Some((journal, token));
        token
    }

    fn close_files(&mut self, out: &mut Outbox<E>) {
        self.checkpoint = None;
        if std::mem::take(&mut self.has_open_files) {
            out.disk(DiskAction::Close(self.root));
        }
    }

    // ---- State -------------------------------------------------------------------------------------------------------

    fn attempt(&mut self) -> &mut Attempt {
        self.attempt.as_mut().expect("an attempt outlives its steps and its transfer")
    }

    pub(super) fn record(&self) -> &DownloadRecord {
        &self.record
    }

    pub(super) fn transfer(&self) -> Option<DownloadId> {
        self.attempt.as_ref()?.transfer
    }

    pub(super) fn waiters(&self) -> &[RequestId] {
        self.attempt.as_ref().map_or(&[], |attempt| &attempt.waiters)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.is_listed
    }

    pub(super) fn is_running(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| !attempt.is_paused)
    }

    /// Returns whether the download is running, paused, or about to start.
    pub(super) fn is_active(&self) -> bool {
        self.attempt.is_some() || self.tasks.iter().any(|task| matches!(task, Task::Get { .. }))
    }

    /// Returns whether the download is unfinished, with nothing in progress or queued.
    pub(super) fn is_dormant(&self) -> bool {
        self.record.is_unfinished() && self.attempt.is_none() && self.step.is_none() && self.tasks.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.attempt.is_none() && self.step.is_none() && self.tasks.is_empty() && self.writes_in_flight == 0
    }

    pub(super) fn listing(&self, seeders: usize) -> Listing<'_> {
        let record = &self.record;
        let status = match record.state {
            // A download counts as finished only once its attempt has ended, which is when the finished record is
            // durable.
            RecordState::Finished if self.attempt.is_none() => Status::Finished,
            _ if record.failure.is_some() => Status::Failed,
            _ if !self.is_running() => Status::Stopped,
            _ if seeders == 0 => Status::Waiting,
            _ => Status::Running,
        };
        let done_bytes = match status {
            Status::Finished => record.total_bytes(),
            _ => record.journaled_bytes().max(self.attempt.as_ref().map_or(0, |attempt| attempt.done_bytes)),
        };
        Listing { root: self.root, record, status, done_bytes: done_bytes.saturating_sub(self.skipped.1), seeders }
    }
}

/// Returns the positions of the files that a download leaves out, with their number and total size.
fn skipped_files(record: &DownloadRecord) -> (BTreeSet<u32>, (u32, u64)) {
    let Some(manifest) = &record.manifest else { return Default::default() };
    let mut skipped = record.options.skipped_items(manifest);
    skipped.retain(|position| manifest.file(*position).is_some());
    let bytes = skipped.iter().filter_map(|position| manifest.file(*position)).map(|(bytes, _)| bytes).sum();
    let files = skipped.len() as u32;
    (skipped, (files, bytes))
}
