//! The paths whose changes go out unasked. A copy of the file counts for nothing, as the user may have ended that since.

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
    /// The paths that it had when the file was copied or restored, until the user is told.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) lapsed_paths: Vec<String>,
    /// The membership that it was given in, as `Member::since_change`.
    pub(crate) membership: Option<u64>,
    /// The counters and hashes of the entries that have offered the files, oldest first.
    pub(crate) versions: Vec<(u64, String)>,
}

/// By pool id.
pub(crate) type Followings = BTreeMap<String, Vec<Following>>;

#[derive(Serialize, Deserialize)]
struct StampedFile {
    /// The stamp of the file into which this was written.
    stamp: Option<String>,
    #[serde(flatten)]
    all: Followings,
}

impl Home {
    pub(crate) fn followings(&self) -> Result<Followings, ApiError> {
        let Some((bytes, actual)) = self.files.read_stamped(FILE_NAME)? else { return Ok(Followings::new()) };
        let StampedFile { stamp, mut all } = self.parse_json(FILE_NAME, &bytes)?;
        if stamp != Some(actual) {
            all.values_mut().flatten().for_each(|it| it.lapsed_paths.append(&mut it.paths));
        }
        Ok(all)
    }

    fn save_followings(&self, all: &Followings) -> Result<(), ApiError> {
        self.files.replace_stamped(FILE_NAME, &|stamp| {
            let file = StampedFile { stamp: Some(stamp), all: all.clone() };
            serde_json::to_vec_pretty(&file).expect("these types have string keys only")
        })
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
            && let Err(error) = self.save_followings(&all)
        {
            // The user may have taken back a consent, and removing a file needs no room.
            self.files.remove(FILE_NAME)?;
            return Err(ApiError::new(error.code, format!("{}. No offer is followed any more", error.message)));
        }
        Ok(all)
    }
}
