//! Stores the home's small files, such as keys and the session, in its folder.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use rockpool_device::home::{FileStore, LockGuard};
use rockpool_proto::PoolId;

use super::guard::io_error;
use crate::api::{ApiError, ErrorCode};
use crate::files::{Spool, Trash, remove_tree};
use crate::private_file;

#[derive(Clone, Debug)]
pub(super) struct FolderFileStore {
    pub(super) root: PathBuf,
}

impl FolderFileStore {
    pub(super) fn spools_path(&self, pool: &str) -> PathBuf {
        self.root.join("spool").join(pool)
    }

    pub(super) fn pipes_path(&self, pool: &str) -> PathBuf {
        self.root.join("pipes").join(pool)
    }

    fn folders_of(&self, pool: PoolId) -> [PathBuf; 3] {
        [Self::spools_path, Self::mirror_path, Self::pipes_path].map(|path| path(self, &pool.to_string()))
    }

    pub(super) fn mirror_path(&self, pool: &str) -> PathBuf {
        self.root.join("mirror").join(pool)
    }

    /// Replaces a file atomically and durably, readable only by its owner.
    fn replace_with(&self, name: &str, write: impl FnOnce(&mut fs::File) -> io::Result<()>) -> Result<(), ApiError> {
        // The temporary file is named by process id, so the threads of one process must write one at a time.
        static WRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
        let _turn = WRITING.lock();
        let path = &self.root.join(name);
        let temporary = path.with_extension(format!("{}.new", std::process::id()));
        let written = (|| {
            let mut file = private_file::open(&temporary)?;
            file.set_len(0)?;
            write(&mut file)?;
            file.sync_all()?;
            rockpool_os::rename(&temporary, path)?;
            rockpool_os::folder::sync_path(&self.root)
        })();
        written.map_err(|error| {
            let _ = fs::remove_file(&temporary);
            io_error(path, "write", error)
        })
    }

    fn stamp_of(&self, name: &str) -> String {
        self.stamp(self.root.join(name).metadata())
    }

    /// Returns a file's creation time, or else the home's path. Inode numbers would not do: some change at every boot.
    fn stamp(&self, metadata: io::Result<fs::Metadata>) -> String {
        match metadata.and_then(|it| it.created()).ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok()) {
            Some(since_1970) => since_1970.as_nanos().to_string(),
            None => rockpool_os::name::canonicalize(&self.root).unwrap_or_default().display().to_string(),
        }
    }
}

#[async_trait::async_trait]
impl FileStore for FolderFileStore {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
        let path = self.root.join(name);
        match private_file::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| io_error(&path, "read", error)),
        }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError> {
        self.replace_with(name, |file| file.write_all(bytes))
    }

    fn read_stamped(&self, name: &str) -> Result<Option<(Vec<u8>, String)>, ApiError> {
        loop {
            // Another process may replace the file in between.
            let (stamp, bytes) = (self.stamp_of(name), self.read(name)?);
            if stamp == self.stamp_of(name) {
                return Ok(bytes.map(|bytes| (bytes, stamp)));
            }
        }
    }

    fn replace_stamped(&self, name: &str, contents: &dyn Fn(String) -> Vec<u8>) -> Result<(), ApiError> {
        let before = self.stamp_of(name);
        self.replace_with(name, |file| file.write_all(&contents(self.stamp(file.metadata()))))?;
        // On Windows a file inherits the creation time of the one that it replaces.
        if self.stamp_of(name) == before && self.read(name)? != Some(contents(before.clone())) {
            return self.replace(name, &contents(before));
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), ApiError> {
        // The page's unsent input belongs to the login.
        if name == "session.json" {
            let _ = remove_tree(&self.root.join("web.unsent"));
        }
        let path = self.root.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(&path, "remove", error)),
            _ => Ok(()),
        }
    }

    fn names(&self) -> Result<Vec<String>, ApiError> {
        let files = fs::read_dir(&self.root).map_err(|error| io_error(&self.root, "read", error))?;
        Ok(files.filter_map(|file| file.ok()?.file_name().into_string().ok()).collect())
    }

    fn remove_files_of(&self, pool: PoolId) {
        Spool::sweep(&self.spools_path(&pool.to_string()), &[]);
        let _ = remove_tree(&self.mirror_path(&pool.to_string()));
        let _ = remove_tree(&self.pipes_path(&pool.to_string()));
        for folder in self.folders_of(pool) {
            let _ = Trash::of_home(&self.root).delete_from(&folder);
        }
    }

    fn set_aside_files_of(&self, pool: PoolId) {
        for folder in self.folders_of(pool) {
            if Trash::of_home(&self.root).take_any(&folder).unwrap_or(false) {
                tracing::error!(
                    "{} went to the trash, as you are no longer in its pool. See: rockpool trash",
                    folder.display()
                );
            }
        }
    }

    fn place(&self, name: &str) -> String {
        self.root.join(name).display().to_string()
    }

    fn lock(&self, name: &str) -> Result<LockGuard, ApiError> {
        let path = self.root.join(name);
        let file = private_file::open(&path).map_err(|error| io_error(&path, "open", error))?;
        file.lock().map_err(|error| io_error(&path, "lock", error))?;
        Ok(Box::new(file))
    }

    async fn lock_session(&self) -> Result<LockGuard, ApiError> {
        let shelf = self.clone();
        tokio::task::spawn_blocking(move || shelf.lock("session.lock")).await.map_err(|error| {
            ApiError::new(ErrorCode::Internal, format!("waiting for the session lock failed: {error}"))
        })?
    }
}
