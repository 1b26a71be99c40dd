//! The offers whose changes go out unasked. Backups leave the file out, since the user may have ended that since.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::PoolId;

use super::Home;
use crate::api::ApiError;

const FILE_NAME: &str = "followed.json";

/// Offer ids by pool id.
type Followed = BTreeMap<String, BTreeSet<String>>;

impl Home {
    pub(crate) fn followed_offers(&self, pool: PoolId) -> Result<BTreeSet<String>, ApiError> {
        Ok(self.read_json::<Followed>(FILE_NAME)?.and_then(|mut all| all.remove(&pool.to_string())).unwrap_or_default())
    }

    pub(crate) fn save_followed_offers(&self, pool: PoolId, offers: BTreeSet<String>) -> Result<(), ApiError> {
        let mut all: Followed = self.read_json(FILE_NAME)?.unwrap_or_default();
        all.insert(pool.to_string(), offers);
        self.write_json(FILE_NAME, &all)
    }
}
