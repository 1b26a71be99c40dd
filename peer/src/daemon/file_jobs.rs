//! The download manager's file jobs on the real file system. All of them block.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use rockpool_device::pool::EarlierDownload;
use rockpool_peer_core::downloads::{DownloadRecord, FileJob, FileState, Outcome, Replace, Reused};
use rockpool_peer_core::{Manifest, Root};

use super::offers::source_record;
use super::reuse::{HeldCopy, link_within, reuse};
use crate::api::{self, ApiError, ErrorCode, RenamedView};
use crate::files::{Destination, DiskError, Download, ItemDiskState, RenameReason, Source, TrashBatch};
use crate::store::{Leftovers, decode_locations, encode_locations};

/// A job's outcome, with the resources that the event loop takes over.
pub(super) enum JobOutput {
    Plain(Outcome),
    /// The download's opened files, and the state of each manifest item on disk.
    Audited(Arc<Download>, Vec<FileState>, Reused),
    Completed {
        /// The files to seed; `None` if one of them has already changed.
        source: Option<Source>,
        locations: Bytes,
        paths: Vec<PathBuf>,
        renamed: Vec<RenamedView>,
        /// The earlier downloads whose place this one has taken.
        replaced: Vec<Root>,
    },
}

/// What this device already has, which a download may copy or replace.
pub(super) struct AtHand {
    pub(super) earlier: Vec<EarlierDownload>,
    pub(super) copies: Vec<HeldCopy>,
    pub(super) leftovers: Option<Leftovers>,
    /// The mirror's folder, if the download is the mirror's.
    pub(super) mirror: Option<PathBuf>,
}

/// Runs a job. `files` are the download's open files, if it has any.
pub(super) fn run(
    job: FileJob,
    manifest: Arc<Manifest>,
    record: &DownloadRecord,
    files: Option<Arc<Download>>,
    at_hand @ AtHand { earlier, copies, leftovers, mirror }: &AtHand,
    trash: &mut TrashBatch,
) -> Result<JobOutput, DiskError> {
    let to = &record.destination;
    let outcome = match (job, files) {
        (FileJob::Place, _) => Outcome::Placed(match replaced(earlier).next() {
            Some((old, _)) if old.placement.subfolder.is_some() || may_share_folder(&manifest, record, old) => {
                old.placement.subfolder.clone()
            }
            _ => Destination::make(&to.folder, &manifest, &record.name, to.hidden, to.executable)?.folder,
        }),
        (FileJob::Allocate, Some(files)) => {
            files.prepare()?;
            for (old, old_manifest) in replaced(earlier) {
                let created =
                    old.placement.created_folders.iter().filter_map(|at| old_manifest.items().get(*at as usize));
                let kept =
                    created.filter_map(|item| manifest.items().binary_search_by(|it| it.path.cmp(&item.path)).ok());
                let folders = kept.filter(|position| !manifest.items()[*position].is_file());
                files.remember_made(folders.map(|position| position as u32));
            }
            Outcome::Allocated(files.made())
        }
        (FileJob::Complete, Some(files)) => {
            if let Some(mirror) = mirror {
                files.replace_damaged_files()?;
                // Equal files may have arrived side by side.
                link_within(mirror, &files, copies, |_| true);
            }
            return complete(&files, record, earlier, leftovers.as_ref(), trash);
        }
        (FileJob::Allocate | FileJob::Complete, None) => unreachable!("the manager audits files before it uses them"),
        (FileJob::RemovePartial, Some(files)) => {
            files.discard();
            Outcome::Done
        }
        (FileJob::Audit { create_folder: false } | FileJob::RemovePartial, _) if !to.folder.is_dir() => {
            Outcome::FolderMissing
        }
        (FileJob::Audit { .. }, _) => return audit(open(manifest, record)?, record, at_hand, trash),
        (FileJob::RemovePartial, None) => {
            open(manifest, record)?.discard();
            Outcome::Done
        }
        (FileJob::Delete, files) => {
            // Discard partial data through the download's open handles, which find it even if the folder was moved.
            files.inspect(|files| files.discard());
            delete(manifest, record)?
        }
    };
    Ok(JobOutput::Plain(outcome))
}

/// Returns the resolved paths at or below which a download may write or replace files.
pub(super) fn written_paths(manifest: &Manifest, record: &DownloadRecord, earlier: &[EarlierDownload]) -> Vec<PathBuf> {
    let folder = record.destination.folder.join(record.placement.subfolder.clone().unwrap_or_default());
    let resolved = rockpool_os::name::canonicalize(&folder).unwrap_or_else(|_| folder.clone());
    let new =
        manifest.top_level_items().map(|inside| resolved.join(&*String::from_utf8_lossy(inside[0].path[0].as_bytes())));
    let old = replaced(earlier)
        .flat_map(|(old, _)| decode_locations(&old.placement))
        .filter(|it| it.seen.is_some())
        .map(|it| it.path());
    new.chain(old.map(|path| resolved.join(path.strip_prefix(&folder).unwrap_or(&path)))).collect()
}

