//! Lists the local paths of the files of this device's offers and finished downloads.

use rockpool_device::pool::Caller;
use rockpool_device::pool::transfers::parse_root;
use rockpool_peer_core::FileName;

use super::offers::{self, RestoredOffer};
use super::pool_daemon::PoolDaemon;
use super::storage::store_error;
use crate::api::{ApiError, ErrorCode, HeldFile, LINE_BYTES_MAX, Reply};
use crate::files::FileStamp;

impl PoolDaemon {
    pub(super) fn list_local_files(&self, offer: &str, caller: Caller) {
        let root = match parse_root(offer) {
            Ok(root) => root,
            Err(error) => return caller.answer(Err(error)),
        };
        let own = self.storage.own_offers.iter().find_map(|(id, own)| (own.root == root).then_some(id.counter));
        let (store, pool) = (self.storage.store.clone(), self.pool);
        self.storage.workers.in_order(move || {
            let record = match own {
                Some(own) => store.offer(pool, own).map(|found| found.map(|it| (it.manifest, it.sources))),
                None => store.download(pool, root).map(|found| found.map(|it| (it.manifest, it.sources))),
            };
            caller.answer(record.map_err(store_error).and_then(|record| {
                let here = record.and_then(|(manifest, sources)| offers::restore_offer(&manifest, &sources));
                // Device and inode numbers may change when a disk is mounted again.
                let is_same = |then: &FileStamp, now: &FileStamp| {
                    (then.size_bytes, then.mtime_ns) == (now.size_bytes, now.mtime_ns)
                };
                let here = here.filter(|here| offers::all_files_match(&here.source, is_same));
                let why = "its files are not on this device, or were moved or changed: download it";
                here.map(|here| Reply::Held(held_files_for_reply(here)))
                    .ok_or_else(|| ApiError::new(ErrorCode::NotFound, why))
            }));
        });
    }
}

/// Lists as many files as fit in one API line. Paths that are not UTF-8 are skipped, since JSON cannot hold them.
fn held_files_for_reply(RestoredOffer { manifest, source }: RestoredOffer) -> Vec<HeldFile> {
    let mut line_bytes = 0;
    let files = manifest.items().iter().zip(source.files).filter_map(|(item, file)| {
        let place = file?.path;
        let held = HeldFile { path: item.path.iter().map(FileName::shown).collect(), bytes: item.size_bytes(), place };
        line_bytes += serde_json::to_vec(&held).ok()?.len();
        Some((line_bytes <= LINE_BYTES_MAX / 2).then_some(held))
    });
    files.map_while(|fitting| fitting).collect()
}
