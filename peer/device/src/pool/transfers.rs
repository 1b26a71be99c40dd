//! User-facing views of offers and download progress, independent of where files are stored.

use n0_future::time::Instant;
use rockpool_peer_core::{
    Command, DownloadFailure, EntryId, FileName, Item, Manifest, Peer, Recipient, Root, WhisperContent,
};

use super::view;
use crate::api::{ApiError, ContentsView, ErrorCode, ListView, OfferView, PartialDownloadView, ProgressView, Reply};

#[doc(hidden)]
pub use crate::aliases::pool_transfers::*;

/// The maximum number of file names in each list of a reply that summarizes an offer's contents.
const LISTED_NAMES_MAX: usize = 10;

/// A download status update from the state machine.
#[derive(Debug)]
pub enum DownloadUpdate {
    /// More data arrived.
    Progress(ProgressCounts),
    /// The download is stalled, for the given reason.
    Waiting(String),
    /// The download failed.
    Failed(DownloadFailure),
}

/// The progress counters of a download.
#[derive(Clone, Copy, Debug)]
pub struct ProgressCounts {
    pub(super) done_bytes: u64,
    pub(super) total_bytes: u64,
    pub(super) done_files: u32,
    pub(super) seeders: u32,
}

impl ProgressCounts {
    /// Subtracts the files that a download leaves out, which its transfer counts as done.
    pub(super) fn without(self, files: u32, bytes: u64) -> ProgressCounts {
        ProgressCounts {
            done_bytes: self.done_bytes.saturating_sub(bytes),
            total_bytes: self.total_bytes.saturating_sub(bytes),
            done_files: self.done_files.saturating_sub(files),
            seeders: self.seeders,
        }
    }
}

/// Turns one download's updates into [`ProgressView`]s for a progress bar.
#[derive(Debug, Default)]
pub struct ProgressTracker {
    speed: RateEstimator,
    shown: Option<ProgressView>,
}

impl ProgressTracker {
    /// Returns the last progress reported.
    pub fn shown(&self) -> Option<&ProgressView> {
        self.shown.as_ref()
    }

    /// Records progress of the download of `root`.
    pub fn progressed(&mut self, root: Root, total_files: u32, counts: ProgressCounts) -> ProgressView {
        let ProgressCounts { done_bytes, total_bytes, done_files, seeders } = counts;
        // Pending disk writes still report progress after all seeders have left, so preserve the stall reason.
        let waiting =
            self.shown.take().and_then(|shown| shown.waiting).filter(|_| seeders == 0 && done_bytes < total_bytes);
        let progress = ProgressView {
            offer: root.to_string(),
            done_bytes,
            total_bytes,
            done_files: done_files.into(),
            total_files: total_files.into(),
            bytes_per_second: self.speed.update(Instant::now(), done_bytes),
            seeders: seeders as usize,
            waiting,
        };
        self.shown.insert(progress).clone()
    }

    /// Records that the download is stalled.
    pub fn waits(&mut self, root: Root, why: &str) -> ProgressView {
        let waiting = ProgressView::waiting(root.to_string(), why);
        let progress = match self.shown.take() {
            None => waiting,
            Some(shown) => ProgressView { waiting: waiting.waiting, seeders: 0, bytes_per_second: 0.0, ..shown },
        };
        self.shown.insert(progress).clone()
    }
}

/// An exponential moving average of the transfer rate.
#[derive(Debug, Default)]
struct RateEstimator {
    last: Option<(Instant, u64)>,
    bytes_per_second: f64,
}

impl RateEstimator {
    /// Adds a sample of the byte count, and returns the rate in bytes per second.
    fn update(&mut self, now: Instant, done_bytes: u64) -> f64 {
        match self.last {
            None => self.last = Some((now, done_bytes)),
            Some((then, before)) => {
                let seconds = now.duration_since(then).as_secs_f64();
                if seconds > 0.05 {
                    let lately = done_bytes.saturating_sub(before) as f64 / seconds;
                    // Average over about the last second.
                    let weight = if self.bytes_per_second == 0.0 { 1.0 } else { seconds.min(1.0) };
                    self.bytes_per_second += weight * (lately - self.bytes_per_second);
                    self.last = Some((now, done_bytes));
                }
            }
        }
        self.bytes_per_second
    }
}

/// Converts a download failure to an API error.
pub fn failure_error(reason: &DownloadFailure) -> ApiError {
    let code = match reason {
        DownloadFailure::Cancelled => ErrorCode::Cancelled,
        DownloadFailure::Withdrawn | DownloadFailure::Superseded => ErrorCode::NotFound,
        DownloadFailure::BadManifest(_) => ErrorCode::Damaged,
        DownloadFailure::Disk(_) => ErrorCode::Disk,
    };
    ApiError::new(code, reason.to_string())
}

/// Returns the error for callers waiting on a download that the user paused.
pub fn paused_error() -> ApiError {
    ApiError::new(ErrorCode::Cancelled, "stopped; what has arrived is kept, and getting it again resumes")
}

