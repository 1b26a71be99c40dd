//! Creates file offers by hashing files on background threads, and converts them to and from their records.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::bytes::Bytes;
use rockpool_device::pool::Caller;
use rockpool_peer_core::{EntryId, Item, ItemKind, Manifest, Recipient, Root};
use tokio::sync::mpsc;

use super::LoopEvent;
use super::storage::Storage;
use crate::api::{ApiError, ErrorCode, Event};
use crate::files::{
    FileStamp, Filter, HashProgress, HashedFile, Source, SourceFile, WalkError, hash_files, walk_filtered,
};
use crate::store::{RootRecord, SourceRecord, Store};

/// Interval between progress events while hashing.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of non-portable names listed in an error.
const NOT_PORTABLE_LISTED_MAX: usize = 20;

/// The number of files hashed at a time, which bounds the memory for their intermediate results.
const HASH_BATCH_FILES: usize = 4_096;

/// A request to offer files.
pub(super) struct OfferRequest {
    pub(super) paths: Vec<PathBuf>,
    pub(super) portable: bool,
    pub(super) filter: Filter,
    /// The recipient, if the offer is whispered.
    pub(super) to: Option<Recipient>,
}

/// The result of hashing files for an offer.
pub(super) struct HashedOffer {
    pub(super) caller: Caller,
    pub(super) to: Option<Recipient>,
    pub(super) result: Result<OfferContent, ApiError>,
}

/// The manifest and source files of a new offer.
pub(super) struct OfferContent {
    pub(super) manifest: Manifest,
    pub(super) source: Source,
    /// This device's offers of the same paths whose files have changed or been added to since, newest first.
    pub(super) replaces: Vec<EntryId>,
    /// Whether this device offers the same content from files that have been moved or touched since.
    pub(super) is_relocated: bool,
    /// The resolved paths that the caller named, including those that are left out.
    pub(super) named_paths: BTreeSet<PathBuf>,
    pub(super) ignore_hash: String,
    pub(super) warnings: Vec<String>,
}

/// Hashes files on background threads and reports progress to the caller.
pub(super) fn spawn_offer_hashing(
    mut request: OfferRequest,
    earlier: Vec<(EntryId, Arc<Manifest>, Arc<Source>)>,
    home: PathBuf,
    storage: &Storage,
    caller: Caller,
    loop_events: mpsc::Sender<LoopEvent>,
) {
    let (store, folder) = (storage.store.clone(), storage.sources.folder().clone());
    let progress = Arc::new(HashProgress::default());
    let (totals, totals_rx) = tokio::sync::watch::channel(None::<(u64, u64)>);
    tokio::spawn(report_progress(progress.clone(), totals_rx, caller.clone()));
    let asked = caller.clone();
    let read = move || {
        let result = build_offer_content(&mut request, &home, &store, &folder, &progress, &totals).map(|content| {
            let tops = top_paths(&content.manifest, &content.source);
            // A copy can keep a file's size and time.
            let hash = |item: &Item| if let ItemKind::File { root, .. } = item.kind { Some(root) } else { None };
            let items = content.manifest.items();
            let find = |old: &Item| items.binary_search_by(|it| it.path.cmp(&old.path));
            let differs = |old: &Item| find(old).is_ok_and(|at| hash(&items[at]) != hash(old));
            let has_grown = |old: &[Item]| old.len() < items.len() && old.iter().all(|it| find(it).is_ok());
            let outdated = earlier.iter().rev().filter(|(_, manifest, old)| {
                top_paths(manifest, old) == tops
                    && (has_grown(manifest.items()) || !old.is_unchanged() || manifest.items().iter().any(differs))
            });
            let root = content.manifest.root();
            let is_relocated = earlier.iter().any(|(_, manifest, old)| manifest.root() == root && !old.is_unchanged());
            OfferContent { replaces: outdated.map(|(id, ..)| *id).collect(), is_relocated, ..content }
        });
        let to = request.to;
        drop(totals); // Stop the progress events before the reply.
        let _ = loop_events.blocking_send(LoopEvent::Hashed(Box::new(HashedOffer { caller, to, result })));
    };
    // Use a dedicated thread, so that hashing a large folder does not block the transfer workers.
    if let Err(error) = storage.workers.apart("rockpool-hash", read) {
        asked.answer(Err(ApiError::new(ErrorCode::Internal, format!("starting a thread: {error}"))));
    }
}

