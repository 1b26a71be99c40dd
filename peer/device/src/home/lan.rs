//! The stored choice of whether this device looks for others on the LAN.

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::ApiError;

const FILE_NAME: &str = "lan.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct LanSettings {
    format: u32,
    discovery: bool,
}

impl Home {
    /// Returns whether this device looks for others on the LAN while the cluster is unreachable, as it does by default.
    pub fn lan_discovery(&self) -> Result<bool, ApiError> {
        Ok(self.read_json::<LanSettings>(FILE_NAME)?.is_none_or(|settings| settings.discovery))
    }

    pub fn save_lan_discovery(&self, discovery: bool) -> Result<(), ApiError> {
        self.write_json(FILE_NAME, &LanSettings { format: FORMAT_VERSION, discovery })
    }
}
