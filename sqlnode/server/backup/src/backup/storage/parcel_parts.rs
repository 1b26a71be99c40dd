//! The parts of the mailboxes' parcels: a folder or prefix for each upload, with a file for each part.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rockpool_cluster::cluster::MemberTable;
use rockpool_cluster::error::StartError;
use rockpool_metadata::services::PartStore;

use super::{Destination, Storage, folder};
use crate::backup::error::usage_error;

/// The space that is left free for the node's own data.
const FREE_BYTES_MIN: u64 = 1 << 30;

pub struct ParcelParts {
    storage: Storage,
    /// Set for the default folder, which only a cluster of one node can use.
    members: Option<Arc<MemberTable>>,
}

impl ParcelParts {
    /// Opens the place that the operator has named.
    pub fn at(place: &str) -> Result<ParcelParts, StartError> {
        let destination = Destination::parse(place.as_ref()).map_err(|_| {
            usage_error(
                "--mailbox-files-store must be a folder, or s3://BUCKET/PREFIX without credentials, port or query",
            )
        })?;
        if place.eq_ignore_ascii_case("off") || Path::new(place).is_file() {
            return Err(usage_error(
                "--mailbox-files-store names no folder. To hold no files, use --mailbox-files-disk off",
            ));
        }
        Ok(ParcelParts { storage: Storage::open(&destination)?, members: None })
    }

    pub fn in_data_folder(data: &Path, members: Arc<MemberTable>) -> ParcelParts {
        ParcelParts { storage: Storage::Folder(data.join("mailbox-files")), members: Some(members) }
    }
}

async fn on_disk<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let work = move || work(&path).map_err(|error| format!("{}: {error}", path.display()));
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

#[tonic::async_trait]
impl PartStore for ParcelParts {
    fn is_shared(&self) -> bool {
        self.members.as_ref().is_none_or(|members| members.all().len() <= 1)
    }

    fn room(&self) -> u64 {
        let Storage::Folder(path) = &self.storage else { return u64::MAX };
        let free = path.ancestors().find_map(|folder| rockpool_os::folder::free_bytes_at(folder).ok());
        free.unwrap_or(u64::MAX).saturating_sub(FREE_BYTES_MIN)
    }

    async fn put(&self, upload: &str, index: u32, data: Bytes) -> Result<(), String> {
        let name = index.to_string();
        match self.storage.child(upload) {
            Storage::Folder(path) if self.room() == 0 => Err(format!("the disk of {} is nearly full", path.display())),
            Storage::Folder(path) => {
                on_disk(path, move |path| {
                    folder::delete(&path.join(&name)).and_then(|()| folder::create(path, &name, &data))
                })
                .await
            }
            Storage::Bucket(bucket) => bucket.write(&name, data.into()).await.map_err(|error| error.to_string()),
        }
    }

    async fn get(&self, upload: &str, index: u32) -> Result<Option<Bytes>, String> {
        let data = match self.storage.child(upload) {
            Storage::Folder(path) => on_disk(path.join(index.to_string()), folder::read).await?,
            Storage::Bucket(bucket) => bucket.read(&index.to_string()).await.map_err(|error| error.to_string())?,
        };
        Ok(data.map(Bytes::from))
    }

    async fn delete(&self, upload: &str) -> Result<(), String> {
        match self.storage.child(upload) {
            Storage::Folder(path) => {
                on_disk(path, |path| folder::if_exists(std::fs::remove_dir_all(path)).map(drop)).await
            }
            Storage::Bucket(bucket) => {
                for name in bucket.list().await.map_err(|error| error.to_string())?.files.keys() {
                    bucket.delete(name).await.map_err(|error| error.to_string())?;
                }
                Ok(())
            }
        }
    }

    async fn uploads(&self) -> Result<Vec<String>, String> {
        let listing = match &self.storage {
            Storage::Folder(path) => on_disk(path.clone(), folder::list).await?,
            Storage::Bucket(bucket) => bucket.list().await.map_err(|error| error.to_string())?,
        };
        Ok(listing.folders.into_iter().collect())
    }
}