/// Parses the full id of an offer or download.
pub fn parse_root(text: &str) -> Result<Root, ApiError> {
    let root = hex::decode(text).ok().and_then(|bytes| Root::try_from(bytes.as_slice()).ok());
    root.ok_or_else(|| ApiError::new(ErrorCode::Invalid, format!("{text:?} is not the whole id of a download")))
}

/// Builds the command that offers files to the pool, or to one recipient as a whisper.
pub fn offer_command(manifest: Manifest, to: Option<Recipient>) -> Command {
    let name = offer_display_name(&manifest);
    match to {
        Some(to) => Command::Whisper { to, what: WhisperContent::Files { manifest, name } },
        None => Command::Offer { manifest, name },
    }
}

/// Returns this device's existing pool-wide offer of `root`, if any, to avoid a duplicate. Whispered offers are always
/// repeated, since the recipient may have new devices. So are those that a newer member may not read.
pub fn offered_already(peer: &Peer, root: Root, to: Option<Recipient>) -> Option<EntryId> {
    let members = peer.directory().members().filter(|member| peer.directory().belongs(member.account));
    let all_read_from_ms = members.map(|member| member.reads_from_ms).max().unwrap_or(0);
    let is_for_all = |id| {
        peer.log().whisper_info(id).is_none()
            && peer.log().entry(id).is_some_and(|it| it.header.wall_ms >= all_read_from_ms)
    };
    view::own_offers_of(peer, root).into_iter().find(|id| to.is_none() && peer.serves_offer(*id) && is_for_all(*id))
}

/// Returns the old and new ids of the own offers that were written again after a rollback. `roots` has the offers whose
/// files the driver knows.
#[doc(hidden)]
pub fn moved_offers(
    peer: &Peer,
    roots: impl Iterator<Item = (EntryId, Root)>,
    root_at: impl Fn(EntryId) -> Option<Root>,
) -> Vec<(EntryId, EntryId)> {
    let (log, mut moves) = (peer.log(), Vec::<(EntryId, EntryId)>::new());
    for (old, root) in roots.filter(|(id, _)| !log.is_displaced(*id)) {
        let is_free = |new: &EntryId| root_at(*new) != Some(root) && moves.iter().all(|it| it.1 != *new);
        // The adopted branch may offer the same content, even under the same id.
        let replacement =
            log.replacements(old).filter(is_free).find(|new| peer.open_offers_of(root).any(|it| it == *new));
        let has_id = log.offer(old).is_some_and(|offer| offer.manifest_root == root);
        let equal = || view::own_offers_of(peer, root).into_iter().find(is_free);
        let new = if has_id { replacement } else { replacement.or_else(equal) };
        moves.extend(new.map(|new| (old, new)));
    }
    moves
}

/// Returns the view of the offer in a log entry.
pub fn offer_at(peer: &Peer, id: EntryId, now_ms: u64) -> Result<OfferView, ApiError> {
    let offer =
        peer.log().offer(id).ok_or_else(|| ApiError::new(ErrorCode::NotFound, "it is not on offer any more"))?;
    Ok(view::offer_view(peer, id, offer, now_ms))
}

/// Builds the reply that summarizes an offer's contents.
pub fn contents(offer: OfferView, manifest: &Manifest, begun: Option<PartialDownloadView>) -> Reply {
    Reply::Contents(ContentsView {
        offer,
        top: summarize_names(manifest.top_level_items().map(top_level_name)),
        hidden: summarize_names(
            manifest.top_level_items().filter(|inside| inside[0].path[0].is_hidden()).map(top_level_name),
        ),
        executable: summarize_names(
            manifest.items().iter().filter(|item| item.is_executable()).map(Item::display_path),
        ),
        begun,
    })
}

fn summarize_names(names: impl Iterator<Item = String>) -> ListView {
    let (mut count, mut first) = (0, Vec::new());
    for name in names {
        count += 1;
        if first.len() < LISTED_NAMES_MAX {
            first.push(name);
        }
    }
    ListView { count, first }
}

/// Returns the name of a top-level item, with a trailing slash for a folder.
fn top_level_name(inside: &[Item]) -> String {
    let name = inside[0].path[0].shown();
    let is_file = inside[0].path.len() == 1 && inside[0].is_file();
    if is_file { name } else { format!("{name}/") }
}

/// Returns an offer's display name.
pub(super) fn offer_display_name(manifest: &Manifest) -> String {
    let mut tops: Vec<&FileName> = manifest.items().iter().filter_map(|item| item.path.first()).collect();
    tops.dedup();
    match tops.as_slice() {
        [only] => only.to_str().map_or_else(|| only.shown(), str::to_owned),
        several => format!("{} items", several.len()),
    }
}

/// Returns whether an offer's display name is that of its one file or folder, and no mere count.
pub(super) fn is_file_name(display_name: &str) -> bool {
    display_name.strip_suffix(" items").is_none_or(|count| count.parse::<usize>().is_err())
}