async fn report_progress(
    progress: Arc<HashProgress>,
    mut totals: tokio::sync::watch::Receiver<Option<(u64, u64)>>,
    caller: Caller,
) {
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            changed = totals.changed() => if changed.is_err() { return },
        }
        if caller.is_gone() {
            progress.cancelled.store(true, Ordering::Relaxed);
            return;
        }
        let Some((total_bytes, total_files)) = *totals.borrow() else { continue };
        caller.event(Event::Hashing {
            done_bytes: progress.done_bytes.load(Ordering::Relaxed),
            total_bytes,
            done_files: progress.done_files.load(Ordering::Relaxed),
            total_files,
        });
    }
}

fn build_offer_content(
    OfferRequest { paths, portable, filter, .. }: &mut OfferRequest,
    home: &Path,
    store: &Store,
    folder: &crate::files::OutboardFolder,
    progress: &HashProgress,
    totals: &tokio::sync::watch::Sender<Option<(u64, u64)>>,
) -> Result<OfferContent, ApiError> {
    let refused = |error: WalkError| {
        let code = match error {
            WalkError::Unfit { .. } => ErrorCode::Invalid,
            WalkError::TooMany => ErrorCode::Limit,
            WalkError::Cancelled => ErrorCode::Cancelled,
        };
        ApiError::new(code, error.to_string())
    };
    let mut walked = walk_filtered(paths, home, filter, &progress.cancelled).map_err(refused)?;
    if walked.found.is_empty() {
        return Err(ApiError::new(ErrorCode::Invalid, "everything is excluded, so nothing is offered"));
    }
    let unmatched = filter.unmatched().map(|text| format!("nothing is left out for {text}, which matches no file"));
    let mut warnings: Vec<String> = unmatched.collect();
    let sizes = walked.found.iter().filter_map(|found| found.stamp);
    totals.send_replace(Some((sizes.clone().map(|stamp| stamp.size_bytes).sum(), sizes.count() as u64)));

    // In the manifest's order, so that `files` lines up with its items.
    walked.found.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let count = walked.found.len();
    let (mut items, mut files) = (Vec::<Item>::with_capacity(count), Vec::<Option<SourceFile>>::with_capacity(count));
    let mut unhashed = walked.found.into_iter().peekable();
    while unhashed.peek().is_some() {
        let batch = Vec::from_iter(unhashed.by_ref().take(HASH_BATCH_FILES));
        let marks = Vec::from_iter(batch.iter().map(|it| SourceFile::read_change_mark(&it.path)));
        for (hashed, mark) in hash_files(batch, store, folder, progress).map_err(refused)?.into_iter().zip(marks) {
            let (item, file) = into_item_and_source(hashed, mark);
            items.push(item);
            files.push(file);
        }
    }
    drop(unhashed);

    let seen = items.iter().zip(&files).filter_map(|(item, file)| {
        let (file, zero_bytes) = (file.as_ref()?, item.size_bytes() - item.stored_bytes());
        Some((file.path.as_path(), root_record(file).with_zeros(zero_bytes)))
    });
    if let Err(error) = store.put_roots(seen) {
        tracing::warn!(%error, "cannot cache the file hashes; the files will be read again next time");
    }

    let manifest = Manifest::new(items)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("this cannot be offered: {error}")))?;
    if *portable {
        check_portable(&manifest)?;
    }

    let source = Source { files };
    let more = (walked.warnings_unsaid > 0).then(|| format!("and {} more", walked.warnings_unsaid));
    warnings.extend(walked.warnings.into_iter().chain(more).map(|warning| format!("left out: {warning}")));
    if !source.is_unchanged() {
        return Err(ApiError::new(ErrorCode::Invalid, "a file changed or disappeared during hashing: try again"));
    }
    Ok(OfferContent {
        source,
        replaces: Vec::new(),
        is_relocated: false,
        named_paths: paths.iter().filter_map(|path| rockpool_os::name::canonicalize(path).ok()).collect(),
        ignore_hash: filter.ignore_hash(),
        warnings,
        manifest,
    })
}

