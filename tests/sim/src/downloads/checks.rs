//! The invariants of a download run, checked against the model disk and the requests made.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::downloads::{
    Answer, DownloadRecord, FileJob, Listing, RecordState, Request, RequestError, RequestId, Status,
};
use rockpool_peer_core::transfer::{GROUP_BYTES, ItemProgress};
use rockpool_peer_core::{DownloadFailure, Root};

use super::content::Content;
use super::disk::{Disk, Name, Place, place_of};
use crate::world::Failure;

#[derive(Default)]
pub(super) struct Checker {
    /// The unanswered requests, with the content that each is about.
    pub(super) pending: BTreeMap<RequestId, (Root, Request)>,
    /// Content that the user has asked for since the downloader last started.
    requested: BTreeSet<Root>,
    /// Downloads whose stop was acknowledged, with no `Get` pending or made since.
    stopped: BTreeSet<Root>,
    /// Files that the user put in a destination folder, which must never disappear.
    pub(super) users_files: Vec<(Place, u32)>,
    /// Downloads that have lost files since their files were last allocated, so their records may overstate their
    /// progress.
    pub(super) shrunk: BTreeSet<Root>,
    /// Downloads whose record could not be saved last time, so the stored record may be out of date.
    unsaved: BTreeSet<Root>,
}

impl Checker {
    pub(super) fn handle_crash(&mut self) {
        self.pending.clear();
        self.requested.clear();
        self.stopped.clear();
        self.unsaved.clear();
    }

    pub(super) fn handle_request(&mut self, id: RequestId, root: Root, request: Request) {
        if matches!(request, Request::Get { .. }) {
            self.requested.insert(root);
            self.stopped.remove(&root);
        }
        self.pending.insert(id, (root, request));
    }

    pub(super) fn handle_saved(&mut self, root: Root, has_succeeded: bool) {
        match has_succeeded {
            true => self.unsaved.remove(&root),
            false => self.unsaved.insert(root),
        };
    }

    fn is_pending(&self, root: Root, counts: impl Fn(&Request) -> bool) -> bool {
        self.pending.values().any(|(about, request)| *about == root && counts(request))
    }

    /// Checks that a user's request is answered only once, and that the disk bears out what the answer claims.
    pub(super) fn check_answer(
        &mut self,
        disk: &Disk,
        last_place: impl Fn(Root) -> Option<Place>,
        id: RequestId,
        answer: &Result<Answer, RequestError<String>>,
    ) -> Result<(), Failure> {
        let (root, request) = self.pending.remove(&id).ok_or_else(|| format!("{id:?} is answered a second time"))?;
        let Ok(answer) = answer else { return Ok(()) };
        match (request, answer) {
            (Request::Get { destination, .. }, Answer::Downloaded { manifest, .. }) if manifest.root() == root => {
                let stored = disk.records.get(&root).filter(|record| record.destination.folder == destination.folder);
                check_durable(disk, root, stored.ok_or("a download is reported that has no record in its folder")?)
            }
            (Request::Manifest { .. }, Answer::Manifest { manifest, .. }) if manifest.root() == root => Ok(()),
            (Request::Cancel { discard: false, .. }, Answer::Done) => {
                if !self.is_pending(root, |request| matches!(request, Request::Get { .. })) {
                    self.stopped.insert(root);
                }
                Ok(())
            }
            (Request::Cancel { discard: true, .. }, Answer::Done) | (Request::Delete(_), Answer::Deleted { .. }) => {
                match disk.records.contains_key(&root) || last_place(root).is_some_and(|place| disk.has_partial(&place))
                {
                    true => Err(format!("{root:?} is reported as removed, but its record or a partial file remains")),
                    false => Ok(()),
                }
            }
            (request, answer) => Err(format!("{request:?} is answered with {answer:?}")),
        }
    }

    /// Checks that no data is taken in for a download that the user has stopped.
    pub(super) fn check_write(&self, root: Root) -> Result<(), Failure> {
        match self.stopped.contains(&root) {
            true => Err(format!("{root:?} goes on after it was stopped")),
            false => Ok(()),
        }
    }

