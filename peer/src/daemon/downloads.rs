//! Downloads: what is on disk, what is remembered, and who waits.
//!
//! A download is remembered from the moment it is asked for, so that asking again after a crash resumes it. What the
//! journal of an earlier run claims is compared with the disk first ([`audit`]): a `.part` file that is gone loses its
//! claims, and a file that was given its name just before the crash counts as finished. The same comparison makes a fresh
//! download skip what lies in the folder already.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rockpool_device::pool::Caller;
use rockpool_device::pool::transfers::Gauge;
use rockpool_peer_core::transfer::ItemProgress;
use rockpool_peer_core::{DownloadId, DownloadJournal, EntryId, ItemKind, Manifest, Root};

use crate::api::{Allowed, ApiError, ErrorCode};
use crate::files::{Audit, DiskError, Download, SourceFile};
use crate::store::{DownloadRecord, DownloadState, RootRecord, SourceRecord};

/// All downloads of an open pool, by how far they are.
#[derive(Default)]
pub(super) struct Downloads {
    /// Offers that are being looked into.
    pub(super) looking: HashMap<DownloadId, Looking>,
    /// Those whose place on disk is being looked at before they begin, and whether they were cancelled meanwhile.
    pub(super) auditing: HashMap<Root, bool>,
    pub(super) active: HashMap<DownloadId, ActiveDownload>,
}

impl Downloads {
    /// Tells everybody who waits that nothing more will come.
    pub(super) fn close(self, why: &ApiError) {
        let looking = self.looking.values().flat_map(|looking| &looking.waiters);
        for waiter in self.active.values().flat_map(|download| &download.waiters).chain(looking) {
            waiter.answer(Err(why.clone()));
        }
    }
}

/// An offer whose manifest is on its way.
pub(super) struct Looking {
    pub(super) root: Root,
    pub(super) offer: EntryId,
    pub(super) waiters: Vec<Caller>,
}

/// A download under way.
pub(super) struct ActiveDownload {
    pub(super) offer: EntryId,
    pub(super) root: Root,
    pub(super) to: PathBuf,
    /// What it may bring.
    pub(super) allow: Allowed,
    /// What its author calls the offer.
    pub(super) name: String,
    /// `None` until the manifest has come and the folder is open.
    pub(super) disk: Option<Arc<Download>>,
    /// Who wants to hear of progress and end.
    pub(super) waiters: Vec<Caller>,
    pub(super) started: Instant,
    pub(super) received_bytes: u64,
    pub(super) paused: bool,
    pub(super) gauge: Gauge,
}

/// What was found out about an earlier run's download.
pub(super) struct Audited {
    pub(super) offer: EntryId,
    pub(super) root: Root,
    pub(super) name: String,
    pub(super) to: PathBuf,
    pub(super) allow: Allowed,
    pub(super) caller: Caller,
    pub(super) found: Result<Option<(Arc<Download>, DownloadJournal)>, ApiError>,
}

/// A download's folder, ready to be written.
pub(super) struct Opened {
    pub(super) disk: Arc<Download>,
    /// Set when part of the offer lies in the folder already: what need not come.
    pub(super) there: Option<DownloadJournal>,
}

/// A download that is complete.
pub(super) struct Completion {
    pub(super) result: Result<Vec<PathBuf>, ApiError>,
    /// What can be served now.
    pub(super) source: Option<crate::files::Source>,
}

/// A refusal of the disk as callers hear it.
pub(super) fn disk_error(error: DiskError) -> ApiError {
    let code = match &error {
        DiskError::InTheWay { .. } => ErrorCode::Invalid,
        _ => ErrorCode::Disk,
    };
    ApiError::new(code, error.to_string())
}

/// Compares what is remembered of a download with the disk. Blocks, and reads what is finished.
pub(super) fn audit(record: &DownloadRecord) -> Result<Option<(Arc<Download>, DownloadJournal)>, ApiError> {
    let encoded = Bytes::copy_from_slice(&record.manifest);
    let Ok(manifest) = Manifest::decode(Root::of(&encoded), encoded) else { return Ok(None) };
    let known = DownloadJournal::decode(Bytes::copy_from_slice(&record.journal)).ok();
    let known = known.filter(|journal| journal.manifest_root == manifest.root());
    let disk = Arc::new(Download::open(&record.to_path(), Arc::new(manifest), record.landing()).map_err(disk_error)?);
    disk.remember_made(record.folders_made.iter().copied());
    let journal = compare(&disk, known.as_ref())?;
    Ok(Some((disk, journal)))
}

/// What lies in the folder already, whoever put it there. Blocks, and reads every file that could be one of the download.
pub(super) fn compare(disk: &Download, known: Option<&DownloadJournal>) -> Result<DownloadJournal, ApiError> {
    let mut journal = DownloadJournal::new(disk.manifest().root());
    for (position, item) in (0u32..).zip(disk.manifest().items()) {
        if matches!(item.kind, ItemKind::Folder { .. }) {
            continue;
        }
        let claimed = known.and_then(|known| known.items.get(&position));
        let progress = match disk.audit(position).map_err(disk_error)? {
            Audit::Finished => Some(ItemProgress::Finished),
            Audit::Kept => claimed.filter(|claimed| matches!(claimed, ItemProgress::Partial(_))).cloned(),
            Audit::Lost => None,
        };
        if let Some(progress) = progress {
            journal.items.insert(position, progress);
        }
    }
    Ok(journal)
}

/// Removes what has come of files that are not complete. `false` where its folder can't be looked at: a disk that is not
/// here today.
pub(super) fn discard(record: &DownloadRecord) -> bool {
    let encoded = Bytes::copy_from_slice(&record.manifest);
    let Ok(manifest) = Manifest::decode(Root::of(&encoded), encoded) else { return true };
    if !record.to_path().is_dir() {
        return false;
    }
    let opened = Download::open(&record.to_path(), Arc::new(manifest), record.landing());
    opened.map(|disk| disk.discard()).is_ok()
}

/// What a remembered download may bring.
pub(super) fn allowed(record: &DownloadRecord) -> Allowed {
    Allowed { hidden: record.hidden, executable: record.executable }
}

/// Refuses to let in what a download was begun without: part of it is stored otherwise by now.
pub(super) fn begun_without(root: Root) -> ApiError {
    let id = &root.to_string()[..12];
    let text = format!(
        "it was begun without --hidden or --executable, and goes on like that. Get it without them; or throw away what has \
         come, and begin anew: rockpool cancel {id} --discard"
    );
    ApiError::new(ErrorCode::Invalid, text)
}

/// The record of a download that begins.
pub(super) fn record(offer: EntryId, to: &std::path::Path, allow: Allowed) -> DownloadRecord {
    DownloadRecord {
        offer_device: offer.device.as_bytes().to_vec(),
        offer_counter: offer.counter,
        to: to.as_os_str().as_encoded_bytes().to_vec(),
        hidden: allow.hidden,
        executable: allow.executable,
        ..Default::default()
    }
}

/// Turns a record into that of a finished download, with where its files lie, so that they can be served.
pub(super) fn finish(record: &mut DownloadRecord, files: &[Option<SourceFile>]) {
    record.state = DownloadState::Finished as i32;
    record.journal.clear();
    record.sources = files
        .iter()
        .map(|file| match file {
            None => SourceRecord::default(),
            Some(file) => SourceRecord {
                path: file.path.as_os_str().as_encoded_bytes().to_vec(),
                seen: Some(RootRecord::new(&file.stamp, file.root)),
            },
        })
        .collect();
}
