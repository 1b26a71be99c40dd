//! Warnings that nobody has read yet, and the account's devices that need no warning.

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, WarningView};

const WARNINGS_FILE: &str = "warnings.json";
const OWN_DEVICES_FILE: &str = "own-devices.json";
const LOCK_FILE: &str = "warnings.lock";
const FORMAT_VERSION: u32 = 1;

const WARNINGS_MAX: usize = 32;
/// The most device ids that are remembered; the oldest are dropped.
const OWN_DEVICES_MAX: usize = 256;

/// A warning that arose while no front end was watching.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredWarning {
    /// When the warning arose, in milliseconds since 1970 UTC.
    pub at_ms: u64,
    /// The name of the pool that was open.
    pub pool: String,
    #[serde(flatten)]
    pub warning: WarningView,
}

impl StoredWarning {
    /// Returns whether both are of one kind, going by their first words.
    fn is_like(&self, other: &StoredWarning) -> bool {
        self.warning.text.split(' ').take(2).eq(other.warning.text.split(' ').take(2))
    }
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    items: Vec<T>,
}

impl Home {
    /// Stores a warning until [`Home::take_warnings`]. One that is stored already moves to the end, since it may undo
    /// those after it. A full list drops the newest of the most frequent kind, sparing those with a remedy.
    pub fn store_warning(&self, at_ms: u64, pool: &str, warning: WarningView) -> Result<(), ApiError> {
        let _held = self.files.lock(LOCK_FILE)?;
        let mut items = self.read_warnings()?;
        let is_same = |stored: &StoredWarning| stored.pool == pool && stored.warning == warning;
        if items.last().is_some_and(is_same) {
            return Ok(());
        }
        items.retain(|stored| !is_same(stored));
        items.push(StoredWarning { at_ms, pool: pool.to_owned(), warning });
        if items.len() > WARNINGS_MAX {
            let count_like = |at: &usize| items.iter().filter(|other| other.is_like(&items[*at])).count();
            let minor = (0..items.len()).filter(|at| items[*at].warning.remedy.is_none()).max_by_key(count_like);
            let Some(minor) = minor.filter(|at| at + 1 < items.len()) else { return Ok(()) };
            items.remove(minor);
        }
        self.write_json(WARNINGS_FILE, &Versioned { version: FORMAT_VERSION, items })
    }

    /// Returns the stored warnings, oldest first, and deletes them. The caller must show them.
    pub fn take_warnings(&self) -> Result<Vec<StoredWarning>, ApiError> {
        if self.read_warnings()?.is_empty() {
            return Ok(Vec::new());
        }
        let _held = self.files.lock(LOCK_FILE)?;
        let items = self.read_warnings()?;
        if let Err(error) = self.files.remove(WARNINGS_FILE) {
            tracing::debug!(%error, "the warnings will be shown again");
        }
        Ok(items)
    }

    /// Returns the ids of the account's devices that this device has seen; `None` before the first look.
    pub(crate) fn own_devices(&self) -> Result<Option<Vec<String>>, ApiError> {
        Ok(self.read_json::<Versioned<String>>(OWN_DEVICES_FILE)?.map(|stored| stored.items))
    }

    pub(crate) fn save_own_devices(&self, mut items: Vec<String>) -> Result<(), ApiError> {
        items.drain(..items.len().saturating_sub(OWN_DEVICES_MAX));
        self.write_json(OWN_DEVICES_FILE, &Versioned { version: FORMAT_VERSION, items })
    }

    fn read_warnings(&self) -> Result<Vec<StoredWarning>, ApiError> {
        Ok(self.read_json::<Versioned<StoredWarning>>(WARNINGS_FILE)?.map(|stored| stored.items).unwrap_or_default())
    }
}
