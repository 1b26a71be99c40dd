//! Serves an earlier download of the same content when the latest one has been moved, changed or deleted, and
//! a download whose files have come back.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_device::pool::Downloads;
use rockpool_peer_core::Root;
use rockpool_peer_core::downloads::DownloadRecord;

use super::offers;
use super::pool_daemon::PoolDaemon;
use crate::files::Source;
use crate::store::decode_locations;

/// The most absent downloads that one tick looks for, and the most in vain.
const LOOKS_PER_TICK: usize = 256;
const MISSES_PER_TICK: usize = 8;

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
        // One that is missing or changed gets another turn when it is back.
        let current = storage.sources.get(root).filter(|it| is_intact(it)).map(|it| (root, first_path(&it)));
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

    /// Call before copying from served content.
    pub(super) fn prefer_intact_copy(&mut self, root: Root) {
        if self.downloads.earlier_copies(root).next().is_some() && self.has_changed_on_disk(root) {
            self.serve_spare_copy(root);
        }
    }

    pub(super) fn has_changed_on_disk(&self, root: Root) -> bool {
        self.storage.sources.get(root).is_some_and(|it| !is_intact(&it))
    }

    /// Looks in turn for the downloads whose files were missing, as on a disk that is mounted late.
    pub(super) fn serve_returned_copies(&mut self) {
        let (mirror, mut misses) = (self.home.mirror_path(&self.pool.to_string()), Vec::new());
        for _ in 0..LOOKS_PER_TICK {
            let Some(root) = self.storage.absent_copies.pop_front() else { break };
            let offers = Vec::from_iter(self.open.peer().open_offers_of(root));
            if offers.is_empty() || offers.iter().any(|id| self.storage.own_offers.contains_key(id)) {
                continue;
            }
            let listed = self.downloads.manager().record(root).filter(|it| !self.open.is_mirrored(it));
            let listed = listed.and_then(|record| Some((record, source_of(record).filter(is_intact)?)));
            let found = listed.or_else(|| intact_spares(&self.downloads, root, &mirror).next());
            if let Some((record, source)) = found {
                let source = Arc::new(source);
                self.storage.sources.share(root, source.clone());
                self.storage.unreadable.remove(&root);
                self.open.serve_spare_copy(record);
                self.share_file_times(root, &source);
            } else {
                misses.push(root);
                if misses.len() == MISSES_PER_TICK {
                    break;
                }
            }
        }
        self.storage.absent_copies.extend(misses);
    }

    /// Takes the files' times from an earlier download, for one that has asked nobody for its manifest.
    pub(super) fn recall_file_times(&mut self, root: Root) {
        let earlier = self.downloads.earlier_copies(root).find_map(source_of);
        if let Some(source) = earlier.filter(|_| self.open.peer().file_times(root).is_empty()) {
            self.share_file_times(root, &source);
        }
    }
}
