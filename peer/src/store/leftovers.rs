//! The downloaded files that stay in a backup after their sender has deleted them. If the name returns in a later version,
//! only these rows tell that the file in its place is not the user's.

use std::path::{Path, PathBuf};

use prost::Message as _;
use redb::ReadableDatabase as _;
use rockpool_proto::{DeviceId, PoolId};

use super::{LEFTOVERS_TABLE, Result, RootRecord, Store, decode, pool_key};

/// The leftovers of one sender's offers.
pub(crate) struct Leftovers {
    pub(crate) store: Store,
    pub(crate) pool: PoolId,
    pub(crate) sender: DeviceId,
}

impl Leftovers {
    pub(crate) fn get(&self, path: &Path) -> Option<RootRecord> {
        let table = self.store.database.begin_read().ok()?.open_table(LEFTOVERS_TABLE).ok()?;
        decode(table.get(self.key(path).as_slice()).ok()??.value(), "file").ok()
    }

    /// `None` forgets a file.
    pub(crate) fn put(&self, files: &[(PathBuf, Option<RootRecord>)]) -> Result<()> {
        let rows = files.iter().map(|(path, seen)| (self.key(path), seen.as_ref().map(RootRecord::encode_to_vec)));
        if files.is_empty() { Ok(()) } else { self.store.write_rows(LEFTOVERS_TABLE, rows) }
    }

    fn key(&self, path: &Path) -> Vec<u8> {
        pool_key(self.pool, &[&self.sender.0, path.as_os_str().as_encoded_bytes()].concat())
    }
}
