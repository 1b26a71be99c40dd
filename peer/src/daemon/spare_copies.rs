//! Serves an earlier download of the same content when the latest one has been moved, changed or deleted.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_device::pool::Downloads;
use rockpool_peer_core::Root;
use rockpool_peer_core::downloads::DownloadRecord;

use super::offers;
use super::pool_daemon::PoolDaemon;
use crate::files::Source;
use crate::store::decode_locations;

pub(super) fn source_of(record: &DownloadRecord) -> Option<Source> {
    offers::restore_source(record.whole_copy()?, &decode_locations(&record.placement))
}

/// Device and inode numbers do not count, since they may change when a disk is mounted again.
pub(super) fn is_intact(source: &Source) -> bool {
    offers::all_files_match(source, |then, now| (then.size_bytes, then.mtime_ns) == (now.size_bytes, now.mtime_ns))
}

pub(super) fn intact_spares<'a>(
    downloads: &'a Downloads,
    root: Root,
    mirror: &Path,
) -> impl Iterator<Item = (&'a DownloadRecord, Source)> {
    downloads.spare_copies(root, mirror).filter_map(|record| Some((record, source_of(record).filter(is_intact)?)))
}

fn first_path(source: &Source) -> PathBuf {
    source.files.iter().flatten().next().map(|file| file.path.clone()).unwrap_or_default()
}

impl PoolDaemon {
    /// Gives up the copy that is served, if there is another. Returns whether there was.
    pub(super) fn serve_spare_copy(&mut self, root: Root) -> bool {
        let (mirror, storage) = (self.home.mirror_path(&self.pool.to_string()), &mut self.storage);
        let current = storage.sources.get(root).map(|it| (root, first_path(&it)));
        let is_untried = |key| current.as_ref() != Some(&key) && !storage.failed_copies.contains(&key);
        let spare = intact_spares(&self.downloads, root, &mirror).find(|(_, it)| is_untried((root, first_path(it))));
        let Some((record, source)) = spare else { return false };
        if storage.own_offers.values().any(|own| own.root == root) || !self.open.serve_spare_copy(record) {
            return false;
        }
        storage.failed_copies.extend(current);
        storage.sources.share(root, Arc::new(source));
        self.recall_file_times(root);
        true
    }

    /// Takes the files' times from an earlier download, for one that has asked nobody for its manifest.
    pub(super) fn recall_file_times(&mut self, root: Root) {
        let earlier = self.downloads.earlier_copies(root).find_map(source_of);
        if let Some(source) = earlier.filter(|_| self.open.peer().file_times(root).is_empty()) {
            self.share_file_times(root, &source);
        }
    }
}
