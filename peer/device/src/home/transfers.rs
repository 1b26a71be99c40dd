//! The stored rate limits, and the rules for downloading offers without asking.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, ErrorCode};

const FILE_NAME: &str = "transfers.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TransferSettings {
    format: u32,
    pub(crate) upload_bytes_per_second: Option<NonZeroU64>,
    pub(crate) download_bytes_per_second: Option<NonZeroU64>,
    pub(crate) refuses_to_relay: bool,
    pub(crate) accept: Vec<AcceptRule>,
}

/// Permission to download one device's offers in one pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AcceptRule {
    pub(crate) pool_id: String,
    pub(crate) device_id: String,
    pub(crate) to: PathBuf,
    pub(crate) max_bytes: u64,
    /// The device's entries up to this counter have been handled, or are older than the rule.
    pub(crate) handled_counter: u64,
    /// The later offers that have been handled: each entry's counter and hash.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) handled: BTreeSet<(u64, String)>,
}

impl Home {
    pub(crate) fn transfer_settings(&self) -> Result<TransferSettings, ApiError> {
        let settings: TransferSettings = self.read_json(FILE_NAME)?.unwrap_or_default();
        if settings.format > FORMAT_VERSION {
            let text =
                format!("{} was written by a newer rockpool: upgrade, or delete it", self.files.place(FILE_NAME));
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        Ok(settings)
    }

    pub(crate) fn save_transfer_settings(&self, settings: &TransferSettings) -> Result<(), ApiError> {
        self.write_json(FILE_NAME, &TransferSettings { format: FORMAT_VERSION, ..settings.clone() })
    }
}
