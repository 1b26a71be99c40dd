//! What people are told of offers and downloads, wherever their files lie.

use n0_future::time::Instant;
use rockpool_peer_core::{
    Command, DownloadFailure, EntryId, FileName, Item, Manifest, Peer, Recipient, Root, Whispered,
};

use super::view;
use crate::api::{ApiError, BegunView, ContentsView, ErrorCode, ListView, OfferView, ProgressView, Reply};

/// Names of each kind that an answer has.
const NAMED_MAX: usize = 10;

/// What the machine says of a download.
#[derive(Debug)]
pub enum DownloadNews {
    /// More has come.
    Progress(Counts),
    /// Nothing comes, for this reason.
    Waiting(String),
    /// It is over.
    Failed(DownloadFailure),
}

/// How far a download is.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    pub(super) done_bytes: u64,
    pub(super) total_bytes: u64,
    pub(super) done_files: u32,
    pub(super) seeders: u32,
}

/// Turns the news of one download into what its bar shows.
#[derive(Debug, Default)]
pub struct Gauge {
    speed: Speed,
    shown: Option<ProgressView>,
}

impl Gauge {
    /// The last thing that was told.
    pub fn shown(&self) -> Option<&ProgressView> {
        self.shown.as_ref()
    }

    /// More has come of the offer `root`.
    pub fn progressed(&mut self, root: Root, total_files: u32, counts: Counts) -> ProgressView {
        let Counts { done_bytes, total_bytes, done_files, seeders } = counts;
        // What was on its way to the disk is still told of when everybody has gone.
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

    /// Nothing comes of it.
    pub fn waits(&mut self, root: Root, why: &str) -> ProgressView {
        let waiting = ProgressView::waiting(root.to_string(), why);
        let progress = match self.shown.take() {
            None => waiting,
            Some(shown) => ProgressView { waiting: waiting.waiting, seeders: 0, bytes_per_second: 0.0, ..shown },
        };
        self.shown.insert(progress).clone()
    }
}

/// Bytes a second, lately.
#[derive(Debug, Default)]
struct Speed {
    last: Option<(Instant, u64)>,
    bytes_per_second: f64,
}

impl Speed {
    /// Takes a new count and gives the speed.
    fn update(&mut self, now: Instant, done_bytes: u64) -> f64 {
        match self.last {
            None => self.last = Some((now, done_bytes)),
            Some((then, before)) => {
                let seconds = now.duration_since(then).as_secs_f64();
                if seconds > 0.05 {
                    let lately = done_bytes.saturating_sub(before) as f64 / seconds;
                    // About the last second counts.
                    let weight = if self.bytes_per_second == 0.0 { 1.0 } else { seconds.min(1.0) };
                    self.bytes_per_second += weight * (lately - self.bytes_per_second);
                    self.last = Some((now, done_bytes));
                }
            }
        }
        self.bytes_per_second
    }
}

/// Why a download ended, as callers hear it.
pub fn failed(reason: &DownloadFailure) -> ApiError {
    let code = match reason {
        DownloadFailure::Cancelled => ErrorCode::Cancelled,
        DownloadFailure::Withdrawn => ErrorCode::NotFound,
        DownloadFailure::BadManifest(_) => ErrorCode::Damaged,
        DownloadFailure::Disk(_) => ErrorCode::Disk,
    };
    ApiError::new(code, reason.to_string())
}

/// What those hear who wait for a download that somebody has paused.
pub fn stopped() -> ApiError {
    ApiError::new(ErrorCode::Cancelled, "stopped; what has arrived is kept, and getting it again resumes")
}

/// The command that offers files: to the pool, or in a whisper.
pub fn offering(manifest: Manifest, to: Option<Recipient>) -> Command {
    let name = name_of(&manifest);
    match to {
        Some(to) => Command::Whisper { to, what: Whispered::Files { manifest, name } },
        None => Command::Offer { manifest, name },
    }
}

/// The entry by which this device offers `root` to everybody, if there is one: a second would say nothing new. A whisper is
/// made anew each time, since its recipient may have new devices.
pub fn offered_already(peer: &Peer, root: Root, to: Option<Recipient>) -> Option<EntryId> {
    view::own_offers_of(peer, root).into_iter().find(|id| to.is_none() && peer.log().heard(*id).is_none())
}

/// The offer of an entry.
pub fn offer_at(peer: &Peer, id: EntryId, now_ms: u64) -> Result<OfferView, ApiError> {
    let offer =
        peer.log().offer(id).ok_or_else(|| ApiError::new(ErrorCode::NotFound, "it is not on offer any more"))?;
    Ok(view::offer(peer, id, offer, now_ms))
}

/// What is in an offer.
pub fn contents(offer: OfferView, manifest: &Manifest, begun: Option<BegunView>) -> Reply {
    Reply::Contents(ContentsView {
        offer,
        top: list(manifest.tops().map(top)),
        hidden: list(manifest.tops().filter(|inside| inside[0].path[0].is_hidden()).map(top)),
        executable: list(manifest.items().iter().filter(|item| item.is_executable()).map(Item::display_path)),
        begun,
    })
}

fn list(names: impl Iterator<Item = String>) -> ListView {
    let (mut count, mut first) = (0, Vec::new());
    for name in names {
        count += 1;
        if first.len() < NAMED_MAX {
            first.push(name);
        }
    }
    ListView { count, first }
}

/// What lies at the top, a folder with a slash behind it.
fn top(inside: &[Item]) -> String {
    let name = inside[0].path[0].shown();
    let is_file = inside[0].path.len() == 1 && inside[0].is_file();
    if is_file { name } else { format!("{name}/") }
}

/// What to call an offer.
fn name_of(manifest: &Manifest) -> String {
    let mut tops: Vec<&FileName> = manifest.items().iter().filter_map(|item| item.path.first()).collect();
    tops.dedup();
    match tops.as_slice() {
        [only] => only.to_str().map_or_else(|| only.shown(), str::to_owned),
        several => format!("{} items", several.len()),
    }
}
