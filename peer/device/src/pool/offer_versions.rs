//! Past offers, their later versions, and the earlier downloads that a download builds on.

use std::path::PathBuf;

use rockpool_peer_core::downloads::{DownloadManager, DownloadRecord, Replace};
use rockpool_peer_core::{EntryId, FileOffer, Manifest, Peer, Root};

use super::displaced::Displaced;
use super::view;
use crate::api::{ApiError, PastOffer};

/// The most earlier downloads that one download examines only to copy from them.
const EARLIER_DOWNLOADS_MAX: usize = 16;

/// An idle download of other content with the same name and author.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EarlierDownload {
    pub root: Root,
    pub record: DownloadRecord,
    /// Whether the new download takes its place. Otherwise its files may only be copied.
    pub is_replaced: bool,
}

fn later_versions(peer: &Peer, offer: EntryId) -> impl Iterator<Item = EntryId> {
    std::iter::successors(peer.next_version(offer), |id| peer.next_version(*id))
}

/// Returns a download's offer and, if that is closed, the entries that have sent the same files again.
fn offers_of(peer: &Peer, root: Root, record: &DownloadRecord) -> Vec<EntryId> {
    let log = peer.log();
    let mut ids = record.offer.map(|id| log.ids_of_offer(id, root)).unwrap_or_default();
    if let Some(&first) = ids.first()
        && !ids.iter().any(|id| is_open(peer, *id))
    {
        ids.extend(log.later_offers_of(first, root).filter(|id| log.whisper_info(*id).is_some() == record.whispered));
    }
    ids
}

pub(super) fn is_earlier_version(peer: &Peer, root: Root, record: &DownloadRecord, of: EntryId) -> bool {
    offers_of(peer, root, record).into_iter().any(|old| later_versions(peer, old).any(|id| id == of))
}

/// Returns the open offer that has replaced a download's offer.
pub(super) fn current_version<'a>(
    peer: &'a Peer,
    root: Root,
    record: &DownloadRecord,
) -> Option<(EntryId, &'a FileOffer)> {
    offers_of(peer, root, record).into_iter().find_map(|old| {
        let id = later_versions(peer, old).last().filter(|id| is_open(peer, *id))?;
        Some((id, peer.log().offer(id).filter(|offer| offer.name == record.name)?))
    })
}

/// Returns whether a download's offer was replaced by one that cannot be read yet.
pub(super) fn has_unread_version(peer: &Peer, root: Root, record: &DownloadRecord) -> bool {
    let readable = offers_of(peer, root, record).into_iter().filter(|old| peer.log().offer(*old).is_some());
    readable
        .filter_map(|old| later_versions(peer, old).last())
        .any(|id| is_open(peer, id) && peer.log().offer(id).is_none())
}

/// Adds the newest version's id to the error for an offer that was not found because it has been replaced.
pub(super) fn explain_replacement(
    peer: &Peer,
    prefix: &str,
    error: ApiError,
    mirror_copy: impl Fn(Root) -> Option<PathBuf>,
) -> ApiError {
    let prefix = prefix.to_ascii_lowercase();
    let old = all_offers(peer).find(|(_, it)| !prefix.is_empty() && it.manifest_root.to_string().starts_with(&prefix));
    let new = old.and_then(|(id, _)| later_versions(peer, id).last()).filter(|id| is_open(peer, *id));
    match new.and_then(|id| peer.log().offer(id)).map(|offer| offer.manifest_root.to_string()) {
        Some(new) => {
            let mut text = format!("the files of {prefix:.12} changed; the new version is {new:.12}");
            let copy = old.and_then(|(_, it)| mirror_copy(it.manifest_root));
            text.extend(copy.map(|folder| format!(". The mirror still has the old files in {}", folder.display())));
            ApiError::new(error.code, text)
        }
        None => error,
    }
}

/// Returns the earlier downloads for the download of `manifest`, newest first.
///
/// Only the same author's count. Otherwise a member who knows a file's hash could get the file, by offering that hash
/// and then fetching this device's copy.
pub(super) fn earlier_downloads(
    peer: &Peer,
    manager: &DownloadManager<ApiError>,
    displaced: &Displaced,
    manifest: &Manifest,
    new: &DownloadRecord,
) -> Vec<EarlierDownload> {
    let Some(offer) = new.offer else { return Vec::new() };
    let same_author =
        |old: EntryId| old.device == offer.device || peer.directory().same_account(old.device, offer.device);
    let shares_a_name = |old: &Manifest| {
        let has = |name| manifest.items().binary_search_by(|item| item.path[0].cmp(name)).is_ok();
        old.top_level_items().any(|inside| has(&inside[0].path[0]))
    };
    let displaced = displaced
        .records()
        .filter(|&(root, old)| old.destination.folder == new.destination.folder && manager.record(root) != Some(old));
    let idle = manager.records().filter(|(root, _)| manager.is_idle(*root));
    let mut related = Vec::from_iter(idle.chain(displaced).filter(|(root, old)| {
        (*root != manifest.root() && old.name == new.name)
            && old.offer.is_some_and(same_author)
            && old.manifest.as_deref().is_none_or(shares_a_name)
    }));
    related.sort_by_key(|(_, old)| std::cmp::Reverse(old.began_ms));
    let ids = peer.log().ids_of_offer(offer, manifest.root());
    let describe = |(index, (root, old)): (usize, (Root, &DownloadRecord))| {
        let is_version = || ids.iter().any(|id| is_earlier_version(peer, root, old, *id));
        let is_replaced = old.destination.folder == new.destination.folder
            && match new.options.replace {
                Replace::SameName => true,
                Replace::Versions => is_version(),
                _ => old.is_unfinished() && is_version(),
            };
        // What is not requested would show the pool's seeders what was whispered.
        let may_copy = index < EARLIER_DOWNLOADS_MAX && (new.whispered || !old.whispered);
        (is_replaced || may_copy).then(|| EarlierDownload { root, record: old.clone(), is_replaced })
    };
    related.into_iter().enumerate().filter_map(describe).collect()
}

pub(super) fn past_offer(peer: &Peer, id: EntryId, offer: &FileOffer, now_ms: u64) -> PastOffer {
    let next = peer.next_version(id).and_then(|next| peer.log().offer(next));
    let offer = view::offer_view(peer, id, offer, now_ms);
    let replaced_by = next.map(|next| next.manifest_root.to_string());
    PastOffer { at_ms: offer.at_ms, offer, open: is_open(peer, id), replaced_by, next_message: None }
}

pub(super) fn is_shown(peer: &Peer, id: EntryId) -> bool {
    !peer.log().is_retracted(peer.directory(), id) && !view::is_blocked(peer, id) && !peer.log().awaits_expiry(id)
}

/// Returns the offers that the log still has, newest first.
pub(super) fn all_offers(peer: &Peer) -> impl Iterator<Item = (EntryId, &FileOffer)> {
    let all = peer.log().before(None).filter_map(|id| Some((id, peer.log().offer(id)?)));
    all.filter(|(id, _)| !peer.log().is_retracted(peer.directory(), *id) && !view::is_blocked(peer, *id))
}

fn is_open(peer: &Peer, offer: EntryId) -> bool {
    !peer.log().is_withdrawn(peer.directory(), offer)
}
