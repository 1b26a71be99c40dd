//! The stored switches for read marks and typing indicators.

use n0_future::time::SystemTime;
use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, ErrorCode, PrivacySettings};

const FILE_NAME: &str = "privacy.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct StoredSettings {
    format: u32,
    #[serde(flatten)]
    settings: PrivacySettings,
}

impl Home {
    /// Returns the privacy settings. Both are on until the user changes them.
    pub fn privacy(&self) -> Result<PrivacySettings, ApiError> {
        match self.read_json::<StoredSettings>(FILE_NAME)? {
            None => Ok(PrivacySettings { read_marks: true, typing: true }),
            Some(stored) if stored.format <= FORMAT_VERSION => Ok(stored.settings),
            Some(_) => Err(ApiError::new(
                ErrorCode::Invalid,
                format!("{} was written by a newer rockpool: upgrade, or delete it", self.files.place(FILE_NAME)),
            )),
        }
    }

    /// Stores the given privacy settings, and returns all. They apply at once, also to an open pool.
    pub fn change_privacy(&self, read_marks: Option<bool>, typing: Option<bool>) -> Result<PrivacySettings, ApiError> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.change_privacy_at(now.as_millis().try_into().unwrap_or(0), read_marks, typing)
    }

    pub(crate) fn change_privacy_at(
        &self,
        now_ms: u64,
        read_marks: Option<bool>,
        typing: Option<bool>,
    ) -> Result<PrivacySettings, ApiError> {
        let old = self.privacy()?;
        let settings =
            PrivacySettings { read_marks: read_marks.unwrap_or(old.read_marks), typing: typing.unwrap_or(old.typing) };
        if settings != old {
            self.change_shared_settings(now_ms, (settings, self.ignored_people()?), || self.save_privacy(settings))?;
        }
        Ok(settings)
    }

    pub(super) fn save_privacy(&self, settings: PrivacySettings) -> Result<(), ApiError> {
        self.write_json(FILE_NAME, &StoredSettings { format: FORMAT_VERSION, settings })
    }
}