pub(super) fn disk_error(error: DiskError) -> ApiError {
    let code = match &error {
        DiskError::InTheWay { .. } => ErrorCode::Invalid,
        _ => ErrorCode::Disk,
    };
    ApiError::new(code, error.to_string())
}

/// Opens a download's files, creating its folder if needed.
fn open(
    manifest: Arc<Manifest>,
    DownloadRecord { destination, placement, options, .. }: &DownloadRecord,
) -> Result<Download, DiskError> {
    let (folder, hidden, executable) = (placement.subfolder.clone(), destination.hidden, destination.executable);
    let skipped = options.skipped_items(&manifest);
    let files =
        Download::open(&destination.folder, manifest, Destination { folder, hidden, executable })?.skipping(skipped);
    files.remember_made(placement.created_folders.iter().copied());
    Ok(files)
}

/// Checks every item against the disk, hashing each file that could be complete.
fn audit(
    files: Download,
    record: &DownloadRecord,
    AtHand { earlier, copies, mirror, .. }: &AtHand,
    trash: &mut TrashBatch,
) -> Result<JobOutput, DiskError> {
    let opened = replaced(earlier).map(|(old, manifest)| Ok((open(manifest.clone(), old)?, was_created_by(old))));
    files.make_room_among(opened, trash)?;
    let states = (0..).zip(files.manifest().items()).map(|(position, _)| {
        Ok(match files.audit(position)? {
            ItemDiskState::Finished => FileState::Complete,
            ItemDiskState::Kept => FileState::Partial,
            ItemDiskState::Lost => FileState::Missing,
        })
    });
    let mut states = states.collect::<Result<Vec<_>, DiskError>>()?;
    if let Some(mirror) = mirror {
        let linked = link_within(mirror, &files, copies, |at| states[at as usize] == FileState::Missing);
        linked.into_iter().for_each(|at| states[at as usize] = FileState::Complete);
    }
    let opened = replaced(earlier).map(|(old, manifest)| Ok((old, open(manifest.clone(), old)?)));
    let mut reused = reuse(&files, &states, opened, earlier, copies)?;
    for (at, location) in (0..).zip(decode_locations(&record.placement)) {
        if mirror.is_none() && !reused.inherited.contains(&at) && !files.prefer_stored(at, &location.path())? {
            reused.users_own.insert(at);
        }
    }
    reused.groups.keys().for_each(|position| states[*position as usize] = FileState::Partial);
    Ok(JobOutput::Audited(Arc::new(files), states, reused))
}

/// Returns a test for whether a download has stored an item under this name. The user may have made a copy beside it.
fn was_created_by(record: &DownloadRecord) -> impl Fn(u32, &OsStr) -> bool {
    let locations = decode_locations(&record.placement);
    move |position, name| {
        let path = locations.get(position as usize).map(|it| it.path()).unwrap_or_default();
        record.placement.may_delete(position) && path.file_name().is_none_or(|stored| stored == name)
    }
}

/// Returns the replaced downloads whose folders exist.
fn replaced(earlier: &[EarlierDownload]) -> impl Iterator<Item = (&DownloadRecord, &Arc<Manifest>)> {
    let records = earlier.iter().filter(|old| old.is_replaced).map(|old| &old.record);
    let existing =
        records.filter(|old| old.destination.folder.join(old.placement.subfolder.clone().unwrap_or_default()).is_dir());
    existing.filter_map(|old| Some((old, old.manifest.as_ref()?)))
}

/// Returns whether a download may go where `old` is, which has no subfolder of its own. Hidden files may be added only
/// to a folder that `old` created, not to one of the user's.
fn may_share_folder(manifest: &Manifest, record: &DownloadRecord, old: &DownloadRecord) -> bool {
    manifest.top_level_items().count() == 1 && (record.destination.hidden || old.placement.created_folders.contains(&0))
}

