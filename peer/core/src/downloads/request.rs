//! Requests to the download manager, and its answers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::options::Options;
use super::record::{Destination, DownloadRecord};
use crate::{DownloadFailure, EntryId, FileOffer, Manifest, Peer, Root};

/// A request's id, chosen by the driver and returned with the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A user's request.
#[derive(Clone, Debug)]
pub enum Request {
    /// Start, resume or join a download. Answered with [`Answer::Downloaded`] when it ends.
    Get { offer: Offer, destination: Destination },
    /// As `Get`, with options. A plain `Get` keeps the options of an unfinished download in the same folder.
    GetWith { offer: Offer, destination: Destination, options: Options },
    /// Fetch an offer's manifest without touching the disk. Answered with [`Answer::Manifest`].
    Manifest {
        offer: Offer,
        /// The manifest, if the driver has it because this device offers the files.
        local: Option<Arc<Manifest>>,
    },
    /// Stop a running download. Answered with [`Answer::Done`].
    Cancel {
        /// A prefix of the download's root, in hex.
        prefix: String,
        /// Also remove its incomplete files and its record, even if it is not running.
        discard: bool,
    },
    /// Delete a download with the files that it created. Answered with [`Answer::Deleted`].
    Delete(Root),
    /// Drop the record and the partial files of a download that another has replaced. Answered with [`Answer::Done`].
    Retire(Root),
}

/// The facts about a file offer that a download needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    pub id: EntryId,
    pub root: Root,
    pub name: String,
    pub size_bytes: u64,
    pub whispered: bool,
    /// Whether this device offers the same content, in this entry or another.
    pub is_own: bool,
}

impl Offer {
    /// Describes the offer in entry `id` of a peer's log.
    pub fn new(peer: &Peer, id: EntryId, offer: &FileOffer) -> Offer {
        let root = offer.manifest_root;
        let is_own = peer.open_offers_of(root).any(|id| peer.serves_offer(id));
        let whispered = peer.log().whisper_info(id).is_some();
        Offer { id, root, name: offer.name.clone(), size_bytes: offer.size_bytes, whispered, is_own }
    }
}

/// The result of a request that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Done,
    /// All files are durable in their places.
    Downloaded {
        manifest: Arc<Manifest>,
        /// The bytes that this attempt received over the network.
        received_bytes: u64,
        elapsed: Duration,
    },
    Manifest {
        offer: EntryId,
        manifest: Arc<Manifest>,
        /// The destination of an unfinished download of this content.
        unfinished: Option<Destination>,
    },
    /// The download was deleted. Holds the numbers of complete files that were removed and that were left in place.
    Deleted {
        removed: usize,
        spared: usize,
    },
}

/// Why a request failed. `E` is the driver's error type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError<E> {
    /// This device offers the content itself.
    OwnOffer,
    /// The content is being downloaded into this other folder.
    OtherFolder(PathBuf),
    /// The download began with stricter options for hidden or executable files than those now requested, so some of its
    /// files are already stored differently.
    OptionsDiffer(Root),
    /// The download is running with another choice of files.
    SelectionDiffers(Root),
    /// Another request stopped the download.
    Stopped,
    /// Another request discarded the download.
    Discarded,
    /// Another request deleted the download.
    Deleted,
    /// The caller stopped waiting.
    Abandoned,
    /// No running download matches.
    NotRunning,
    /// No stored download matches.
    NotBegun,
    /// Several downloads match the prefix.
    Ambiguous,
    /// This destination folder does not exist.
    FolderMissing(PathBuf),
    /// The transfer failed.
    Failed(DownloadFailure),
    /// A disk operation failed, or the peer refused a command.
    Driver(E),
}

/// One row of the download list.
#[derive(Clone, Copy, Debug)]
pub struct Listing<'a> {
    pub root: Root,
    pub record: &'a DownloadRecord,
    pub status: Status,
    /// The bytes verified and written.
    pub done_bytes: u64,
    /// The number of reachable seeders.
    pub seeders: usize,
}

/// A download's state as shown to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Running,
    /// The download is wanted, but no seeder is reachable.
    Waiting,
    Stopped,
    Failed,
    Finished,
}