pub(super) fn into_item_and_source(
    HashedFile { found, outboard, zero_bytes }: HashedFile,
    change_mark: i64,
) -> (Item, Option<SourceFile>) {
    let (path, mode) = (found.name, found.mode);
    let Some((stamp, outboard)) = found.stamp.zip(outboard) else {
        return (Item { path, kind: ItemKind::Folder { mode } }, None);
    };
    let kind = ItemKind::File { size_bytes: stamp.size_bytes, root: outboard.root(), zero_bytes, mode };
    (Item { path, kind }, Some(SourceFile::hashed(found.path, stamp, outboard).with_change_mark(change_mark)))
}

/// Returns the local paths of an offer's top-level items that hold files.
pub(super) fn top_paths<'a>(manifest: &Manifest, source: &'a Source) -> BTreeSet<&'a Path> {
    let files = manifest.items().iter().zip(&source.files);
    files.filter_map(|(item, file)| file.as_ref()?.path.ancestors().nth(item.path.len() - 1)).collect()
}

fn root_record(file: &SourceFile) -> RootRecord {
    RootRecord::new(&file.stamp, file.root).with_change_mark(file.change_mark)
}

pub(super) fn source_record(file: &Option<SourceFile>) -> SourceRecord {
    file.as_ref().map_or_else(SourceRecord::default, |file| SourceRecord {
        path: file.path.as_os_str().as_encoded_bytes().to_vec(),
        seen: Some(root_record(file)),
    })
}

fn check_portable(manifest: &Manifest) -> Result<(), ApiError> {
    let found = manifest.not_portable();
    if found.is_empty() {
        return Ok(());
    }
    let mut lines: Vec<String> =
        found.iter().take(NOT_PORTABLE_LISTED_MAX).map(|(path, why)| format!("{path}: {why}")).collect();
    if found.len() > lines.len() {
        lines.push(format!("and {} more", found.len() - lines.len()));
    }
    let text = format!("not every system can hold these names; nothing is offered.\n{}", lines.join("\n"));
    Err(ApiError::new(ErrorCode::Invalid, text))
}

/// An offer or finished download restored from the store.
pub(super) struct RestoredOffer {
    pub(super) manifest: Arc<Manifest>,
    pub(super) source: Source,
}

/// Restores a manifest and its source files from a stored record. Returns `None` if the record is damaged.
pub(super) fn restore_offer(manifest: &[u8], sources: &[SourceRecord]) -> Option<RestoredOffer> {
    let encoded = Bytes::copy_from_slice(manifest);
    let manifest = Manifest::decode(Root::of(&encoded), encoded).ok()?;
    Some(RestoredOffer { source: restore_source(&manifest, sources)?, manifest: Arc::new(manifest) })
}

/// Restores the source files of a manifest, without looking at them. Returns `None` if the records do not fit it.
pub(super) fn restore_source(manifest: &Manifest, sources: &[SourceRecord]) -> Option<Source> {
    if manifest.items().len() != sources.len() {
        return None;
    }
    let mut files = Vec::with_capacity(sources.len());
    for (item, source) in manifest.items().iter().zip(sources) {
        files.push(match item.kind {
            ItemKind::Folder { .. } => None,
            ItemKind::File { root, .. } => {
                let seen = source.seen.as_ref().filter(|seen| seen.root() == Some(root))?;
                Some(SourceFile::new(source.path(), seen.stamp(), root).with_change_mark(seen.change_mark))
            }
        });
    }
    Some(Source { files })
}

/// Returns whether all files exist, and `matches` accepts their recorded and their present metadata.
pub(super) fn all_files_match(source: &Source, matches: impl Fn(&FileStamp, &FileStamp) -> bool) -> bool {
    source.files.iter().flatten().all(|file| {
        file.path.symlink_metadata().is_ok_and(|now| now.is_file() && matches(&file.stamp, &FileStamp::of(&now)))
    })
}
