//! The disk limits of the pools whose offers this device downloads and serves for the others.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use rockpool_proto::PoolId;
use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::{ApiError, ErrorCode};

const FILE_NAME: &str = "mirrors.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Mirrors {
    format: u32,
    /// The limits by pool id.
    disk_bytes: BTreeMap<String, NonZeroU64>,
}

impl Home {
    /// Returns the disk limit of a pool's mirror, or `None` if this device does not mirror the pool.
    pub fn mirror_limit(&self, pool: PoolId) -> Result<Option<NonZeroU64>, ApiError> {
        Ok(self.mirrors()?.disk_bytes.remove(&pool.to_string()))
    }

    /// Sets or clears the disk limit of a pool's mirror. It applies from the next time that the pool is opened.
    pub fn save_mirror_limit(&self, pool: PoolId, limit: Option<NonZeroU64>) -> Result<(), ApiError> {
        let mut disk_bytes = self.mirrors()?.disk_bytes;
        match limit {
            Some(limit) => disk_bytes.insert(pool.to_string(), limit),
            None => disk_bytes.remove(&pool.to_string()),
        };
        self.write_json(FILE_NAME, &Mirrors { format: FORMAT_VERSION, disk_bytes })
    }

    fn mirrors(&self) -> Result<Mirrors, ApiError> {
        let mirrors: Mirrors = self.read_json(FILE_NAME)?.unwrap_or_default();
        if mirrors.format > FORMAT_VERSION {
            let text =
                format!("{} was written by a newer rockpool: upgrade, or delete it", self.files.place(FILE_NAME));
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        Ok(mirrors)
    }
}