    /// Checks that a job on a download's files is justified, just before it runs.
    pub(super) fn check_job(
        &mut self,
        disk: &Disk,
        root: Root,
        job: FileJob,
        record: &DownloadRecord,
        writes_in_flight: usize,
    ) -> Result<(), Failure> {
        let has_lost_folder =
            record.placement.preexisting.is_some() && disk.unmounted.contains(&record.destination.folder);
        match job {
            FileJob::Audit { create_folder: true } if has_lost_folder && !self.requested.contains(&root) => {
                Err(format!("resuming {root:?} recreates its missing folder"))
            }
            FileJob::Delete if !self.is_pending(root, |request| matches!(request, Request::Delete(_))) => {
                Err(format!("complete files of {root:?} are deleted without a request to delete them"))
            }
            FileJob::Delete | FileJob::RemovePartial if writes_in_flight > 0 => {
                Err(format!("files of {root:?} are removed while a write could recreate them"))
            }
            FileJob::Delete | FileJob::RemovePartial => {
                self.shrunk.insert(root);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks that the stored record of `root` claims only what would survive a crash.
    pub(super) fn check_stored(&self, disk: &Disk, root: Root) -> Result<(), Failure> {
        let Some(record) = disk.records.get(&root) else { return Ok(()) };
        if record.state == RecordState::Finished && !self.shrunk.contains(&root) {
            return check_durable(disk, root, record);
        }
        let place = place_of(root, record);
        for (position, progress) in record.journal.iter().flat_map(|journal| &journal.items) {
            // Skip missing files: the download's file audit drops the progress recorded for them.
            let (ItemProgress::Partial(groups), Some(file)) = (progress, disk.file(&place, *position)) else {
                continue;
            };
            let mut claimed = groups.ranges().iter().flat_map(|(first, end)| *first..*end);
            if let Some(group) = claimed.find(|group| !file.synced.contains(group)) {
                return Err(format!(
                    "the journal of {root:?} lists group {group} of file {position}, which is not synced"
                ));
            }
        }
        Ok(())
    }

    /// Checks a row of the download list against the disk. `is_idle` means that no disk action for that download is in
    /// flight.
    pub(super) fn check_row(&self, disk: &Disk, row: Listing<'_>, is_idle: bool) -> Result<(), Failure> {
        let Listing { root, record, status, done_bytes, .. } = row;
        let essentials = |record: &DownloadRecord| (record.state, record.destination.clone(), record.failure.clone());
        let stored = disk.records.get(&root).map(essentials);
        if is_idle && !self.unsaved.contains(&root) && stored != Some(essentials(record)) {
            return Err(format!("{root:?} is listed as {:?}, but stored as {stored:?}", essentials(record)));
        }
        if self.shrunk.contains(&root) {
            return Ok(());
        }
        let (content, place) = (Content::of(root), place_of(root, record));
        let on_disk = content.sizes().filter_map(|(position, size_bytes)| {
            let groups = disk.file(&place, position)?.written.iter();
            Some(groups.map(|group| (size_bytes - group * GROUP_BYTES as u64).min(GROUP_BYTES as u64)).sum::<u64>())
        });
        let on_disk: u64 = on_disk.sum();
        match status {
            _ if done_bytes > on_disk => Err(format!("{root:?} is listed with {done_bytes} bytes, but has {on_disk}")),
            Status::Finished => check_durable(disk, root, record),
            _ => Ok(()),
        }
    }

    pub(super) fn check_users_files(&self, disk: &Disk) -> Result<(), Failure> {
        let lost = self.users_files.iter().find(|(place, position)| disk.file(place, *position).is_none());
        lost.map_or(Ok(()), |(place, position)| Err(format!("the user's own file {position} in {place:?} is deleted")))
    }
}

/// Checks that a record is saved as `Gone` only after its partial files were removed.
pub(super) fn check_gone(disk: &Disk, root: Root, record: &DownloadRecord) -> Result<(), Failure> {
    match record.state == RecordState::Gone && record.manifest.is_some() && disk.has_partial(&place_of(root, record)) {
        true => Err(format!("{root:?} is saved as gone, but has partial files")),
        false => Ok(()),
    }
}

/// Checks that no download is left unfinished, once all offered content is downloaded and the rest withdrawn.
pub(super) fn check_all_ended(disk: &Disk) -> Result<(), Failure> {
    let unfinished = disk.records.iter().find(|(_, record)| record.is_unfinished());
    unfinished.map_or(Ok(()), |(root, record)| Err(format!("{root:?} is withdrawn, but still {:?}", record.state)))
}

/// Checks that a record says `Finished`, and that all its files would survive a crash under their final names.
pub(super) fn check_durable(disk: &Disk, root: Root, record: &DownloadRecord) -> Result<(), Failure> {
    let place = place_of(root, record);
    let is_durable = |position| disk.file(&place, position).is_some_and(|file| file.name == Name::Durable);
    match Content::of(root).sizes().find(|(position, _)| !is_durable(*position)) {
        _ if record.state != RecordState::Finished => Err(format!("{root:?} is {:?}, not finished", record.state)),
        Some((position, _)) => Err(format!("{root:?} counts as finished, but file {position} is not durable")),
        None => Ok(()),
    }
}

/// Returns the coverage counter for an answer.
pub(super) fn label(answer: &Result<Answer, RequestError<String>>) -> &'static str {
    match answer {
        Ok(Answer::Downloaded { .. }) => "a get succeeded",
        Ok(Answer::Manifest { .. }) => "a manifest was fetched",
        Ok(Answer::Done) => "a cancel succeeded",
        Ok(Answer::Deleted { .. }) => "a delete succeeded",
        Err(RequestError::Stopped) => "a get was stopped",
        Err(RequestError::Discarded) => "a get was discarded",
        Err(RequestError::Deleted) => "a get was deleted",
        Err(RequestError::Abandoned) => "a request was abandoned",
        Err(RequestError::OwnOffer | RequestError::OtherFolder(_) | RequestError::OptionsDiffer(_)) => {
            "a get was refused"
        }
        Err(RequestError::SelectionDiffers(_)) => "a get was refused",
        Err(RequestError::NotRunning | RequestError::NotBegun | RequestError::Ambiguous) => {
            "a request named no download"
        }
        Err(RequestError::FolderMissing(_)) => "a discard found its folder missing",
        Err(RequestError::Failed(DownloadFailure::Withdrawn)) => "a request failed after a withdrawal",
        Err(RequestError::Failed(_)) => "a transfer failed on the disk",
        Err(RequestError::Driver(_)) => "a request failed on the disk or in the peer",
    }
}
