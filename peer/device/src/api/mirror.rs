//! The API type for a device's mirror of a pool's offers.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The offers that this device downloads and serves for the open pool's other devices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct MirrorView {
    /// The disk limit, or `None` if the mirror is off.
    pub disk_bytes: Option<u64>,
    /// The space that the mirrored offers take once they are complete.
    pub used_bytes: u64,
    /// The number of offers that are complete and served.
    pub offers: u64,
    /// The number of offers that are not complete yet.
    pub fetching: u64,
    /// The number of offers that it neither has whole nor fetches.
    #[doc(hidden)]
    #[serde(default)]
    pub lacking: u64,
    /// The folder that has a subfolder for each offer, named by its id.
    pub folder: PathBuf,
}
