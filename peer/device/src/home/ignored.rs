//! The stored list of the people whom this device has blocked or muted.

use std::collections::BTreeMap;

use rockpool_peer_core::Ignore;
use rockpool_proto::AccountId;
use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, ErrorCode};

const FILE_NAME: &str = "blocked.json";
const FORMAT_VERSION: u32 = 1;

/// Login names by account id in hex. The names are for listing people who are in no open pool.
pub(crate) type People = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct IgnoredPeople {
    format: u32,
    pub(crate) blocked: People,
    pub(crate) muted: People,
}

impl IgnoredPeople {
    /// Returns the lists as the core takes them. A person who is on both is blocked.
    pub(crate) fn by_account(&self) -> BTreeMap<AccountId, Ignore> {
        let parse = |id: &String| AccountId::try_from(hex::decode(id).ok()?.as_slice()).ok();
        let lists = [(&self.muted, Ignore::Muted), (&self.blocked, Ignore::Blocked)].into_iter();
        lists.flat_map(|(people, how)| people.keys().filter_map(parse).map(move |account| (account, how))).collect()
    }
}

impl Home {
    pub(crate) fn ignored_people(&self) -> Result<IgnoredPeople, ApiError> {
        let people: IgnoredPeople = self.read_json(FILE_NAME)?.unwrap_or_default();
        if people.format > FORMAT_VERSION {
            let text =
                format!("{} was written by a newer rockpool: upgrade, or delete it", self.files.place(FILE_NAME));
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        Ok(people)
    }

    pub(crate) fn save_ignored_people(&self, people: IgnoredPeople) -> Result<(), ApiError> {
        self.write_json(FILE_NAME, &IgnoredPeople { format: FORMAT_VERSION, ..people })
    }
}
