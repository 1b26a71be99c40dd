//! Finds the files that two downloads have in common, so that deleting one leaves the other whole.

use std::collections::BTreeSet;
use std::path::PathBuf;

use rockpool_peer_core::Root;
use rockpool_peer_core::downloads::{DownloadManager, DownloadRecord, RecordState};

use crate::api::ApiError;

/// Makes a download that is being deleted leave the files that others found in place, and count as theirs.
pub(super) fn spare_shared_files(manager: &DownloadManager<ApiError>, root: Root, deleted: &mut DownloadRecord) {
    let folder = &deleted.destination.folder;
    let neighbours = manager.records().filter(|(other, it)| {
        (*other != root && it.state != RecordState::Gone)
            && (it.destination.folder.starts_with(folder) || folder.starts_with(&it.destination.folder))
    });
    let found = neighbours.flat_map(|(_, it)| files(it).filter(|(position, _)| !it.placement.may_delete(*position)));
    let found = BTreeSet::from_iter(found.map(|(_, file)| file));
    let shared = Vec::from_iter(files(deleted).filter(|(_, file)| found.contains(file)).map(|(position, _)| position));
    if let Some(preexisting) = &mut deleted.placement.preexisting {
        preexisting.extend(shared);
        preexisting.sort_unstable();
    }
}

/// Returns the position, the intended path and the content of each file that a download wants.
fn files(record: &DownloadRecord) -> impl Iterator<Item = (u32, (PathBuf, Root))> {
    record.manifest.iter().flat_map(move |manifest| {
        let skipped = record.options.skipped_items(manifest);
        (0..).zip(manifest.items()).filter(move |(at, _)| !skipped.contains(at)).filter_map(move |(position, item)| {
            let mut path = record.destination.folder.clone();
            path.extend(&record.placement.subfolder);
            path.extend(item.path.iter().map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned()));
            Some((position, (path, manifest.file(position)?.1)))
        })
    })
}
