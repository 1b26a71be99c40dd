//! Records of the local store. Encoded as protobuf, so that a later version can add fields.

use std::path::PathBuf;

use rockpool_peer_core::{DownloadFailure, Root};

use crate::files::{Destination, FileStamp};

/// The location and metadata of one file of an offer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SourceRecord {
    /// The path's bytes; empty for a folder.
    #[prost(bytes = "vec", tag = "1")]
    pub path: Vec<u8>,
    /// The file's metadata and root hash at the time it was hashed.
    #[prost(message, optional, tag = "2")]
    pub seen: Option<RootRecord>,
}

impl SourceRecord {
    pub fn path(&self) -> PathBuf {
        path_from_bytes(&self.path)
    }
}

/// A stored offer made by this device.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OfferRecord {
    /// The encoded manifest.
    #[prost(bytes = "vec", tag = "1")]
    pub manifest: Vec<u8>,
    /// The local source file of each item of the manifest, in order.
    #[prost(message, repeated, tag = "2")]
    pub sources: Vec<SourceRecord>,
    /// Set once the offer is being withdrawn.
    #[prost(bool, tag = "3")]
    pub withdrawn: bool,
}

/// The stored state of a download.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DownloadRecord {
    /// The device that made the offer.
    #[prost(bytes = "vec", tag = "1")]
    pub offer_device: Vec<u8>,
    /// The position of the offer's log entry in the offering device's chain.
    #[prost(uint64, tag = "2")]
    pub offer_counter: u64,
    /// Whether the offer was whispered (sent to one recipient), in which case its files are never seeded.
    #[prost(bool, tag = "20")]
    pub whispered: bool,
    /// The destination folder's path, as bytes.
    #[prost(bytes = "vec", tag = "3")]
    pub to: Vec<u8>,
    /// The encoded manifest; empty until it has been received.
    #[prost(bytes = "vec", tag = "4")]
    pub manifest: Vec<u8>,
    /// The encoded journal of the download's progress; empty until the first checkpoint.
    #[prost(bytes = "vec", tag = "5")]
    pub journal: Vec<u8>,
    #[prost(enumeration = "DownloadState", tag = "6")]
    pub state: i32,
    /// The downloaded files in manifest order; set once the download is finished.
    #[prost(message, repeated, tag = "7")]
    pub sources: Vec<SourceRecord>,
    /// Manifest positions of the folders that the download created, whose modes it sets on completion.
    #[prost(uint32, repeated, tag = "8")]
    pub folders_made: Vec<u32>,
    /// The name of the offer's own subfolder in the destination, as bytes; empty if it has none.
    #[prost(bytes = "vec", tag = "9")]
    pub folder: Vec<u8>,
    /// Whether top-level names may keep a leading dot.
    #[prost(bool, tag = "10")]
    pub hidden: bool,
    /// Whether files keep the sender's execute bits.
    #[prost(bool, tag = "11")]
    pub executable: bool,
    /// The offer's name, as chosen by its author.
    #[prost(string, tag = "19")]
    pub name: String,
    /// The total size that the offer declared.
    #[prost(uint64, tag = "13")]
    pub size_bytes: u64,
    /// When the download was first requested, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "14")]
    pub began_ms: u64,
    /// The average speed of the attempt that finished the download.
    #[prost(uint64, tag = "15")]
    pub bytes_per_second: u64,
    /// The failure message; empty if the download has not failed.
    #[prost(string, tag = "16")]
    pub failure: String,
    /// True once the destination folder has been scanned for existing files, so that `found` is valid.
    #[prost(bool, tag = "17")]
    pub looked: bool,
    /// Ascending manifest positions of files that existed before the download, which deleting it must not remove.
    #[prost(uint32, repeated, tag = "18")]
    pub found: Vec<u32>,
    /// The patterns that pick the files to download; empty for all.
    #[prost(string, repeated, tag = "40")]
    pub only: Vec<String>,
    /// The earlier downloads that this one replaces: 0 unfinished versions, 1 all versions, 2 all of the same name.
    #[prost(uint32, tag = "41")]
    pub replace: u32,
}