fn complete(
    files: &Download,
    record: &DownloadRecord,
    earlier: &[EarlierDownload],
    leftovers: Option<&Leftovers>,
    trash: &mut TrashBatch,
) -> Result<JobOutput, DiskError> {
    let prunes = record.options.replace == Replace::SameName;
    // The new files must be durable before any old one is removed.
    files.sync_folders()?;
    for (old, manifest) in replaced(earlier) {
        files.replace_files_of(&open(manifest.clone(), old)?, was_created_by(old), prunes, trash)?;
    }
    if let Some(leftovers) = leftovers.filter(|_| replaced(earlier).any(|(old, _)| !old.is_unfinished())) {
        update_leftovers(files, leftovers, if prunes { &[] } else { earlier }, trash)?;
    }
    files.remove_skipped_partial_files();
    files.sync_folders()?;
    files.set_folder_modes()?;
    let source = files.sources().map(|files| Source { files });
    let locations = encode_locations(source.iter().flat_map(|source| &source.files).map(source_record));
    let renamed = files.renamed().into_iter().map(renamed_view).collect();
    // A finished download stays if only some of its files were updated, so that a later one can replace the others.
    let is_whole = !(0..).zip(files.manifest().items()).any(|(position, _)| files.is_skipped(position));
    let replaced = earlier.iter().filter(|old| old.is_replaced && (is_whole || old.record.is_unfinished()));
    let replaced = replaced.filter(|old| has_inherited(files, record, &old.record)).map(|old| old.root).collect();
    Ok(JobOutput::Completed { source, locations, paths: files.top_paths(), renamed, replaced })
}

/// Replaces the leftovers whose names are back, and records those that the `earlier` downloads leave.
fn update_leftovers(
    files: &Download,
    leftovers: &Leftovers,
    earlier: &[EarlierDownload],
    trash: &mut TrashBatch,
) -> Result<(), DiskError> {
    let gone = files.replace_leftovers(
        |path| leftovers.get(path).and_then(|it| Some((it.stamp().size_bytes, it.root()?))),
        trash,
    )?;
    let mut changes = Vec::from_iter(gone.into_iter().map(|path| (path, None)));
    for (old, manifest) in replaced(earlier) {
        for ((at, item), location) in (0..).zip(manifest.items()).zip(decode_locations(&old.placement)) {
            let is_dropped = files.manifest().items().binary_search_by(|it| it.path.cmp(&item.path)).is_err();
            if is_dropped && item.is_file() && old.placement.may_delete(at) {
                changes.push((location.path(), location.seen));
            }
        }
    }
    if let Err(error) = leftovers.put(&changes) {
        tracing::warn!(%error, "cannot store which files a new version lacks");
    }
    Ok(())
}

/// Returns whether a download counts the unchanged files that `old` created as its own. It does not if its audit came before
/// the withdrawal that makes it a version. Only `old` then knows that they are not the user's.
fn has_inherited(files: &Download, record: &DownloadRecord, old: &DownloadRecord) -> bool {
    let (manifest, Some(old_manifest)) = (files.manifest(), &old.manifest) else { return true };
    let locations = std::cell::LazyCell::new(|| decode_locations(&old.placement));
    record.placement.preexisting.iter().flatten().filter(|at| !files.is_skipped(**at)).all(|&at| {
        let path = manifest.items().get(at as usize).map(|it| &it.path);
        let found = old_manifest.items().binary_search_by(|it| Some(&it.path).cmp(&path)).map(|it| it as u32);
        let is_moved = |it| {
            locations
                .get(it as usize)
                .is_some_and(|stored| files.is_found_beside(at, &stored.path()) && !stored.path().exists())
        };
        !found
            .is_ok_and(|it| old_manifest.file(it) == manifest.file(at) && old.placement.may_delete(it) && !is_moved(it))
    })
}

fn renamed_view((path, offered, why): (PathBuf, String, RenameReason)) -> RenamedView {
    let why = match why {
        RenameReason::Taken => api::RenameReason::Taken,
        RenameReason::NotHeld => api::RenameReason::NotHeld,
        RenameReason::Meets => api::RenameReason::Meets,
        RenameReason::Hidden => api::RenameReason::Hidden,
    };
    RenamedView { path, offered, why }
}

/// Deletes the files that a download created, unless they were moved or modified since.
fn delete(manifest: Arc<Manifest>, record: &DownloadRecord) -> Result<Outcome, DiskError> {
    // Skip a missing folder, since opening the download would recreate it.
    let files = record.destination.folder.is_dir().then(|| open(manifest.clone(), record)).transpose()?;
    files.iter().for_each(Download::unlock_folders);
    let (sources, mut removed, mut spared) = (decode_locations(&record.placement), 0, 0);
    for (position, _) in (0u32..).zip(manifest.items()).filter(|(_, item)| item.is_file()) {
        let may_delete = record.placement.may_delete(position);
        let location = sources.get(position as usize).and_then(|it| Some((it.path(), it.seen.as_ref()?.stamp())));
        let location = location.as_ref().map(|(path, stamp)| (path.as_path(), *stamp));
        match &files {
            Some(files) if may_delete && files.delete_file(position, location)? => removed += 1,
            Some(files) if files.is_skipped(position) => {}
            _ => spared += usize::from(!may_delete || location.is_some()),
        }
    }
    files.inspect(Download::delete_rest);
    Ok(Outcome::Deleted { removed, spared })
}
