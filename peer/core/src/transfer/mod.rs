//! File transfer in ranges that are verified against a BLAKE3 Merkle tree as they arrive.
//!
//! ```text
//!   file     |--------- block 0 (1 MiB) ---------|--------- block 1 ---------|- last -|
//!   group    |16K|16K| ...                 x 64  |
//!   on the wire, for each requested block:
//!            PROOF  the groups' hashes and their path to the root          (verified before any data)
//!            DATA   1 to 3 whole groups per frame, after a 16-byte header  (verified in place, written without a copy)
//! ```
//!
//! * `manifest`: the list of an offer's files and folders.
//! * `command`, `range`, `event`: file operations for the driver, and a download's events.
//! * `tree`: group hashes, the outboard and proofs, as pure functions for the driver's worker threads.
//! * `groups`, `journal`: sets of groups, and the record of what is on disk.
//! * `bulk`: the binary layout of bulk frames.
//! * `download`: the state machine that decides what to request from which seeder.
//! * `rate_limit`: the user's limit on the rate of uploads or downloads.
//! * `content_index`: what this device holds, by hash.
//! * `seeder`: the state machine that decides which request to serve next.
//! * `segments`, `partial_tree`: what a downloader announces, and proves, before it has the whole content.
//! * `relay`: the state machine that fetches and caches ranges for other devices.
//! * `work`: the jobs of partial seeding and relaying, for the driver's worker threads.
//!
//! Proofs precede the data instead of being interleaved as in bao's encoding. Each frame then holds whole groups whose
//! hashes are already known, so it is verified in place and written unchanged. Roots are plain BLAKE3 hashes, and the
//! groups match those of `bao-tree` with 16 KiB groups; tests compare against it.

pub(crate) mod bulk;
mod command;
mod content_index;
pub(crate) mod download;
mod event;
mod groups;
mod journal;
pub mod manifest;
pub(crate) mod partial_tree;
mod range;
pub(crate) mod rate_limit;
pub(crate) mod relay;
pub(crate) mod seeder;
pub(crate) mod segments;
mod tree;
pub(crate) mod work;

pub use bulk::{BulkFrame, GROUP_BYTES, GroupHash};
pub use command::{FileCommand, Ticket};
#[doc(hidden)]
pub use content_index::LocalCopy;
#[doc(hidden)]
pub use download::delta::useful_base;
pub(crate) use event::DownloadEvent;
pub use event::{DownloadFailure, DownloadId};
pub use groups::GroupSet;
pub use journal::{DownloadJournal, ItemProgress, JournalError};
pub use range::{ReadFailure, ReadPiece, ReadRange, StoreFailure, StorePiece, StoreRange};
pub use tree::{
    BLOCK_GROUPS, BadOutboard, Outboard, OutboardBuilder, ZERO_GROUP, check_proof, encode_range, group_count, is_zeros,
    range_bytes, verify_piece,
};

pub use crate::common::content::{GroupRange, Root};
