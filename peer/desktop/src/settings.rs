//! The app's settings, stored in `settings.json` in its folder.

use std::io::ErrorKind;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::home::replace_file;

const FILE_NAME: &str = "settings.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    /// The format version. Later versions may add keys, which this one ignores.
    version: u32,
    pub notify: NotifyLevel,
    /// Whether notifications show authors and text.
    pub previews: bool,
    /// Whether the user has been told that closing the window does not quit.
    pub close_explained: bool,
}

/// Which messages cause a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NotifyLevel {
    Nothing,
    /// Mentions, whispers and announcements.
    Mentions,
    Everything,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { version: 1, notify: NotifyLevel::Mentions, previews: true, close_explained: false }
    }
}

impl Settings {
    pub(crate) fn load(folder: &Path) -> Result<Settings> {
        let path = folder.join(FILE_NAME);
        match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Settings::default()),
            read => read.map_err(|error| Error::disk("read", &path, &error)),
        }
    }

    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        replace_file(&folder.join(FILE_NAME), &serde_json::to_vec(self).expect("settings have only string keys"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_format_1_and_ignores_later_keys() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Settings::load(folder.path()), Ok(Settings::default()));
        let stored = r#"{"version":1,"notify":"everything","previews":false,"close_explained":true,"later":[]}"#;
        std::fs::write(folder.path().join(FILE_NAME), stored).unwrap();
        let expected = Settings { version: 1, notify: NotifyLevel::Everything, previews: false, close_explained: true };
        assert_eq!(Settings::load(folder.path()), Ok(expected));
        expected.save(folder.path()).unwrap();
        assert_eq!(Settings::load(folder.path()), Ok(expected));
    }

    #[test]
    fn a_damaged_file_is_an_error_that_names_it() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(FILE_NAME), "{\"noti").unwrap();
        assert!(Settings::load(folder.path()).unwrap_err().message.contains(FILE_NAME));
    }
}
