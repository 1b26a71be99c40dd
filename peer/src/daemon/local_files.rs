//! Lists the local paths of the files of this device's offers and finished downloads.

use rockpool_device::pool::Caller;
use rockpool_device::pool::transfers::parse_root;
use rockpool_peer_core::{FileName, Manifest};

use super::offers;
use super::pool_daemon::PoolDaemon;
use super::storage::store_error;
use crate::api::{ApiError, ErrorCode, HeldFile, LINE_BYTES_MAX, Reply};
use crate::files::Source;

impl PoolDaemon {
    pub(super) fn list_local_files(&self, offer: &str, caller: Caller) {
        let root = match parse_root(offer) {
            Ok(root) => root,
            Err(error) => return caller.answer(Err(error)),
        };
        // The stored record of an own offer may name a home that has moved since.
        let own = self.storage.own_offers.values().find(|own| own.root == root);
        let own = own.map(|own| (own.manifest.clone(), own.source.clone()));
        let (store, pool) = (self.storage.store.clone(), self.pool);
        self.storage.workers.in_order(move || {
            let download = if own.is_some() { Ok(None) } else { store.download(pool, root) };
            caller.answer(download.map_err(store_error).and_then(|record| {
                let fetched = record.and_then(|it| offers::restore_offer(&it.manifest, &it.sources));
                let here = own.or(fetched.map(|it| (it.manifest, it.source.into())));
                let here = here.filter(|(_, source)| super::spare_copies::is_intact(source));
                let why = "its files are not on this device, or were moved or changed: download it";
                here.map(|(manifest, source)| Reply::Held(held_files_for_reply(&manifest, &source)))
                    .ok_or_else(|| ApiError::new(ErrorCode::NotFound, why))
            }));
        });
    }
}

/// Lists as many files as fit in one API line. Paths that are not UTF-8 are skipped, since JSON cannot hold them.
fn held_files_for_reply(manifest: &Manifest, source: &Source) -> Vec<HeldFile> {
    let mut line_bytes = 0;
    let files = manifest.items().iter().zip(&source.files).filter_map(|(item, file)| {
        let place = file.as_ref()?.path.clone();
        let held = HeldFile { path: item.path.iter().map(FileName::shown).collect(), bytes: item.size_bytes(), place };
        line_bytes += serde_json::to_vec(&held).ok()?.len();
        Some((line_bytes <= LINE_BYTES_MAX / 2).then_some(held))
    });
    files.map_while(|fitting| fitting).collect()
}
