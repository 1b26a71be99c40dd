//! The commits that commands have seen. They run without the store, which an open pool has locked, and the cluster must not be
//! able to take back from this device what it has once signed.

use std::io::ErrorKind;
use std::path::PathBuf;

use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::peer::v1::LedgerNews;
use rockpool_trust::Commit;

use super::{Home, damaged, refuse};
use crate::api::ApiError;
use crate::private;

impl Home {
    /// A pool's first commits, in order.
    pub(crate) fn commits(&self, pool: PoolId) -> Result<Vec<Commit>, ApiError> {
        let path = self.commits_path(pool);
        let bytes = match private::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| refuse(&path, "read", error))?,
        };
        let kept = LedgerNews::decode(&bytes[..]).map_err(|_| damaged(&path))?;
        kept.commits.into_iter().map(|commit| Commit::from_wire(commit).map_err(|_| damaged(&path))).collect()
    }

    /// Keeps them, unless another command has kept more meanwhile.
    pub(crate) fn save_commits(&self, pool: PoolId, commits: &[Commit]) -> Result<(), ApiError> {
        let lock_path = self.root.join("commits.lock");
        let lock = private::open(&lock_path).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.map_err(|error| refuse(&lock_path, "lock", error))?;
        if self.commits(pool)?.len() >= commits.len() {
            return Ok(());
        }
        let kept = LedgerNews { commits: commits.iter().map(Commit::to_wire).collect(), ..LedgerNews::default() };
        self.replace(&self.commits_path(pool), &kept.encode_to_vec())
    }

    /// The pools that there are commits of.
    pub(crate) fn pools_with_commits(&self) -> Result<Vec<PoolId>, ApiError> {
        let files = std::fs::read_dir(&self.root).map_err(|error| refuse(&self.root, "read", error))?;
        let pool = |name: &str| hex::decode(name.strip_suffix(".commits")?).ok()?.try_into().ok().map(PoolId);
        Ok(files.filter_map(|file| pool(file.ok()?.file_name().to_str()?)).collect())
    }

    fn commits_path(&self, pool: PoolId) -> PathBuf {
        self.root.join(format!("{pool}.commits"))
    }
}
