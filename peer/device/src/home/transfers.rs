//! The stored rate limits, and the rules for downloading offers without asking.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, ErrorCode, TransferSettingsView};

const FILE_NAME: &str = "transfers.json";
const FORMAT_VERSION: u32 = 1;
/// The lowest rate limit. Below it, one frame takes so long that a receiver gives up on its seeder.
const RATE_BYTES_PER_SECOND_MIN: u64 = 32_000;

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
    /// The devices that its owner had when the rule was made, and the later ones that the user was told of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) known_devices: Option<BTreeSet<String>>,
}

impl TransferSettings {
    /// Sets the given limits. 0 removes one.
    pub(crate) fn with_rates(mut self, upload: Option<u64>, download: Option<u64>) -> Result<Self, ApiError> {
        if [upload, download].into_iter().flatten().any(|rate| (1..RATE_BYTES_PER_SECOND_MIN).contains(&rate)) {
            let text = format!("the lowest limit is {} kB per second", RATE_BYTES_PER_SECOND_MIN / 1_000);
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        self.upload_bytes_per_second = upload.map_or(self.upload_bytes_per_second, NonZeroU64::new);
        self.download_bytes_per_second = download.map_or(self.download_bytes_per_second, NonZeroU64::new);
        Ok(self)
    }

    /// Returns the settings that hold in every pool.
    pub(crate) fn view(&self) -> TransferSettingsView {
        TransferSettingsView {
            upload_bytes_per_second: self.upload_bytes_per_second.map(NonZeroU64::get),
            download_bytes_per_second: self.download_bytes_per_second.map(NonZeroU64::get),
            relays_files: !self.refuses_to_relay,
            accepted: Vec::new(),
        }
    }
}

impl Home {
    /// Stores the given limits while no pool is open, and returns all.
    #[doc(hidden)]
    pub fn change_limits(
        &self,
        upload: Option<u64>,
        download: Option<u64>,
        relays: Option<bool>,
    ) -> Result<TransferSettingsView, ApiError> {
        let old = self.transfer_settings()?;
        let mut settings = old.clone().with_rates(upload, download)?;
        settings.refuses_to_relay = relays.map_or(old.refuses_to_relay, |relays| !relays);
        if settings != old {
            self.save_transfer_settings(&settings)?;
        }
        Ok(settings.view())
    }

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
