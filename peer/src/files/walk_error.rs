//! The error of walking and hashing the files of an offer.

use std::path::PathBuf;

use rockpool_peer_core::names::sanitize_path;
use rockpool_proto::limits;

/// An error that prevents creating an offer.
#[derive(Debug, thiserror::Error)]
pub enum WalkError {
    /// A path that the user named cannot be offered.
    #[error("{}: {why}", sanitize_path(path.as_os_str().as_encoded_bytes()))]
    Unfit {
        path: PathBuf,
        /// The user-facing reason.
        why: String,
    },
    /// The paths contain more files than an offer may hold.
    #[error("more than {} files: make several offers of it", limits::FILES_PER_OFFER_MAX)]
    TooMany,
    /// The caller cancelled the work.
    #[error("cancelled")]
    Cancelled,
}
