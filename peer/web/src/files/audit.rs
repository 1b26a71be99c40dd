//! Finds out what a download's pack holds, and copies into it what this tab has of the missing files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_peer_core::downloads::{DownloadRecord, FileState, Outcome, RecordState, Reused};
use rockpool_peer_core::transfer::{GroupSet, ItemProgress, useful_base};
use rockpool_peer_core::{Manifest, Root};
use rockpool_proto::PoolId;
use wasm_bindgen::JsValue;

use super::contents::PackContents;
use super::pack::{Pack, PackLayout, pack_name};
use crate::browser::{Blob, Browser};

/// A download as it is stored.
pub(super) struct StoredDownload {
    pub(super) manifest: Arc<Manifest>,
    pub(super) record: DownloadRecord,
    pub(super) contents: PackContents,
}

impl StoredDownload {
    /// Returns the pack, if it exists, and the progress of each file in it. Nothing else writes to a pack, so the
    /// journal is accurate for the files that lie within it.
    async fn read(&self, browser: &Browser, pool: PoolId) -> Option<(Blob, PackLayout, BTreeMap<u32, ItemProgress>)> {
        let pack = browser.file(&pack_name(pool, self.manifest.root())).await.ok()?;
        let layout = PackLayout::new(self.manifest.clone(), &self.contents);
        let progress_of = |at: u32| match self.record.state {
            RecordState::Finished => Some(ItemProgress::Finished),
            _ => self.record.journal.as_ref()?.items.get(&at).cloned(),
        };
        let held = (0..self.manifest.items().len() as u32).filter(|at| layout.lies_within(&pack, *at));
        let progress = held.filter_map(|at| Some((at, progress_of(at)?))).collect();
        Some((pack, layout, progress))
    }
}

/// Returns the outcome of an audit, and the pack's contents for the files that are wanted now. The caller must store the
/// contents together with the journal that results from the outcome.
pub(super) async fn audit(
    browser: &Browser,
    pool: PoolId,
    download: StoredDownload,
    earlier: Vec<StoredDownload>,
    copies: Vec<(u32, Blob)>,
) -> Result<(Outcome, PackContents), JsValue> {
    let found = download.read(browser, pool).await;
    let StoredDownload { manifest, record, contents } = download;
    let skipped = record.options.skipped_items(&manifest);
    let (mut contents, progress) = match found {
        Some((_, _, progress)) if !progress.is_empty() => (contents, progress),
        _ => (PackContents::for_new_pack(&skipped), BTreeMap::new()),
    };
    let state = |at: u32| match progress.get(&at) {
        Some(ItemProgress::Finished) => FileState::Complete,
        Some(ItemProgress::Partial(_)) => FileState::Partial,
        None => FileState::Missing,
    };
    let mut states = Vec::from_iter((0..manifest.items().len() as u32).map(state));
    contents.select(&manifest, &skipped, &states);

    let missing = (0..).zip(&states).filter(|(at, state)| **state == FileState::Missing && !skipped.contains(at));
    let missing = missing.map(|(at, _)| at).collect();
    let reused = reuse(browser, pool, PackLayout::new(manifest, &contents), missing, earlier, copies).await?;
    reused.groups.keys().for_each(|at| states[*at as usize] = FileState::Partial);
    Ok((Outcome::AuditedWithReuse(states, reused), contents))
}

/// Fills `missing` files from whole `copies`, then from what earlier downloads have of them, then from earlier versions.
async fn reuse(
    browser: &Browser,
    pool: PoolId,
    layout: PackLayout,
    mut missing: BTreeSet<u32>,
    earlier: Vec<StoredDownload>,
    copies: Vec<(u32, Blob)>,
) -> Result<Reused, JsValue> {
    let mut available: BTreeMap<(u64, Root), (Blob, GroupSet)> = BTreeMap::new();
    let (manifest, mut bases) = (layout.manifest.clone(), BTreeMap::new());
    for old in earlier {
        let Some((pack, old_layout, progress)) = old.read(browser, pool).await else { continue };
        for at in &missing {
            let base = useful_base(&old.manifest, &manifest, *at)
                .filter(|it| progress.get(it) == Some(&ItemProgress::Finished));
            if let Some((data, _)) = base.and_then(|it| old_layout.data_and_hash_slices(&pack, it)) {
                bases.entry(*at).or_insert(data);
            }
        }
        for (at, progress) in progress {
            let (Some(content), Some(slice)) = (old.manifest.file(at), old_layout.whole_slice(&pack, at)) else {
                continue;
            };
            match progress {
                ItemProgress::Finished => drop(available.insert(content, (slice, GroupSet::whole(content.0)))),
                ItemProgress::Partial(groups) => drop(available.entry(content).or_insert((slice, groups))),
            }
        }
    }
    let content_of = |at: u32| manifest.file(at).filter(|(size_bytes, _)| *size_bytes > 0);
    let slices = Vec::from_iter(missing.iter().filter_map(|at| Some((*at, available.get(&content_of(*at)?)?))));
    let mut reused = Reused::default();
    if slices.is_empty() && bases.is_empty() && copies.iter().all(|(at, _)| !missing.contains(at)) {
        return Ok(reused);
    }
    let pack = Pack::open(browser, &pack_name(pool, manifest.root()), layout).await?;
    for (at, copy) in copies {
        if missing.contains(&at)
            && let Some(tree) = pack.copy_and_hash(browser, at, &copy).await?
            && content_of(at) == Some((tree.size_bytes(), tree.root()))
        {
            missing.remove(&at);
            reused.groups.insert(at, GroupSet::whole(tree.size_bytes()));
        }
    }
    for (at, (slice, groups)) in slices {
        if missing.remove(&at) && pack.copy_from(browser, at, slice).await? {
            reused.groups.insert(at, groups.clone());
        }
    }
    for (at, base) in bases.into_iter().filter(|(at, _)| missing.contains(at)) {
        reused.bases.extend(pack.copy_and_hash(browser, at, &base).await?.map(|tree| (at, tree)));
    }
    pack.sync()?;
    Ok(reused)
}