impl DownloadRecord {
    /// Records a failure and stops the download.
    pub fn fail(&mut self, reason: &DownloadFailure) {
        self.failure = reason.to_string();
        self.set_state(DownloadState::Stopped);
        if *reason == DownloadFailure::Withdrawn {
            self.set_state(DownloadState::Gone);
            self.journal.clear();
        }
    }

    /// Returns the destination folder.
    pub fn to_path(&self) -> PathBuf {
        path_from_bytes(&self.to)
    }

    /// Returns the download's subfolder and its options for hidden names and execute bits.
    pub fn destination(&self) -> Destination {
        let folder = (!self.folder.is_empty()).then(|| path_from_bytes(&self.folder).into_os_string());
        Destination { folder, hidden: self.hidden, executable: self.executable }
    }
}

/// The state of a stored download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum DownloadState {
    /// Running or interrupted; resumes automatically when the pool is opened.
    Open = 0,
    /// All files are in place and can be seeded.
    Finished = 1,
    /// Stopped by the user or a failure; resumes only when requested again.
    Stopped = 2,
    /// The offer was withdrawn and the partial files were removed. The record remains for the download list.
    Gone = 3,
}

/// A file's metadata and root hash.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RootRecord {
    #[prost(uint64, tag = "1")]
    size_bytes: u64,
    /// The mtime is split into seconds and nanoseconds, because together they need more than 64 bits.
    #[prost(sint64, tag = "2")]
    mtime_s: i64,
    #[prost(uint32, tag = "3")]
    mtime_ns: u32,
    #[prost(uint64, tag = "4")]
    inode: u64,
    #[prost(uint64, tag = "5")]
    device: u64,
    #[prost(bytes = "vec", tag = "6")]
    root: Vec<u8>,
    /// Number of bytes in all-zero chunk groups.
    #[prost(uint64, tag = "7")]
    pub zero_bytes: u64,
    /// The file's change time before it was hashed; 0 if unknown.
    #[prost(sfixed64, tag = "8")]
    pub(crate) change_mark: i64,
}

const NANOS_PER_SECOND: i128 = 1_000_000_000;

impl RootRecord {
    pub fn new(stamp: &FileStamp, root: Root) -> RootRecord {
        let (seconds, nanoseconds) =
            (stamp.mtime_ns.div_euclid(NANOS_PER_SECOND), stamp.mtime_ns.rem_euclid(NANOS_PER_SECOND));
        RootRecord {
            size_bytes: stamp.size_bytes,
            mtime_s: i64::try_from(seconds).unwrap_or(i64::MAX),
            mtime_ns: u32::try_from(nanoseconds).expect("less than a second"),
            inode: stamp.inode,
            device: stamp.device,
            root: root.0.to_vec(),
            zero_bytes: 0,
            change_mark: 0,
        }
    }

    pub(crate) fn with_change_mark(self, change_mark: i64) -> RootRecord {
        RootRecord { change_mark, ..self }
    }

    /// Sets the number of bytes in all-zero chunk groups.
    pub fn with_zeros(self, zero_bytes: u64) -> RootRecord {
        RootRecord { zero_bytes, ..self }
    }

    /// Returns the file's recorded metadata.
    pub fn stamp(&self) -> FileStamp {
        FileStamp {
            size_bytes: self.size_bytes,
            mtime_ns: i128::from(self.mtime_s) * NANOS_PER_SECOND + i128::from(self.mtime_ns),
            inode: self.inode,
            device: self.device,
        }
    }

    /// The BLAKE3 root of the file's content.
    pub fn root(&self) -> Option<Root> {
        Root::try_from(self.root.as_slice()).ok()
    }
}

fn path_from_bytes(bytes: &[u8]) -> PathBuf {
    rockpool_os::name::path(bytes).to_owned()
}
