//! The files of backups and mailboxes, in a folder or a bucket. A file is written once, and read whole.

mod bucket;
mod credentials;
mod destination;
mod folder;
mod http;
mod listing;
mod parcel_parts;

use std::path::PathBuf;

use bucket::Bucket;
use rockpool_cluster::error::StartError;
use tokio::task::block_in_place;

use super::error::{MISSING_FILE_MESSAGE, backup_error, io_error};
pub use destination::Destination;
pub(super) use folder::TEMPORARY_SUFFIX;
pub(super) use listing::Listing;
pub use parcel_parts::ParcelParts;

/// One folder, or one prefix of a bucket.
#[derive(Clone)]
pub enum Storage {
    Folder(PathBuf),
    Bucket(Bucket),
}

impl Storage {
    /// Prepares access to a destination. For a bucket it reads this process's credentials, but sends no request.
    pub fn open(destination: &Destination) -> Result<Storage, StartError> {
        match destination {
            Destination::Folder(path) => Ok(Storage::Folder(path.clone())),
            Destination::Bucket { name, prefix } => Bucket::open(name, prefix).map(Storage::Bucket),
        }
    }

    pub(super) fn child(&self, name: &str) -> Storage {
        match self {
            Storage::Folder(path) => Storage::Folder(path.join(name)),
            Storage::Bucket(bucket) => Storage::Bucket(bucket.child(name)),
        }
    }

    /// Returns the path or URL, for messages.
    pub fn path(&self) -> PathBuf {
        match self {
            Storage::Folder(path) => path.clone(),
            Storage::Bucket(bucket) => bucket.url().into(),
        }
    }

    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    pub(super) async fn read(&self, name: &str) -> Result<Vec<u8>, StartError> {
        let path = self.path_of(name);
        let content = match self {
            Storage::Folder(_) => block_in_place(|| folder::read(&path)).map_err(io_error("read", &path))?,
            Storage::Bucket(bucket) => bucket.read(name).await?,
        };
        content.ok_or_else(|| backup_error(&path, MISSING_FILE_MESSAGE))
    }

    /// Writes a new file. After a crash, a folder may hold a part of it.
    pub(super) async fn create(&self, name: &str, content: Vec<u8>) -> Result<(), StartError> {
        match self {
            Storage::Folder(path) => {
                block_in_place(|| folder::create(path, name, &content)).map_err(io_error("write", &path.join(name)))
            }
            Storage::Bucket(bucket) => bucket.write(name, content).await,
        }
    }

    /// Writes a new file that is listed only once it is whole.
    pub(super) async fn create_atomically(&self, name: &str, content: Vec<u8>) -> Result<(), StartError> {
        match self {
            Storage::Folder(path) => block_in_place(|| folder::create_atomically(path, name, &content))
                .map_err(io_error("write", &path.join(name))),
            Storage::Bucket(bucket) => bucket.write(name, content).await,
        }
    }

    /// Deletes a file. A missing one is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), StartError> {
        let path = self.path_of(name);
        match self {
            Storage::Folder(_) => block_in_place(|| folder::delete(&path)).map_err(io_error("delete", &path)),
            Storage::Bucket(bucket) => bucket.delete(name).await,
        }
    }

    /// Deletes the folder itself, unless something is left in it.
    pub(super) fn delete_if_empty(&self) {
        if let Storage::Folder(path) = self {
            let _ = block_in_place(|| std::fs::remove_dir(path));
        }
    }

    pub(super) async fn list(&self) -> Result<Listing, StartError> {
        match self {
            Storage::Folder(path) => block_in_place(|| folder::list(path)).map_err(io_error("read", path)),
            Storage::Bucket(bucket) => bucket.list().await,
        }
    }

    /// Checks every operation that scheduled backups need, on a file of the given name.
    pub(super) async fn check_access(&self, name: &str) -> Result<(), StartError> {
        self.create_atomically(name, name.as_bytes().to_vec()).await?;
        let seen =
            async { Ok(self.read(name).await? == name.as_bytes() && self.list().await?.files.contains_key(name)) };
        let seen: Result<bool, StartError> = seen.await;
        self.delete(name).await?;
        seen?
            .then_some(())
            .ok_or_else(|| backup_error(&self.path(), "it does not return the file that was written to it"))
    }
}
