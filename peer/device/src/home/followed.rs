//! The paths whose changes go out unasked. Backups leave the file out, since the user may have ended that since.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::ApiError;

const FILE_NAME: &str = "following.json";

/// What one `send --follow` has consented to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[doc(hidden)]
pub struct Following {
    /// The paths that were sent, with all links resolved. Empty once following has ended.
    pub paths: Vec<String>,
    /// The same paths as the user gave them, which name the offer's items.
    pub given_paths: Vec<std::path::PathBuf>,
    /// A hash of the ignore files within them. New files go out only under these rules.
    pub ignore_hash: String,
    pub exclude: Vec<String>,
    pub gitignore: bool,
    pub portable: bool,
    /// What tells the home in which it was given from copies of that; empty if unknown.
    pub(crate) home_stamp: String,
    /// The membership that it was given in, as `Member::since_change`.
    pub(crate) membership: Option<u64>,
    /// The counters and hashes of the entries that have offered the files, oldest first.
    pub(crate) versions: Vec<(u64, String)>,
}

/// By pool id.
pub(crate) type Followings = BTreeMap<String, Vec<Following>>;

impl Home {
    pub(crate) fn followings(&self) -> Result<Followings, ApiError> {
        Ok(self.read_json(FILE_NAME)?.unwrap_or_default())
    }

    /// Ends all following of these resolved paths, also in an open pool. Returns the paths that were followed.
    #[doc(hidden)]
    pub fn end_followings(&self, paths: &[String]) -> Result<Vec<String>, ApiError> {
        let mut ended = Vec::new();
        self.change_followings(|all| ended.extend(all.values_mut().flatten().flat_map(|it| it.end_if_among(paths))))?;
        Ok(ended)
    }

    /// Returns the changed records.
    pub(crate) fn change_followings(&self, change: impl FnOnce(&mut Followings)) -> Result<Followings, ApiError> {
        let before = self.followings()?;
        let mut all = before.clone();
        change(&mut all);
        if all != before
            && let Err(error) = self.write_json(FILE_NAME, &all)
        {
            // The user may have taken back a consent, and removing a file needs no room.
            self.files.remove(FILE_NAME)?;
            return Err(ApiError::new(error.code, format!("{}. No offer is followed any more", error.message)));
        }
        Ok(all)
    }
}
